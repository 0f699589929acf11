//! Finds templates that differ in several words at once, such as `alice copied a.txt to zeus`.

use std::collections::{BTreeMap, HashMap};

use super::variation::{is_outcome, needed_values, units};
use crate::shape::{self, FAILURE, Kind, Token, VARIABLE, has_failure};

/// How many words all templates of a group must share.
const MIN_WORDS: usize = 3;

/// A token, or all between two quotes or brackets.
struct Unit<'t> {
    hash: u64,
    kind: Kind,
    first: &'t Token,
    /// What all templates of a group must have in its place: punctuation, or what it says about the outcome.
    frame: Option<u64>,
}

/// Groups of templates that one statement wrote, by their index, each with its common tokens.
///
/// Templates with the same punctuation and outcome are split by the position with the fewest different words, until all positions
/// that differ have many. Words that vary stand apart: phrases, such as reasons of errors, tell statements apart.
/// What stands in quotes or brackets counts as one word.
pub(super) fn group(templates: &[&[Token]]) -> Vec<(Vec<usize>, Vec<Token>)> {
    let split: Vec<Vec<Unit<'_>>> = templates.iter().map(|tokens| split(tokens)).collect();
    let mut by_frame: BTreeMap<(usize, u64), Vec<usize>> = BTreeMap::new();
    for (index, units) in split.iter().enumerate() {
        let frame = units.iter().enumerate().fold(0_u64, |frame, (at, unit)| {
            frame.wrapping_add(unit.frame.map_or(0, |hash| shape::term(hash, at)))
        });
        by_frame.entry((units.len(), frame)).or_default().push(index);
    }
    let mut groups = Vec::new();
    let mut open: Vec<_> = by_frame.into_values().collect();
    while let Some(members) = open.pop() {
        if members.len() < 2 {
            continue;
        }
        match examine(&split, &members) {
            Found::Group(positions) => {
                let tokens = common_tokens(templates[members[0]], &positions);
                groups.push((members, tokens));
            }
            Found::Split(position) => {
                let mut parts: BTreeMap<u64, Vec<usize>> = BTreeMap::new();
                for index in members {
                    parts.entry(split[index][position].hash).or_default().push(index);
                }
                open.extend(parts.into_values());
            }
            Found::Nothing => {}
        }
    }
    groups
}

fn split(tokens: &[Token]) -> Vec<Unit<'_>> {
    let units = units(tokens).into_iter().map(|(range, _)| {
        let first = &tokens[range.start];
        match range.len() {
            1 => {
                let is_fixed = first.kind == Kind::Punctuation || is_outcome(tokens, range.start);
                Unit { hash: first.hash, kind: first.kind, first, frame: is_fixed.then_some(first.hash) }
            }
            _ => {
                let frame = has_failure(&tokens[range.clone()]).then_some(FAILURE);
                Unit { hash: shape::hash_tokens(&tokens[range]), kind: Kind::Word, first, frame }
            }
        }
    });
    units.collect()
}

/// The tokens with variables in place of the units at `positions`.
fn common_tokens(tokens: &[Token], positions: &[usize]) -> Vec<Token> {
    let mut common = Vec::with_capacity(tokens.len());
    for (at, (range, _)) in units(tokens).into_iter().enumerate() {
        if positions.contains(&at) {
            common.push(tokens[range.start].to_variable(range.len() > 1 && has_failure(&tokens[range])));
        } else {
            common.extend_from_slice(&tokens[range]);
        }
    }
    common
}

enum Found {
    /// The members are one statement. These positions vary.
    Group(Vec<usize>),
    /// The members are several statements, which differ at this position.
    Split(usize),
    Nothing,
}

fn examine(templates: &[Vec<Unit<'_>>], members: &[usize]) -> Found {
    let first = &templates[members[0]];
    let mut same = 0;
    let mut differing: Vec<(usize, usize)> = Vec::new();
    let mut all_vary = true;
    for at in (0..first.len()).filter(|&at| first[at].kind != Kind::Punctuation) {
        let units = || members.iter().map(|&index| &templates[index][at]);
        if units().all(|unit| unit.hash == first[at].hash) {
            same += usize::from(matches!(first[at].kind, Kind::Word | Kind::Capitals));
            continue;
        }
        let mut values: HashMap<u64, ()> = HashMap::with_capacity(members.len().min(64));
        values.extend(units().map(|unit| (unit.hash, ())));
        let capitals = units().all(|unit| unit.kind == Kind::Capitals);
        let needed = needed_values(at.checked_sub(1).map(|before| first[before].first), capitals);
        all_vary &= values.contains_key(&VARIABLE) || values.len() >= needed;
        all_vary &= differing.last().is_none_or(|&(_, before)| before + 1 < at);
        differing.push((values.len(), at));
    }
    match differing.iter().min() {
        None => Found::Nothing,
        Some(_) if all_vary && same >= MIN_WORDS.max(differing.len()) => {
            Found::Group(differing.into_iter().map(|(_, at)| at).collect())
        }
        Some(&(_, at)) => Found::Split(at),
    }
}
