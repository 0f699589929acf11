//! Finds the header and the data among titles, details of the export, comments and totals.

use super::grid::{Grid, Row, SEARCHED_CELLS, SEPARATORS};
use super::{InputError, names, number, quoted, time, unit::Unit};

/// The data begins within so many rows.
const HEAD_ROWS: usize = 1000;
/// A row with a time and a number may be a detail of the export if a header follows within so many rows.
const DETAIL_ROWS: usize = 10;
/// So many rows without a time at the end may be sums.
const MAX_SUMS: usize = 4;
/// As many as a spreadsheet has.
const MAX_COLUMNS: usize = 16_384;
/// With so many times in one row, the times run from left to right.
const TIMES_ACROSS: usize = 5;

pub(super) struct Layout<'g> {
    pub header: Option<Row<'g>>,
    /// The name of each column. It is empty if the column has none.
    pub names: Vec<&'g str>,
    pub rows: Vec<Row<'g>>,
}

/// The table with its times from top to bottom.
pub(super) fn upright(grid: Grid) -> Grid {
    let dates = |row: Row<'_>| {
        let is_date = |cell: &&str| time::Form::of(cell).is_some_and(|(form, _)| form == time::Form::Text);
        row.cells().take(SEARCHED_CELLS).filter(is_date).count()
    };
    let Some(place) = grid.rows().take(DETAIL_ROWS).position(|row| dates(row) >= TIMES_ACROSS) else {
        return grid;
    };
    let is_series = |row: Row<'_>| row.width() * 2 >= grid.row(place).width() && dates(row) == 0;
    if place + 1 < grid.len() && grid.rows().skip(place + 1).all(is_series) {
        grid.transposed(place)
    } else {
        grid
    }
}

fn has_number(row: Row<'_>) -> bool {
    row.cells().take(SEARCHED_CELLS).any(number::is_number)
}

fn has_time(row: Row<'_>) -> bool {
    row.cells().take(SEARCHED_CELLS).any(time::is_time)
}

/// Whether the row has a word for times above a time of `data`.
fn names_time(row: Row<'_>, data: Row<'_>) -> bool {
    let is_named = |(name, cell): (&str, &str)| names::time_rank(name).is_some() && time::is_time(cell);
    row.filled().count() >= 2
        && !has_time(row)
        && row.cells().zip(data.cells()).take(SEARCHED_CELLS).any(is_named)
}

/// Whether the row only has units, such as `[ms]`.
fn is_units(row: Row<'_>) -> bool {
    row.filled().any(|cell| Unit::known(cell.trim_matches(['(', ')', '[', ']'])).is_some())
}

/// The place of the first row of data.
fn first_data(grid: &Grid) -> Option<usize> {
    let head = || grid.rows().take(HEAD_ROWS).enumerate();
    let is_detail = |place: usize| {
        // A row with units may stand below the header.
        let is_header =
            |at: usize| (at + 1..grid.len()).take(2).any(|data| names_time(grid.row(at), grid.row(data)));
        (place + 1..place + DETAIL_ROWS).any(is_header)
            && !(place.saturating_sub(DETAIL_ROWS)..place).any(is_header)
    };
    let mut data = head().filter_map(|(place, row)| Some((place, row.data_column()?)));
    if let Some((place, column)) = data.find(|(place, _)| !is_detail(*place)) {
        // The first values may be missing.
        return (0..=place).rev().take_while(|place| time::is_time(grid.row(*place).get(column))).last();
    }
    let is_timed =
        |row: Row<'_>| has_time(row) || row.cells().take(SEARCHED_CELLS).any(|c| time::lack(c).is_some());
    let found = head().find(|(_, row)| row.width() > 1 && (has_number(*row) || is_timed(*row)));
    found.map(|(place, _)| place).or((grid.len() > 1).then_some(1))
}

