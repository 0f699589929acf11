//! Which columns of a table hold the time and the value. A sample of the rows and the names decide.

use super::date::{DAY_MS, HOUR_MS, Parts};
use super::time::{self, Form};
use super::{InputError, layout::Layout, names, number, quoted};
use crate::analyze::{Decimal, Options};
use std::cmp::Reverse;

/// The sample has so many of the first rows, and as many from all over the table.
const SAMPLE_ROWS: usize = 50;
/// So many numbers in a row that each grow by one count the rows.
const COUNTING_ROWS: usize = 5;

/// The sample of one column.
pub(super) struct Column<'g> {
    pub place: usize,
    pub name: &'g str,
    /// The cells that aren't missing.
    cells: Vec<&'g str>,
}

impl<'g> Column<'g> {
    pub(super) fn sample(layout: &Layout<'g>) -> Vec<Self> {
        let (first, rest) = layout.rows.split_at(layout.rows.len().min(SAMPLE_ROWS));
        let rows = || first.iter().chain(rest.iter().step_by((rest.len() / SAMPLE_ROWS) | 1));
        let column = |(place, name): (usize, &&'g str)| {
            let cells = rows().map(|row| row.get(place)).filter(|cell| !number::is_missing(cell)).collect();
            Self { place, name, cells }
        };
        layout.names.iter().enumerate().map(column).collect()
    }

    /// Whether at least half of the cells pass the test.
    fn mostly(&self, test: impl Fn(&str) -> bool) -> bool {
        !self.cells.is_empty() && self.cells.iter().filter(|cell| test(cell)).count() * 2 >= self.cells.len()
    }

    pub(super) fn has_numbers(&self) -> bool {
        self.mostly(number::is_number)
    }

    pub(super) fn has_integers(&self) -> bool {
        !self.cells.is_empty() && self.cells.iter().all(|cell| number::is_integer(cell))
    }

    /// Whether the cells are names. Weekdays and times aren't.
    pub(super) fn has_labels(&self) -> bool {
        let is_other = |cell: &str| {
            number::is_number(cell)
                || time::is_time(cell)
                || time::is_clock(cell)
                || super::date::is_weekday(&cell.to_lowercase()) && cell.len() > 2
        };
        !self.cells.is_empty() && !self.mostly(is_other)
    }

    pub(super) fn decimal(&self) -> Option<Decimal> {
        number::usual_decimal(&self.cells).filter(|_| self.has_numbers())
    }

    fn varies(&self) -> bool {
        self.cells.windows(2).any(|pair| pair[0] != pair[1])
    }

    fn numbers(&self) -> Vec<f64> {
        self.cells.iter().filter_map(|cell| cell.replace(',', ".").parse().ok()).collect()
    }

    /// Whether nearly all steps have one direction.
    fn is_ordered(&self) -> bool {
        let numbers = self.numbers();
        let rises = numbers.windows(2).filter(|pair| pair[0] < pair[1]).count();
        let falls = numbers.windows(2).filter(|pair| pair[0] > pair[1]).count();
        rises.min(falls) * 5 <= rises.max(falls)
    }

    fn counts_rows(&self) -> bool {
        let numbers = self.numbers();
        let first = &numbers[..numbers.len().min(SAMPLE_ROWS)];
        let steps = |step: f64| first.windows(2).all(|pair| (pair[1] - pair[0] - step).abs() < f64::EPSILON);
        self.has_integers() && first.len() >= COUNTING_ROWS && (steps(1.0) || steps(-1.0))
    }

    /// The way in which the column has times, if it plausibly has them.
    fn form(&self) -> Option<Form> {
        let mut forms: Vec<Option<Form>> = self.cells.iter().map(|cell| Some(Form::of(cell)?.0)).collect();
        forms.sort_unstable();
        let form = forms.get(forms.len() / 2).copied()??;
        let is_named = names::time_rank(self.name).is_some();
        let is_other =
            names::is_id(self.name) && form != Form::Compact || names::value_rank(self.name).is_some();
        let is_plausible = match form {
            Form::Text => true,
            Form::Serial => !is_other && self.is_ordered() && !self.counts_rows(),
            // The rows of a table may be mixed.
            Form::Epoch | Form::Compact => !is_other && (self.place == 0 || self.is_ordered()),
        };
        (is_named || is_plausible).then_some(form)
    }

    /// Whether the column has the times of `time` once more, or times near them.
    fn accompanies(&self, time: &Self) -> bool {
        let first = |column: &Self| column.cells.iter().find_map(|cell| Form::of(cell)).map(|(_, at)| at);
        let is_named = names::time_rank(self.name).is_some();
        let near_ms = if is_named { 366 * DAY_MS } else { DAY_MS };
        let is_near = first(self).zip(first(time)).is_some_and(|(own, other)| (own - other).abs() <= near_ms);
        self.form().is_some_and(|form| match form {
            Form::Text => true,
            Form::Serial => is_near && is_named,
            Form::Epoch | Form::Compact => is_near && (is_named || self.varies()),
        })
    }
}

