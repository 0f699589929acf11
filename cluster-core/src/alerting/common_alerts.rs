//! Common alerts: if one rule would raise more alerts than a person can read one by one, a single common alert replaces
//! them. This also keeps the number of built-in alerts far below the ledger's limit.
//!
//! Not here: which alerts hold (`rules`), and how alerts of different rules share a message (`groups`).

use super::rules::Draft;
use crate::{
    ledger::Alert,
    limits::SENTENCE_BYTES,
    text::{
        Text,
        catalogue::{alerts, general},
    },
};
use std::collections::{BTreeMap, BTreeSet};

/// The most alerts of one rule that fire separately. If more would, one common alert covers all that don't fire yet.
pub const SEPARATE_MAX: usize = 50;
/// Summaries that the common alert's summary repeats. It only counts the others.
const NAMED: usize = 3;
/// Summaries that the common alert's description repeats.
const DESCRIBED: usize = 40;

/// These alerts always fire separately: each belongs to one failure, and links to it.
const ALWAYS_SEPARATE: [&str; 2] = ["NodeDead", "LeaseLost"];

/// The key of a rule's common alert.
fn common_key(name: &str) -> String {
    format!("{name}/*")
}

/// Whether this is the common alert of a rule.
#[must_use]
pub fn is_common(alert: &Alert) -> bool {
    alert.dedup_key == common_key(&alert.name)
}

/// The drafts to raise. `new` has the drafts whose conditions hold and that don't fire yet. Adds the keys of common
/// alerts that hold to `holding`.
pub fn merge(
    new: Vec<(String, Draft)>,
    firing: &BTreeMap<&str, &Alert>,
    holding: &mut BTreeSet<String>,
) -> Vec<(String, Draft)> {
    let mut by_rule: BTreeMap<&'static str, Vec<(String, Draft)>> = BTreeMap::new();
    for (key, draft) in new {
        by_rule.entry(draft.name).or_default().push((key, draft));
    }
    let mut raised = Vec::new();
    for (name, drafts) in by_rule {
        let key = common_key(name);
        let fires = firing.contains_key(key.as_str());
        let apart = || firing.values().filter(|alert| alert.name == name).count();
        if ALWAYS_SEPARATE.contains(&name) || (!fires && apart() + drafts.len() <= SEPARATE_MAX) {
            raised.extend(drafts);
            continue;
        }
        holding.insert(key.clone());
        if !fires {
            raised.extend(common(drafts).map(|draft| (key, draft)));
        }
    }
    raised
}

/// Combines the drafts into one.
fn common(drafts: Vec<(String, Draft)>) -> Option<Draft> {
    let count = drafts.len();
    let severity = drafts.iter().map(|(_, draft)| draft.severity).max()?;
    let summaries = |most: usize, more: Text| -> Vec<Text> {
        let first = drafts.iter().take(most).map(|(_, draft)| draft.summary.clone());
        first.chain((count > most).then_some(more)).collect()
    };
    let named = summaries(NAMED, alerts::MORE_ALERTS.with(&[&count.saturating_sub(NAMED)]));
    let lines = summaries(DESCRIBED, alerts::MORE_IN_STATUS.with(&[&count.saturating_sub(DESCRIBED)]));
    Some(Draft {
        name: drafts.first()?.1.name,
        severity,
        failure: None,
        labels: BTreeMap::new(),
        summary: alerts::AT_ONCE.with(&[&count, &general::STATEMENTS.join(&named)]).clipped(SENTENCE_BYTES),
        description: lines,
    })
}