/// The place of the header, and that of the first row of data.
fn header(grid: &Grid, start: usize) -> (Option<usize>, usize) {
    let data = grid.row(start);
    let above = || (0..start).rev().map(|place| (place, grid.row(place)));
    let is_wide = |row: Row<'_>| row.width() >= data.filled().count();
    let named = above().take(DETAIL_ROWS).find(|(_, row)| names_time(*row, data) && is_wide(*row));
    if named.is_none()
        && let Some((place, _)) = above().find(|(_, row)| names::is_label_row(row.get(0)))
    {
        return (Some(place), start);
    }
    let is_names = |row: Row<'_>| {
        let is_comment = row.get(0).starts_with("# ") && !is_wide(row);
        let is_title = row.filled().count() == 1 && !row.get(0).is_empty() && data.width() > 1;
        let is_aligned = grid.separator != b' ' || (data.width() - 1..=data.width()).contains(&row.width());
        !has_number(row) && !has_time(row) && !is_comment && !is_title && is_aligned
    };
    let mut unnamed = above().take(DETAIL_ROWS).filter(|(_, row)| is_names(*row));
    let unnamed =
        unnamed.next().map(|nearest| unnamed.next().filter(|_| is_units(nearest.1)).unwrap_or(nearest));
    let Some((place, row)) = named.or(unnamed) else { return (None, start) };
    // Below a header that names the time, a row with a number is data, even if its time is wrong.
    let is_sure = names_time(row, data);
    (Some(place), (place + 1..start).find(|place| is_sure && has_number(grid.row(*place))).unwrap_or(start))
}

impl<'g> Layout<'g> {
    pub(super) fn of(grid: &'g Grid, notes: &mut Vec<String>) -> Result<Self, InputError> {
        let (place, start) = header(grid, first_data(grid).ok_or(InputError::Empty)?);
        let header = place.map(|place| grid.row(place));
        let data = grid.row(start);
        if let Some(row) = start.checked_sub(1).map(|place| grid.row(place)) {
            refuse_other_separator(row, grid.separator)?;
        }
        let mut above = grid.rows().take(start).skip(place.map_or(0, |place| place + 1));
        if !header.is_some_and(|header| names::is_label_row(header.get(0)))
            && let Some(row) = above.find(|row| row.width() == data.width() && has_number(*row))
        {
            notes.push(format!(
                "Line {} has no time, so the table is read from line {}.",
                row.line, data.line
            ));
        }
        let is_header_again = |row: &Row<'_>| header.is_some_and(|header| header.cells().eq(row.cells()));
        let rows: Vec<Row<'g>> =
            grid.rows().skip(start).filter(|row| !is_header_again(row) && !is_comment(*row)).collect();
        let mut names: Vec<&str> = header.map_or_else(
            || vec![""; usual_width(&rows)],
            |header| header.cells().map(|name| name.strip_prefix("# ").unwrap_or(name)).collect(),
        );
        // A space also separates a date from its time of day, and the header has one name for both.
        if grid.separator == b' '
            && names.len() + 1 == data.width()
            && let Some(clock) = data.cells().position(time::is_clock)
        {
            names.insert(clock, "");
        }
        if names.len() > MAX_COLUMNS {
            return Err(InputError::at(data.line, format!("the table has over {MAX_COLUMNS} columns")));
        }
        if rows.is_empty() { Err(InputError::Empty) } else { Ok(Self { header, names, rows }) }
    }

    /// The name of a column, or else its number.
    pub(super) fn label(&self, column: usize) -> String {
        if self.names[column].is_empty() { (column + 1).to_string() } else { self.names[column].to_owned() }
    }

