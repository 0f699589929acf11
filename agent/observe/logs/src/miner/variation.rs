//! Ways in which messages of one statement differ, beyond variables that are known by their characters.

use std::ops::Range;

use super::optional;
use crate::shape::{self, FAILURE, Kind, Meaning, Token, VARIABLE, has_failure};

/// How many different words make their position a variable.
pub(super) const VALUES: usize = 5;
/// The same for words in capitals.
const CAPITAL_VALUES: usize = 12;
/// The same where a name is likely, as at the end of a message.
const LIKELY_VALUES: usize = 3;
/// The same after a word that announces a name, as in `user alice`.
const NAMED_VALUES: usize = 2;
/// How many different phrases make all after a colon a variable. Fewer are reasons, which tell statements apart.
const PHRASES: usize = 20;
/// How many words a template must keep when another one becomes a variable.
const MIN_WORDS: usize = 2;
/// The same when the first word becomes one. Few statements begin with a variable.
const MIN_WORDS_AFTER_FIRST: usize = 3;
/// Only so many words of a message are tried.
const MAX_WORDS: usize = 32;

/// Words that announce a person or a host. Any word may follow them.
const NAMING: [&str; 7] = ["user", "User", "host", "hostname", "username", "account", "named"];
/// Words that announce a name if it ends the message.
const NAMING_LAST: [&str; 20] = [
    "for",
    "by",
    "from",
    "bucket",
    "client",
    "container",
    "database",
    "device",
    "group",
    "interface",
    "mailbox",
    "node",
    "package",
    "partition",
    "pool",
    "queue",
    "service",
    "table",
    "topic",
    "volume",
];

/// What may differ between two messages of one statement.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Variation {
    /// The word at this position.
    Word(usize),
    /// All that stands in quotes and brackets, of any length.
    Groups,
    /// All after the last colon, which is at this position: a phrase of any length.
    Phrase(usize),
    /// Values in brackets, and the number of items that have values.
    Values,
    /// The list of names between these positions.
    List(usize, usize),
    /// The part between these positions. It only counts as optional if a message lacks it.
    Optional(usize, usize),
}

impl Variation {
    /// The tokens without what differs, or with variables in its place.
    pub fn apply(self, tokens: &[Token]) -> Vec<Token> {
        let replace = |part: Range<usize>| {
            let variable = tokens[part.start].to_variable(hides_failure(tokens, part.clone()));
            [&tokens[..part.start], &[variable], &tokens[part.end..]].concat()
        };
        match self {
            Variation::Word(at) => {
                [&tokens[..at], &[tokens[at].to_variable(false)], &tokens[at + 1..]].concat()
            }
            Variation::Groups => without_groups(tokens).unwrap_or_else(|| tokens.to_vec()),
            Variation::Phrase(colon) => replace(colon + 1..tokens.len()),
            Variation::Values => optional::without_values(tokens).into_iter().flatten().cloned().collect(),
            Variation::List(start, end) => replace(start..end),
            Variation::Optional(start, end) => {
                optional::without(tokens, start..end).into_iter().cloned().collect()
            }
        }
    }

    /// Whether these templates, which are equal but for it, show that it varies. `tokens` are those of one of them.
    pub fn is_shown<'t>(
        self,
        tokens: &[Token],
        mut members: impl ExactSizeIterator<Item = &'t [Token]> + Clone,
    ) -> bool {
        let count = members.len();
        match self {
            Variation::Word(at) => {
                let mut words = members.map(|member| member.get(at));
                let capitals = words.clone().all(|word| word.is_some_and(|word| word.kind == Kind::Capitals));
                let are_names = words.all(|word| word.is_some_and(|word| word.meaning == Meaning::Unknown));
                let usual = needed_values(at.checked_sub(1).map(|before| &tokens[before]), capitals);
                count >= usual || are_names && !capitals && count >= needed_names(tokens, at)
            }
            Variation::Groups => count >= VALUES,
            Variation::Phrase(_) => count >= PHRASES,
            Variation::Values => count > 1,
            Variation::List(..) => count >= VALUES || members.any(|member| member.len() != tokens.len()),
            Variation::Optional(..) => false,
        }
    }
}

/// How many different words make their position a variable.
pub(super) fn needed_values(before: Option<&Token>, capitals: bool) -> usize {
    match before {
        Some(before) if NAMING.contains(&before.word()) => NAMED_VALUES,
        _ if capitals => CAPITAL_VALUES,
        _ => VALUES,
    }
}

/// The same if all of them may be names. Those usually end a message, or follow a preposition.
fn needed_names(tokens: &[Token], at: usize) -> usize {
    let Some((before, earlier)) = tokens[..at].split_last() else { return VALUES };
    let is_last = tokens[at + 1..].iter().all(|token| token.kind == Kind::Punctuation);
    // `failed to open`, `failed: no such file`, `waiting for input`: these words tell statements apart.
    let is_reason =
        has_failure(earlier) && (before.word() == "to" || tokens[..at].iter().any(|t| t.is_any(&[":"])));
    let is_object = before.word() == "for" && earlier.last().is_some_and(|verb| verb.word().ends_with("ing"));
    match before.word() {
        // A setting often has a few values, each with a meaning of its own.
        "=" => VALUES,
        _ if is_reason || is_object || earlier.is_empty() => VALUES,
        word if is_last && NAMING_LAST.contains(&word) => NAMED_VALUES,
        "for" | "by" | "from" => LIKELY_VALUES,
        _ if is_last => LIKELY_VALUES,
        _ => VALUES,
    }
}

