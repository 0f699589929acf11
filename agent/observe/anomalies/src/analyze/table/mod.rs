//! Reads the text of a table into series of times and values.
//!
//! [`grid`] splits the text, [`layout`] finds the header and the data, [`columns`] and [`series`] give the columns
//! their roles, and [`time`] and [`number`] read the cells. Each judges whole columns. What stays open becomes a note.

mod columns;
mod date;
mod grid;
mod json;
mod layout;
mod names;
mod number;
mod order;
mod series;
mod time;
mod unit;

use super::{Decimal, Options};
use columns::{Column, TimeColumns};
use grid::Grid;
use holdfast_common::encoding::{CodePage, Decoder};
use layout::Layout;
use number::Surroundings;
use series::{Groups, Timeline};
use std::collections::BTreeSet;

/// How many rows a table may have.
pub const MAX_ROWS: usize = 10_000_000;
/// How long its text may be.
pub const MAX_BYTES: usize = 1 << 30;
/// How much of a cell a message shows.
const SHOWN_CHARS: usize = 80;

/// Why a table can't be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InputError {
    #[error("there is no row with a time and a value")]
    Empty,
    #[error(
        "the table is larger than {MAX_ROWS} rows or {} MiB: take a part of it, or averages of longer times",
        MAX_BYTES >> 20
    )]
    TooLarge,
    #[error("line {line}: {cause}")]
    Line { line: u64, cause: String },
    #[error("{0}")]
    Table(String),
}

impl InputError {
    fn at(line: u32, cause: impl Into<String>) -> Self {
        Self::Line { line: line.into(), cause: cause.into() }
    }
}

/// Why a cell of a column can't be read. `row` counts the rows of data.
#[derive(Debug)]
struct CellError {
    row: usize,
    cause: String,
}

impl CellError {
    fn locate(self, layout: &Layout<'_>) -> InputError {
        InputError::at(layout.rows[self.row].line, self.cause)
    }
}

/// Where a table seems to come from. It decides between readings that the cells leave open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Locale {
    /// Decimal commas, or names in a language that has them.
    Continental,
    /// Only the separator suggests such a language.
    Semicolons,
    EastAsian,
    Perfmon,
    Unknown,
}

