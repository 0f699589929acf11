//! Facts for people: a code with typed values, and the English sentence that they give.
//!
//! The English sentence is always stored, too. The API shows it, and so does a reader that doesn't know a code.
//!
//! Not here: putting a text into Chinese (the crate `holdfast-language`).

pub mod catalogue;
mod encoding;
pub mod redaction;
pub mod repeats;
mod storage;
mod template;
#[cfg(test)]
mod tests;
mod values;

pub use encoding::Part;
pub use storage::{WithIds, for_level, with_ids};
pub use template::{Template, fill, value_count};
pub use values::ToText;

use crate::{any_error::AnyError, limits::clip, time::span};
use catalogue::general;
use core::{borrow::Borrow, cmp::Ordering, fmt, ops::Deref};
use encoding::Kind;

/// A text in English, and the templates and values that it was made from.
///
/// A text that is converted from a string has no id, and is never translated. Texts are equal if their English
/// sentences are, because the ledger may have stored one of them without its ids.
#[derive(Clone, Debug, Default, Eq)]
pub struct Text {
    english: String,
    /// The encoded [`Part`]. Empty if the text has no id.
    code: String,
}

impl Text {
    /// A text that is never translated: a name, or the words of a user or a program.
    #[must_use]
    pub fn literal(text: &str) -> Self {
        Self { english: text.to_owned(), code: encoding::literal(text) }
    }

    /// The name of a state, kind, role or metric, which has a translation of its own.
    #[must_use]
    pub fn word(word: &str) -> Self {
        Self { english: word.to_owned(), code: encoding::quote(Kind::Word, word) }
    }

    /// Names between commas.
    #[must_use]
    pub fn names(names: &[impl ToText]) -> Self {
        general::NAMES.join(names)
    }

    /// Lists at most `most` names, and counts the others.
    #[must_use]
    pub fn first_names(names: &[impl ToText], most: usize) -> Self {
        match names.len().saturating_sub(most) {
            0 => Self::names(names),
            more => general::AND_MORE_NAMES.with(&[&Self::names(&names[..most]), &more]),
        }
    }

    /// The summary of a built-in rule for logs. The rule's file has the template, so the caller fills it.
    #[must_use]
    pub fn of_log_rule(english: String, rule: &str, values: &[&str]) -> Self {
        let parts: Vec<Self> = [rule].iter().chain(values).map(ToText::to_text).collect();
        Self { english, code: encoding::nest(Kind::LogRule, 0, &parts) }
    }

    /// A text that was sent as two strings: its sentence, and [`Self::encoded`].
    #[must_use]
    pub const fn from_encoded(english: String, code: String) -> Self {
        Self { english, code }
    }

    /// The ids and values as one string. Empty if the text has no id.
    #[must_use]
    pub fn encoded(&self) -> &str {
        &self.code
    }

    /// Whether the text, or one of its values, was made from this template.
    #[must_use]
    pub fn has<const N: usize>(&self, template: Template<N>) -> bool {
        self.parts().is_some_and(|parts| parts.values_of(template.id).is_some())
    }

    /// Whether this name is one of its values.
    #[must_use]
    pub fn is_about(&self, name: &str) -> bool {
        fn has_literal(part: &Part<'_>, name: &str) -> bool {
            match part {
                Part::Literal(literal) => *literal == name,
                Part::Template(_, parts) | Part::List(_, parts) => {
                    parts.iter().any(|part| has_literal(part, name))
                }
                _ => false,
            }
        }
        self.parts().is_some_and(|part| has_literal(&part, name))
    }

    /// `TEXT: DETAIL`, unless the detail is empty.
    #[must_use]
    pub fn with_detail(self, detail: &impl ToText) -> Self {
        let detail = detail.to_text();
        if detail.is_empty() { self } else { general::DETAIL.with(&[&self, &detail]) }
    }

    /// The same text with a capital first letter.
    #[must_use]
    pub fn capitalized(mut self) -> Self {
        if let Some(first) = self.english.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        self
    }

    /// Applies a filter that hides secrets or the like. If it changes the sentence, the ids and values are dropped, because
    /// they would still have what it has removed.
    #[must_use]
    pub fn filtered(self, filter: impl FnOnce(&str) -> String) -> Self {
        let english = filter(&self.english);
        if english == self.english { self } else { english.into() }
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.english.is_empty()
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

    /// Whether more than the English sentence is stored.
    #[must_use]
    pub fn has_ids(&self) -> bool {
        !self.code.is_empty()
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

impl From<AnyError> for Text {
    fn from(error: AnyError) -> Self {
        error.to_string().into()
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

impl From<Text> for String {
    fn from(text: Text) -> Self {
        text.english
    }
}

impl AsRef<str> for Text {
    fn as_ref(&self) -> &str {
        &self.english
    }
}

impl Borrow<str> for Text {
    fn borrow(&self) -> &str {
        &self.english
    }
}

impl Ord for Text {
    fn cmp(&self, other: &Self) -> Ordering {
        self.english.cmp(&other.english)
    }
}

impl PartialOrd for Text {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<T: AsRef<str> + ?Sized> PartialEq<T> for Text {
    fn eq(&self, other: &T) -> bool {
        self.english == other.as_ref()
    }
}
