//! Planned changes of running instances, as many at a time as `update.max_unavailable` allows: an instance is ended, or
//! takes on a new version without a restart.

use super::{
    Key, Round, SNAPSHOT_AGAIN, SNAPSHOT_IS_RECENT, Wait,
    slot_needs::{self, BeforeMove, Ready},
};
use crate::{
    database::Database,
    ids::Generation,
    ledger::{Body, Feature, Workload},
    text::Text,
};
use std::collections::BTreeSet;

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
        let under_way = self.changes_under_way(name, index);
        let away = missing.away.get_or_insert_with(|| slot_needs::away(self.choices, workload));
        if !slot_needs::may_disturb(self.choices, workload, index, under_way.difference(away).count(), away)
            || !self.may_change_next(workload, index, &under_way, &mut missing.unhealthy)
        {
            return;
        }
        let stays = workload.spec.data.is_some()
            && self.view.ledger.may_use(Feature::NewestData)
            && slot_needs::stays(self.choices, workload, index);
        let next = slot_needs::next_node(self.choices, workload, index);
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
        let (tried_at, again, is_safe) = match slot_needs::before_move(self.view.ledger, workload, index) {
            BeforeMove::Nothing => return true,
            BeforeMove::Wait | BeforeMove::Returned => return false,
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
