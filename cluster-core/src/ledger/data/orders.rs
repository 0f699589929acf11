//! Decisions about data that only people may make, or the leader within the limits of a workload's file: to go on without
//! the newest data, to give data up, and to use other snapshots. In force from feature level 3 on.

use super::{place::DataPlace, state::LossAccepted};
use crate::{
    ids::{ClusterId, Generation, NodeId},
    ledger::{
        EventType, InstanceState, Ledger, LossScope, Node, RejectionReason, Reply, Slot, Workload,
        apply::{Entry, Outcome, reject},
        workloads::index::Mark,
    },
    limits::LEFT_MAX,
    text::{
        Text,
        catalogue::{events, rejections},
    },
};

impl Slot {
    /// The node that has the newest data, or had the instance when it was lost.
    fn host(&self) -> Option<NodeId> {
        let placed = self.placement.as_ref().map(|placement| placement.node);
        let unsaved = self.data.as_ref().filter(|newest| !newest.saved).map(|newest| newest.node);
        placed.or(unsaved).or(self.lost.as_ref().map(|lost| lost.node))
    }

    /// Takes back the consent to a loss if the instance runs on where it is. It isn't meant for a later move.
    pub(in crate::ledger) fn end_consent(&mut self) {
        let runs =
            self.placement.as_ref().is_some_and(|p| p.state == InstanceState::Running && p.evicted.is_none());
        if runs && self.moving.is_none() {
            self.loss_accepted = None;
        }
    }
}

impl Ledger {
    pub(in crate::ledger) fn data_discarded(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        index: u32,
        generation: Generation,
    ) -> Outcome {
        let found = self.workload_mut(name)?.slots.get_mut(&index).and_then(|slot| {
            let at = slot.left.iter().position(|left| left.generation == generation)?;
            if slot.discarded.len() >= LEFT_MAX {
                slot.discarded.remove(0);
            }
            slot.discarded.push(generation);
            Some(slot.left.remove(at))
        });
        let none = || reject(RejectionReason::NotFound, rejections::NO_LEFT_DATA.with(&[&name, &index]));
        let found = found.ok_or_else(none)?;
        let summary = events::LEFT_DATA_DISCARDED.with(&[&name, &found.node_name]);
        self.operator_event(entry, name, summary);
        Ok(Reply::Done)
    }

    /// From now on, these instances may start from older data than the newest.
    pub(in crate::ledger) fn loss_accepted(&mut self, entry: &Entry<'_>, scope: &LossScope) -> Outcome {
        let (names, index, on): (Vec<String>, _, _) = match scope {
            LossScope::Workload(name, index) => {
                self.workload_mut(name)?;
                (vec![name.clone()], *index, None)
            }
            LossScope::HostLost(name, index) => {
                self.workload_mut(name)?;
                (vec![name.clone()], Some(*index), None)
            }
            LossScope::Node(node) => {
                self.listed(*node)?;
                (self.workloads.keys().cloned().collect(), None, Some(*node))
            }
        };
        let by_leader = matches!(scope, LossScope::HostLost(..));
        let mut accepted = Vec::new();
        for name in names {
            let workload = &self.workloads[&name];
            let home = self.node_of_directory(workload);
            let has_data =
                workload.spec.storage.has_snapshots() || home.is_some() || !workload.newer_images.is_empty();
            if !has_data && workload.spec.move_after().is_some_and(|after| after.is_zero()) {
                continue;
            }
            let chosen = workload.slots.iter().filter(|(at, slot)| {
                index.is_none_or(|index| index == **at)
                    && on.is_none_or(|on| home.or(slot.host()) == Some(on))
            });
            let consent = |(at, slot): (&u32, &Slot)| {
                let is_away = |host| !self.nodes.get(&host).is_some_and(Node::is_there);
                let host_is_away = home.or(slot.host()).is_some_and(is_away);
                let any_data = !by_leader && on.is_none() && self.fails_to_start(workload, slot);
                // The host may have returned since the leader decided to go on without it.
                let is_stale = by_leader && !host_is_away;
                (!is_stale).then_some((*at, LossAccepted { host_is_away, any_data }))
            };
            let consents: Vec<_> = chosen.filter_map(consent).collect();
            for (at, consent) in consents {
                let Some(slot) = self.slot_mut(&name, at) else { continue };
                slot.loss_accepted = Some(consent);
                if let Some(host) = slot.host() {
                    self.finish_drain(host);
                }
                accepted.push(name.clone());
            }
            self.retry_unrecoverable(&name);
        }
        accepted.dedup();
        if !accepted.is_empty() {
            let names = Text::names(&accepted);
            let summary = events::LOSS_ACCEPTED.with(&[&names]);
            if by_leader {
                self.event(entry, EventType::SafeToStart, &accepted[0], summary, &[]);
            } else {
                self.operator_event(entry, &accepted[0], summary);
            }
        }
        Ok(Reply::Done)
    }

