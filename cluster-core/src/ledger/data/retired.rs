//! Remembers the data of instances that are removed, by a deletion or by fewer replicas. An instance that is applied
//! again doesn't go on with an older snapshot in silence then. In force from feature level 3 on.

use super::state::RetiredData;
use crate::{
    ledger::{Ledger, Node, Slot},
    limits::RETIRED_MAX,
};

impl Ledger {
    /// Remembers what a removed slot knew, unless a snapshot has all data that it ever had.
    pub(in crate::ledger) fn retire_data(&mut self, workload: &str, index: u32, slot: Slot) {
        let data = slot.data.filter(|newest| !newest.saved);
        data.iter().for_each(|newest| self.finish_drain(newest.node));
        // The data of a daemon never leaves its node.
        if slot.pinned.is_some() || (data.is_none() && slot.left.is_empty()) {
            return;
        }
        if self.retired.len() >= RETIRED_MAX {
            self.retired.pop_front();
        }
        let (workload, backup, left) = (workload.to_owned(), slot.backup, slot.left);
        self.retired.push_back(RetiredData { workload, index, data, backup, left });
    }

    /// Gives the new slots of a workload what their predecessors knew.
    pub(in crate::ledger) fn adopt_retired_data(&mut self, name: &str) {
        let Some(workload) = self.workloads.get(name) else { return };
        let Some(path) = workload.spec.storage.snapshots().map(|data| data.path.clone()) else { return };
        let is_back = |retired: &RetiredData| {
            retired.workload == name
                && workload.slots.get(&retired.index).is_some_and(|slot| slot.pinned.is_none())
        };
        if !self.retired.iter().any(is_back) {
            return;
        }
        let (back, others) = core::mem::take(&mut self.retired).into_iter().partition(is_back);
        self.retired = others;
        for RetiredData { index, data, backup, left, .. } in back {
            let data = data.filter(|newest| newest.path == path);
            let takes_work =
                data.as_ref().and_then(|newest| self.nodes.get(&newest.node)).is_some_and(Node::takes_work);
            let Some(slot) = self.slot_mut(name, index) else { continue };
            slot.left = left;
            let Some(newest) = data else { continue };
            slot.home = Some(newest.node);
            // A node that is there compares its directory with the store. People may have emptied both, to begin anew.
            if !takes_work {
                (slot.data, slot.backup) = (Some(newest), backup);
            }
        }
    }
}
