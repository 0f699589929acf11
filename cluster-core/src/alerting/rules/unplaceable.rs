//! Slots without a suitable node. To find them, each slot that should run and isn't placed is examined. So the result is
//! kept until the ledger changes, or the nodes that are heard.

use super::{Evaluation, UNEXAMINED_AFTER, UNPLACEABLE_AFTER};
use crate::{
    alerting::{serving::serving_instances, text},
    ids::{LogId, NodeId},
    recovery::{self, Heard, RecoveryView},
    text::catalogue::alerts,
};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(super) struct Unplaceable {
    /// What the result was found from.
    found_from: Option<(LogId, BTreeMap<NodeId, Heard>)>,
    /// All of them, as workload and index.
    slots: BTreeSet<(String, u32)>,
    /// By workload, without those that only wait for their own node.
    by_workload: BTreeMap<String, Vec<recovery::Unplaceable>>,
}

impl Unplaceable {
    pub fn update(&mut self, view: &RecoveryView<'_>) {
        let (applied, heard) = (view.ledger.applied, &view.live.heard);
        if self.found_from.as_ref().is_some_and(|(at, by)| *at == applied && by == heard) {
            return;
        }
        let mut found = Self { found_from: Some((applied, heard.clone())), ..Self::default() };
        for slot in recovery::unplaceable(view) {
            found.slots.insert((slot.workload.clone(), slot.index));
            if !slot.waits_for_its_node {
                found.by_workload.entry(slot.workload.clone()).or_default().push(slot);
            }
        }
        *self = found;
    }

    pub fn contains(&self, workload: &str, index: u32) -> bool {
        !self.slots.is_empty() && self.slots.contains(&(workload.to_owned(), index))
    }
}

impl Evaluation<'_> {
    /// The alert `key` said that the workload still serves. This one says that its last instance is gone too.
    fn follow_up_if_down(&mut self, key: &str, workload: &str, found: &[recovery::Unplaceable]) {
        let ledger = self.view.ledger;
        let was_serving = self.firing.get(key).is_some_and(|alert| alert.summary.has(alerts::INSTANCES_UP));
        let key = format!("{key}/down");
        if was_serving
            && serving_instances(&ledger.workloads[workload]) == 0
            && self.holds_for(&key, UNPLACEABLE_AFTER, None)
        {
            let mut draft = text::unplaceable(ledger, workload, found);
            // Alertmanager would merge two alerts with the same labels.
            draft.labels.insert("follow_up".to_owned(), "down".to_owned());
            self.drafts.push((key, draft));
        }
    }

    pub(super) fn unplaceable(&mut self) {
        for (workload, found) in &self.unplaceable.by_workload {
            let key = format!("Unplaceable/{workload}");
            let mut placed =
                self.view.ledger.workloads[workload].slots.values().filter_map(|s| s.placement.as_ref());
            // While a node is drained, operators expect some instances to wait, but not all of them.
            if found.iter().all(|slot| slot.why.is_planned()) && placed.any(|p| p.started_at.is_some()) {
                continue;
            }
            let is_examined = found.iter().any(|slot| !slot.why.is_unexamined());
            let fires = self.firing.contains_key(key.as_str());
            let after = if is_examined || fires { UNPLACEABLE_AFTER } else { UNEXAMINED_AFTER };
            self.follow_up_if_down(&key, workload, found);
            if self.holds_for(&key, after, None) && !fires {
                self.drafts.push((key, text::unplaceable(self.view.ledger, workload, found)));
            }
        }
    }
}
