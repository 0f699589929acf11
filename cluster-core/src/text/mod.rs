//! Texts for people that can be translated: an English sentence, with the id of its template and its values.
//!
//! The English sentence is always stored, too. The API shows it, and so does a reader that doesn't know an id.
//!
//! Not here: other languages (the crate `holdfast-language`).

pub mod catalogue;
mod encoding;
pub mod repeats;
#[cfg(test)]
mod tests;

pub use encoding::Part;

use crate::{ids::FailureId, limits::clip, time::span};
use core::{fmt, ops::Deref, time::Duration};
use encoding::Kind;

/// A text in English, and the templates and values that it was made from.
///
/// A text that is converted from a string has no id. It counts as a sentence of Holdfast, which readers may translate
/// by its wording. Use [`Text::literal`] for the words of users and programs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Text {
    english: String,
    /// The encoded [`Part`]. Empty if the text has no id.
    code: String,
}

/// A sentence or a part of one, with a stable id.
#[derive(Debug)]
pub struct Template {
    pub id: u16,
    pub english: &'static str,
}

/// A value of a template. Strings and numbers are the same in every language.
pub trait Value {
    fn to_text(&self) -> Text;
}

impl Template {
    /// The text of a template without values.
    #[must_use]
    pub fn text(&self) -> Text {
        self.with(&[])
    }

    #[must_use]
    pub fn with(&self, values: &[&dyn Value]) -> Text {
        let values: Vec<Text> = values.iter().map(|value| value.to_text()).collect();
        debug_assert_eq!(values.len(), self.value_count(), "{}", self.english);
        let (mut english, mut rest) = (String::new(), self.english);
        while let Some((before, number, after)) = split_at_value(rest) {
            english.push_str(before);
            english.push_str(values.get(number).map_or("", Text::as_str));
            rest = after;
        }
        english.push_str(rest);
        Text { english, code: encoding::nest(Kind::Template, self.id, &values) }
    }

    /// A list with this template between its items.
    #[must_use]
    pub fn join(&self, items: &[Text]) -> Text {
        let english = items.iter().map(Text::as_str).collect::<Vec<_>>().join(self.english);
        Text { english, code: encoding::nest(Kind::List, self.id, items) }
    }

    #[must_use]
    pub fn value_count(&self) -> usize {
        let (mut count, mut rest) = (0, self.english);
        while let Some((_, number, after)) = split_at_value(rest) {
            (count, rest) = (count.max(number + 1), after);
        }
        count
    }
}

/// The text before the first placeholder, the number in it, and the text after it.
fn split_at_value(template: &str) -> Option<(&str, usize, &str)> {
    let (before, rest) = template.split_once('{')?;
    let (number, after) = rest.split_once('}')?;
    Some((before, number.parse().ok()?, after))
}

impl Text {
    /// A text that is never translated: a name, or the words of a user or a program.
    #[must_use]
    pub fn literal(text: &str) -> Self {
        Self { english: text.to_owned(), code: encoding::quote(Kind::Literal, text) }
    }

    /// A duration, as [`span`] formats it.
    #[must_use]
    pub fn duration(ms: u64) -> Self {
        Self { english: span(ms), code: encoding::duration(ms) }
    }

    /// The English sentence.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.english
    }

    /// Whether more than the English sentence is stored. Builds below feature level 3 can't read such a text.
    #[must_use]
    pub fn has_ids(&self) -> bool {
        !self.code.is_empty()
    }

    /// Keeps only the English sentence.
    pub fn remove_ids(&mut self) {
        self.code = String::new();
    }

    /// What the text was made from. `None` if it has no id, or a kind of value that this build doesn't know.
    #[must_use]
    pub fn parts(&self) -> Option<Part<'_>> {
        encoding::parse(&self.code)
    }

    /// At most `max` bytes of the English sentence. Ids and values are left out if they need more than `max` bytes.
    #[must_use]
    pub fn clipped(&self, max: usize) -> Self {
        let code = if self.code.len() <= max { self.code.clone() } else { String::new() };
        Self { english: clip(&self.english, max), code }
    }
}

impl From<String> for Text {
    fn from(english: String) -> Self {
        Self { english, code: String::new() }
    }
}

impl From<&str> for Text {
    fn from(english: &str) -> Self {
        english.to_owned().into()
    }
}

impl Deref for Text {
    type Target = str;

    fn deref(&self) -> &str {
        &self.english
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.english)
    }
}

impl PartialEq<&str> for Text {
    fn eq(&self, english: &&str) -> bool {
        self.english == *english
    }
}

impl PartialEq<String> for Text {
    fn eq(&self, english: &String) -> bool {
        self.english == *english
    }
}

impl Value for Text {
    fn to_text(&self) -> Text {
        self.clone()
    }
}

impl Value for &str {
    fn to_text(&self) -> Text {
        Text::literal(self)
    }
}

impl Value for Duration {
    fn to_text(&self) -> Text {
        Text::duration(u64::try_from(self.as_millis()).unwrap_or(u64::MAX))
    }
}

macro_rules! literal_values {
    ($($type:ty),*) => {
        $(impl Value for $type {
            fn to_text(&self) -> Text {
                Text::literal(&self.to_string())
            }
        })*
    };
}

literal_values!(String, u16, u32, u64, usize, i32, FailureId);
