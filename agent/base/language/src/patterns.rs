//! Translates English sentences that have no id: those that the ledger stores below feature level 3, and those that
//! aren't in the catalogue, such as reasons and events. A sentence has names and numbers in it, so it is compared with
//! patterns. They are those in `patterns/`, and the templates of the catalogue.
//!
//! In a translation, `{0}` stands for a value as it is, and `{0*}` for one that is translated in turn. `{0 place}` is
//! compared with the patterns of the section `place` first, and `{0 only ends}` with no others, as it may be the output of
//! a program. `{0 word}` is the name of a state, kind or role, and `{0 list}` has names between spaces. Names and the output
//! of programs stay as they are. A value at the beginning of a sentence is one word, unless it is translated, or called
//! `{0 names}` in the English text. Others are one word if the English text has `{0#}`.

use crate::{catalogue, translate_measure, translate_word};
use std::{collections::BTreeMap, sync::LazyLock};

/// Sections whose patterns fit too many texts. Only texts and values that ask for them are compared with them.
const ASKED: [&str; 3] = ["events", "place", "refusals"];
const FILES: [&str; 3] = [
    include_str!("patterns/sentences.zh.toml"),
    include_str!("patterns/reasons.zh.toml"),
    include_str!("patterns/logs.zh.toml"),
];
/// The section of what follows the name of a node or workload that has failed.
pub(crate) const CAUSES: &str = "diagnosis";
/// The deepest value in a value that is translated.
const DEPTH: usize = 5;
/// Longer lists aren't translated, as each item is compared with all patterns.
const ITEMS_MAX: usize = 12;
/// Between the items of a list, with its Chinese form.
const SEPARATORS: [(&str, &str); 3] = [("; ", "；"), (", ", "，"), (" and ", "，")];

struct Pattern {
    /// The text before, between and after the values.
    literals: Vec<&'static str>,
    /// For each value, its number in the translation. A sentence may have the same value twice.
    numbers: Vec<usize>,
    /// For each value, whether it is one word.
    is_word: Vec<bool>,
    /// How much of a matching sentence isn't in values. The pattern with the highest rank counts.
    rank: (bool, usize),
    translation: &'static str,
}

type Sections = BTreeMap<String, Vec<Pattern>>;

static CHINESE: LazyLock<Sections> = LazyLock::new(|| {
    let read = |file| -> BTreeMap<String, BTreeMap<String, String>> {
        toml::from_str(file).expect("the sentences are valid")
    };
    let mut sections = Sections::new();
    for (section, sentences) in FILES.into_iter().flat_map(read) {
        let patterns =
            sentences.into_iter().map(|(english, chinese)| Pattern::new(english.leak(), chinese.leak()));
        sections.entry(section).or_default().extend(patterns);
    }
    for (section, translations) in catalogue::WITH_PATTERN {
        // Sentences are compared without their full stop.
        let patterns = translations.iter().map(|(template, chinese)| {
            Pattern::new(template.english.trim_end_matches('.'), chinese.trim_end_matches('。'))
        });
        sections.entry(section.to_owned()).or_default().extend(patterns);
    }
    sections
});

/// The text before the first placeholder, the number and the mark in it, and the text after it.
pub(crate) fn split_at_value(template: &str) -> Option<(&str, usize, &str, &str)> {
    let (before, rest) = template.split_once('{')?;
    let (placeholder, after) = rest.split_once('}')?;
    let mark = placeholder.trim_start_matches(|c: char| c.is_ascii_digit());
    let number = placeholder[..placeholder.len() - mark.len()].parse().ok()?;
    Some((before, number, mark.trim_start(), after))
}

/// `a {0} b` becomes `a ` and ` b`.
fn literals(mut text: &str) -> Vec<&str> {
    let mut found = Vec::new();
    while let Some((before, after)) = text.split_once('{') {
        found.push(before);
        text = after.split_once('}').expect("a placeholder ends").1;
    }
    found.push(text);
    found
}

