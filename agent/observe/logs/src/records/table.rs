//! A table with a header, as Kibana, Graylog, Splunk and PowerShell export it. Each row becomes a line.

use std::mem;

use serde_json::json;

use super::MAX_BYTES;
use super::columns::{Columns, normalize_time};
use super::spreadsheet::TimeColumn;
use crate::Level;

const SEPARATORS: [char; 3] = [',', ';', '\t'];
/// The most words of a column's name that isn't known.
const MAX_NAME_WORDS: usize = 4;

#[derive(Debug)]
pub(super) struct Table {
    columns: Columns,
    pub times: TimeColumn,
    has_rows: bool,
    row: Row,
    /// The line so far. It begins a row, or continues a quoted cell.
    line: String,
}

/// The text of a row so far.
#[derive(Debug)]
struct Row {
    separator: char,
    text: String,
    cells: Vec<String>,
    cell: String,
    place: Place,
    /// Whether text follows a closing quote.
    is_malformed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Place {
    CellStart,
    Plain,
    Quoted,
    AfterQuote,
}

impl Row {
    fn new(separator: char) -> Row {
        Row {
            separator,
            text: String::new(),
            cells: Vec::new(),
            cell: String::new(),
            place: Place::CellStart,
            is_malformed: false,
        }
    }

    fn parse(separator: char, place: Place, text: &str) -> Row {
        let mut row = Row { place, ..Row::new(separator) };
        text.chars().for_each(|c| row.push(c));
        row
    }

    fn push(&mut self, c: char) {
        self.text.push(c);
        self.place = match (self.place, c) {
            (Place::CellStart, '"') => Place::Quoted,
            (Place::Quoted, '"') => Place::AfterQuote,
            (Place::Quoted, _) | (Place::AfterQuote, '"') => {
                self.cell.push(c);
                Place::Quoted
            }
            _ if c == self.separator => {
                self.cells.push(mem::take(&mut self.cell));
                Place::CellStart
            }
            _ => {
                self.is_malformed |= self.place == Place::AfterQuote;
                self.cell.push(c);
                Place::Plain
            }
        };
    }

    /// Takes the row's text and its cells.
    fn take(&mut self) -> (String, Vec<String>) {
        let Row { text, mut cells, cell, .. } = mem::replace(self, Row::new(self.separator));
        cells.push(cell);
        (text, cells)
    }
}

fn split(separator: char, line: &str) -> Vec<String> {
    Row::parse(separator, Place::CellStart, line).take().1
}

/// The separator of a line that may be a header, whatever its names mean.
pub(super) fn header_separator(line: &str) -> Option<char> {
    // In a sentence, a space follows a comma.
    let is_name = |name: &String| {
        name.starts_with(|c: char| c.is_alphabetic() || "@_#".contains(c))
            && !name.contains([':', '=', '['])
            && name.split(' ').count() <= MAX_NAME_WORDS
    };
    SEPARATORS.into_iter().find(|&separator| {
        let names = split(separator, line);
        names.len() > 1 && names.iter().all(is_name)
    })
}

impl Table {
    fn new(columns: Columns, separator: char) -> Table {
        Table {
            columns,
            times: TimeColumn::default(),
            has_rows: false,
            row: Row::new(separator),
            line: String::new(),
        }
    }

    /// `None` unless the line names a column of messages, and one of times or levels.
    pub fn with_header(header: &str) -> Option<Table> {
        SEPARATORS.into_iter().find_map(|separator| {
            let columns = Columns::by_names(&split(separator, header)).filter(Columns::is_log)?;
            Some(Table::new(columns, separator))
        })
    }

    /// For a header with unknown names. `None` unless the first row has a time and a message. The row isn't read.
    pub fn with_first_row(header: &str, row: &str) -> Option<Table> {
        let separator = header_separator(header)?;
        let (mut columns, cells) = (Columns::by_names(&split(separator, header))?, split(separator, row));
        columns.complete(&cells);
        (columns.is_log() && columns.time.is_some() && columns.begin_row(&cells))
            .then(|| Table { has_rows: true, ..Table::new(columns, separator) })
    }