impl Locale {
    fn of(columns: &[Column<'_>], separator: u8) -> Self {
        let is_named = |test: fn(&str) -> bool| columns.iter().any(|column| test(column.name));
        if is_named(names::is_perfmon) {
            Self::Perfmon
        } else if is_named(names::is_east_asian) {
            Self::EastAsian
        } else if is_named(names::is_continental)
            || columns.iter().any(|c| c.decimal() == Some(Decimal::Comma))
        {
            Self::Continental
        } else if separator == b';' {
            Self::Semicolons
        } else {
            Self::Unknown
        }
    }
}

pub(super) struct Table {
    /// The time of each row in ms.
    pub times: Vec<i64>,
    pub values: Vec<Option<f64>>,
    /// The name and the rows of each series.
    pub series: Vec<(String, Vec<usize>)>,
    /// How many rows have the time of another row of their series.
    pub repeats: usize,
    /// The name of the column with the values. If it has none and there are others, its number.
    pub column: Option<String>,
    /// Other columns with numbers.
    pub others: Vec<String>,
    pub notes: Vec<String>,
}

pub(super) fn read(bytes: &[u8], options: &Options) -> Result<Table, InputError> {
    let mut notes = Vec::new();
    let grid = split(bytes, &mut notes)?;
    let mut layout = Layout::of(&grid, &mut notes)?;
    let time_columns = TimeColumns::find(&layout, &Column::sample(&layout), options, &mut notes)?;
    layout.remove_summaries(time_columns.time, &mut notes);
    let first_line = layout.rows.first().ok_or(InputError::Empty)?.line;
    layout.check_rows(time_columns.time, grid.separator, &mut notes)?;
    let columns = Column::sample(&layout);
    let locale = Locale::of(&columns, grid.separator);
    let times = read_times(&layout, &columns, &time_columns, locale, options, &mut notes)?;

    let mut candidates = columns::value_candidates(&layout, &columns, &time_columns);
    let wanted = options.column.as_deref().map(|name| layout.find(name)).transpose()?;
    if wanted.is_some_and(|column| column == time_columns.time || Some(column) == time_columns.clock) {
        return Err(InputError::Table(
            "--column names the column with the times: name one with values".to_owned(),
        ));
    }
    // One column must stay for the values.
    let is_named = |column: &usize| names::value_rank(layout.names[*column]).is_some();
    let is_measured = |column: &usize| is_named(column) || !columns[*column].has_integers();
    let kept = wanted.or_else(|| candidates.iter().copied().find(is_measured)).or(candidates.last().copied());
    let is_free =
        |column: &&Column<'_>| !time_columns.all.contains(&column.place) && Some(column.place) != kept;
    let timeline = Timeline::new(&times);
    let groups =
        group(&layout, &columns.iter().filter(is_free).collect::<Vec<_>>(), &timeline, options, &mut notes)?;
    candidates.retain(|column| !groups.columns.contains(column));
    let value = wanted.or(candidates.first().copied());
    let value = value.ok_or_else(|| InputError::at(first_line, "no column beside the times has numbers"))?;
    candidates.retain(|column| *column != value);
    candidates.sort_unstable();

    if grid.separator == b','
        && wanted.is_none()
        && !groups.columns.contains(&(value + 1))
        && columns::may_be_cut(&columns, value)
    {
        notes.push(format!("Column {} is read as a column of its own. If it has the decimals of column {}, put the numbers in quotes.", value + 2, value + 1));
    }
    let series = groups.series(&layout)?;
    let decimal = candidates.iter().find_map(|column| columns[*column].decimal());
    let around = Surroundings { locale, is_comma_separated: grid.separator == b',', decimal };
    let values = read_values(&layout, value, &series, around, options, &mut notes);
    let values = values.map_err(|error| error.locate(&layout))?;
    let others: Vec<String> = candidates.iter().map(|column| layout.label(*column)).collect();
    let column = (layout.header.is_some() || !others.is_empty()).then(|| layout.label(value));
    Ok(Table { times, values, series, repeats: timeline.repeats(&groups), column, others, notes })
}

fn split(bytes: &[u8], notes: &mut Vec<String>) -> Result<Grid, InputError> {
    if bytes.len() > MAX_BYTES || bytes.iter().filter(|byte| **byte == b'\n').count() > MAX_ROWS {
        return Err(InputError::TooLarge);
    }
    if bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(b"\xd0\xcf\x11\xe0") {
        return Err(InputError::Table("this is a workbook or an archive: save the sheet as CSV".to_owned()));
    }
    let mut decoder = Decoder::default();
    let text = decoder.finish(bytes);
    if let Some(name) = decoder.code_page().map(CodePage::name) {
        notes.push(format!(
            "Text that isn't UTF-8 is read as {name}. If it is something else, convert it with iconv."
        ));
    }
    let grid = if json::is_json(&text) { json::read(&text) } else { Grid::read(&text) }?;
    if grid.len() > MAX_ROWS + 1 { Err(InputError::TooLarge) } else { Ok(layout::upright(grid)) }
}

fn read_times(
    layout: &Layout<'_>,
    columns: &[Column<'_>],
    places: &TimeColumns,
    locale: Locale,
    options: &Options,
    notes: &mut Vec<String>,
) -> Result<Vec<i64>, InputError> {
    let read_clocks = |column: &Column<'_>| -> Result<Vec<i64>, InputError> {
        let clock = |row: &grid::Row<'_>| {
            let cell = row.get(column.place);
            let wrong = || InputError::at(row.line, format!("{} isn't a time of day", quoted(cell)));
            columns::clock_ms(cell, column).ok_or_else(wrong)
        };
        layout.rows.iter().map(clock).collect()
    };
    let clocks = places.clock.map(|place| read_clocks(&columns[place])).transpose()?;
    if locale == Locale::Perfmon && !layout.names[places.time].ends_with("(0)") {
        notes.push("The times are shown as the file has them, in the zone of its computer.".to_owned());
    }
    let times = time::read_column(&layout.cells(places.time), clocks.as_deref(), locale, options, notes);
    times.map_err(|error| error.locate(layout))
}

fn group(
    layout: &Layout<'_>,
    candidates: &[&Column<'_>],
    timeline: &Timeline,
    options: &Options,
    notes: &mut Vec<String>,
) -> Result<Groups, InputError> {
    let mut groups = Groups::one(layout.rows.len());
    if options.series.is_empty() {
        groups = series::find(layout, candidates, timeline, notes);
        if !groups.columns.is_empty() {
            let names: Vec<String> =
                groups.columns.iter().map(|column| quoted(&layout.label(*column))).collect();
            notes.push(format!(
                "Each {} is a series of its own. --series takes other columns, or none.",
                names.join(" and ")
            ));
        }
    }
    for name in options.series.iter().filter(|name| *name != "none") {
        groups = groups.split(layout, layout.find(name)?);
    }
    Ok(groups)
}

fn read_values(
    layout: &Layout<'_>,
    column: usize,
    series: &[(String, Vec<usize>)],
    around: Surroundings,
    options: &Options,
    notes: &mut Vec<String>,
) -> Result<Vec<Option<f64>>, CellError> {
    let (cells, line) = (&layout.cells(column), |row: usize| layout.rows[row].line);
    let decimal = options.decimal.map_or_else(|| number::choose_decimal(cells, line, around, notes), Ok)?;
    let mut values = number::read_column(cells, decimal, options.decimal.is_some(), notes)?;
    if values.iter().all(Option::is_none) {
        notes.push("The column with the values is empty.".to_owned());
    }
    let mut units = BTreeSet::new();
    for (_, rows) in series {
        units.extend(
            number::unify_units(cells, rows, &mut values)?.filter(|unit| !unit.is_empty()).map(quoted),
        );
    }
    if !units.is_empty() {
        let units = units.into_iter().collect::<Vec<_>>().join(" or ");
        notes.push(format!("The values have several units, and are converted to {units}."));
    }
    Ok(values)
}

/// A cell for a message: in quotes, without control characters, and not too long.
fn quoted(cell: &str) -> String {
    match cell.char_indices().nth(SHOWN_CHARS) {
        Some((end, _)) => format!("{:?}…", &cell[..end]),
        None => format!("{cell:?}"),
    }
}
