//! Notes on what couldn't be judged: series that are too short, and cells without a value.

use super::{Report, Time, first_day};

/// Cells without a value are notable from one in so many rows on.
const ROWS_PER_EMPTY: usize = 20;
/// So many of them at the end of a series are notable, however long it is.
const EMPTY_AT_END: usize = 10;
/// How many series get a note of each kind. The others are counted.
const MAX_NAMED: usize = 5;

/// How much of each series was judged.
#[derive(Debug, Default)]
pub(super) struct Coverage {
    /// How many values each series has that is long enough to judge.
    pub(super) judged: Vec<usize>,
    short: Vec<String>,
    incomplete: Vec<String>,
}

impl Coverage {
    /// Adds a series. `rows` are in the order of their times. `name` is `None` if the table has only this series.
    pub(super) fn add(
        &mut self,
        name: Option<&str>,
        rows: impl Iterator<Item = (i64, Option<f64>)>,
        found: &Report,
    ) {
        let (mut values, mut empty, mut empty_at_end, mut last) = (0, 0, 0, None);
        for (at, value) in rows {
            if value.is_some() {
                (values, empty_at_end, last) = (values + 1, 0, Some(Time(at)));
            } else {
                (empty, empty_at_end) = (empty + 1, empty_at_end + 1);
            }
        }
        let subject = name.map_or_else(|| "The series".to_owned(), |name| format!("The series {name:?}"));
        let Some(last) = last else {
            // An empty column has its note already.
            self.short.extend(name.map(|_| format!("{subject} has no values.")));
            return;
        };
        // A counter has fewer rates than values.
        let usable = found.points.iter().filter(|point| point.value.is_some()).count();
        if usable < first_day::VALUES {
            let needed = values + first_day::VALUES - usable;
            self.short.push(format!(
                "{subject} has too few values to judge: {values}, and at least {needed} are needed."
            ));
        } else {
            self.judged.push(values);
        }
        let rows = values + empty;
        let is_notable = |count: usize| count * ROWS_PER_EMPTY >= rows;
        let ends_early = is_notable(empty_at_end) || empty_at_end >= EMPTY_AT_END;
        if is_notable(empty) || ends_early {
            let end = format!(" Its last value is at {}.", last.minute());
            let end = if empty_at_end > 0 { end.as_str() } else { "" };
            self.incomplete
                .push(format!("{subject} has an empty or unreadable cell in {empty} of {rows} rows.{end}"));
        }
    }

    pub(super) fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        for (all, what) in
            [(&self.incomplete, "empty or unreadable cells"), (&self.short, "too few values to judge")]
        {
            notes.extend(all.iter().take(MAX_NAMED).cloned());
            if all.len() > MAX_NAMED {
                notes.push(format!("In all, {} series have {what}.", all.len()));
            }
        }
        notes
    }
}
