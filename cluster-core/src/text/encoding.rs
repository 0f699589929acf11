//! The ids and values of a text, encoded as one string.
//!
//! Every build keeps this code byte for byte, also with ids and kinds of values that it
//! doesn't know. Each part of a code is a number, a character for its kind, and its content:
//!
//! | code | part |
//! | --- | --- |
//! | `2'n1` | a literal of 2 bytes |
//! | `10~it is full` | an English sentence of 10 bytes, without an id |
//! | `5wadmin` | a word of 5 bytes |
//! | `137#` | a number |
//! | `1500t` | a duration of 1500 ms |
//! | `107(2'db2'n1)` | template 107 with its values |
//! | `3[2'n12'n2)` | a list with template 3 between its items |
//! | `0{4'full3'/db)` | the log rule `full` with its values |

use super::Text;

/// The deepest part in a part that is read.
const DEPTH_MAX: usize = 16;
/// Ends the values of a template, or the items of a list.
const END: char = ')';

/// What a text was made from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part<'a> {
    /// The same in every language.
    Literal(&'a str),
    /// An English sentence of Holdfast that has no id.
    Sentence(&'a str),
    /// The name of a state, kind, role or metric.
    Word(&'a str),
    Number(u64),
    /// In milliseconds.
    Duration(u64),
    /// The id of a template, and its values.
    Template(u16, Vec<Part<'a>>),
    /// The id of the separator, and the items.
    List(u16, Vec<Part<'a>>),
    /// The id of a rule for logs, followed by what it has captured.
    LogRule(Vec<Part<'a>>),
}

impl Part<'_> {
    /// The form that [`Text::from_encoded`] takes.
    #[must_use]
    pub fn encode(&self) -> String {
        let nest = |kind: Kind, id: u16, parts: &[Self]| {
            format!("{id}{}{}{END}", kind.mark(), parts.iter().map(Self::encode).collect::<String>())
        };
        match self {
            Self::Literal(text) => literal(text),
            Self::Sentence(text) => quote(Kind::Sentence, text),
            Self::Word(word) => quote(Kind::Word, word),
            Self::Number(value) => number(&value.to_string()),
            Self::Duration(ms) => duration(*ms),
            Self::Template(id, values) => nest(Kind::Template, *id, values),
            Self::List(id, items) => nest(Kind::List, *id, items),
            Self::LogRule(values) => nest(Kind::LogRule, 0, values),
        }
    }

    /// The values of the first use of a template, in this part or below it.
    #[must_use]
    pub fn values_of(&self, template: u16) -> Option<&[Self]> {
        match self {
            Self::Template(id, values) if *id == template => Some(values),
            Self::Template(_, parts) | Self::List(_, parts) => {
                parts.iter().find_map(|part| part.values_of(template))
            }
            _ => None,
        }
    }
}

#[derive(Clone, Copy)]
#[repr(u8)]
pub(super) enum Kind {
    Literal = b'\'',
    Sentence = b'~',
    Word = b'w',
    Number = b'#',
    Duration = b't',
    Template = b'(',
    List = b'[',
    LogRule = b'{',
}

impl Kind {
    const ALL: [Self; 8] = [
        Self::Literal,
        Self::Sentence,
        Self::Word,
        Self::Number,
        Self::Duration,
        Self::Template,
        Self::List,
        Self::LogRule,
    ];

    const fn mark(self) -> char {
        self as u8 as char
    }
}

pub(super) fn quote(kind: Kind, text: &str) -> String {
    format!("{}{}{text}", text.len(), kind.mark())
}

pub(super) fn literal(text: &str) -> String {
    quote(Kind::Literal, text)
}

/// A negative number is stored as a literal.
pub(super) fn number(digits: &str) -> String {
    if digits.starts_with('-') { literal(digits) } else { format!("{digits}{}", Kind::Number.mark()) }
}

pub(super) fn duration(ms: u64) -> String {
    format!("{ms}{}", Kind::Duration.mark())
}

pub(super) fn nest(kind: Kind, id: u16, parts: &[Text]) -> String {
    let mut code = format!("{id}{}", kind.mark());
    for part in parts {
        match part.has_ids() {
            true => code.push_str(&part.code),
            false => code.push_str(&quote(Kind::Sentence, part)),
        }
    }
    code.push(END);
    code
}

pub(super) fn parse(code: &str) -> Option<Part<'_>> {
    parse_part(code, 0).and_then(|(part, rest)| rest.is_empty().then_some(part))
}

/// The first part of a code, and the rest of the code.
fn parse_part(code: &str, depth: usize) -> Option<(Part<'_>, &str)> {
    let (number, rest) = code.split_at(code.find(|c: char| !c.is_ascii_digit())?);
    let (kind, rest) =
        Kind::ALL.into_iter().find_map(|kind| Some((kind, rest.strip_prefix(kind.mark())?)))?;
    let number: u64 = number.parse().ok()?;
    let quoted = || rest.split_at_checked(usize::try_from(number).ok()?);
    let nested = || Some((u16::try_from(number).ok()?, parse_values(rest, depth + 1)?));
    match kind {
        Kind::Number => Some((Part::Number(number), rest)),
        Kind::Duration => Some((Part::Duration(number), rest)),
        Kind::Literal => quoted().map(|(text, rest)| (Part::Literal(text), rest)),
        Kind::Sentence => quoted().map(|(text, rest)| (Part::Sentence(text), rest)),
        Kind::Word => quoted().map(|(text, rest)| (Part::Word(text), rest)),
        Kind::Template => nested().map(|(id, (values, rest))| (Part::Template(id, values), rest)),
        Kind::List => nested().map(|(id, (items, rest))| (Part::List(id, items), rest)),
        Kind::LogRule => nested().map(|(_, (values, rest))| (Part::LogRule(values), rest)),
    }
}

/// The parts before the next [`END`], and the code after it.
fn parse_values(mut code: &str, depth: usize) -> Option<(Vec<Part<'_>>, &str)> {
    if depth > DEPTH_MAX {
        return None;
    }
    let mut parts = Vec::new();
    while !code.starts_with(END) {
        let (part, rest) = parse_part(code, depth)?;
        parts.push(part);
        code = rest;
    }
    Some((parts, code.strip_prefix(END)?))
}
