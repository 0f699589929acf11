//! Splits a message into words and variables. Messages with the same sequence have the same shape.
//!
//! A word is a variable if its characters say so: it has a digit, or is a path or an address. Neighbouring variables
//! count as one, as lists differ in length. White space, and punctuation that stands alone, don't count.

/// How much of a message takes part in its shape, in bytes. The rest is ignored.
pub(crate) const MAX_MESSAGE: usize = 2048;
/// How many words, brackets and variables of a message take part.
pub(crate) const MAX_TOKENS: usize = 128;

mod meaning;
mod token;
mod value;

pub(crate) use meaning::Meaning;
pub(crate) use token::{FAILURE, Hasher, Kind, Parts, Token, VARIABLE, has_failure, hash_tokens, term};
use value::{
    bracketed_address, is_address, is_bound, is_drive, is_file_name, is_hex_group, is_host_name, is_literal,
    is_part_of_date, is_path, is_unit, list_end, query_length,
};

const SPACE: u8 = 1;
const PUNCTUATION: u8 = 2;
const DIGIT: u8 = 4;
const LETTER: u8 = 8;
const SLASH: u8 = 16;
const AT: u8 = 32;
const DOT: u8 = 64;

static CLASS: [u8; 256] = {
    let mut class = [0; 256];
    let mut c = 0;
    while c < 256 {
        class[c] = match c as u8 {
            0..=b' ' | 0x7f => SPACE,
            b'=' | b',' | b';' | b':' | b'(' | b')' | b'[' | b']' | b'{' | b'}' | b'"' | b'\'' | b'<'
            | b'>' | b'|' => PUNCTUATION,
            b'0'..=b'9' => DIGIT,
            b'a'..=b'z' | b'A'..=b'Z' | 0x80.. => LETTER,
            b'/' | b'\\' => SLASH,
            b'@' => AT,
            b'.' => DOT,
            _ => 0,
        };
        c += 1;
    }
    class
};

/// Receives the parts of a message in their order. Positions are byte offsets in the message.
pub(crate) trait Sink {
    fn word(&mut self, text: &[u8], start: usize);
    fn variable(&mut self, start: usize, end: usize);
    /// The last variable reaches up to here.
    fn extend_variable(&mut self, end: usize);
}

/// Splits the message. Every byte is looked at a bounded number of times.
pub(crate) fn scan(message: &str, sink: &mut impl Sink) {
    let bytes = &message.as_bytes()[..limited(message)];
    let mut run = Run { sink, after_variable: false, held: [0; 2], held_len: 0, tokens: 0 };
    let mut at = 0;
    let mut previous = b' ';
    while at < bytes.len() && run.tokens < MAX_TOKENS {
        let c = bytes[at];
        let class = CLASS[usize::from(c)];
        if class & SPACE != 0 {
            previous = c;
            at += 1;
        } else if matches!(c, b'<' | b'>') && previous == b' ' && is_bound(&bytes[at + 1..]) {
            run.variable(at, at + 1);
            previous = c;
            at += 1;
        } else if c == b'['
            && let Some(length) = bracketed_address(&bytes[at..])
        {
            run.variable(at, at + length);
            previous = b']';
            at += length;
        } else if class & PUNCTUATION != 0 {
            run.punctuation(bytes, at);
            at += 1;
            if lacks_value(bytes, at, c, previous) {
                run.variable(at, at);
            }
            previous = c;
        } else {
            let (end, seen) = word_end(bytes, at);
            at = run.word(bytes, at, end, seen, previous);
            previous = c;
        }
    }
    run.release(bytes);
}

/// How much of the message counts. A long one ends with a whole word.
fn limited(message: &str) -> usize {
    if message.len() <= MAX_MESSAGE {
        return message.len();
    }
    let end = message.floor_char_boundary(MAX_MESSAGE);
    message.as_bytes()[..end].iter().rposition(|&c| c == b' ').unwrap_or(end)
}

