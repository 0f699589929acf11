//! Parts that only some messages of a statement have, or have several times: remarks in brackets, ends, and lists.

use std::ops::Range;

use crate::shape::{Kind, Meaning, Token, has_failure};

/// The most tokens of a list's item.
const MAX_ITEM: usize = 8;
/// Only so many remarks and lists of a message are tried.
const MAX_PARTS: usize = 4;

/// The tokens without brackets that hold only values, as in `2048 (2 KB)`, and with one item of each list such as
/// `(1,2) (3,4)`. `None` if there are neither.
pub(super) fn without_values(tokens: &[Token]) -> Option<Vec<&Token>> {
    let mut kept: Vec<&Token> = Vec::with_capacity(tokens.len());
    let mut at = 0;
    while let Some(token) = tokens.get(at) {
        if let [_, value, _, ..] = &tokens[at..]
            && value.kind == Kind::Variable
            && value.meaning != Meaning::Failure
            && closes(&tokens[at + 2], token)
        {
            at += 3;
            continue;
        }
        push(&mut kept, token);
        drop_repetition(&mut kept);
        at += 1;
    }
    (kept.len() < tokens.len()).then_some(kept)
}

/// The tokens without a part.
pub(super) fn without(tokens: &[Token], part: Range<usize>) -> Vec<&Token> {
    let mut kept = Vec::with_capacity(tokens.len());
    tokens[..part.start].iter().chain(&tokens[part.end..]).for_each(|token| push(&mut kept, token));
    kept
}

/// Adds a token. Neighbouring variables count as one, as they do in a shape.
fn push<'t>(kept: &mut Vec<&'t Token>, token: &'t Token) {
    if token.kind == Kind::Variable && token.meaning != Meaning::Failure {
        let separators = kept.iter().rev().take(2).take_while(|token| token.is_any(&[",", ":", ";"])).count();
        let before = &kept[..kept.len() - separators];
        if before.last().is_some_and(|last| last.kind == Kind::Variable) {
            kept.truncate(before.len());
            return;
        }
    }
    kept.push(token);
}

/// Removes the last tokens if they have a variable and repeat those before them.
fn drop_repetition(kept: &mut Vec<&Token>) {
    for length in 2..=MAX_ITEM.min(kept.len() / 2) {
        let (before, item) = kept.split_at(kept.len() - length);
        let separator = usize::from(before.last().is_some_and(|last| last.is_any(&[",", ";"])));
        let repeats = |end: &usize| {
            *end >= length && before[end - length..*end].iter().zip(item).all(|(a, b)| a.hash == b.hash)
        };
        if let Some(end) = [before.len(), before.len() - separator].into_iter().find(repeats)
            && item.iter().any(|token| token.kind == Kind::Variable)
        {
            kept.truncate(end);
            return;
        }
    }
}

fn closes(close: &Token, open: &Token) -> bool {
    open.is_any(&["("]) && close.is_any(&[")"]) || open.is_any(&["["]) && close.is_any(&["]"])
}

/// Remarks in brackets, and an end with a value after the last comma. Those that tell of a failure aren't optional.
pub(super) fn remarks(tokens: &[Token]) -> Vec<Range<usize>> {
    let opens = tokens.iter().enumerate().filter(|(_, token)| token.is_any(&["(", "["]));
    let brackets = opens.take(MAX_PARTS).filter_map(|(at, open)| {
        let length = tokens[at..].iter().position(|token| closes(token, open))?;
        Some(at..at + length + 1)
    });
    let end = tokens.iter().rposition(|token| token.is_any(&[",", ";"])).map(|comma| comma..tokens.len());
    let end = end.filter(|end| tokens[end.clone()].iter().any(|token| token.kind == Kind::Variable));
    brackets.chain(end).filter(|part| !has_failure(&tokens[part.clone()])).collect()
}

/// Lists of names, such as `ann, bob and cy`.
pub(super) fn lists(tokens: &[Token]) -> Vec<Range<usize>> {
    let is_item = |at: usize| {
        tokens.get(at).is_some_and(|token| {
            token.kind != Kind::Punctuation && matches!(token.meaning, Meaning::Unknown | Meaning::Inflected)
        })
    };
    let mut lists = Vec::new();
    let mut start = 0;
    while start < tokens.len() && lists.len() < MAX_PARTS {
        let mut end = start + 1;
        while is_item(start)
            && is_item(end + 1)
            && (tokens[end].is_any(&[","]) || tokens[end].word() == "and")
        {
            end += 2;
        }
        // In `ready, waiting for work`, the comma begins a clause.
        if end > start + 3
            || end > start + 1 && tokens.get(end).is_none_or(|next| next.kind == Kind::Punctuation)
        {
            lists.push(start..end);
        }
        start = end;
    }
    lists
}
