//! How a text is serialised: as a pair of its English sentence and its code, or as the sentence alone.
//!
//! The sentence alone is written if the text has no id, in JSON, and in a ledger below feature level 4.

use super::Text;
use crate::ledger::Feature;
use core::{cell::Cell, fmt};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{Error, SeqAccess, Visitor},
};

thread_local! {
    /// Serde has no other way to give a setting to the values inside a struct.
    static READER_KNOWS_IDS: Cell<bool> = const { Cell::new(true) };
}

/// Runs `serialize` for a ledger of this feature level. Below level 4, copies of a ledger agree only on the sentences.
pub fn for_level<T>(level: u16, serialize: impl FnOnce() -> T) -> T {
    let before = READER_KNOWS_IDS.replace(Feature::TextIdsEverywhere.is_in(level));
    let result = serialize();
    READER_KNOWS_IDS.set(before);
    result
}

/// For `#[serde(serialize_with)]` on a field whose readers all know ids. Alerts and diagnoses have had them since level 3.
pub fn with_ids<S: Serializer>(text: &Text, serializer: S) -> Result<S::Ok, S::Error> {
    match text.has_ids() {
        true => (&text.english, &text.code).serialize(serializer),
        false => text.english.serialize(serializer),
    }
}

/// A text that keeps its ids in JSON, too. For Holdfast's own processes, which report to the agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WithIds(#[serde(serialize_with = "with_ids")] pub Text);

impl WithIds {
    /// Gives the ids back to a copy of this text that has lost them. Other texts stay as they are.
    pub fn restore(&self, copy: &mut Text) {
        if *copy == self.0 {
            copy.clone_from(&self.0);
        }
    }
}

impl Serialize for Text {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match READER_KNOWS_IDS.get() && !serializer.is_human_readable() {
            true => with_ids(self, serializer),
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
