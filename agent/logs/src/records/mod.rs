//! Turns the exports of log systems into lines: a JSON array of records, or a table (CSV) with a column of messages.
//!
//! Both are recognised by their beginning. Other text is passed on as it is, and so is what follows an export.

mod array;
mod table;

use std::mem;

use array::Array;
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
}

impl Default for Records {
    fn default() -> Records {
        Records::new(State::Unknown(String::new()))
    }
}

impl Records {
    fn new(state: State) -> Records {
        Records { state, format: None, preamble: 0, has_text: false }
    }

    /// Passes all text on as it is.
    pub fn verbatim() -> Records {
        Records::new(State::Lines)
    }

    /// For the middle of a log that begins with `head`.
    pub fn after(head: &str) -> Records {
        let table = head.split_once(['\n', '\r']).and_then(|(header, _)| Table::with_header(header));
        Records::new(table.map_or(State::Lines, State::Table))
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
        match &mut self.state {
            State::Unknown(begun) => emit(&mem::take(begun)),
            State::Lines => {}
            State::Array(array) => array.finish(emit),
            State::Table(table) => table.finish(emit),
        }
    }

    /// Leaves the state `Unknown` if the text so far shows its format.
    fn recognise(&mut self, emit: &mut dyn FnMut(&str)) {
        let State::Unknown(begun) = &mut self.state else { return };
        let is_line = begun.ends_with(['\n', '\r']);
        let fits = begun.len() < MAX_BYTES;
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
                    emit(&mem::take(begun));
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
