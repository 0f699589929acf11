//! Planned changes of running instances, as many at a time as `update.max_unavailable` allows: an instance is ended, or
//! takes on a new version without a restart.

use super::{
    Key, Round, SNAPSHOT_AGAIN, SNAPSHOT_IS_RECENT, Wait, obstacles,
    planned_stops::{self, BeforeMove, Ready},
    relations,
};
use crate::{
    database::Database,
    ids::Generation,
    ledger::{AgentState, Body, Workload},
    text::Text,
};
use core::time::Duration;
use std::collections::BTreeSet;

/// Hosts report only what they lack, so a change gives them this time before it stops an instance.
const EXAMINED_WITHIN: Duration = Duration::from_millis(300);
/// How long a drain keeps the reverse order of `after`. A successor may be unable to leave.
const SUCCESSORS_LEAVE_WITHIN: Duration = Duration::from_secs(30);

/// The instances of one workload that others wait for. Each set is found once in a step, when it is needed.
#[derive(Default)]
pub(super) struct Missing {
    away: Option<BTreeSet<u32>>,
    unhealthy: Option<BTreeSet<u32>>,
}

impl Round<'_, '_> {
    /// Ends the instance, once that does no more harm than its workload allows and its next node is ready.
    pub(super) fn evict(
        &mut self,
        workload: &Workload,
        (index, generation): (u32, Generation),
        reason: Text,
        missing: &mut Missing,
    ) {
        let name = &workload.spec.name;
        let node = workload.slots.get(&index).and_then(|slot| slot.pinned);
        if Database::of(self.view.ledger, workload)
            .zip(node)
            .is_some_and(|(database, node)| !database.may_end(node))
        {
            return;
        }
        if self.awaits_examination(workload) || self.lets_others_leave_first(workload, index) {
            return;
        }
        let under_way = self.changes_under_way(name, index);
        let away = missing.away.get_or_insert_with(|| planned_stops::away(self.choices, workload));
        if !planned_stops::may_disturb(
            self.choices,
            workload,
            index,
            under_way.difference(away).count(),
            away,
        ) || !self.may_change_next(workload, index, &under_way, &mut missing.unhealthy)
        {
            return;
        }
        let stays =
            workload.spec.storage.has_snapshots() && planned_stops::stays(self.choices, workload, index);
        let next = planned_stops::next_node(self.choices, workload, index);
        let mut is_due = |since, pause| self.has_lasted(Wait::Ready(generation, since), since, pause);
        let order = match next {
            Ready::Yes => None,
            Ready::YesAfter { since, pause } if is_due(since, pause) => None,
            Ready::OrderAfter { node, since, pause } if is_due(since, pause) => Some(node),
            Ready::Order(node) => Some(node),
            Ready::YesAfter { .. } | Ready::OrderAfter { .. } => return,
        };
        if let Some(node) = order {
            let version = workload.version;
            let body = Body::PreparationOrdered { workload: name.clone(), index, version, node };
            self.propose(Key::Prepare(name.clone(), index, version), body);
        } else if stays || self.may_leave(workload, index, generation) {
            let body = Body::Evicted { workload: name.clone(), index, generation, reason, stays };
            self.propose(Key::Evict(name.clone(), index, generation), body);
        }
    }

    /// Lets the instance take on the present version. New checks may be wrong, so it gets those only in its turn.
    pub(super) fn keep(
        &mut self,
        workload: &Workload,
        (index, generation): (u32, Generation),
        missing: &mut Missing,
    ) {
        let (name, version) = (&workload.spec.name, workload.version);
        let placement = workload.slots.get(&index).and_then(|slot| slot.placement.as_ref());
        if placement.is_some_and(|placement| workload.spec_of(placement).checks != workload.spec.checks) {
            let under_way = self.changes_under_way(name, index);
            if !self.may_change_next(workload, index, &under_way, &mut missing.unhealthy) {
                return;
            }
        }
        let body = Body::InstanceKept { workload: name.clone(), index, generation, version };
        self.propose(Key::Keep(name.clone(), index, version), body);
    }

