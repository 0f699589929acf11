//! Chooses the order of day, month and year that is plausible for a whole column of dates.

use super::date::{DAY_MS, Parts};
use super::time::{cause, day, iso};
use super::{CellError, Locale, quoted};
use crate::analyze::{DateOrder, Options};
use std::ops::Range;

/// The years 2010 to 2039. They are likelier than others for a year of two digits.
const RECENT_MS: Range<i64> = 1_262_304_000_000..2_208_988_800_000;
/// So many dates tell which way of writing them is the usual one.
const SAMPLE_DATES: usize = 51;
/// Rows that don't fit an order are strays if the column has at least so many rows for each.
const ROWS_PER_STRAY: usize = 4;

/// The times in one order of day, month and year.
struct Reading {
    order: DateOrder,
    times: Vec<i64>,
    /// How many steps go against the direction of the table.
    disorder: usize,
    /// Whether a step is much longer than the usual one.
    has_gaps: bool,
    span: i64,
}

impl Reading {
    fn new(order: DateOrder, times: Vec<i64>) -> Self {
        let rises = times.windows(2).filter(|pair| pair[0] < pair[1]).count();
        let falls = times.windows(2).filter(|pair| pair[0] > pair[1]).count();
        let mut sorted = times.clone();
        sorted.sort_unstable();
        sorted.dedup();
        let mut steps: Vec<i64> = sorted.windows(2).map(|pair| pair[1] - pair[0]).collect();
        steps.sort_unstable();
        // Only a gap of days can come from a wrong order. So can days that are read as years.
        let has_gaps = steps
            .last()
            .is_some_and(|longest| *longest > (2 * steps[steps.len() / 2] + 7 * DAY_MS).min(364 * DAY_MS));
        Self { order, times, disorder: rises.min(falls), has_gaps, span: steps.iter().sum() }
    }

    /// What speaks against this reading.
    fn flaws(&self) -> (bool, usize) {
        (self.has_gaps, self.disorder)
    }
}

/// Reads the dates in each order, and chooses. `time` reads one row. The error is the first row that no order gets past,
/// or a stray row.
pub(super) fn read_dates(
    cells: &[&str],
    time: impl Fn(DateOrder, usize) -> Option<i64>,
    locale: Locale,
    options: &Options,
    notes: &mut Vec<String>,
) -> Result<Vec<i64>, CellError> {
    let read =
        |order| (0..cells.len()).map(|row| time(order, row).ok_or(row)).collect::<Result<Vec<i64>, usize>>();
    let error = |row: usize| CellError { row, cause: cause(cells[row], row, options) };
    let open = |(row, cell): (usize, &&str)| {
        let parts = iso(cell).is_none().then(|| Parts::of(cell))??;
        parts.needs_order().then_some((row, parts))
    };
    let mut sample: Vec<(usize, Parts)> =
        cells.iter().enumerate().filter_map(open).take(SAMPLE_DATES).collect();
    let (None, Some(&(row, _))) = (options.date_order, sample.first()) else {
        return read(options.date_order.unwrap_or(DateOrder::Ymd)).map_err(error);
    };
    sample.sort_by_key(|(_, parts)| (parts.separator, parts.is_pm.is_some()));
    let (_, parts) = sample[sample.len() / 2];
    let (mut readings, mut furthest) = (Vec::new(), 0);
    for order in DateOrder::ALL {
        match read(order) {
            Ok(times) => readings.push(Reading::new(order, times)),
            Err(row) => furthest = furthest.max(row),
        }
    }
    let (custom, is_sure) = custom(&parts, locale);
    let likely = custom.unwrap_or(DateOrder::Mdy);
    // Dates without times may be days as well as months, so the shorter span says less than the custom.
    let follows_custom =
        is_sure || custom.is_some() && readings.iter().all(|reading| is_daily(&reading.times));
    readings.sort_by_key(|reading| {
        let is_unusual = reading.order != likely;
        let is_remote = !is_sure && !RECENT_MS.contains(&reading.times[0]);
        (reading.flaws(), is_remote, follows_custom && is_unusual, reading.span, is_unusual)
    });
    let mut readings = readings.into_iter();
    let best = readings.next().ok_or_else(|| error(furthest))?;
    if best.flaws() != (false, 0) && !(is_sure && best.order == likely) {
        for order in DateOrder::ALL.into_iter().filter(|order| *order != best.order) {
            check_strays(cells, &best, order, |row| time(order, row), notes)?;
        }
    }
    let is_rival = |other: &Reading| {
        let is_unheard_of =
            other.order == DateOrder::Ymd && other.span > best.span || is_sure && best.order == likely;
        other.times != best.times && !is_unheard_of && (best.has_gaps || other.flaws() == best.flaws())
    };
    let rivals: Vec<Reading> = readings.filter(is_rival).collect();
    if let Some(rival) = rivals.first() {
        let row = (row..cells.len()).find(|row| best.times[*row] != rival.times[*row]).unwrap_or(row);
        let other = |rival: &Reading| {
            format!(" --date-order {} reads {}.", rival.order.name(), day(rival.times[row]))
        };
        let others: String = rivals.iter().map(other).collect();
        notes.push(format!(
            "The order of day and month is ambiguous: {} is read as {}.{others}",
            quoted(cells[row]),
            day(best.times[row])
        ));
    }
    Ok(best.times)
}

