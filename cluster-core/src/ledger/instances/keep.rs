//! Keeps what runs well through a change: instances that take on a version without a restart, and the choice of the
//! replicas that stay. In force from feature level 3 on.

use crate::{
    ids::Generation,
    ledger::{
        InstanceState, Ledger, RejectionReason, Reply, Workload, WorkloadSpec,
        apply::{Entry, Outcome, reject},
    },
};
use core::cmp::Reverse;
use std::collections::BTreeSet;

/// How well a replica does, from the worst to the best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    /// It has failed and doesn't serve, or has completed.
    Down,
    NotRunning,
    NotReady,
    /// It serves, but has failed lately.
    Unproven,
    Serves,
}

impl Ledger {
    pub(in crate::ledger) fn instance_kept(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        (index, generation): (u32, Generation),
        version: u64,
    ) -> Outcome {
        let workload = self.workload_mut(name)?;
        let placement = workload.slots.get(&index).and_then(|slot| slot.placement.as_ref());
        let old =
            placement.filter(|placement| placement.generation == generation).map(|p| workload.spec_of(p));
        let needs_nothing =
            |old: &WorkloadSpec| !old.changes_process(&workload.spec) && old.files == workload.spec.files;
        let Some(old) = old.filter(|old| workload.version == version && needs_nothing(old)) else {
            let message =
                format!("generation {generation} of {name} {index} can't take on version {version}");
            return Err(reject(RejectionReason::Stale, message));
        };
        let gets_checks = old.checks != workload.spec.checks;
        let slot = workload.slots.get_mut(&index).expect("it has the placement");
        slot.placement.iter_mut().for_each(|placement| placement.kept_through = version);
        if gets_checks {
            // `update.healthy_within` counts from here.
            slot.ordered_at = entry.now;
            slot.placement.iter_mut().for_each(|placement| placement.finished_at = None);
            workload.forget_removed_checks();
        }
        workload.update_ports_in_place(index, version);
        Ok(Reply::Done)
    }
}

impl Workload {
    /// Notes that the instances that aren't outdated run by the present specification, which is about to be replaced.
    pub(in crate::ledger) fn note_kept_instances(&mut self) {
        let placed = self.slots.iter().filter_map(|(index, slot)| Some((*index, slot.placement.as_ref()?)));
        let versions: Vec<(u32, u64)> =
            placed.map(|(index, placement)| (index, self.version_of(placement))).collect();
        for (index, version) in versions {
            let placement = self.slots.get_mut(&index).and_then(|slot| slot.placement.as_mut());
            placement.into_iter().for_each(|placement| placement.kept_through = version);
        }
    }

    /// Each instance keeps the results of the checks of its own version.
    pub(in crate::ledger) fn forget_removed_checks(&mut self) {
        let mut slots = core::mem::take(&mut self.slots);
        for placement in slots.values_mut().filter_map(|slot| slot.placement.as_mut()) {
            let spec = self.spec_of(placement);
            placement.checks.retain(|check, _| spec.has_check(check));
            placement.alert_checks.retain(|check, _| spec.has_alert_check(check));
        }
        self.slots = slots;
    }

    /// The value of `gaps` once `new` applies. The least healthy replicas go first, and of equal ones those with the
    /// highest indexes. New replicas get the lowest free indexes.
    pub(in crate::ledger) fn gaps_with(&self, new: &WorkloadSpec) -> BTreeSet<u32> {
        if new.replicas >= self.spec.replicas {
            let added = (new.replicas - self.spec.replicas) as usize;
            return self.gaps.iter().skip(added).copied().collect();
        }
        let mut best_first: Vec<u32> = self.indexes().collect();
        // The primary of a database stays, and then the standby that confirms.
        let rank = |index: &u32| {
            let (roles, node) = (self.roles.as_ref()?, self.slots.get(index)?.pinned?);
            let is_primary = roles.primary.as_ref().is_some_and(|primary| primary.node == node);
            (is_primary || roles.confirming.node() == Some(node)).then_some(is_primary)
        };
        best_first
            .sort_by_cached_key(|index| (Reverse(rank(index)), Reverse(self.condition(*index)), *index));
        let staying: BTreeSet<u32> = best_first.into_iter().take(new.replicas as usize).collect();
        let highest = staying.last().copied().unwrap_or_default();
        (0..highest).filter(|index| !staying.contains(index)).collect()
    }

    fn condition(&self, index: u32) -> Condition {
        let Some(slot) = self.slots.get(&index) else { return Condition::NotRunning };
        let placement = slot.placement.as_ref();
        let serves =
            placement.is_some_and(|placement| placement.serves_since(self.spec_of(placement)).is_some());
        match (serves, slot.failure.is_some() || slot.idle) {
            (true, false) => Condition::Serves,
            (true, true) => Condition::Unproven,
            (false, true) => Condition::Down,
            (false, false) if placement.is_some_and(|p| p.state == InstanceState::Running) => {
                Condition::NotReady
            }
            (false, false) => Condition::NotRunning,
        }
    }
}
