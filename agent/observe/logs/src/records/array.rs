//! A JSON array of records, or a sequence of objects, on one line or on many. Each record becomes a line.

use super::{MAX_BYTES, object};

/// Bytes of white space and brackets before the first record's first name.
const MAX_BEGINNING: usize = 256;
/// Bytes of a list within an object at which its items are passed on, before the object ends.
const MAX_LIST: usize = MAX_BYTES / 4;

/// Whether the text begins an indented object. `None` if that isn't known yet.
pub(super) fn begins_object(text: &str) -> Option<bool> {
    if text.len() >= MAX_BEGINNING {
        return Some(false);
    }
    let Some(rest) = text.trim_ascii_start().strip_prefix('{') else { return Some(false) };
    let first = rest.trim_ascii_start().chars().next()?;
    Some(first == '"' && rest.starts_with(['\n', '\r']))
}

/// Whether the text begins an array of objects, or one with a string on each line. `None` if that isn't known yet.
pub(super) fn begins(text: &str) -> Option<bool> {
    let head = &text.as_bytes()[..text.len().min(MAX_BEGINNING)];
    let marks: Vec<u8> = head.iter().copied().filter(|c| !c.is_ascii_whitespace()).take(3).collect();
    match marks[..] {
        [b'[', b'{', b'"'] => Some(true),
        [b'[', b'"', ..] => Some(head.iter().take_while(|&&c| c != b'"').any(|&c| c == b'\n')),
        [] | [b'['] | [b'[', b'{'] if text.len() < MAX_BEGINNING => None,
        _ => Some(false),
    }
}

/// An open array within a record, by positions in the record's text.
#[derive(Debug)]
struct List {
    depth: usize,
    start: usize,
    /// The end of the last complete item.
    end: usize,
}

/// Takes the text after the opening bracket, or from the first object on.
#[derive(Debug, Default)]
pub(super) struct Array {
    record: String,
    depth: usize,
    lists: Vec<List>,
    is_in_string: bool,
    is_escaped: bool,
}

impl Array {
    /// Returns the text after the array, once it has ended.
    pub fn push<'t>(&mut self, text: &'t str, emit: &mut dyn FnMut(&str)) -> Option<&'t str> {
        for (at, c) in text.char_indices() {
            match c {
                // No string has a line break: the text isn't JSON.
                '\n' if self.is_in_string => {
                    self.finish(emit);
                    return Some(&text[at + 1..]);
                }
                _ if self.is_in_string => {
                    self.is_in_string = self.is_escaped || c != '"';
                    self.is_escaped = !self.is_escaped && c == '\\';
                }
                '"' => self.is_in_string = true,
                '{' => self.depth += 1,
                _ if c.is_ascii_whitespace() => continue,
                ',' if self.depth == 0 => continue,
                ']' if self.depth == 0 => return Some(&text[at + 1..]),
                _ if self.depth == 0 => return Some(&text[at..]),
                '[' => {
                    self.depth += 1;
                    let start = self.record.len() + 1;
                    if start < MAX_BYTES {
                        self.lists.push(List { depth: self.depth, start, end: start });
                    }
                }
                '}' | ']' => {
                    self.lists.pop_if(|list| list.depth == self.depth);
                    self.depth -= 1;
                }
                ',' if self.end_item(emit) => continue,
                ':' | ',' => {}
                // Only numbers, `true`, `false` and `null` stand outside of strings, and never in place of a name.
                _ if (c.is_ascii_alphanumeric() || ".+-".contains(c)) && self.expects_value() => {}
                _ => {
                    self.finish(emit);
                    return Some(&text[at..]);
                }
            }
            if self.record.len() < MAX_BYTES {
                self.record.push(c);
            }
            if self.depth == 0 && !self.is_in_string {
                self.finish(emit);
            }
        }
        None
    }

    /// Notes the end of an item of a list. Returns whether the items so far were passed on, to keep the record short.
    fn end_item(&mut self, emit: &mut dyn FnMut(&str)) -> bool {
        let Some(list) = self.lists.last_mut().filter(|list| list.depth == self.depth) else { return false };
        list.end = self.record.len();
        let items = &self.record[list.start..];
        if items.len() < MAX_LIST || !items.starts_with(['{', '[', '"']) {
            return false;
        }
        object::emit_items(items, emit);
        self.record.truncate(list.start);
        list.end = list.start;
        true
    }

    fn expects_value(&self) -> bool {
        !(self.record.ends_with(['{', '}', '"']) || (self.depth == 1 && self.record.ends_with(',')))
            || self.record.len() >= MAX_BYTES
    }

    /// Passes on the record so far.
    pub fn finish(&mut self, emit: &mut dyn FnMut(&str)) {
        let Array { record, lists, .. } = std::mem::take(self);
        // Of an object that is cut off, the complete records count.
        let mut rest = 0;
        for list in lists.iter().filter(|list| list.end > list.start) {
            if record[list.start..].starts_with(['{', '[']) {
                object::emit_items(&record[list.start..list.end], emit);
                rest = list.end;
            }
        }
        if rest < record.len() {
            object::emit_text(&record[rest..], emit);
        }
    }
}