    /// Has the instance reload in its turn, once its host has the new secrets and downloads.
    pub(super) fn reload(
        &mut self,
        workload: &Workload,
        (index, generation): (u32, Generation),
        missing: &mut Missing,
    ) {
        let (name, version) = (&workload.spec.name, workload.version);
        let Some(placement) = workload.slots.get(&index).and_then(|slot| slot.placement.as_ref()) else {
            return;
        };
        // An order that no agent carries out would hold up the other instances.
        let node = self.view.ledger.nodes.get(&placement.node);
        if node.is_none_or(|node| node.stops || node.agent.state != AgentState::Up) {
            return;
        }
        if workload.is_outdated(placement)
            && obstacles::hindrance(self.view.ledger, workload, placement.node).is_some()
        {
            return;
        }
        let under_way = self.changes_under_way(name, index);
        if self.may_change_next(workload, index, &under_way, &mut missing.unhealthy) {
            let body = Body::ReloadOrdered { workload: name.clone(), generation, version };
            self.propose(Key::Keep(name.clone(), index, version), body);
        }
    }

    /// Whether hosts may be about to report that they can't start a new version.
    fn awaits_examination(&mut self, workload: &Workload) -> bool {
        let Some(update) = workload.update.filter(|_| obstacles::are_reported(self.view.ledger)) else {
            return false;
        };
        !self.has_lasted(Wait::Examination(update.version), update.since, EXAMINED_WITHIN)
    }

    /// Whether an instance on a drained node stays until its partner has left, or the workloads that start after it.
    fn lets_others_leave_first(&mut self, workload: &Workload, index: u32) -> bool {
        let (ledger, name) = (self.view.ledger, &workload.spec.name);
        let Some(placement) = workload.slots.get(&index).and_then(|slot| slot.placement.as_ref()) else {
            return false;
        };
        if !ledger.nodes.get(&placement.node).is_some_and(|node| node.scheduling.is_drained()) {
            return false;
        }
        if relations::lead(ledger, workload).is_some_and(|lead| lead.host == Some(placement.node)) {
            return true;
        }
        let is_leaving = |other: &Workload| {
            other.spec.is_service()
                && other.spec.placement.with.is_none()
                && other.placed().any(|theirs| theirs.node == placement.node)
        };
        relations::successors(ledger, name).any(is_leaving)
            && !self.has_lasted(Wait::Successors(placement.generation), ledger.clock, SUCCESSORS_LEAVE_WITHIN)
    }

    /// The other instances of the workload for which such a change is proposed.
    fn changes_under_way(&self, name: &str, except: u32) -> BTreeSet<u32> {
        let index_of = |key: &Key| match key {
            Key::Evict(of, index, _) | Key::Keep(of, index, _) if of == name && *index != except => {
                Some(*index)
            }
            _ => None,
        };
        self.proposed.keys().filter_map(index_of).collect()
    }

    /// Whether the data of a running instance is safe enough to ask it to leave its node. If not, orders a snapshot.
    fn may_leave(&mut self, workload: &Workload, index: u32, generation: Generation) -> bool {
        let (tried_at, again, is_safe) = match planned_stops::before_move(self.view.ledger, workload, index) {
            BeforeMove::Nothing => return true,
            BeforeMove::Wait | BeforeMove::Returned | BeforeMove::Unmovable => return false,
            BeforeMove::Recent(at) => (at, SNAPSHOT_IS_RECENT, true),
            BeforeMove::Failed(at) => (at, SNAPSHOT_AGAIN, false),
        };
        if !self.has_lasted(Wait::Snapshot(generation, tried_at), tried_at, again) {
            return is_safe;
        }
        let name = workload.spec.name.clone();
        self.propose(Key::Backup(name.clone(), index), Body::BackupOrdered { name, index });
        false
    }
}