impl Pattern {
    fn new(english: &'static str, translation: &'static str) -> Self {
        let is_wrapped = english.starts_with("{0}") && translation.contains("{0*}");
        let (mut numbers, mut is_word, mut rest) = (Vec::new(), Vec::new(), english);
        while let Some((_, number, mark, after)) = split_at_value(rest) {
            numbers.push(number);
            is_word.push(mark == "#");
            rest = after;
        }
        if english.starts_with("{0}") && !is_wrapped {
            is_word[0] = true;
        }
        let literals = literals(english);
        let length: usize = literals.iter().map(|literal| literal.len()).sum();
        // What is around a whole sentence comes first.
        Self { literals, numbers, is_word, rank: (is_wrapped, length), translation }
    }

    /// The values of a text that fits.
    fn values<'t>(&self, text: &'t str) -> Option<Vec<&'t str>> {
        let (first, others) = self.literals.split_first()?;
        let mut rest = text.strip_prefix(first)?;
        let Some((last, mut between)) = others.split_last() else { return rest.is_empty().then(Vec::new) };
        rest = rest.strip_suffix(last)?;
        let (mut values, mut behind) = (Vec::with_capacity(others.len()), Vec::new());
        let ends_with_word = self.is_word.last() == Some(&true);
        while let Some((literal, following)) = between.split_first() {
            // A long text goes as far as it can: what follows it is short.
            if !self.is_word[values.len()] && (ends_with_word || (first.is_empty() && values.is_empty())) {
                break;
            }
            let (value, after) = rest.split_once(literal)?;
            values.push(value);
            (rest, between) = (after, following);
        }
        for literal in between.iter().rev() {
            let (before, value) = rest.rsplit_once(literal)?;
            behind.push(value);
            rest = before;
        }
        values.push(rest);
        values.extend(behind.into_iter().rev());
        let fits = |(value, is_word): (&&str, &bool)| !is_word || !(value.is_empty() || value.contains(' '));
        values.iter().zip(&self.is_word).all(fits).then_some(values)
    }

    fn fill(&self, values: &[&str], depth: usize) -> String {
        let (mut out, mut rest) = (String::new(), self.translation);
        while let Some((before, number, kind, after)) = split_at_value(rest) {
            let position = self.numbers.iter().position(|known| *known == number);
            let value = position.and_then(|position| values.get(position)).unwrap_or(&"");
            let all = || translate_part(value, depth + 1).or_else(|| translate_measure(value));
            let translated = match (kind, kind.strip_prefix("only ")) {
                ("", _) => translate_measure(value),
                ("*", _) => all(),
                ("word", _) => {
                    let word = value.replace('_', " ");
                    Some(translate_word(&word).map_or(word, str::to_owned))
                }
                ("list", _) => Some(value.replace(", ", " ").replace(' ', "、")),
                (_, Some(sections)) => translate_only(sections, value, depth + 1),
                (section, None) => translate_by(section, value, depth + 1).or_else(all),
            };
            out.push_str(before);
            out.push_str(translated.as_deref().unwrap_or(value));
            rest = after;
        }
        out + rest
    }
}

/// The Chinese form of a text of the cluster, or `None` if none of it is known. Its lines and sentences are translated
/// one by one.
#[must_use]
pub fn translate(text: &str) -> Option<String> {
    if let Some(whole) = translate_part(text, 0) {
        return Some(whole);
    }
    let (separator, joint) = if text.contains('\n') { ("\n", "\n") } else { (". ", "") };
    let parts: Vec<&str> = text.split(separator).collect();
    let translated: Vec<Option<String>> = parts.iter().map(|part| translate_part(part, 0)).collect();
    if parts.len() == 1 || translated.iter().all(Option::is_none) {
        return translate_capitalized(text);
    }
    let end = if joint.is_empty() { "。" } else { "" };
    let mut out = Vec::with_capacity(parts.len());
    for (index, (part, translated)) in parts.iter().zip(translated).enumerate() {
        let is_last = index + 1 == parts.len();
        out.push(match translated {
            Some(text) if is_last => text,
            Some(text) => text + end,
            None if is_last || joint == "\n" => (*part).to_owned(),
            None => format!("{part}. "),
        });
    }
    Some(out.join(joint))
}

