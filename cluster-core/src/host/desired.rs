//! Passes what the ledger wants of this node to its slots: the instances that are placed here, and those that are away
//! here and keep running.

use super::{Effect, Host, Key, Rules, Turn, Wanted, instance::Instance, isolation, wanted::Placed};
use crate::{
    ids::{LeaseEpoch, NodeId},
    instance::Event as SlotEvent,
    ledger::{self, InstanceState, Ledger, MaintenanceMode, Workload},
    time::Instant,
};
use core::time::Duration;
use std::collections::BTreeSet;

/// The longest time in which only those workloads are read that have changed.
const REVIEW_ALL_EVERY: Duration = Duration::from_secs(1);

/// What the ledger had when it was last read.
#[derive(Debug, Default)]
pub(super) struct Review {
    /// Its position. `None`: the next one is read in any case.
    pub seen: Option<u64>,
    pub servers_ordered_at: Option<Instant>,
    reviewed_at: Option<Instant>,
    standing: Standing,
    maintenance: MaintenanceMode,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Standing {
    short_epoch: LeaseEpoch,
    away: BTreeSet<Key>,
}

impl Host {
    /// Cheap if no entry since the last call concerns this node.
    pub(super) fn apply_ledger(&mut self, turn: &mut Turn<'_>, ledger: &Ledger) {
        let standing = Standing {
            short_epoch: ledger.nodes.get(&self.node).map(|node| node.epoch).unwrap_or_default(),
            away: ledger.away_on(self.node).map(|(name, away)| (name.to_owned(), away.index)).collect(),
        };
        let has_new_standing = standing != self.review.standing;
        let is_concerned =
            has_new_standing || !standing.away.is_empty() || self.is_concerned(turn.now.raw, ledger);
        self.review.seen = Some(ledger.applied.index);
        if !is_concerned {
            return;
        }
        let has_returned = has_new_standing && standing.short_epoch.is_short();
        self.review.standing = standing;
        self.review.reviewed_at = Some(turn.now.raw);
        self.review.maintenance.clone_from(&ledger.maintenance);
        self.earlier = None;
        let lease_ms = ledger.cluster.as_ref().map_or(0, |cluster| cluster.settings.lease_ms);
        self.rules = Rules { level: ledger.level, lease_ms };
        turn.emit(Effect::Reviewed);
        turn.has_changes = true;

        self.identify(turn, ledger);
        self.update_stop_settings(turn, ledger);
        self.read_wanted(ledger);
        self.pass_to_slots(turn);
        if has_returned {
            self.report_again(turn);
        }
        self.wake_dependents(turn, ledger);
        self.slots.retain(|_, slot| !slot.machine.is_done());
        self.report_ends_without_slot(turn, ledger);
        self.order_servers(turn, ledger);
        self.follow_maintenance(turn);
    }

    fn read_wanted(&mut self, ledger: &Ledger) {
        self.wanted.clear();
        for (key, placement) in instances_here(ledger, self.node) {
            // A surplus replica makes way for a new placement in its slot.
            let Some(workload) = ledger.workloads.get(&key.0).filter(|_| !self.wanted.contains_key(&key))
            else {
                continue;
            };
            self.note_serving(workload, key.1);
            let is_to_stop = self.is_stopping
                || placement.evicted.is_some()
                || !workload.wants(key.1)
                || (ledger.counts_attempts(workload) && self.attempt_is_over(&key, placement));
            let mut wanted =
                Wanted::of(Placed { ledger, workload, index: key.1, placement, is_to_stop }, self.node);
            wanted.stays &= !self.is_stopping;
            self.wanted.insert(key, wanted);
        }
        if !self.is_stopping {
            self.resumed_after_boot = isolation::resumed_after_boot(&self.wanted);
        }
    }

    /// Each attempt of a job has a placement of its own, so one that has begun must not begin again.
    fn attempt_is_over(&self, key: &Key, placement: &ledger::Placement) -> bool {
        placement.state != InstanceState::Pending
            && !self.has_unidentified()
            && self.live_placement(key).is_none()
    }

    fn pass_to_slots(&mut self, turn: &mut Turn<'_>) {
        let placed = self.wanted.iter().filter(|(_, wanted)| wanted.placement.is_some()).map(|(key, _)| key);
        let keys: BTreeSet<Key> = self.slots.keys().chain(placed).cloned().collect();
        for key in keys {
            let placement = self.wanted.get(&key).and_then(|wanted| wanted.placement);
            self.step_slot(turn, &key, SlotEvent::Desired(placement));
        }
    }

    /// Whether a workload has changed that has, had or prepares an instance here. Always true once `REVIEW_ALL_EVERY` has
    /// passed, for what no entry shows.
    fn is_concerned(&self, now: Instant, ledger: &Ledger) -> bool {
        let is_due = self.review.reviewed_at.is_none_or(|at| now.since(at) >= REVIEW_ALL_EVERY);
        if is_due || self.review.maintenance != ledger.maintenance || self.depends_on_other_changes() {
            return true;
        }
        let concerns = |name: &str| {
            ledger.workloads.get(name).is_some_and(|workload| self.has_work_for(ledger, workload))
                || self.slots.keys().chain(self.wanted.keys()).any(|(known, _)| known == name)
        };
        let changed = self.review.seen.and_then(|seen| ledger.workloads.changed_since(seen));
        changed.is_none_or(|mut changed| changed.any(concerns))
    }

    /// An instance may wait for another workload. The owner of an address and the role of a server change with the nodes.
    fn depends_on_other_changes(&self) -> bool {
        let follows_nodes = |wanted: &Wanted| {
            wanted.current.reported_addresses.is_some() || wanted.spec.storage.has_servers()
        };
        self.has_unidentified()
            || self.instances.values().any(Instance::is_draining)
            || self.slots.values().any(|slot| slot.awaited.is_some())
            || self.wanted.values().any(follows_nodes)
    }

    fn has_work_for(&self, ledger: &Ledger, workload: &Workload) -> bool {
        let name = ledger.nodes.get(&self.node).map_or("", |node| &node.profile.name);
        workload.slots.values().any(|slot| {
            slot.placement.as_ref().is_some_and(|placement| placement.node == self.node)
                || slot.preparation.as_ref().is_some_and(|order| order.node == self.node)
                || slot.data.as_ref().is_some_and(|newest| newest.node == self.node && !newest.saved)
                || slot.left.iter().any(|left| left.is_unsaved_on(self.node, name))
        })
    }
}

/// The instances on the node: first those that are placed, then those that are away.
pub(super) fn instances_here(
    ledger: &Ledger,
    node: NodeId,
) -> impl Iterator<Item = (Key, &ledger::Placement)> {
    let away = ledger.away_on(node).map(|(name, away)| (name, away.index, &away.placement));
    ledger
        .placements_on(node)
        .chain(away)
        .map(|(name, index, placement)| ((name.to_owned(), index), placement))
}