    pub(super) fn cells(&self, column: usize) -> Vec<&'g str> {
        self.rows.iter().map(|row| row.get(column)).collect()
    }

    /// The column with this name or number.
    pub(super) fn find(&self, wanted: &str) -> Result<usize, InputError> {
        let lower = wanted.trim().to_lowercase();
        let exact = self.names.iter().position(|name| *name == wanted);
        let numbered =
            || lower.parse::<usize>().ok()?.checked_sub(1).filter(|column| *column < self.names.len());
        let found = exact.or_else(|| self.names.iter().position(|name| name.to_lowercase() == lower));
        found.or_else(numbered).ok_or_else(|| {
            let all: Vec<String> =
                (0..self.names.len().min(20)).map(|column| quoted(&self.label(column))).collect();
            InputError::Table(format!(
                "no column is named {}; the table has {}",
                quoted(wanted),
                all.join(", ")
            ))
        })
    }

    /// Removes totals, and the remarks below the table. `column` has the times.
    pub(super) fn remove_summaries(&mut self, column: usize, notes: &mut Vec<String>) {
        let has_no_digit = |row: Row<'_>| !row.get(column).starts_with(|c: char| c.is_ascii_digit());
        let is_total = |row: Row<'_>| {
            has_no_digit(row) && !time::is_time(row.get(column)) && row.filled().take(2).any(names::is_total)
        };
        self.rows.retain(|row| !is_total(*row));
        let mut sums = 0;
        while let [_, .., last] = self.rows[..] {
            let first = last.filled().next().unwrap_or_default();
            let is_row_count =
                first.contains(" in set") || first.ends_with("selected.") || first.ends_with(" rows");
            let is_remark = !first.starts_with(|c: char| c.is_ascii_digit())
                && !has_number(last)
                && joined_by(first).is_none();
            if last.get(column).is_empty() && has_number(last) && !is_row_count && sums < MAX_SUMS {
                sums += 1;
                notes.push(format!("Line {} has no time and is left out.", last.line));
            } else if time::is_time(last.get(column)) || !is_remark && !is_row_count {
                break;
            }
            self.rows.pop();
        }
    }

    /// Refuses rows whose cells may stand in the wrong columns. `column` has the times.
    pub(super) fn check_rows(
        &self,
        column: usize,
        separator: u8,
        notes: &mut Vec<String>,
    ) -> Result<(), InputError> {
        let width = self.names.len();
        let mut uneven = None;
        for (place, row) in self.rows.iter().copied().enumerate() {
            if row.width() < width || place == 0 || row.get(0).contains([';', '\t']) {
                refuse_other_separator(row, separator)?;
            }
            if place > 0
                && row.get(column).starts_with(char::is_alphabetic)
                && names::is_time(row.get(column))
                && !has_number(row)
            {
                return Err(InputError::at(
                    row.line,
                    "a table with other columns begins: give each table its own file",
                ));
            }
            let surplus = row.cells().skip(width).find(|cell| !cell.is_empty());
            // A remark beside the table shifts nothing.
            let is_shifted = |cell: &&str| {
                cell.starts_with(|c: char| c.is_ascii_digit())
                    || width > 2 && number::is_integer(row.get(width - 1))
            };
            if surplus.filter(is_shifted).is_some() {
                let advice = match separator {
                    b',' => {
                        "if numbers have commas in them, put them in quotes or separate the cells by semicolons"
                    }
                    _ => "name each column in the header, and put cells that contain the separator in quotes",
                };
                let cause =
                    format!("the row has {} cells, but the table has {width} columns: {advice}", row.width());
                return Err(InputError::at(row.line, cause));
            }
            let lacks_named =
                self.names[row.width().min(width)..].first().is_some_and(|name| !name.is_empty());
            if surplus.is_some()
                || lacks_named && row.width() > 1
                || self.header.is_none() && row.width() < width
            {
                uneven.get_or_insert(row);
            }
        }
        notes.extend(uneven.map(|row| {
            format!(
                "Line {} has {} cells, but the table has {width} columns. Check it.",
                row.line,
                row.width()
            )
        }));
        Ok(())
    }
}

/// The separator within a cell that is a whole row.
fn joined_by(cell: &str) -> Option<char> {
    SEPARATORS.into_iter().map(char::from).chain(['，', '；']).find(|separator| {
        let parts = || cell.split(*separator).map(str::trim);
        cell.contains(*separator) && parts().any(time::is_time) && parts().any(number::is_number)
    })
}

fn refuse_other_separator(row: Row<'_>, separator: u8) -> Result<(), InputError> {
    let usual = char::from(separator);
    let cause = match joined_by(row.get(0)).filter(|_| row.width() == 1 || !time::is_time(row.get(0))) {
        None => return Ok(()),
        Some(other) if other == usual => {
            "the whole row is in quotes, so it is one cell: remove them".to_owned()
        }
        Some(other) if !other.is_ascii() => format!("the row is separated by {other:?}: replace it by ','"),
        Some(other) => {
            format!("this row is separated by {other:?}, the others by {usual:?}: use one separator")
        }
    };
    Err(InputError::at(row.line, cause))
}

/// Comments, InfluxDB's annotations, the fence of a code block, and the row with which sadf marks a reboot.
fn is_comment(row: Row<'_>) -> bool {
    let first = row.get(0);
    let is_marked = first.starts_with("```") || first.starts_with('#') && !first.starts_with("##");
    let is_table = || row.width() > 2 && row.cells().any(names::is_time) && first.starts_with("# ");
    is_marked && !has_time(row) && !is_table() || row.cells().any(|cell| cell.starts_with("LINUX-RESTART"))
}

/// The median number of cells.
fn usual_width(rows: &[Row<'_>]) -> usize {
    let mut widths: Vec<usize> = rows.iter().take(HEAD_ROWS).map(|row| row.width()).collect();
    widths.sort_unstable();
    widths.get(widths.len().saturating_sub(1) / 2).copied().unwrap_or(0)
}
