//! Turns the exports of log systems into lines: JSON with records, or a table (CSV) with a column of messages.
//!
//! Both are recognised by their beginning. Other text is passed on as it is, and so is what follows an export.

mod array;
mod columns;
mod object;
mod spreadsheet;
mod table;

use std::mem;

use array::Array;
pub use spreadsheet::TimeNotes;
use table::Table;

/// The most bytes of a record, and of the text before the format is known.
const MAX_BYTES: usize = 256 * 1024;

/// How many lines may stand before an export: a title, or comments.
const MAX_PREAMBLE: usize = 8;

/// A kind of export.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
pub enum Format {
    #[serde(rename = "json_array")]
    Array,
    /// Objects that are indented, or that wrap the records.
    #[serde(rename = "json_objects")]
    Objects,
    #[serde(rename = "csv")]
    Table,
}

#[derive(Debug)]
enum State {
    /// The text so far, which doesn't show its format yet.
    Unknown(String),
    Lines,
    Array(Array),
    Table(Table),
}

/// Takes text in pieces of any size.
#[derive(Debug)]
pub(crate) struct Records {
    state: State,
    pub format: Option<Format>,
    /// Lines before the export so far.
    preamble: usize,
    /// Whether one of them is no comment. An array after it is a part of a message.
    has_text: bool,
    /// A line that is a header if the next line is a row of a log.
    header: Option<String>,
}

impl Default for Records {
    fn default() -> Records {
        Records::new(State::Unknown(String::new()))
    }
}

impl Records {
    fn new(state: State) -> Records {
        Records { state, format: None, preamble: 0, has_text: false, header: None }
    }

    /// Passes all text on as it is.
    pub fn verbatim() -> Records {
        Records::new(State::Lines)
    }

    /// For the middle of a log that begins with `head`.
    pub fn after(head: &str) -> Records {
        let mut lines =
            head.split(['\n', '\r']).filter(|line| !line.is_empty() && !line.starts_with("#TYPE "));
        let table = lines.next().filter(|_| head.contains(['\n', '\r'])).and_then(|header| {
            Table::with_header(header).or_else(|| Table::with_first_row(header, lines.next()?))
        });
        Records::new(table.map_or(State::Lines, State::Table))
    }

    pub fn time_notes(&self) -> TimeNotes {
        if let State::Table(table) = &self.state { table.times.notes } else { TimeNotes::default() }
    }

    pub fn push(&mut self, mut text: &str, emit: &mut dyn FnMut(&str)) {
        while !text.is_empty() {
            match &mut self.state {
                State::Lines => return emit(text),
                State::Table(table) => return table.push(text, emit),
                State::Array(array) => {
                    let Some(rest) = array.push(text, emit) else { return };
                    (self.state, text) = (State::Unknown(String::new()), rest);
                }
                State::Unknown(begun) => {
                    let end = text.find(['\n', '\r', '"']).map_or(text.len(), |end| end + 1);
                    begun.push_str(&text[..end]);
                    text = &text[end..];
                    self.recognise(emit);
                }
            }
        }
    }

    pub fn finish(&mut self, emit: &mut dyn FnMut(&str)) {
        // The last line may have no end.
        self.recognise_table(emit);
        if matches!(&self.state, State::Unknown(begun) if !self.has_text && object::is_wrapper(begun, true)) {
            self.read_as(State::Array(Array::default()), Format::Objects, emit);
        }
        match &mut self.state {
            State::Unknown(begun) => emit(&mem::take(begun)),
            State::Lines => {}
            State::Array(array) => array.finish(emit),
            State::Table(table) => table.finish(emit),
        }
    }

    /// Leaves the state `Unknown`, and reads the text so far in the new state.
    fn read_as(&mut self, state: State, format: Format, emit: &mut dyn FnMut(&str)) {
        self.format = Some(format);
        if let State::Unknown(begun) = mem::replace(&mut self.state, state) {
            self.push(&begun, emit);
        }
    }

    /// Returns whether the text so far is the first row under `header`. If it isn't, passes on `header` as text.
    fn recognise_table(&mut self, emit: &mut dyn FnMut(&str)) -> bool {
        let (State::Unknown(begun), Some(header)) = (&self.state, self.header.take()) else { return false };
        let Some(table) = Table::with_first_row(header.trim_end(), begun.trim_end_matches(['\n', '\r']))
        else {
            emit(&header);
            return false;
        };
        self.read_as(State::Table(table), Format::Table, emit);
        true
    }

    /// Leaves the state `Unknown` if the text so far shows its format.
    fn recognise(&mut self, emit: &mut dyn FnMut(&str)) {
        let State::Unknown(begun) = &mut self.state else { return };
        let is_line = begun.ends_with(['\n', '\r']);
        let fits = begun.len() < MAX_BYTES;
        if let Some(header) = &mut self.header {
            if begun == "\n" && header.ends_with('\r') {
                header.push_str(&mem::take(begun));
            } else if (is_line || !fits) && !self.recognise_table(emit) {
                self.recognise(emit);
            }
            return;
        }
        if !self.has_text {
            let Some(is_indented) = array::begins_object(begun) else { return };
            if is_indented || (is_line || !fits) && object::is_wrapper(begun, is_line) {
                return self.read_as(State::Array(Array::default()), Format::Objects, emit);
            }
        }
        match if self.has_text { Some(false) } else { array::begins(begun) } {
            Some(true) => {
                let mut array = Array::default();
                array.push(begun.split_once('[').map_or("", |(_, rest)| rest), emit);
                (self.state, self.format) = (State::Array(array), Some(Format::Array));
            }
            _ if is_line && begun.trim().is_empty() => {
                let blank = mem::take(begun);
                if self.format.is_none() || self.has_text {
                    emit(&blank);
                }
            }
            None if fits => {}
            _ if !is_line && fits => {}
            // Excel and PowerShell write these before the header.
            _ if is_line
                && (begun.starts_with("sep=") && begun.len() == 6 || begun.starts_with("#TYPE ")) =>
            {
                begun.clear();
                self.format = Some(Format::Table);
            }
            _ => {
                if let Some(table) = Table::with_header(begun.trim_end()) {
                    (self.state, self.format) = (State::Table(table), Some(Format::Table));
                } else if is_line && self.preamble < MAX_PREAMBLE {
                    self.preamble += 1;
                    self.has_text |= !["#", "//", "```"].iter().any(|mark| begun.starts_with(mark));
                    let line = mem::take(begun);
                    if table::header_separator(line.trim_end()).is_some() {
                        self.header = Some(line);
                    } else {
                        emit(&line);
                    }
                } else {
                    emit(begun);
                    self.state = State::Lines;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
