//! What the leader decides about jobs, from feature level 3 on: whether a run is repeated, when it has failed, and how
//! long a drain waits for it. `runs` starts those of cron workloads.

use super::{Key, Round, Wait, slot_needs::Need};
use crate::{
    ids::Generation,
    ledger::{Body, InstanceState, JobLimit, Ledger, Mark, NodeState, Placement, Role, Slot, Workload},
    text::{
        Text,
        catalogue::{instances, records},
    },
};
use core::time::Duration;

/// What a job needs that is placed. It runs to its end, also on a drained node and after a change of its workload.
pub(super) fn placed(ledger: &Ledger, workload: &Workload, slot: &Slot, placement: &Placement) -> Need {
    let Some(node) = ledger.nodes.get(&placement.node) else { return Need::Nothing };
    let (name, generation) = (&node.profile.name, placement.generation);
    let is_drained = node.scheduling.is_drained() && node.state == NodeState::Alive;
    let reason = if node.profile.role == Role::Witness {
        instances::NODE_IS_WITNESS.with(&[&name])
    } else if is_drained && node.stops {
        instances::NODE_DRAINED.with(&[&name])
    } else if generation <= workload.restart_through {
        records::RESTARTED_BY_OPERATOR.text()
    } else if slot.moving.is_some_and(|order| order.from == placement.node) {
        instances::MOVED_BY_OPERATOR.text()
    } else if is_drained {
        return Need::AwaitJob {
            generation,
            limit: node.job_limit,
            reason: instances::NODE_DRAINED.with(&[&name]),
        };
    } else {
        return Need::Nothing;
    };
    Need::Evict { generation, reason }
}

/// What a job needs that isn't placed, and of which no earlier attempt can still run.
pub(super) fn next_attempt(workload: &Workload, slot: &Slot) -> Need {
    let (run, recovery) = (&slot.run, &workload.spec.recovery);
    let Some(began_at) = run.began_at else { return Need::Place };
    if !run.may_repeat(recovery) {
        let how =
            run.last_end.as_ref().map_or_else(|| instances::RESULT_UNKNOWN.text(), |end| end.how.clone());
        return Need::FailRun { began_at, reason: instances::NO_ATTEMPT_LEFT.with(&[&how]) };
    }
    match (slot.failure, &run.last_end) {
        (Some(failure), Some(end)) if slot.last == InstanceState::Failed => {
            Need::Retry { failure, since: end.at, pause: run.pause(recovery) }
        }
        _ => Need::Place,
    }
}

impl Round<'_, '_> {
    /// Ends the runs whose deadline has passed.
    pub(super) fn decide_deadlines(&mut self) {
        for (name, workload) in self.view.ledger.workloads.marked(Mark::Unsettled) {
            let Some(ms) = workload
                .spec
                .deadline_ms
                .filter(|_| workload.wants(0) && !self.view.ledger.maintenance.covers(name))
            else {
                continue;
            };
            let slot = workload.slots.get(&0).filter(|slot| !slot.idle && !slot.run.has_failed);
            let Some(began_at) = slot.and_then(|slot| slot.run.began_at) else { continue };
            if self.has_lasted(Wait::Run(began_at), began_at, Duration::from_millis(ms)) {
                let reason = instances::DEADLINE_PASSED.with(&[&Text::duration(ms)]);
                self.propose(
                    Key::FailRun(name.to_owned()),
                    Body::RunFailed { name: name.to_owned(), began_at, reason },
                );
            }
        }
    }

    /// Ends a job on a drained node once the time is over that the operator has allowed.
    pub(super) fn end_job_after(
        &mut self,
        limit: JobLimit,
        name: &str,
        generation: Generation,
        reason: Text,
    ) {
        if self.has_lasted(
            Wait::Job(generation, limit.since),
            limit.since,
            Duration::from_millis(limit.after_ms),
        ) {
            let body =
                Body::Evicted { workload: name.to_owned(), index: 0, generation, reason, stays: false };
            self.propose(Key::Evict(name.to_owned(), 0, generation), body);
        }
    }
}
