//! A JSON array of records, on one line or on many. Each record becomes a line.

use serde_json::Value;

use super::MAX_BYTES;

/// Bytes of white space and brackets before the first record's first name.
const MAX_BEGINNING: usize = 256;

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

/// Takes the text after the opening bracket.
#[derive(Debug, Default)]
pub(super) struct Array {
    record: String,
    depth: usize,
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
                '[' => self.depth += 1,
                '}' | ']' => self.depth -= 1,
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

    fn expects_value(&self) -> bool {
        !(self.record.ends_with(['{', '}', '"']) || (self.depth == 1 && self.record.ends_with(',')))
            || self.record.len() >= MAX_BYTES
    }

    /// Passes on the record so far.
    pub fn finish(&mut self, emit: &mut dyn FnMut(&str)) {
        let record = std::mem::take(self).record;
        if !record.is_empty() {
            emit(unwrap(&record).as_deref().unwrap_or(&record));
            emit("\n");
        }
    }
}

/// The line within a record: a string, the document of a hit of Elasticsearch, or the `line` of Loki.
fn unwrap(record: &str) -> Option<String> {
    if !record.starts_with('"') && !record.contains("\"_source\":") && !record.contains("\"line\":\"") {
        return None;
    }
    let value: Value = serde_json::from_str(record).ok()?;
    if let Some(source) = value.get("_source") {
        return Some(source.to_string());
    }
    if ["message", "msg"].iter().any(|name| value.get(name).is_some()) {
        return None;
    }
    let line = value.get("line").unwrap_or(&value).as_str()?.trim_end();
    Some(super::table::line(value.get("timestamp").and_then(Value::as_str), None, line))
}
