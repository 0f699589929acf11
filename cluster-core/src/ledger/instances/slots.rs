//! The slots of workloads: one for each instance that a specification asks for, and those whose instance still ends.

use crate::{
    ids::{FailureId, NodeId},
    ledger::{
        Feature, InstanceState, Kind, Ledger, Node, NodeState, Placement, Role, Run, Slot, VolumeEnd,
        Workload, apply::Entry, workloads::index::Mark,
    },
    text::{Text, catalogue::records},
    time::WallTime,
};
use std::collections::BTreeSet;

impl Ledger {
    /// Adds the missing slots, and evicts the instances of surplus ones.
    pub(in crate::ledger) fn fit_slots(&mut self, entry: &Entry<'_>, name: &str) {
        let runs_daemons = |node: &Node| node.state != NodeState::Left && node.profile.role == Role::Member;
        let ordered_at = if self.has(Feature::OrderTimes) { entry.now } else { WallTime::default() };
        let Some(workload) = self.workloads.get_mut(name) else { return };
        let new = Slot { ordered_at, idle: workload.spec.kind == Kind::Cron, ..Slot::default() };
        if workload.spec.kind == Kind::Daemon {
            let nodes = self.nodes.iter().filter(|(_, node)| runs_daemons(node)).map(|(id, _)| *id);
            workload.pin_slots(nodes.collect(), &new);
        } else {
            for index in workload.indexes().collect::<Vec<u32>>() {
                workload.slots.entry(index).or_insert_with(|| new.clone());
            }
        }
        let surplus: Vec<u32> =
            workload.slots.keys().copied().filter(|index| !workload.has_index(*index)).collect();
        for index in surplus {
            let slot = workload.slots.get_mut(&index);
            if let Some(placement) = slot.and_then(|slot| slot.placement.as_mut()) {
                placement.evict(&records::SCALED_DOWN.text());
            }
        }
        self.remove_free_slots(entry, name);
        self.adopt_retired_data(name);
        self.fit_database(entry, name);
        self.evict_unwanted_away(name, &records::SCALED_DOWN.text());
    }

    /// Adapts the workloads that run once on each node, after a node has joined or left.
    pub(in crate::ledger) fn fit_daemons(&mut self, entry: &Entry<'_>) {
        let daemons = self.workloads.marked(Mark::Daemon);
        let names: Vec<String> = daemons.map(|(name, _)| name.to_owned()).collect();
        for name in names {
            self.fit_slots(entry, &name);
        }
    }

    /// Removes free surplus slots, and a deleted workload once all of its slots are free.
    pub(in crate::ledger) fn remove_free_slots(&mut self, entry: &Entry<'_>, name: &str) {
        let Some(workload) = self.workloads.get(name) else { return };
        let free = |(index, slot): &(&u32, &Slot)| slot.placement.is_none() && !workload.has_index(**index);
        let free: Vec<(u32, Option<FailureId>)> =
            workload.slots.iter().filter(free).map(|(index, slot)| (*index, slot.failure)).collect();
        for (index, failure) in free {
            if let Some(failure) = failure {
                self.close_failure(entry, failure, "fewer replicas");
            }
            if let Some(slot) = self.workloads.get_mut(name).and_then(|w| w.slots.remove(&index)) {
                self.retire_data(name, index, slot);
            }
        }
        let Some(workload) = self.workloads.get(name) else { return };
        if workload.deleted && workload.slots.values().all(|slot| slot.placement.is_none()) {
            let slots = workload.slots.clone();
            self.secrets.suspend_rotation(workload);
            self.note_left_database(name);
            self.end_volume(name, VolumeEnd::Deleted);
            if let Some(removed) = self.workloads.remove(name)
                && removed.spec.driver.capabilities().defined_in_secret
                && self.has(Feature::SafeDefaults)
            {
                self.delete_secrets_of_project(&removed);
            }
            slots.into_iter().for_each(|(index, slot)| self.retire_data(name, index, slot));
            self.retire_volume(entry, name);
        }
        self.remove_safe_revocations();
    }
}

impl Workload {
    pub(in crate::ledger) fn placed_mut(&mut self) -> impl Iterator<Item = &mut Placement> {
        self.slots.values_mut().filter_map(|slot| slot.placement.as_mut())
    }

    /// Gives each of these nodes a slot, and takes it from all others.
    fn pin_slots(&mut self, mut nodes: BTreeSet<NodeId>, new: &Slot) {
        for slot in self.slots.values_mut() {
            slot.pinned = slot.pinned.filter(|node| nodes.remove(node));
        }
        let mut index = 0;
        for node in nodes {
            while self.slots.contains_key(&index) {
                index += 1;
            }
            self.slots.insert(index, Slot { pinned: Some(node), ..new.clone() });
        }
    }

    /// Ends all instances. From feature level 2 on each is evicted with this reason. It then ends even if the workload
    /// is started again meanwhile, and its end is never a failure.
    pub(in crate::ledger) fn end_instances(&mut self, reason: Option<&Text>) {
        for slot in self.slots.values_mut() {
            (slot.lost, slot.moving) = (None, None);
            match &mut slot.placement {
                Some(placement) if let Some(reason) = reason => placement.evict(reason),
                Some(placement) => placement.state = InstanceState::Stopping,
                None => slot.last = InstanceState::Stopped,
            }
        }
    }

    /// Starts all instances. Those that still run end first, and are then placed again. At feature level 1, without
    /// `ordered_at`, they go on running unless their node has stopped them.
    /// `keeps_backup`: what is known about their data stays known, as from feature level 3 on.
    pub(in crate::ledger) fn start_instances(&mut self, ordered_at: Option<WallTime>, keeps_backup: bool) {
        // A cron workload waits for its next time.
        let idle = self.spec.kind == Kind::Cron;
        for slot in self.slots.values_mut() {
            slot.ordered_at = ordered_at.unwrap_or_default();
            match &mut slot.placement {
                Some(placement) if ordered_at.is_some() => {
                    placement.evict(&records::RESTARTED_BY_OPERATOR.text());
                    (slot.idle, slot.run_again, slot.run) = (idle, false, Run::default());
                    slot.forget_moves();
                }
                Some(placement) if placement.evicted.is_none() => {
                    let running = placement.started_at.is_some();
                    placement.state = if running { InstanceState::Running } else { InstanceState::Starting };
                }
                Some(_) => {}
                None => {
                    let Slot { waits_for, ordered_at, pinned, home, loss_accepted, .. } = *slot;
                    let new = Slot { waits_for, ordered_at, pinned, home, idle, ..Slot::default() };
                    let old = core::mem::replace(slot, new);
                    if keeps_backup {
                        let Slot { backup, data, left, discarded, restoring, .. } = old;
                        let new = core::mem::take(slot);
                        *slot = Slot { backup, data, left, discarded, restoring, loss_accepted, ..new };
                    }
                }
            }
        }
    }
}
