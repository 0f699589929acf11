//! Divides the output of a program into lines, without what controls a terminal.
//!
//! A carriage return ends the line that the following text would overwrite. So do the sequences that erase a line or
//! move to its start. A backspace removes a character. Other sequences and control characters, except tabs, are dropped.

use std::{borrow::Cow, mem};

/// The most bytes of a line. The rest is left out.
pub const LINE_BYTES: usize = 64 * 1024;
/// A longer row of equal marks is a progress bar. It is shortened to `MARKS_KEPT`.
const MARKS_MAX: usize = 128;
const MARKS_KEPT: usize = 16;
const MARKS: [char; 4] = ['.', '#', '=', '*'];

/// What ended a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LineEnd {
    /// A line feed, or the end of the output.
    Break,
    /// A terminal would show the next line in its place.
    Overwritten,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Text,
    /// After ESC.
    Escape,
    /// After `ESC [`, with the number so far.
    Command(usize),
    /// In a title or a link, which ends with a bell or another sequence.
    Title,
}

/// Takes text in pieces of any size.
#[derive(Debug, Default)]
pub struct Splitter {
    state: State,
    line: String,
    /// The next text overwrites `line`.
    has_returned: bool,
    /// `line` has reached its limit.
    is_full: bool,
}

impl Splitter {
    /// Adds text, and passes on the lines that it ends.
    pub fn push(&mut self, mut text: &str, emit: &mut dyn FnMut(&str, LineEnd)) {
        while let Some(first) = text.chars().next() {
            let mut length = first.len_utf8();
            if self.state == State::Text && !first.is_control() {
                // 0xc2 begins the control characters above 0x7f, among others.
                let end = text.bytes().skip(length).position(|c| c < b' ' || c == 0x7f || c == 0xc2);
                length = end.map_or(text.len(), |end| length + end);
                self.write(&text[..length], emit);
            } else {
                self.control(first, emit);
            }
            text = &text[length..];
        }
    }

    /// Passes on the last line if it has no end.
    pub fn finish(&mut self, emit: &mut dyn FnMut(&str, LineEnd)) {
        if !self.line.is_empty() {
            self.end_line(LineEnd::Break, emit);
        }
    }

    fn control(&mut self, character: char, emit: &mut dyn FnMut(&str, LineEnd)) {
        match (mem::take(&mut self.state), character) {
            (_, '\n') => self.end_line(LineEnd::Break, emit),
            (_, '\u{1b}') => self.state = State::Escape,
            // ESC 8 returns to a position that was saved, usually before a progress bar.
            (_, '\r') | (State::Escape, '8') => self.has_returned = true,
            (State::Text, '\t') => self.write("\t", emit),
            (State::Text, '\u{8}') => self.remove(1),
            (State::Escape, '[') => self.state = State::Command(0),
            (State::Escape, ']') => self.state = State::Title,
            (State::Escape, ' '..='/') => self.state = State::Escape,
            (State::Command(number), ' '..='?') => {
                let digit = character.to_digit(10).map(|digit| digit as usize);
                let number = digit.map_or(0, |digit| number.saturating_mul(10).saturating_add(digit));
                self.state = State::Command(number);
            }
            (State::Command(0 | 1), 'G')
            | (State::Command(1 | 2), 'K')
            | (State::Command(_), 'A' | 'F' | 'u') => {
                self.has_returned = true;
            }
            (State::Command(number), 'D') if number >= self.line.len() => self.has_returned = true,
            (State::Command(number), 'D') => self.remove(number.max(1)),
            (State::Title, _) if character != '\u{7}' => self.state = State::Title,
            _ => {}
        }
    }

    fn remove(&mut self, characters: usize) {
        for _ in 0..characters {
            self.line.pop();
        }
    }

    fn write(&mut self, text: &str, emit: &mut dyn FnMut(&str, LineEnd)) {
        if mem::take(&mut self.has_returned) {
            if self.line.trim().is_empty() {
                self.line.clear();
            } else {
                self.end_line(LineEnd::Overwritten, emit);
            }
        }
        if self.is_full {
            return;
        }
        self.line.push_str(text);
        if self.line.len() > LINE_BYTES {
            self.line = shorten_marks(&self.line).into_owned();
            self.is_full = self.line.len() > LINE_BYTES / 2;
            self.line.truncate(self.line.floor_char_boundary(LINE_BYTES));
        }
    }

    fn end_line(&mut self, end: LineEnd, emit: &mut dyn FnMut(&str, LineEnd)) {
        emit(&shorten_marks(&self.line), end);
        self.line.clear();
        (self.has_returned, self.is_full) = (false, false);
    }
}

/// Shortens long rows of dots, so that the text after them isn't cut off by a limit.
fn shorten_marks(line: &str) -> Cow<'_, str> {
    if line.len() <= MARKS_MAX {
        return line.into();
    }
    let (mut short, mut copied, mut at) = (String::new(), 0, 0);
    for row in line.as_bytes().chunk_by(|a, b| a == b) {
        if row.len() > MARKS_MAX && MARKS.contains(&char::from(row[0])) {
            short.push_str(&line[copied..at + MARKS_KEPT]);
            copied = at + row.len();
        }
        at += row.len();
    }
    if copied == 0 { line.into() } else { (short + &line[copied..]).into() }
}

