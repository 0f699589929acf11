//! Reads a column of times. Of several readings, it takes the one that is plausible for the whole column.

use super::date::{self, DAY_MS, HOUR_MS, Parts};
use super::{CellError, Locale, number, order, quoted};
use crate::analyze::{DateOrder, Decimal, Options, TimeUnit};
use jiff::{Timestamp, civil::DateTime, tz::Offset};
use std::ops::Range;

/// The years 1990 to 2099. A number is only taken for a time within them.
const PLAUSIBLE_MS: Range<i64> = 631_152_000_000..4_102_444_800_000;
const DECADE_MS: u64 = 3652 * DAY_MS.unsigned_abs();
/// So many cells tell how a column writes its times.
const SAMPLE_CELLS: usize = 51;
/// The number that spreadsheets have for 1970-01-01.
const EXCEL_1970: f64 = 25_569.0;
const EPOCH_UNITS: [TimeUnit; 4] =
    [TimeUnit::Seconds, TimeUnit::Milliseconds, TimeUnit::Microseconds, TimeUnit::Nanoseconds];

/// How a cell writes a time, the least sure way first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Form {
    /// A spreadsheet's days: `45047.25`.
    Serial,
    /// Seconds since 1970 or their fractions, told apart by their size.
    Epoch,
    /// `20230501` or `20230501060000`.
    Compact,
    Text,
}

impl Form {
    /// The surest way in which this cell is a time, and that time. The order of day and month is a guess.
    pub(super) fn of(cell: &str) -> Option<(Self, i64)> {
        [Self::Text, Self::Compact, Self::Epoch, Self::Serial]
            .into_iter()
            .find_map(|form| Some((form, form.parse(cell)?)))
    }

    fn parse(self, cell: &str) -> Option<i64> {
        let is_plausible = |at: &i64| PLAUSIBLE_MS.contains(at);
        match self {
            Self::Serial => count(cell, TimeUnit::Excel).filter(is_plausible),
            Self::Epoch => EPOCH_UNITS.into_iter().filter_map(|unit| count(cell, unit)).find(is_plausible),
            Self::Compact => compact(cell).filter(is_plausible),
            Self::Text => DateOrder::ALL.into_iter().find_map(|order| text(cell, order)),
        }
    }
}

pub(super) fn is_time(cell: &str) -> bool {
    Form::of(cell).is_some()
}

pub(super) fn is_clock(cell: &str) -> bool {
    Parts::of(cell).is_some_and(|parts| parts.is_clock())
}

/// Why a cell that has a part of a time isn't enough.
pub(super) fn lack(cell: &str) -> Option<String> {
    let parts = Parts::of(cell)?;
    let lacks = if parts.is_clock() { "date" } else { parts.lacks_year().then_some("year")? };
    Some(format!("{} has no {lacks}: export the times in full, such as 2023-05-01 10:00", quoted(cell)))
}

fn count(cell: &str, unit: TimeUnit) -> Option<i64> {
    let number = cell.parse().ok().or_else(|| Decimal::of(cell).unwrap_or(Decimal::Comma).parse(cell))?;
    let ms = match unit {
        TimeUnit::Seconds => number * 1e3,
        TimeUnit::Milliseconds => number,
        TimeUnit::Microseconds => number / 1e3,
        TimeUnit::Nanoseconds => number / 1e6,
        // Spreadsheets write too few digits for milliseconds.
        TimeUnit::Excel => ((number - EXCEL_1970) * 86_400.0).round() * 1e3,
    };
    let at = ms.round() as i64;
    (ms.is_finite() && Timestamp::from_millisecond(at).is_ok()).then_some(at)
}

fn compact(cell: &str) -> Option<i64> {
    let (day, clock) = cell.split_at_checked(8)?;
    let clock = clock.trim_start_matches(['T', ' ', '_', '-']).trim_end_matches('Z');
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if !is_digits(day) {
        return None;
    }
    let midnight = date::midnight(day[..4].parse().ok()?, day[4..6].parse().ok()?, day[6..].parse().ok()?)?;
    if !is_digits(clock) {
        return Parts::of(clock).filter(Parts::is_clock).map(|parts| midnight + parts.utc_clock_ms());
    }
    let places = [(0..2, 24, HOUR_MS), (2..4, 60, 60_000), (4..6, 60, 1000), (6..9, 1000, 1)];
    let part = |(place, limit, unit): (Range<usize>, i64, i64)| {
        Some(clock.get(place).unwrap_or("0").parse::<i64>().ok().filter(|number| *number < limit)? * unit)
    };
    let clock_ms: i64 = places.into_iter().map(part).sum::<Option<i64>>()?;
    [0, 2, 4, 6, 9].contains(&clock.len()).then_some(midnight + clock_ms)
}

