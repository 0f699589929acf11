//! Records which standbys become primaries in a prediction.

use crate::{database::Database, ids::NodeId, ledger::Ledger};
use std::collections::BTreeMap;

/// A standby of a database becomes its primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Takeover {
    pub workload: String,
    pub from: NodeId,
    pub to: NodeId,
    /// The time without a primary. The promotion itself isn't included.
    pub away_ms: u64,
}

struct LastPrimary {
    node: NodeId,
    stopped_at: Option<u64>,
}

#[derive(Default)]
pub(super) struct Primaries {
    last: BTreeMap<String, LastPrimary>,
    pub takeovers: Vec<Takeover>,
}

impl Primaries {
    pub fn observe(&mut self, now: u64, ledger: &Ledger, is_on: impl Fn(NodeId) -> bool) {
        for database in Database::all(ledger).filter(|database| database.postgresql().is_some()) {
            let writing =
                database.leading().filter(|(primary, _)| is_on(primary.node) && !primary.steps_down);
            let Some(to) = writing.map(|(primary, _)| primary.node) else {
                if let Some(last) = self.last.get_mut(database.name()) {
                    last.stopped_at.get_or_insert(now);
                }
                continue;
            };
            let workload = database.name().to_owned();
            let last = self.last.insert(workload.clone(), LastPrimary { node: to, stopped_at: None });
            if let Some(last) = last.filter(|last| last.node != to) {
                let away_ms = now - last.stopped_at.unwrap_or(now);
                self.takeovers.push(Takeover { workload, from: last.node, to, away_ms });
            }
        }
    }
}
