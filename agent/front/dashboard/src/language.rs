//! The languages of the dashboard. English texts are the keys of the translations in `zh.toml`.
//!
//! Sentences that come from the cluster, such as the evidence of a failure, have theirs in the crate
//! `holdfast-language`, and so have the names of states.

use crate::format;
use cluster_core::text::Text;
use holdfast_language::{patterns, translate_word};
use serde::Deserialize;
use std::{collections::BTreeMap, sync::LazyLock};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Language {
    #[default]
    English,
    Chinese,
}

#[derive(Deserialize)]
struct Translations {
    texts: BTreeMap<String, String>,
}

static CHINESE: LazyLock<Translations> =
    LazyLock::new(|| toml::from_str(include_str!("zh.toml")).expect("the built-in translations are valid"));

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

    fn translate(self, text: &str) -> &str {
        match self {
            Self::English => text,
            Self::Chinese => CHINESE.texts.get(text).map_or(text, String::as_str),
        }
    }

    /// A sentence of the cluster in this language. `None` if it is English, or unknown.
    pub(crate) fn sentence(self, text: &str) -> Option<String> {
        match self {
            Self::English => None,
            Self::Chinese => patterns::translate(text),
        }
    }

    /// As [`Self::sentence`], for an event or a refusal. These have a section of their own.
    pub(crate) fn sentence_of(self, section: &str, text: &str) -> Option<String> {
        match self {
            Self::English => None,
            Self::Chinese => patterns::translate_of(section, text),
        }
    }

    /// A stored text in this language.
    #[must_use]
    pub fn text(self, text: &Text) -> String {
        match self {
            Self::English => text.to_string(),
            Self::Chinese => holdfast_language::translate(text),
        }
    }

    /// The name of a state or kind, as people write it.
    #[must_use]
    pub fn word(self, word: &str) -> String {
        let word = word.replace('_', " ");
        match self {
            Self::English => word,
            Self::Chinese => translate_word(&word).map_or(word, str::to_owned),
        }
    }

    /// The translated text, with `{0}`, `{1}` and so on replaced. Durations and lists in them are translated, too.
    pub(crate) fn say(self, text: &str, values: &[String]) -> String {
        let (mut out, mut rest) = (String::new(), self.translate(text));
        while let Some(start) = rest.find('{') {
            let (before, after) = rest.split_at(start);
            out.push_str(before);
            let placeholder = after
                .split_once('}')
                .and_then(|(number, rest)| Some((number[1..].parse::<usize>().ok()?, rest)));
            match placeholder {
                Some((number, behind)) => {
                    let value = values.get(number).map_or("", String::as_str);
                    out.push_str(&format::in_language(self, value));
                    rest = behind;
                }
                None => {
                    out.push('{');
                    rest = &after[1..];
                }
            }
        }
        out + rest
    }

    /// `one` if `count` is 1, and `many` otherwise. `{0}` is the count.
    pub(crate) fn count(self, count: u64, one: &str, many: &str) -> String {
        self.say(if count == 1 { one } else { many }, &[count.to_string()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1;
    use std::{
        collections::BTreeSet,
        fs,
        path::{Path, PathBuf},
    };

    #[test]
    fn the_browsers_preference_counts() {
        use Language::{Chinese, English};
        for (header, language) in [
            ("zh-CN,zh;q=0.9,en;q=0.8", Some(Chinese)),
            ("en-US,en;q=0.9,zh;q=0.8", Some(English)),
            ("de, zh;q=0.5, en;q=0.7", Some(English)),
            ("fr, ZH-hant ; q=1", Some(Chinese)),
            ("de", None),
            ("zh;q=0", None),
            ("", None),
        ] {
            assert_eq!(Language::preferred(header), language, "{header}");
        }
    }

    #[test]
    fn placeholders_are_replaced_once() {
        let say = |text: &str, values: &[&str]| {
            Language::English.say(text, &values.iter().map(|v| (*v).to_owned()).collect::<Vec<_>>())
        };
        assert_eq!(say("{1} of {0}", &["{1}", "b"]), "b of {1}");
        assert_eq!(say("a {b} {", &[]), "a {b} {");
    }

    /// The texts in `_("…")`, `_n(n, "…", "…")`, `say("…"` and `count(n, "…", "…")`.
    fn used() -> BTreeSet<String> {
        let here = Path::new(env!("CARGO_MANIFEST_DIR"));
        let folders =
            ["templates", "src", "src/pages"].map(|folder| fs::read_dir(here.join(folder)).unwrap());
        let files = folders.into_iter().flatten().map(|entry| entry.unwrap().path());
        let is_source =
            |file: &PathBuf| file.extension().is_some_and(|e| e != "toml") && !file.ends_with("language.rs");
        let mut texts = BTreeSet::new();
        for file in files.filter(is_source) {
            let text = fs::read_to_string(&file).unwrap();
            let text = text.split("#[cfg(test)]").next().unwrap();
            for start in [" _(", "(_(", " _n(", "(_n(", ".say(", ".count("] {
                texts.extend(
                    text.match_indices(start).flat_map(|(at, _)| literals(&text[at + start.len()..])),
                );
            }
        }
        texts
    }

    /// The string literals among the arguments of a call.
    fn literals(mut arguments: &str) -> Vec<String> {
        let mut found = Vec::new();
        while let Some(open) = arguments.find(['"', ')', '&']).filter(|at| arguments[*at..].starts_with('"'))
        {
            let (text, rest) = arguments[open + 1..].split_once('"').expect("a literal ends");
            found.push(text.to_owned());
            arguments = rest;
        }
        found
    }

    #[test]
    fn every_text_has_a_translation_and_every_translation_a_use() {
        let used = used();
        assert!(used.len() > 100, "{used:?}");
        let texts = &CHINESE.texts;
        let missing: Vec<&String> = used.iter().filter(|text| !texts.contains_key(*text)).collect();
        assert!(missing.is_empty(), "add to zh.toml: {missing:#?}");
        let unused: Vec<&String> = texts.keys().filter(|text| !used.contains(*text)).collect();
        assert!(unused.is_empty(), "remove from zh.toml: {unused:#?}");
        for (english, chinese) in texts {
            let numbers =
                |text: &str| (0..3).filter(|n| text.contains(&format!("{{{n}}}"))).collect::<Vec<_>>();
            assert_eq!(numbers(english), numbers(chinese), "{english}");
        }
    }

    #[test]
    fn every_state_has_a_translation() {
        macro_rules! words {
            ($($name:ident $prefix:literal)*) => {
                vec![$((1..40).filter_map(|n| v1::$name::try_from(n).ok()).map(|value| {
                    value.as_str_name().trim_start_matches($prefix).to_lowercase().replace('_', " ")
                }).collect::<Vec<String>>()),*]
            };
        }
        let words = words! {
            NodeState "NODE_STATE_" Scheduling "SCHEDULING_" Role "ROLE_" WorkloadKind "WORKLOAD_KIND_"
            InstanceState "INSTANCE_STATE_" CheckState "CHECK_STATE_" VersionState "VERSION_STATE_"
            FailureState "FAILURE_STATE_" DetectionMethod "DETECTION_METHOD_" StepAction "STEP_ACTION_"
            Severity "SEVERITY_" AlertStatus "ALERT_STATUS_" NotificationState "NOTIFICATION_STATE_"
            SilenceState "SILENCE_STATE_" EventType "EVENT_TYPE_" AccessRole "ACCESS_ROLE_" Health "HEALTH_"
        };
        let missing: Vec<String> =
            words.into_iter().flatten().filter(|word| translate_word(word).is_none()).collect();
        assert!(missing.is_empty(), "add to words.zh.toml: {missing:#?}");
    }
}
