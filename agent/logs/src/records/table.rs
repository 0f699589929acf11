//! A table with a header, as Kibana, Graylog, Splunk and PowerShell export it. Each row becomes a line.

use std::mem;

use serde_json::json;

use super::MAX_BYTES;

/// Names of columns, in lower case and without `_source.` or `@`. The first that a table has counts.
const MESSAGES: [&str; 8] = ["message", "msg", "short_message", "log", "line", "content", "_raw", "_source"];
const TIMES: [&str; 10] = [
    "timestamp",
    "time",
    "_time",
    "datetime",
    "date and time",
    "timecreated",
    "timegenerated",
    "ts",
    "date",
    "时间",
];
const LEVELS: [&str; 7] =
    ["level", "log.level", "severity", "loglevel", "log_level", "leveldisplayname", "entrytype"];

/// How Kibana, and Windows in the United States, write times.
const TIME_FORMATS: [&str; 2] = ["%b %d, %Y @ %H:%M:%S%.f", "%m/%d/%Y %I:%M:%S %p"];
/// The most bytes of a column's name.
const MAX_NAME: usize = 128;

#[derive(Debug)]
pub(super) struct Table {
    columns: usize,
    message: usize,
    time: Option<usize>,
    /// The day, if it has a column of its own.
    date: Option<usize>,
    level: Option<usize>,
    row: Row,
}

/// The text of a row so far.
#[derive(Debug)]
struct Row {
    separator: char,
    text: String,
    cells: Vec<String>,
    cell: String,
    place: Place,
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
        }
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

impl Table {
    /// `None` unless the line names a column of messages, and one of times or levels.
    pub fn with_header(header: &str) -> Option<Table> {
        [',', ';', '\t'].into_iter().find_map(|separator| {
            let mut row = Row::new(separator);
            header.chars().for_each(|c| row.push(c));
            let names: Vec<String> = row.take().1.iter().map(|name| name.trim().to_lowercase()).collect();
            let is_name = |name: &String| {
                name.len() <= MAX_NAME && !name.starts_with(|c: char| c.is_ascii_digit() || c == '{')
            };
            let find = |known: &[&str]| {
                let is =
                    |name: &str, known| name.trim_start_matches("_source.").trim_start_matches('@') == known;
                known.iter().find_map(|known| names.iter().position(|name| is(name, *known)))
            };
            let (message, time, level) = (find(&MESSAGES)?, find(&TIMES), find(&LEVELS));
            let date = find(&["date"]).filter(|_| time == find(&["time"]));
            (time.or(level).is_some() && names.iter().all(is_name)).then_some(Table {
                columns: names.len(),
                message,
                time,
                date,
                level,
                row,
            })
        })
    }

    pub fn push(&mut self, text: &str, emit: &mut dyn FnMut(&str)) {
        for c in text.chars() {
            if matches!(c, '\n' | '\r') && self.row.place != Place::Quoted {
                self.finish(emit);
            } else {
                self.row.push(c);
                if self.row.text.len() >= MAX_BYTES {
                    self.finish(emit);
                }
            }
        }
    }

    /// Passes on the row so far. One that doesn't fit the header stays as it is.
    pub fn finish(&mut self, emit: &mut dyn FnMut(&str)) {
        let (text, cells) = self.row.take();
        if cells.iter().all(|cell| cell.trim().is_empty()) {
            return;
        }
        // Kibana writes a dash for a missing value.
        let cell = |at: Option<usize>| Some(cells.get(at?)?.trim()).filter(|cell| !matches!(*cell, "" | "-"));
        match cell(Some(self.message)).filter(|_| cells.len() == self.columns) {
            Some(message) => {
                let time = cell(self.time).map(|time| match cell(self.date) {
                    Some(date) => format!("{date} {time}"),
                    None => time.to_owned(),
                });
                emit(&line(time.as_deref(), cell(self.level), message));
            }
            None => emit(&text),
        }
        emit("\n");
    }
}

/// A line of JSON with these values. Further lines of the message follow it indented, as those of a stack trace do.
pub(super) fn line(time: Option<&str>, level: Option<&str>, message: &str) -> String {
    let message = crate::without_colors(message);
    let mut lines = message.lines();
    let first = lines.next().unwrap_or_default();
    let time = time.map(|time| {
        let civil = TIME_FORMATS.iter().find_map(|format| jiff::civil::DateTime::strptime(format, time).ok());
        civil.map_or_else(|| time.to_owned(), |civil| format!("{civil:.3}"))
    });
    // In the field `log`, a message may have a header of its own.
    let mut line = json!({ "time": time, "level": level, "log": first }).to_string();
    for next in lines {
        line.push_str("\n\t");
        line.push_str(next);
    }
    line
}