    /// Whether the instance fails to start, for example because the store lacks its newest snapshot. Only then does an
    /// accepted loss allow an older snapshot or an empty directory.
    fn fails_to_start(&self, workload: &Workload, slot: &Slot) -> bool {
        match &slot.placement {
            Some(placement) => placement.state != InstanceState::Running && placement.evicted.is_none(),
            None => {
                let undecided = Slot { loss_accepted: None, ..slot.clone() };
                let place = self.data_place(workload, &undecided);
                slot.failure.is_some() && !matches!(place, DataPlace::AfterLoss { .. })
            }
        }
    }

    /// Takes back the consent to a loss for the instances on a node that is undrained.
    pub(in crate::ledger) fn end_consent_on(&mut self, node: NodeId) {
        let slots_with_consent = |(name, workload): (&str, &Workload)| -> Vec<(String, u32)> {
            let here = |slot: &Slot| slot.loss_accepted.is_some() && slot.host() == Some(node);
            workload
                .slots
                .iter()
                .filter(|(_, slot)| here(slot))
                .map(|(at, _)| (name.to_owned(), *at))
                .collect()
        };
        let with_directory = self.workloads.marked(Mark::Directory);
        let found: Vec<_> =
            self.workloads.marked(Mark::Data).chain(with_directory).flat_map(slots_with_consent).collect();
        for (name, index) in found {
            self.slot_mut(&name, index).into_iter().for_each(Slot::end_consent);
        }
    }

    /// Forgets the newest snapshot, so that the next one may be written to a store that doesn't have it.
    pub(in crate::ledger) fn snapshots_gone(&mut self, entry: &Entry<'_>, name: &str, index: u32) -> Outcome {
        if self.roles_mut(name).is_some() {
            self.snapshots_mut(name, index)?.newest = None;
        } else {
            let slot = self.slot_with_data(name, index)?;
            let runs =
                slot.placement.as_ref().is_some_and(|placement| placement.state == InstanceState::Running);
            if !runs && slot.data.as_ref().is_none_or(|newest| newest.saved) {
                let message = rejections::INSTANCE_NOT_RUNNING.with(&[&index, &name]);
                return Err(reject(RejectionReason::NotWanted, message));
            }
            slot.backup.iter_mut().for_each(|backup| backup.newest = None);
        }
        self.operator_event(entry, name, events::SNAPSHOTS_RESET.with(&[&name]));
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn store_taken_over(&mut self, entry: &Entry<'_>, cluster: ClusterId) -> Outcome {
        if self.cluster.as_ref().is_some_and(|own| own.id == cluster) || self.former_ids.contains(&cluster) {
            return Err(reject(RejectionReason::Unchanged, rejections::SNAPSHOTS_OWNED.text()));
        }
        self.add_former_id(cluster);
        self.operator_event(entry, "ledger", events::SNAPSHOTS_ADOPTED.with(&[&cluster]));
        Ok(Reply::Done)
    }
}
