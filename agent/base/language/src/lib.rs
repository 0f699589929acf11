//! Translates what the cluster says into simplified Chinese, for the dashboard and for notification channels. No I/O.
//!
//! A stored text is translated by its id (`catalogue`). A text without an id is recognised by its English wording
//! (`patterns`). Names, and the words of users and programs, stay as they are.

mod catalogue;
mod measures;
pub mod patterns;

pub use measures::translate_measure;

use cluster_core::text::Text;
use std::{collections::BTreeMap, sync::LazyLock};

static WORDS: LazyLock<BTreeMap<String, String>> =
    LazyLock::new(|| toml::from_str(include_str!("words.zh.toml")).expect("the built-in words are valid"));

/// The Chinese form of a stored text. Parts without a translation stay English.
///
/// A text with an id that this build doesn't know is treated like one without an id.
#[must_use]
pub fn translate(text: &Text) -> String {
    let by_id = text.parts().and_then(|parts| catalogue::translate(&parts));
    by_id.unwrap_or_else(|| translate_lines(text))
}

/// Translates each line of an English text by its wording.
fn translate_lines(english: &str) -> String {
    let line = |line: &str| patterns::translate(line).unwrap_or_else(|| line.to_owned());
    english.split('\n').map(line).collect::<Vec<_>>().join("\n")
}

/// The Chinese name of a state, kind or role. `word` has spaces instead of underscores.
#[must_use]
pub fn translate_word(word: &str) -> Option<&'static str> {
    WORDS.get(word).map(String::as_str)
}