/// The columns that tell the time of a row.
#[derive(Clone, Debug)]
pub(super) struct TimeColumns {
    pub time: usize,
    /// The column with the time of day, if the first has only dates.
    pub clock: Option<usize>,
    /// These two, and all other columns with times.
    pub all: Vec<usize>,
}

impl TimeColumns {
    pub(super) fn find(
        layout: &Layout<'_>,
        columns: &[Column<'_>],
        options: &Options,
        notes: &mut Vec<String>,
    ) -> Result<Self, InputError> {
        let wanted = options.column.as_deref().map(|name| layout.find(name)).transpose()?;
        let rank = |column: &&Column<'_>| {
            let (form, name) = (column.form(), names::time_rank(column.name));
            let is_sure = form == Some(Form::Text) || name.is_some() && form != Some(Form::Serial);
            let has_clock = column.mostly(|cell| Form::of(cell).is_some_and(|(_, at)| at % DAY_MS != 0));
            let is_split = clock_of(column, columns).is_some();
            let (is_useful, is_fine) = (column.varies() || is_split, has_clock || is_split);
            let is_ordered = name.is_some() || column.is_ordered();
            (Reverse((is_sure, is_useful, is_ordered, is_fine)), name.unwrap_or(usize::MAX), Reverse(form))
        };
        let free = || columns.iter().filter(|column| Some(column.place) != wanted);
        let time = match &options.time_column {
            Some(name) => &columns[layout.find(name)?],
            None => {
                let best = free().filter(|column| column.form().is_some()).min_by_key(rank);
                // A column named `time` that can't be read is a better thing to report than a guess.
                let named = free().find(|column| names::is_time(column.name) && !column.cells.is_empty());
                let is_guess = |best: &&Column<'_>| {
                    best.form() != Some(Form::Text)
                        && names::time_rank(best.name).is_none()
                        && named.is_some_and(|named| !named.has_numbers() || named.is_ordered())
                };
                best.filter(|best| !is_guess(best))
                    .or(named)
                    .map_or_else(|| without_dates(layout, columns), Ok)?
            }
        };
        let clock = clock_of(time, columns);
        let others: Vec<&Column<'_>> =
            free().filter(|other| other.place != time.place && other.accompanies(time)).collect();
        let is_rival = |other: &&&Column<'_>| {
            let (own, others) = (rank(&time), rank(other));
            own.0 == others.0 && !names::is_time(time.name) && layout.header.is_some()
        };
        if let Some(other) = others.iter().find(is_rival).filter(|_| options.time_column.is_none()) {
            let (taken, other) = (quoted(&layout.label(time.place)), quoted(&layout.label(other.place)));
            notes.push(format!(
                "The times are those of column {taken}. --time-column {other} takes the others."
            ));
        }
        let is_epoch = |column: &Column<'_>| column.form() == Some(Form::Epoch);
        let is_doubtful =
            || !time.is_ordered() && layout.header.is_some() || free().filter(|c| is_epoch(c)).count() > 1;
        let is_guess = is_epoch(time) && names::time_rank(time.name).is_none() && is_doubtful();
        if is_guess && options.time_column.is_none() {
            let taken = quoted(&layout.label(time.place));
            notes.push(format!("The times are those of column {taken}. --time-column takes another one."));
        }
        let all = others.iter().map(|other| other.place).chain([time.place]).chain(clock).collect();
        Ok(Self { time: time.place, clock, all })
    }
}

/// The column with seconds since a start, or the reason why the table has no times.
fn without_dates<'c, 'g>(
    layout: &Layout<'g>,
    columns: &'c [Column<'g>],
) -> Result<&'c Column<'g>, InputError> {
    let line = layout.rows[0].line;
    let partial = columns.iter().find(|column| column.mostly(|cell| time::lack(cell).is_some()));
    if let Some(lack) = partial.and_then(|column| column.cells.iter().find_map(|cell| time::lack(cell))) {
        return Err(InputError::at(line, lack));
    }
    let is_unread = |column: &&Column<'_>| {
        !column.has_numbers() && column.mostly(|cell| cell.bytes().filter(u8::is_ascii_digit).count() >= 6)
    };
    let named = columns.iter().find(|column| names::time_rank(column.name).is_some() && column.is_ordered());
    let is_elapsed = |first: &&Column<'_>| {
        let is_key = first.counts_rows() && first.numbers().first().is_some_and(|number| *number > 1.0);
        let is_id = names::is_id(first.name) || names::is_series(first.name) || is_key;
        let is_value = names::value_rank(first.name).is_some();
        columns.len() > 1
            && first.has_numbers()
            && first.varies()
            && first.is_ordered()
            && !is_id
            && !is_value
    };
    named
        .or_else(|| columns.iter().find(is_unread))
        .or_else(|| columns.first().filter(is_elapsed))
        .ok_or_else(|| {
            InputError::at(
                line,
                "no column has times such as 2023-05-01 10:00:00: add one, or choose it with --time-column",
            )
        })
}