/// Translates a text of the catalogue that was made a sentence, with a capital letter and a full stop.
fn translate_capitalized(text: &str) -> Option<String> {
    let (first, rest) = text.split_at_checked(1).filter(|_| text.ends_with('.'))?;
    let small = first.to_ascii_lowercase();
    (small != first).then(|| translate_part(&(small + rest), 0))?
}

/// As [`translate`], for an event or a refusal: the patterns of its section come first.
#[must_use]
pub fn translate_of(section: &str, text: &str) -> Option<String> {
    translate_by(section, text, 0).or_else(|| translate(text))
}

/// Translates a sentence, or a list whose items can all be translated.
fn translate_part(text: &str, depth: usize) -> Option<String> {
    if depth > DEPTH || text.is_empty() {
        return None;
    }
    let (sentence, end) = text.strip_suffix('.').map_or((text, ""), |sentence| (sentence, "。"));
    Some(translate_list(sentence, &SEPARATORS, depth)? + end)
}

/// Translates a list with the first of these separators that fits. Its items may be lists with the others.
fn translate_list(text: &str, separators: &[(&str, &str)], depth: usize) -> Option<String> {
    let Some((&(separator, joint), others)) = separators.split_first() else {
        return translate_sentence(text, depth);
    };
    let items = || translate_items(text, separator, others, depth);
    let count = text.matches(separator).take(ITEMS_MAX).count();
    let items = (1..ITEMS_MAX).contains(&count).then(items).flatten();
    items.map(|items| items.join(joint)).or_else(|| translate_list(text, others, depth))
}

/// An item may have the separator in itself. Between brackets it doesn't count.
fn translate_items(
    text: &str,
    separator: &str,
    others: &[(&str, &str)],
    depth: usize,
) -> Option<Vec<String>> {
    let (mut items, mut item) = (Vec::new(), 0..0);
    for (end, _) in text.match_indices(separator) {
        item.end = end;
        let found = &text[item.clone()];
        if found.matches('(').count() == found.matches(')').count()
            && let Some(translated) = translate_list(found, others, depth)
        {
            items.push(translated);
            item.start = end + separator.len();
        }
    }
    // Without this, each separator would have the whole text translated again.
    if items.is_empty() {
        return None;
    }
    items.push(translate_list(&text[item.start..], others, depth)?);
    Some(items)
}

fn translate_sentence(text: &str, depth: usize) -> Option<String> {
    let patterns = CHINESE.iter().filter(|(section, _)| !ASKED.contains(&section.as_str()));
    let whole = fitting(patterns.flat_map(|(_, patterns)| patterns), text);
    // A cause follows the name of what has failed.
    let caused =
        text.split_once(' ').and_then(|(name, cause)| Some((name, fitting(&CHINESE[CAUSES], cause)?)));
    match (whole, caused) {
        (whole, Some((name, (cause, values)))) if whole.as_ref().is_none_or(|(p, _)| p.rank < cause.rank) => {
            Some(format!("{name} {}", cause.fill(&values, depth)))
        }
        (whole, _) => whole.map(|(pattern, values)| pattern.fill(&values, depth)),
    }
}

/// Translates with the patterns of these sections only. Spaces separate their names.
pub(crate) fn translate_only(sections: &str, text: &str, depth: usize) -> Option<String> {
    sections.split(' ').find_map(|section| translate_by(section, text, depth))
}

fn translate_by(section: &str, text: &str, depth: usize) -> Option<String> {
    let patterns = CHINESE.get(section).filter(|_| depth <= DEPTH)?;
    let (pattern, values) = fitting(patterns, text)?;
    Some(pattern.fill(&values, depth))
}

/// The pattern that leaves the least to its values.
fn fitting<'p, 't>(
    patterns: impl IntoIterator<Item = &'p Pattern>,
    text: &'t str,
) -> Option<(&'p Pattern, Vec<&'t str>)> {
    let fitting = patterns.into_iter().filter_map(|pattern| Some((pattern, pattern.values(text)?)));
    fitting.max_by_key(|(pattern, _)| pattern.rank)
}

#[cfg(test)]
mod tests;