fn is_daily(times: &[i64]) -> bool {
    times.iter().all(|at| (at - times[0]) % DAY_MS == 0)
}

/// The order that is usual for dates and tables like this one, and whether there are hardly any exceptions.
fn custom(date: &Parts, locale: Locale) -> (Option<DateOrder>, bool) {
    match (locale, date.separator) {
        (Locale::Perfmon, _) => (Some(DateOrder::Mdy), true),
        (_, Some('年' | '년')) => (Some(DateOrder::Ymd), true),
        (Locale::EastAsian, _) => (Some(DateOrder::Ymd), false),
        (_, Some('.')) => (Some(DateOrder::Dmy), true),
        (Locale::Semicolons, _) if date.is_pm.is_some() => (Some(DateOrder::Mdy), false),
        (Locale::Continental | Locale::Semicolons, _) | (_, Some('-')) => (Some(DateOrder::Dmy), false),
        _ => (None, false),
    }
}

/// Checks whether `best` only wins because a few stray rows rule out an order that fits the other rows better.
fn check_strays(
    cells: &[&str],
    best: &Reading,
    order: DateOrder,
    time: impl Fn(usize) -> Option<i64>,
    notes: &mut Vec<String>,
) -> Result<(), CellError> {
    let (mut own, mut taken, mut first) = (Vec::new(), Vec::new(), None);
    for (row, at) in best.times.iter().enumerate() {
        if let Some(other) = time(row) {
            own.push(other);
            taken.push(*at);
        } else if (row + 1 - own.len()) * ROWS_PER_STRAY > cells.len() {
            return Ok(());
        } else {
            first.get_or_insert(row);
        }
    }
    let Some(row) = first.filter(|_| own != taken) else { return Ok(()) };
    let (other, taken) = (Reading::new(order, own), Reading::new(best.order, taken));
    if other.flaws() >= best.flaws() || other.span > taken.span {
        return Ok(());
    }
    let (shown, name) = (quoted(cells[row]), best.order.name());
    if other.span == taken.span {
        notes.push(format!(
            "The dates are read in the order {name} only because of {shown}, which is out of step with the others. \
             Check that row."
        ));
        return Ok(());
    }
    let cause = format!(
        "{shown} isn't a date in the order {}, in which {} of the {} rows have even steps: \
         correct it, or read all rows with --date-order {name}",
        order.name(),
        other.times.len(),
        cells.len()
    );
    Err(CellError { row, cause })
}