/// Whether the word tells the outcome, and so never becomes a variable. A state may be the value of something.
pub(super) fn is_outcome(tokens: &[Token], at: usize) -> bool {
    let before = at.checked_sub(1).map_or("", |before| tokens[before].word());
    match tokens[at].meaning {
        Meaning::Unknown | Meaning::Inflected => false,
        Meaning::State => !NAMING.contains(&before) && !matches!(before, "=" | ":" | "to" | "from"),
        // `user error` may name a user, but `host unreachable` names no host.
        Meaning::Failure => !NAMING.contains(&before) || hides_failure(tokens, at..at + 1),
    }
}

/// Whether only this part tells of a failure.
pub(super) fn hides_failure(tokens: &[Token], part: Range<usize>) -> bool {
    has_failure(&tokens[part.clone()])
        && !has_failure(&tokens[..part.start])
        && !has_failure(&tokens[part.end..])
}

/// All possible variations, each with the hash that the tokens have without the difference.
pub(super) fn variations(tokens: &[Token], hash: u64) -> Vec<(Variation, u64)> {
    let others = count_words(tokens).saturating_sub(1);
    // `Starting nginx`
    let names_object =
        matches!(tokens, [verb, _] if verb.word().ends_with("ing") || verb.word().ends_with("ed"));
    let may_vary = |at| {
        (others >= if at == 0 { MIN_WORDS_AFTER_FIRST } else { MIN_WORDS } || at == 1 && names_object)
            && !is_outcome(tokens, at)
    };
    let words =
        tokens.iter().enumerate().filter(|(at, token)| token.is_word() && may_vary(*at)).take(MAX_WORDS);
    let words = words.map(|(at, token)| {
        let rest = hash.wrapping_sub(shape::term(token.hash, at));
        (Variation::Word(at), rest.wrapping_add(shape::term(VARIABLE, at)))
    });
    let groups = without_groups(tokens).map(|tokens| (Variation::Groups, shape::hash_tokens(&tokens)));
    let values = optional::without_values(tokens).filter(|kept| kept.iter().any(|token| token.is_word()));
    let values = values.map(|kept| (Variation::Values, shape::hash_tokens(kept)));
    let words_beside =
        |part: &Range<usize>| count_words(&tokens[..part.start]) + count_words(&tokens[part.end..]);
    let lists = optional::lists(tokens).into_iter().filter(|list| words_beside(list) > 0).map(|list| {
        let variation = Variation::List(list.start, list.end);
        (variation, shape::hash_tokens(&variation.apply(tokens)))
    });
    let remarks =
        optional::remarks(tokens).into_iter().filter(|part| words_beside(part) >= MIN_WORDS).map(|part| {
            (Variation::Optional(part.start, part.end), shape::hash_tokens(optional::without(tokens, part)))
        });
    words
        .chain(groups)
        .chain(phrase(tokens))
        .chain(values)
        .chain(lists)
        .chain(remarks)
        .chain(ports(tokens))
        .collect()
}

fn count_words(tokens: &[Token]) -> usize {
    tokens.iter().filter(|token| token.is_word()).count()
}

/// `gateway:8080` is an address if another message has one in its place.
fn ports(tokens: &[Token]) -> Option<(Variation, u64)> {
    let at = tokens.windows(3).position(|three| {
        let [host, colon, port] = three else { return false };
        host.kind == Kind::Word
            && host.meaning == Meaning::Unknown
            && colon.is_any(&[":"])
            && port.kind == Kind::Variable
            && port.gap().is_empty()
    })?;
    (count_words(tokens) > MIN_WORDS)
        .then(|| (Variation::Optional(at, at + 2), shape::hash_tokens(optional::without(tokens, at..at + 2))))
}

fn phrase(tokens: &[Token]) -> Option<(Variation, u64)> {
    let colon = tokens.iter().rposition(|token| token.is_any(&[":"]))?;
    let has_phrase = tokens[colon + 1..].iter().any(Token::is_word);
    let variable = if hides_failure(tokens, colon + 1..tokens.len()) { FAILURE } else { VARIABLE };
    let start = shape::hash_tokens(&tokens[..=colon]);
    (count_words(&tokens[..colon]) >= MIN_WORDS && has_phrase)
        .then(|| (Variation::Phrase(colon), start.wrapping_add(shape::term(variable, colon + 1))))
}

/// The tokens with one variable in each pair of quotes or brackets, if there are words in one.
fn without_groups(tokens: &[Token]) -> Option<Vec<Token>> {
    let units = units(tokens);
    if !units.iter().any(|(range, is_group)| *is_group && count_words(&tokens[range.clone()]) > 0) {
        return None;
    }
    let result: Vec<Token> = units
        .into_iter()
        .map(|(range, is_group)| {
            let first = &tokens[range.start];
            if is_group { first.to_variable(has_failure(&tokens[range])) } else { first.clone() }
        })
        .collect();
    (count_words(&result) >= MIN_WORDS).then_some(result)
}

/// Splits the tokens into single ones and the contents of quotes and brackets. The latter are marked.
pub(super) fn units(tokens: &[Token]) -> Vec<(Range<usize>, bool)> {
    let mut units = Vec::with_capacity(tokens.len());
    let mut at = 0;
    while let Some(token) = tokens.get(at) {
        units.push((at..at + 1, false));
        at += 1;
        let close = match token.word() {
            "\"" => "\"",
            "'" => "'",
            "[" => "]",
            "{" => "}",
            _ => continue,
        };
        let is_end = |token: &Token| token.kind == Kind::Punctuation && token.word() == close;
        if token.kind == Kind::Punctuation
            && let Some(length) = tokens[at..].iter().position(is_end).filter(|&length| length > 0)
        {
            units.push((at..at + length, true));
            at += length;
        }
    }
    units
}