pub(super) fn iso(cell: &str) -> Option<i64> {
    // Digits alone may be any number.
    if !cell.contains('-') {
        return None;
    }
    let at = cell.parse::<Timestamp>().or_else(|_| Offset::UTC.to_timestamp(cell.parse::<DateTime>()?));
    at.ok().map(Timestamp::as_millisecond)
}

fn text(cell: &str, order: DateOrder) -> Option<i64> {
    iso(cell).or_else(|| Parts::of(cell)?.at(order))
}

/// Reads the times in ms since 1970. `clocks` is the column with the time of day, if there is one, in ms.
pub(super) fn read_column(
    cells: &[&str],
    clocks: Option<&[i64]>,
    locale: Locale,
    options: &Options,
    notes: &mut Vec<String>,
) -> Result<Vec<i64>, CellError> {
    let add_clock = |row: usize, at: Option<i64>| {
        Some(at? + clocks.map_or(0, |clocks| clocks[row]))
            .filter(|at| Timestamp::from_millisecond(*at).is_ok())
    };
    let read = |parse: &dyn Fn(&str) -> Option<i64>| -> Result<Vec<i64>, usize> {
        cells.iter().enumerate().map(|(row, cell)| add_clock(row, parse(cell)).ok_or(row)).collect()
    };
    let first = cells.first().copied().unwrap_or_default();
    if first.contains("E+") && first.len() <= "1.68290E+09".len() && cells.get(1..3) == Some(&[first; 2]) {
        let cause = format!(
            "a spreadsheet has rounded the times to {}: format them as numbers and save again",
            quoted(first)
        );
        return Err(CellError { row: 0, cause });
    }
    let times = match (usual_form(cells), options.time_unit) {
        (Some(Form::Text), _) => {
            let time = |order, row: usize| add_clock(row, text(cells[row], order));
            Ok(order::read_dates(cells, time, locale, options, notes)?)
        }
        (_, Some(unit)) => read(&|cell| count(cell, unit)),
        // Seconds since 1970 may look like a compact date by chance.
        (Some(Form::Compact), None) => read(&|cell| Form::Compact.parse(cell))
            .or_else(|row| read(&|cell| Form::Epoch.parse(cell)).map_err(|other| row.max(other))),
        (Some(Form::Epoch), None) => read(&|cell| Form::Epoch.parse(cell)),
        (Some(Form::Serial), None) => read(&|cell| Form::Serial.parse(cell)).inspect(|times| {
            notes.push(format!(
                "The times are read as a spreadsheet's days: {} is {}. --time-unit s reads seconds.",
                quoted(first),
                day(times[0])
            ));
        }),
        (None, None) => read_elapsed(cells, notes),
    };
    let times = times.map_err(|row| CellError { row, cause: cause(cells[row], row, options) })?;
    if cells.iter().take(1).filter_map(|cell| Parts::of(cell)).any(|parts| parts.has_unclear_zone) {
        notes.push(format!(
            "The zone of {} has several meanings, so the times are read as UTC.",
            quoted(first)
        ));
    }
    let is_stray = |at: &i64| PLAUSIBLE_MS.contains(at) != PLAUSIBLE_MS.contains(&times[times.len() / 2]);
    if let Some(row) =
        times.iter().position(|at| is_stray(at) && at.abs_diff(times[times.len() / 2]) > DECADE_MS)
    {
        notes.push(format!("The time {} is far from the others. Check that row.", quoted(cells[row])));
    }
    Ok(times)
}

/// The form of most of the first cells, or else that of the first one.
fn usual_form(cells: &[&str]) -> Option<Form> {
    let forms: Vec<Option<Form>> =
        cells.iter().take(SAMPLE_CELLS).map(|cell| Some(Form::of(cell)?.0)).collect();
    let is_usual =
        |form: &Form| forms.iter().filter(|other| **other == Some(*form)).count() * 2 > forms.len();
    forms.iter().flatten().copied().find(is_usual).or(*forms.first()?)
}

/// Reads numbers that are too small for dates as seconds.
fn read_elapsed(cells: &[&str], notes: &mut Vec<String>) -> Result<Vec<i64>, usize> {
    let seconds = |cell: &str| count(cell, TimeUnit::Seconds).filter(|at| *at < PLAUSIBLE_MS.start);
    let times: Result<Vec<i64>, usize> =
        cells.iter().enumerate().map(|(row, cell)| seconds(cell).ok_or(row)).collect();
    notes.push(format!(
        "Times such as {} aren't dates. They are read as seconds, and shown from 1970-01-01 on. \
         --time-unit takes another unit, --time-column another column.",
        quoted(cells.first().copied().unwrap_or_default())
    ));
    times
}

