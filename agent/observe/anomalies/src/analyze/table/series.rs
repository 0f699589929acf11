//! Tells apart the series that share one column of values, such as those of several hosts.

use super::{InputError, columns::Column, layout::Layout, names, quoted};
use std::collections::HashMap;

/// How many series a table may have.
const MAX_SERIES: usize = 100_000;
/// How many columns are tried.
const MAX_CANDIDATES: usize = 32;
/// A column that leaves fewer rows to a series names rows, not series.
const LEAST_ROWS: usize = 3;

/// The series of each row.
#[derive(Clone, Debug)]
pub(super) struct Groups {
    pub columns: Vec<usize>,
    /// Series are numbered in the order of their first rows.
    of_row: Vec<u32>,
    count: usize,
}

impl Groups {
    pub(super) fn one(rows: usize) -> Self {
        Self { columns: Vec::new(), of_row: vec![0; rows], count: 1 }
    }

    pub(super) fn split(&self, layout: &Layout<'_>, column: usize) -> Self {
        let mut numbers: HashMap<(u32, &str), u32> = HashMap::new();
        let rows = self.of_row.iter().zip(&layout.rows);
        let of_row = rows
            .map(|(group, row)| {
                let next = numbers.len() as u32;
                *numbers.entry((*group, row.get(column))).or_insert(next)
            })
            .collect();
        Self { columns: [&self.columns[..], &[column]].concat(), of_row, count: numbers.len() }
    }

    /// The name and the rows of each series.
    pub(super) fn series(&self, layout: &Layout<'_>) -> Result<Vec<(String, Vec<usize>)>, InputError> {
        if self.count > MAX_SERIES {
            let cause = format!("the table has over {MAX_SERIES} series: choose other columns with --series");
            return Err(InputError::Table(cause));
        }
        let mut rows = vec![Vec::new(); self.count];
        for (row, group) in self.of_row.iter().enumerate() {
            rows[*group as usize].push(row);
        }
        let name = |row: usize| {
            let part = |column: &usize| match (layout.names[*column], layout.rows[row].get(*column)) {
                (name, cell) if !name.is_empty() && super::number::is_integer(cell) => {
                    format!("{name} {cell}")
                }
                (_, cell) => cell.to_owned(),
            };
            self.columns.iter().map(part).collect::<Vec<_>>().join(" ")
        };
        Ok(rows.into_iter().map(|rows| (name(rows[0]), rows)).collect())
    }
}

/// The rows in the order of their times.
pub(super) struct Timeline(Vec<(i64, usize)>);

impl Timeline {
    pub(super) fn new(times: &[i64]) -> Self {
        let mut rows: Vec<(i64, usize)> = times.iter().copied().zip(0..).collect();
        rows.sort_unstable();
        Self(rows)
    }

    /// For each row but the first of its series: the time since the row before it in that series.
    fn steps<'a>(&'a self, groups: &'a Groups) -> impl Iterator<Item = i64> + 'a {
        let mut last = vec![None; groups.count];
        self.0.iter().filter_map(move |(at, row)| Some(at - last[groups.of_row[*row] as usize].replace(*at)?))
    }

    /// How many rows have the time of another row of their series.
    pub(super) fn repeats(&self, groups: &Groups) -> usize {
        self.steps(groups).filter(|step| *step == 0).count()
    }

    /// Whether most steps are about as long as the usual one.
    fn is_regular(&self, groups: &Groups) -> bool {
        let mut steps: Vec<i64> = self.steps(groups).collect();
        steps.sort_unstable();
        let usual = steps.get(steps.len() / 2).copied().unwrap_or(0);
        usual > 0
            && steps.iter().filter(|step| (**step - usual).abs() * 10 <= usual).count() * 10
                >= steps.len() * 8
    }

    /// Whether the series take turns.
    fn alternates(&self, groups: &Groups) -> bool {
        let turns = self.0.windows(2).filter(|pair| groups.of_row[pair[0].1] != groups.of_row[pair[1].1]);
        turns.count() * 2 >= self.0.len()
    }

    /// The most rows with one time.
    fn most_at_once(&self) -> usize {
        self.0.chunk_by(|a, b| a.0 == b.0).map(<[_]>::len).max().unwrap_or(0)
    }
}

/// Finds the columns that tell the series. Their name says so, or they explain repeated times or uneven steps.
pub(super) fn find(
    layout: &Layout<'_>,
    candidates: &[&Column<'_>],
    timeline: &Timeline,
    notes: &mut Vec<String>,
) -> Groups {
    let rows = layout.rows.len();
    // A spreadsheet may have formatted an id as `23,296` or `23296.0`.
    let is_key = |column: &Column<'_>| {
        column.has_integers() || names::is_series(column.name) && names::is_id(column.name)
    };
    let mut candidates: Vec<&Column<'_>> =
        candidates.iter().copied().filter(|column| column.has_labels() || is_key(column)).collect();
    // Of two columns that tell the same, the one with names is taken.
    candidates.sort_by_cached_key(|column| (column.has_integers(), !names::is_series(column.name)));
    candidates.truncate(MAX_CANDIDATES);
    let mut named = Groups::one(rows);
    for column in candidates.iter().filter(|column| names::is_series(column.name)) {
        let split = named.split(layout, column.place);
        let explains = timeline.repeats(&split) * 2 < timeline.repeats(&named) && split.count < rows;
        if split.count > named.count && (split.count * LEAST_ROWS <= rows || explains) {
            named = split;
        }
    }
    let (repeats, most) = (timeline.repeats(&named), timeline.most_at_once());
    let mut groups = named.clone();
    for column in &candidates {
        let left = timeline.repeats(&groups);
        if left == 0 {
            break;
        }
        let split = groups.split(layout, column.place);
        // Hosts may come and go. Numbers that take many values are measured ones.
        let is_few =
            split.count * 2 <= rows && split.count <= most * if column.has_integers() { 1 } else { 10 };
        if is_few && timeline.repeats(&split) < left {
            groups = split;
        }
    }
    if groups.count > named.count && timeline.repeats(&groups) * 5 <= repeats {
        return groups;
    }
    if named.count > 1 {
        return named;
    }
    for column in candidates.iter().filter(|column| column.has_labels() || column.name.is_empty()) {
        let split = named.split(layout, column.place);
        if split.count * LEAST_ROWS > rows || !timeline.alternates(&split) || !timeline.is_regular(&split) {
            continue;
        }
        if !timeline.is_regular(&named) {
            return split;
        }
        if column.has_integers() {
            continue;
        }
        let name = quoted(&layout.label(column.place));
        notes.push(format!(
            "All rows are read as one series. --series {name} makes one for each name in that column."
        ));
        break;
    }
    named
}
