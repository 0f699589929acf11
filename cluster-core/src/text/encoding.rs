//! How a text is stored: as a string if it has no id, else as a pair of its English sentence and its code.
//!
//! The code is a string as well. So every build keeps it byte for byte, also with ids and kinds of values that it
//! doesn't know. Each part of a code is a number, a character for its kind, and its content:
//!
//! | code | part |
//! | --- | --- |
//! | `2'n1` | a literal of 2 bytes |
//! | `10~it is full` | an English sentence of 10 bytes, without an id |
//! | `1500t` | a duration of 1500 ms |
//! | `107(2'db2'n1)` | template 107 with its values |
//! | `3[2'n12'n2)` | a list with template 3 between its items |

use super::Text;
use core::fmt;
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{Error, SeqAccess, Visitor},
};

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
    /// In milliseconds.
    Duration(u64),
    /// The id of a template, and its values.
    Template(u16, Vec<Part<'a>>),
    /// The id of the separator, and the items.
    List(u16, Vec<Part<'a>>),
}

#[derive(Clone, Copy)]
#[repr(u8)]
pub(super) enum Kind {
    Literal = b'\'',
    Sentence = b'~',
    Duration = b't',
    Template = b'(',
    List = b'[',
}

impl Kind {
    const ALL: [Self; 5] = [Self::Literal, Self::Sentence, Self::Duration, Self::Template, Self::List];

    const fn mark(self) -> char {
        self as u8 as char
    }
}

pub(super) fn quote(kind: Kind, text: &str) -> String {
    format!("{}{}{text}", text.len(), kind.mark())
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
    let (kind, mut rest) =
        Kind::ALL.into_iter().find_map(|kind| Some((kind, rest.strip_prefix(kind.mark())?)))?;
    match kind {
        Kind::Duration => Some((Part::Duration(number.parse().ok()?), rest)),
        Kind::Literal | Kind::Sentence => {
            let (text, rest) = rest.split_at_checked(number.parse().ok()?)?;
            Some((
                if matches!(kind, Kind::Literal) { Part::Literal(text) } else { Part::Sentence(text) },
                rest,
            ))
        }
        Kind::Template | Kind::List if depth < DEPTH_MAX => {
            let (id, mut parts) = (number.parse().ok()?, Vec::new());
            while !rest.starts_with(END) {
                let (part, after) = parse_part(rest, depth + 1)?;
                parts.push(part);
                rest = after;
            }
            let part =
                if matches!(kind, Kind::List) { Part::List(id, parts) } else { Part::Template(id, parts) };
            Some((part, rest.strip_prefix(END)?))
        }
        Kind::Template | Kind::List => None,
    }
}

impl Serialize for Text {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.has_ids() {
            true => (&self.english, &self.code).serialize(serializer),
            false => self.english.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(TextVisitor)
    }
}

struct TextVisitor;

impl<'de> Visitor<'de> for TextVisitor {
    type Value = Text;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string, or a pair of strings")
    }

    fn visit_str<E: Error>(self, english: &str) -> Result<Text, E> {
        Ok(english.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut pair: A) -> Result<Text, A::Error> {
        let english = pair.next_element()?.ok_or_else(|| Error::invalid_length(0, &self))?;
        let code = pair.next_element()?.ok_or_else(|| Error::invalid_length(1, &self))?;
        Ok(Text { english, code })
    }
}