pub(super) fn cause(cell: &str, row: usize, options: &Options) -> String {
    let shown = quoted(cell);
    if cell.is_empty() {
        return "the time is empty: fill it in, or delete the row".to_owned();
    }
    if let Some(lack) = lack(cell) {
        return lack;
    }
    match (Form::Text.parse(cell).and(Parts::of(cell)).filter(Parts::needs_order), options.date_order) {
        (Some(_), Some(order)) => format!("{shown} isn't a date in the order {}", order.name()),
        (Some(_), None) if row > 0 => {
            format!("{shown} has day and month in another order than the dates before it: use one order")
        }
        _ if row > 0 => format!("{shown} isn't a time like those above it"),
        _ if number::is_number(cell) => {
            format!("{shown} isn't a time between 1990 and 2099: --time-unit says what it counts")
        }
        _ => format!("{shown} isn't a time in a known form: write it like 2023-05-01 10:00:00"),
    }
}

/// `1 May 2023`.
pub(super) fn day(at_ms: i64) -> String {
    Timestamp::from_millisecond(at_ms).map(|at| at.strftime("%-d %B %Y").to_string()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIME: i64 = 1_397_088_240_000; // 2014-04-10 00:04:00

    fn read(cells: &[&str]) -> Result<Vec<i64>, usize> {
        read_column(cells, None, Locale::Unknown, &Options::default(), &mut Vec::new())
            .map_err(|error| error.row)
    }

    #[test]
    fn common_forms_mean_the_same_time() {
        for text in [
            "1397088240",
            "1397088240000",
            "1397088240000000",
            "1397088240000000000",
            "1.39708824e9",
            "1,397,088,240",
            "41739.002778",
            "41739,002778",
            "201404100004",
            "20140410000400",
            "20140410T000400Z",
            "2014-04-10 00:04:00",
            "2014-04-10 00:04",
            "2014-04-10T00:04:00Z",
            "2014-04-10T02:04:00.000+02:00",
            "2014-04-10 02:04:00+02",
            "2014-04-10 00:04:00 UTC",
            "2014-04-10 02:04:00 CEST",
            "2014-04-10 02:04:00 +0200",
            "2014-04-09 19:04:00 -0500 CDT",
            "2014/04/10 00:04:00",
            "2014/4/10 上午12:04:00",
            "2014年4月10日 0时04分00秒",
            "2014年4月10日星期四 0:04",
            "2014. 4. 10. 오전 12:04:00",
            "10.04.2014 00:04",
            "10.04.14 00:04",
            "10.4.2014 0.04.00",
            "10-04-2014 00:04",
            "00:04 10-04-2014",
            "4/10/2014 0:04",
            "4/10/14 12:04 AM",
            "4/10/2014, 12:04:00.000\u{202f}am",
            "Thu, 10 Apr 2014 00:04:00 +0000",
            "Thu Apr 10 00:04:00 UTC 2014",
            "Thu Apr 10 2014 02:04:00 GMT+0200 (Central European Summer Time)",
            "10/Apr/2014:00:04:00 +0000",
            "Apr 10, 2014 @ 00:04:00.000",
            "April 10th 2014, 00:04:00.000",
            "10-APR-14 12.04.00.000000 AM",
            "10 Apr 2014 00:04:00",
            "Donnerstag, 10. April 2014 um 00:04 Uhr",
            "10 avr. 2014 à 00h04",
            "10 de abril de 2014 12:04 a. m.",
            "10 апреля 2014 г. 0:04",
        ] {
            assert_eq!(read(&[text]), Ok(vec![TIME]), "{text}");
        }
    }

    #[test]
    fn other_things_are_no_times() {
        for text in
            ["", "23296", "10.1.12.5", "1.2.3", "1.234.567", "12:30", "web-1", "1 jui 2014", "31.02.2014"]
        {
            assert_eq!(Form::of(text), None, "{text}");
        }
    }

    #[test]
    fn day_and_month_are_told_apart_by_the_column() {
        let times = read(&["01/02/2014 23:00", "02/02/2014 00:00", "02/02/2014 01:00"]).unwrap();
        assert_eq!(times[1] - times[0], 3_600_000);
        assert_eq!(read(&["02/01/2014 23:00", "02/02/2014 00:00"]).unwrap()[0], times[0]);
        assert_eq!(read(&["14/2/1 23:00", "14/2/2 0:00"]).unwrap()[0], times[0]);
        assert_eq!(read(&["14-02-01 23:00"]).unwrap()[0], times[0]);
        assert_eq!(read(&["1/2/2014", "13/2/2014"]).unwrap()[1], 1_392_249_600_000);
        let months = read(&["01/10/2014", "01/11/2014", "01/12/2014", "01/01/2015"]).unwrap();
        assert_eq!(months[1] - months[0], 31 * DAY_MS);
    }

    #[test]
    fn the_first_cell_that_is_no_time_is_named() {
        assert_eq!(read(&["2014-04-10", "2014-04-11", "yesterday"]), Err(2));
        assert_eq!(read(&["", "2014-04-11"]), Err(0));
        assert_eq!(read(&["1e300"]), Err(0));
        assert_eq!(read(&["1397088240", "13970"]), Err(1));
        assert_eq!(read(&["13/04/2014", "04/14/2014"]), Err(1));
    }
}
