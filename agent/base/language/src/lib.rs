//! Puts facts into words, in English or in simplified Chinese. No I/O.
//!
//! A text is translated by its code. Texts without a code, names, and the words of users and programs stay as they are.
//! A sentence has its Chinese text beside it. `zh/` has the translations of single words and of log rules.

mod chinese;
pub mod facts;
#[cfg(test)]
mod tests;

use cluster_core::{
    text::{Text, ToText, fill, value_count},
    time::{self, Units},
};

const CHINESE_UNITS: Units = Units {
    ms: "毫秒",
    seconds: "秒",
    minutes: "分钟",
    minutes_before_seconds: "分",
    hours: "小时",
    days: "天",
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Language {
    #[default]
    English,
    Chinese,
}

impl Language {
    /// The tag for HTML, and the value of the cookie.
    #[must_use]
    pub const fn tag(self) -> &'static str {
        match self {
            Self::English => "en",
            Self::Chinese => "zh-CN",
        }
    }

    /// `en`, `zh`, or a longer tag that begins with one of them.
    #[must_use]
    pub fn of_tag(tag: &str) -> Option<Self> {
        match tag.split('-').next()?.trim().to_ascii_lowercase().as_str() {
            "en" => Some(Self::English),
            "zh" => Some(Self::Chinese),
            _ => None,
        }
    }

    /// The language that a browser prefers, from its header `Accept-Language`.
    #[must_use]
    pub fn preferred(header: &str) -> Option<Self> {
        let weighted = header.split(',').filter_map(|entry| {
            let (tag, parameters) = entry.split_once(';').unwrap_or((entry, ""));
            let weight = parameters.trim().strip_prefix("q=").map_or(Some(1.0), |q| q.trim().parse().ok())?;
            Some((Self::of_tag(tag.trim())?, weight)).filter(|(_, weight): &(_, f32)| *weight > 0.0)
        });
        // The first one of those with the highest weight.
        weighted.reduce(|best, next| if next.1 > best.1 { next } else { best }).map(|(language, _)| language)
    }

    #[must_use]
    pub const fn choose<'t>(self, english: &'t str, chinese: &'t str) -> &'t str {
        match self {
            Self::English => english,
            Self::Chinese => chinese,
        }
    }

    /// `None` in English.
    fn find_word(self, word: &str) -> Option<&'static str> {
        (self == Self::Chinese).then(|| chinese::WORDS.get(word))?.map(String::as_str)
    }

    /// A text of the cluster. It stays English if it has no code that this build knows.
    #[must_use]
    pub fn text(self, text: &Text) -> String {
        let chinese = (self == Self::Chinese).then(|| chinese::render(&text.parts()?));
        chinese.flatten().unwrap_or_else(|| text.to_string())
    }

    /// The name of a state, kind, role or metric, as people write it.
    #[must_use]
    pub fn word(self, word: &str) -> String {
        let word = word.replace('_', " ");
        self.find_word(&word).map_or(word, str::to_owned)
    }

    /// The translated name of a built-in alert. Only these words begin with a capital letter.
    #[must_use]
    pub fn alert_name(self, alert: &str) -> Option<&'static str> {
        self.find_word(alert).filter(|_| alert.starts_with(char::is_uppercase))
    }

    #[must_use]
    pub fn duration(self, ms: u64) -> String {
        match self {
            Self::English => time::span(ms),
            Self::Chinese => time::span_in(ms, &CHINESE_UNITS),
        }
    }

    /// Names, one after the other.
    #[must_use]
    pub fn names(self, names: &[impl ToText]) -> String {
        self.text(&Text::names(names))
    }

    /// A phrase of the dashboard, with `{0}`, `{1}` and so on replaced.
    #[must_use]
    pub fn say(self, english: &str, chinese: &str, values: &[String]) -> String {
        debug_assert_eq!(value_count(english), value_count(chinese), "{english}");
        fill(self.choose(english, chinese), values)
    }

    /// In English, `one` if `count` is 1, and `many` otherwise. `{0}` is the count.
    #[must_use]
    pub fn count(self, count: u64, one: &str, many: &str, chinese: &str) -> String {
        fill(self.choose(if count == 1 { one } else { many }, chinese), &[count.to_string()])
    }
}