/// Leaves out all steps of a progress bar but the last one.
#[derive(Debug, Default)]
pub struct Steps {
    /// An overwritten line. The next one decides whether it is kept.
    held: Option<String>,
}

impl Steps {
    /// Takes the next line, and adds to `lines` those that are kept.
    pub fn push(&mut self, line: &str, end: LineEnd, lines: &mut Vec<String>) {
        lines.extend(self.held.take().filter(|held| !is_next_step(held, line)));
        match end {
            LineEnd::Break => lines.push(line.to_owned()),
            LineEnd::Overwritten => self.held = Some(line.to_owned()),
        }
    }

    /// Takes the line that waits for the next one.
    pub fn finish(&mut self) -> Option<String> {
        self.held.take()
    }
}

/// Whether `new` seems to be a later state of the progress bar `old`.
fn is_next_step(old: &str, new: &str) -> bool {
    const TROUBLE: [&str; 6] = ["err", "fail", "warn", "fatal", "panic", "exception"];
    let letters = |text: &str| text.chars().filter(|c| c.is_alphabetic()).collect::<String>().to_lowercase();
    let word = old.split_whitespace().next().filter(|word| word.contains(char::is_alphabetic));
    let is_alike = letters(old) == letters(new)
        || word.is_some() && word == new.split_whitespace().next()
        || old.contains('%') && new.contains('%');
    // A bar may count its errors in each step. A message begins with its kind.
    let is_trouble = |word: &str| TROUBLE.iter().any(|trouble| word.starts_with(trouble));
    let (lower, told) = (old.to_lowercase(), if letters(old) == letters(new) { 1 } else { usize::MAX });
    let mut words = lower.split(|c: char| !c.is_alphabetic()).filter(|word| word.len() > 1).take(told);
    is_alike && (old == new || !words.any(is_trouble))
}

/// The lines of a text. Of a progress bar, only the last step is left.
#[must_use]
pub fn lines(text: &str) -> Vec<String> {
    let (mut splitter, mut steps, mut lines) = (Splitter::default(), Steps::default(), Vec::new());
    let mut emit = |line: &str, end| steps.push(line, end, &mut lines);
    splitter.push(text, &mut emit);
    splitter.finish(&mut emit);
    lines.extend(steps.finish());
    lines
}

/// The same lines as one text.
#[must_use]
pub fn plain(text: &str) -> String {
    let mut plain = lines(text).join("\n");
    if text.ends_with('\n') {
        plain.push('\n');
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_text_is_left() {
        assert_eq!(plain("\u{1b}[1;31mERROR\u{1b}[0m no\troom\r\n"), "ERROR no\troom\n");
        assert_eq!(plain("\u{1b}]0;title\u{7}a\u{1b}]8;;http://x\u{1b}\\b\u{1b}]"), "ab");
        assert_eq!(plain("a\u{1b}[31"), "a", "a sequence that was cut off");
        assert_eq!(plain("\u{1b}(B\u{1b}[?25l§ 1\u{9b}\0\u{7f}°"), "§ 1°");
        assert_eq!(plain("\u{1b}]0;no end\nerror"), "\nerror");
    }

    #[test]
    fn each_way_to_overwrite_a_line_ends_it() {
        for back in
            ["\r", "\r\u{1b}[K", "\u{1b}[2K\u{1b}[1G", "\u{1b}[G", "\u{1b}[1000D", "\u{1b}8", "\r    \r"]
        {
            let bar: String =
                (0..20_000).flat_map(|step| [back.into(), format!("fetching {step} %")]).collect();
            let found = lines(&format!("import\n{bar}{back}checksum differs\n"));
            assert_eq!(found, ["import", "fetching 19999 %", "checksum differs"], "{back:?}");
        }
        assert_eq!(lines("a\r\n\r\nb\r\r\nc\r"), ["a", "", "b", "c"]);
    }

    #[test]
    fn an_error_between_steps_is_kept() {
        let found =
            lines("get a 1 %\rget b 2 %\rget failed: 503\rget c 3 %\rno such file\r4 % of d\r5 % of e");
        assert_eq!(found, ["get failed: 503", "get c 3 %", "no such file", "5 % of e"]);
        assert_eq!(
            lines("ERROR shard 1 lost\rERROR shard 2 lost\r"),
            ["ERROR shard 1 lost", "ERROR shard 2 lost"]
        );
        assert_eq!(lines("1 copied, 0 errors\r2 copied, 0 errors\r"), ["2 copied, 0 errors"]);
    }

    #[test]
    fn a_bar_without_line_ends_doesnt_hide_what_follows() {
        let spinner = "|\u{8}/\u{8}10%\u{1b}[3D".repeat(LINE_BYTES);
        assert_eq!(lines(&format!("copying {spinner}failed")), ["copying failed"]);
        let dots = ".".repeat(3 * LINE_BYTES);
        assert_eq!(lines(&format!("copying{dots}failed")), ["copying................failed"]);
        assert_eq!(lines(&"ä".repeat(LINE_BYTES))[0].len(), LINE_BYTES);
    }
}