/// Whether an empty value stands at `at`: `user= host=`, or empty brackets and quotes.
fn lacks_value(bytes: &[u8], at: usize, c: u8, previous: u8) -> bool {
    let next = bytes.get(at).copied().unwrap_or(b' ');
    let alone = previous == b' ' || previous == b'=';
    match c {
        b'=' => {
            previous != b' '
                && (CLASS[usize::from(next)] & SPACE != 0 || matches!(next, b',' | b';' | b')' | b']' | b'}'))
        }
        b'(' => next == b')' && alone,
        b'[' => next == b']' && alone,
        b'{' => next == b'}' && alone,
        b'"' => next == b'"' && alone,
        _ => false,
    }
}

/// The end of the word at `start`, and the classes of its characters. Two dots end a word: `enabled......1`.
fn word_end(bytes: &[u8], start: usize) -> (usize, u8) {
    let mut end = start;
    let mut seen = 0;
    while end < bytes.len() {
        let class = CLASS[usize::from(bytes[end])];
        if class & (SPACE | PUNCTUATION) != 0 {
            break;
        }
        if class & DOT != 0 && bytes.get(end + 1) == Some(&b'.') {
            if end == start {
                let dots = bytes[start..].iter().take_while(|&&c| c == b'.').count();
                return (start + dots, 0);
            }
            break;
        }
        seen |= class;
        end += 1;
    }
    (end, seen)
}

struct Run<'s, S> {
    sink: &'s mut S,
    after_variable: bool,
    /// Commas, colons and semicolons after a variable. They are dropped if another variable follows.
    held: [usize; 2],
    held_len: usize,
    tokens: usize,
}

impl<S: Sink> Run<'_, S> {
    fn punctuation(&mut self, bytes: &[u8], at: usize) {
        if self.after_variable && matches!(bytes[at], b',' | b':' | b';') && self.held_len < self.held.len() {
            self.held[self.held_len] = at;
            self.held_len += 1;
            return;
        }
        self.release(bytes);
        self.after_variable = false;
        self.tokens += 1;
        self.sink.word(&bytes[at..at + 1], at);
    }

    fn release(&mut self, bytes: &[u8]) {
        for &at in &self.held[..self.held_len] {
            self.tokens += 1;
            self.sink.word(&bytes[at..at + 1], at);
        }
        self.held_len = 0;
    }

    fn variable(&mut self, start: usize, end: usize) {
        self.held_len = 0;
        if self.after_variable {
            self.sink.extend_variable(end);
        } else {
            self.after_variable = true;
            self.tokens += 1;
            self.sink.variable(start, end);
        }
    }

    /// Takes the word, and returns where the next one may begin.
    fn word(&mut self, bytes: &[u8], start: usize, end: usize, seen: u8, previous: u8) -> usize {
        let word = &bytes[start..end];
        if seen & SLASH != 0 && is_path(word) && word.contains(&b'?') {
            let end = end + query_length(&bytes[end..]);
            self.variable(start, end);
            return end;
        }
        if seen & DIGIT != 0 {
            self.variable(start, end);
            return end;
        }
        if seen & LETTER == 0 {
            if seen & SLASH != 0 && previous != b' ' {
                self.variable(start, end);
            }
            return end;
        }
        if word[0].is_ascii_lowercase()
            && let Some(end) = list_end(bytes, end)
        {
            self.variable(start, end);
            return end;
        }
        if seen & (SLASH | AT) != 0 && (is_path(word) || is_address(word))
            || seen & DOT != 0 && (is_host_name(word, &bytes[end..]) || is_file_name(word))
            || self.after_variable && self.held_len == 0 && is_unit(word, &bytes[end..])
            || is_drive(word, &bytes[end..])
            || word.len() == 3
                && word[0].is_ascii_uppercase()
                && is_part_of_date(word, &bytes[end..], self.after_variable)
            || matches!(word.len(), 3..=5) && is_literal(word)
            || word.len() <= 4 && is_hex_group(word, &bytes[end..], self.after_variable && previous == b':')
        {
            self.variable(start, end);
            return end;
        }
        let ends = |c: &u8| !matches!(c, b'.' | b'!' | b'?' | b'*');
        let trimmed = word.iter().rposition(ends).map_or(word.len(), |last| last + 1);
        self.release(bytes);
        self.after_variable = false;
        self.tokens += 1;
        self.sink.word(&word[..trimmed], start);
        end
    }
}
