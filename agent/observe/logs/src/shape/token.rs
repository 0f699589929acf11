//! The words and variables of a message, and their hashes.

use super::{CLASS, MAX_MESSAGE, MAX_TOKENS, Meaning, PUNCTUATION, Sink, scan};

/// Bytes of a variable's value that a template remembers.
const MAX_VALUE: usize = 64;

/// Token of a variable, in place of a word's hash.
pub(crate) const VARIABLE: u64 = 0x9e37_79b9_7f4a_7c15;

/// The same for text that tells of a failure. Its messages stay apart from those with other text.
pub(crate) const FAILURE: u64 = 0xc2b2_ae3d_27d4_eb4f;

fn fold(a: u64, b: u64) -> u64 {
    let product = u128::from(a) * u128::from(b);
    product as u64 ^ (product >> 64) as u64
}

/// A plural has the hash of its singular: `1 file`, `2 files`.
pub(crate) fn hash_word(word: &[u8]) -> u64 {
    let word = match word {
        [singular @ .., b's'] if singular.len() > 2 => singular,
        _ => word,
    };
    let mut hash = 0x2545_f491_4f6c_dd1d ^ word.len() as u64;
    let (chunks, rest) = word.as_chunks();
    for &chunk in chunks {
        hash = fold(hash ^ u64::from_le_bytes(chunk), 0xa076_1d64_78bd_642f);
    }
    let last = rest.iter().fold(0, |last, &c| last << 8 | u64::from(c));
    fold(hash ^ last, 0xe703_7ed1_a0b4_28db)
}

/// What token `position` adds to the hash of a shape. The hash is a sum, so that one token can be replaced in it.
pub(crate) fn term(token: u64, position: usize) -> u64 {
    fold(token ^ (position as u64).wrapping_mul(0x8ebc_6af0_9c88_c6e3), 0x5899_65cc_7537_4cc3)
}

/// Only the hash of a shape.
#[derive(Default)]
pub(crate) struct Hasher {
    pub hash: u64,
    position: usize,
}

impl Hasher {
    fn add(&mut self, token: u64) {
        self.hash = self.hash.wrapping_add(term(token, self.position));
        self.position += 1;
    }
}

impl Sink for Hasher {
    fn word(&mut self, text: &[u8], _: usize) {
        self.add(hash_word(text));
    }
    fn variable(&mut self, _: usize, _: usize) {
        self.add(VARIABLE);
    }
    fn extend_variable(&mut self, _: usize) {}
}

/// One word or variable of a template.
#[derive(Clone, Debug)]
pub(crate) struct Token {
    /// `VARIABLE`, or the hash of the word.
    pub hash: u64,
    pub kind: Kind,
    pub meaning: Meaning,
    /// White space and punctuation before it, then the word, or the value that the variable had first.
    text: Box<str>,
    /// Where the word begins in `text`.
    start: u32,
    /// Whether the variable has had another value.
    pub varies: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Variable,
    Punctuation,
    Word,
    /// A word in capitals. These often name a state or a method, of which there are few.
    Capitals,
}

impl Token {
    pub fn new(kind: Kind, hash: u64, gap: &str, word: &str, varies: bool) -> Token {
        let meaning =
            if matches!(kind, Kind::Word | Kind::Capitals) { Meaning::of(word) } else { Meaning::Unknown };
        Token { hash, kind, meaning, text: [gap, word].concat().into(), start: gap.len() as u32, varies }
    }

    pub fn gap(&self) -> &str {
        &self.text[..self.start as usize]
    }

    pub fn word(&self) -> &str {
        &self.text[self.start as usize..]
    }

    pub fn is_word(&self) -> bool {
        matches!(self.kind, Kind::Word | Kind::Capitals)
    }

    /// Whether it is one of these punctuation marks.
    pub fn is_any(&self, marks: &[&str]) -> bool {
        self.kind == Kind::Punctuation && marks.contains(&self.word())
    }

    /// A variable in its place. `is_failure`: it stands for text that tells of a failure.
    pub fn to_variable(&self, is_failure: bool) -> Token {
        let (hash, meaning) =
            if is_failure { (FAILURE, Meaning::Failure) } else { (VARIABLE, Meaning::Unknown) };
        Token { hash, kind: Kind::Variable, meaning, varies: true, ..self.clone() }
    }
}

pub(crate) fn has_failure(tokens: &[Token]) -> bool {
    tokens.iter().any(|token| token.meaning == Meaning::Failure)
}

pub(crate) fn hash_tokens<'t>(tokens: impl IntoIterator<Item = &'t Token>) -> u64 {
    tokens.into_iter().enumerate().fold(0, |hash, (at, token)| hash.wrapping_add(term(token.hash, at)))
}

/// The parts of a message, as kind, hash, start and end.
#[derive(Default)]
pub(crate) struct Parts(pub Vec<(Kind, u64, usize, usize)>);

impl Parts {
    pub fn of(message: &str) -> Parts {
        let mut parts = Parts::default();
        scan(message, &mut parts);
        parts
    }

    /// The tokens, and the punctuation after the last one.
    pub fn to_tokens(&self, message: &str) -> (Vec<Token>, Box<str>) {
        let mut done = 0;
        let mut tokens = Vec::with_capacity(self.0.len());
        for &(kind, hash, start, end) in &self.0 {
            let text = message.get(start..end).unwrap_or_default();
            let long = text.len() > MAX_VALUE;
            let text = if kind == Kind::Variable && long { "" } else { text };
            tokens.push(Token::new(kind, hash, &gap(message, done, start), text, long));
            done = end;
        }
        let whole = message.len() <= MAX_MESSAGE && tokens.len() < MAX_TOKENS;
        let tail = if whole { gap(message, done, message.len()) } else { String::new() };
        (tokens, tail.trim_end().into())
    }
}

impl Sink for Parts {
    fn word(&mut self, text: &[u8], start: usize) {
        let kind = if text.iter().all(|&c| CLASS[usize::from(c)] & PUNCTUATION != 0) {
            Kind::Punctuation
        } else if text.len() > 1 && !text.iter().any(u8::is_ascii_lowercase) {
            Kind::Capitals
        } else {
            Kind::Word
        };
        self.0.push((kind, hash_word(text), start, start + text.len()));
    }
    fn variable(&mut self, start: usize, end: usize) {
        self.0.push((Kind::Variable, VARIABLE, start, end));
    }
    fn extend_variable(&mut self, end: usize) {
        if let Some(last) = self.0.last_mut() {
            last.3 = end;
        }
    }
}

/// The text between two tokens, with single spaces.
fn gap(message: &str, start: usize, end: usize) -> String {
    let mut text = String::new();
    for c in message.get(start..end).unwrap_or_default().chars() {
        if !c.is_whitespace() {
            text.push(c);
        } else if !text.ends_with(' ') {
            text.push(' ');
        }
    }
    text
}