    pub fn push(&mut self, text: &str, emit: &mut dyn FnMut(&str)) {
        for c in text.chars() {
            if matches!(c, '\n' | '\r') {
                self.end_line(emit);
                if self.row.place == Place::Quoted {
                    self.row.push(c);
                } else {
                    self.end_row(emit);
                }
            } else {
                self.line.push(c);
            }
            if self.row.text.len() + self.line.len() >= MAX_BYTES {
                self.finish(emit);
            }
        }
    }

    /// Passes on the row so far.
    pub fn finish(&mut self, emit: &mut dyn FnMut(&str)) {
        self.end_line(emit);
        self.end_row(emit);
    }

    fn end_line(&mut self, emit: &mut dyn FnMut(&str)) {
        let line = mem::take(&mut self.line);
        if self.row.place == Place::Quoted && self.is_next_row(&line) {
            self.end_row(emit);
        }
        line.chars().for_each(|c| self.row.push(c));
    }

    /// Whether a line after an open quote is a row of its own. The quote was never closed then.
    fn is_next_row(&self, line: &str) -> bool {
        let continued = Row::parse(self.row.separator, Place::Quoted, line);
        let completes = continued.place != Place::Quoted
            && !continued.is_malformed
            && self.row.cells.len() + continued.cells.len() + 1 == self.columns.count;
        let cells = split(self.row.separator, line);
        !completes && cells.len() == self.columns.count && self.columns.begin_row(&cells)
    }

    /// Passes on the row. One that doesn't fit the header stays as it is.
    fn end_row(&mut self, emit: &mut dyn FnMut(&str)) {
        let is_cut = self.row.place == Place::Quoted;
        let (text, mut cells) = self.row.take();
        if cells.iter().all(|cell| cell.trim().is_empty()) {
            return;
        }
        let has_rows = mem::replace(&mut self.has_rows, true);
        if !has_rows {
            self.columns.complete(&cells);
        }
        let columns = &self.columns;
        // A message in the last column may have separators without quotes.
        if cells.len() > columns.count
            && columns.message == Some(columns.count - 1)
            && columns.begin_row(&cells)
        {
            let message = cells.split_off(columns.count - 1).join(&self.row.separator.to_string());
            cells.push(message);
        }
        let fits = cells.len() == columns.count || is_cut && cells.len() < columns.count;
        // Kibana writes a dash for a missing value.
        let cell = |at: Option<usize>| Some(cells.get(at?)?.trim()).filter(|cell| !matches!(*cell, "" | "-"));
        match cell(columns.message).filter(|_| fits) {
            Some(message) => {
                let time = cell(columns.time).map(|time| match cell(columns.date) {
                    Some(date) => self.times.read(&format!("{date} {time}")),
                    None => self.times.read(time),
                });
                let level = cell(columns.level)
                    .and_then(Level::parse_exported)
                    .or_else(|| Level::from_windows(cell(columns.windows_level)?.parse().ok()?));
                emit(&line(time.as_deref(), level.map(Level::name), message));
            }
            // With tabs, the further lines of a message have no quotes around them.
            None if self.row.separator == '\t' && has_rows && cells.len() == 1 => emit(&format!("\t{text}")),
            None => emit(text.trim_end_matches(['\n', '\r'])),
        }
        emit("\n");
    }
}

/// A line of JSON with these values. Further lines of the message follow it indented, as those of a stack trace do.
pub(super) fn line(time: Option<&str>, level: Option<&str>, message: &str) -> String {
    let message = crate::without_colors(message);
    let mut lines = message.lines().filter(|line| !line.trim().is_empty());
    let first = lines.next().unwrap_or_default();
    let time = time.map(normalize_time);
    // In the field `log`, a message may have a header of its own.
    let mut line = json!({ "time": time, "level": level, "log": first }).to_string();
    for next in lines {
        line.push_str("\n\t");
        line.push_str(next);
    }
    line
}