/// The column with the time of day, if `dates` has none.
fn clock_of(dates: &Column<'_>, columns: &[Column<'_>]) -> Option<usize> {
    /// How many columns before and after the dates are searched.
    const NEAR: usize = 8;
    let is_date = |cell: &str| Form::of(cell).is_none_or(|(_, at)| at % DAY_MS == 0);
    if dates.form().is_none() || !dates.cells.iter().all(|cell| is_date(cell)) {
        return None;
    }
    let near = columns.iter().skip(dates.place.saturating_sub(NEAR)).take(2 * NEAR + 1);
    let is_clock = |column: &&Column<'_>| {
        let is_named = names::time_rank(column.name).is_some() || names::is_hour(column.name);
        let is_beside = column.place.abs_diff(dates.place) == 1;
        let fits = column.cells.iter().all(|cell| clock_ms(cell, column).is_some());
        // Numbers are only times of day if a date has several.
        let repeats = dates.cells.windows(2).any(|pair| pair[0] == pair[1]);
        (is_named || is_beside && (repeats || column.name.is_empty())) && column.mostly(time::is_clock)
            || repeats && fits && column.varies()
    };
    near.filter(|column| column.place != dates.place).find(is_clock).map(|column| column.place)
}

/// The time of day in ms: `10:05`, an hour, a spreadsheet's share of a day, or a time on its day zero.
pub(super) fn clock_ms(cell: &str, column: &Column<'_>) -> Option<i64> {
    let number = cell.replace(',', ".").parse::<f64>().ok();
    match number {
        Some(hour) if names::is_hour(column.name) && column.has_integers() => {
            (0.0..=24.0).contains(&hour).then(|| hour as i64 * HOUR_MS)
        }
        Some(share) => (names::is_time(column.name) && (0.0..1.0).contains(&share))
            .then(|| (share * 86_400.0).round() as i64 * 1000),
        None => Parts::of(cell)
            .filter(|parts| parts.is_clock() || cell.contains("1899") && parts.has_date())
            .map(|parts| parts.utc_clock_ms()),
    }
}

/// Whether a column without a name may have the decimals of `value`, in a table that commas separate.
pub(super) fn may_be_cut(columns: &[Column<'_>], value: usize) -> bool {
    let is_decimals = |next: &Column<'_>| next.name.is_empty() && next.has_integers() && !next.counts_rows();
    columns[value].has_integers() && columns.get(value + 1).is_some_and(is_decimals)
}

/// The columns that may hold the values, the likeliest first.
pub(super) fn value_candidates(
    layout: &Layout<'_>,
    columns: &[Column<'_>],
    times: &TimeColumns,
) -> Vec<usize> {
    let is_sadf = layout.names.starts_with(&["hostname", "interval"]);
    let is_id = |column: &Column<'_>| {
        let is_key =
            column.has_integers() && (names::is_series(column.name) || is_sadf && column.name == "CPU");
        let is_unnamed = layout.header.is_some() && column.name.is_empty();
        let leads =
            column.place < times.time && column.has_integers() && (!column.varies() || column.counts_rows());
        names::is_id(column.name) || is_key || is_unnamed || leads
    };
    let rank = |column: &Column<'_>| {
        let begins_with_digit = |cell: &str| cell.starts_with(|c: char| c.is_ascii_digit());
        let class = match names::value_rank(column.name) {
            _ if times.all.contains(&column.place) => return None,
            Some(rank) => return Some((0, rank)),
            None if column.has_numbers() && !is_id(column) => 1,
            // Its error tells the user more than the analysis of an id does.
            None if column.mostly(begins_with_digit) && !is_id(column) && !names::is_series(column.name) => 2,
            None if column.cells.is_empty() && !is_id(column) => 3,
            None if column.has_numbers() => 4,
            None => return None,
        };
        Some((class, 0))
    };
    let mut ranked: Vec<_> =
        columns.iter().filter_map(|column| Some((rank(column)?, column.place))).collect();
    ranked.sort_unstable();
    let kept = ranked.iter().filter(|((class, _), _)| *class <= 2).count().max(1);
    ranked.into_iter().take(kept).map(|(_, place)| place).collect()
}
