//! Has a failure recorded for each instance that doesn't serve within its deadline (`serving`).

use super::{Key, Round};
use crate::{
    ledger::{Body, Interruption},
    serving::{self, ROUTINE_INTERRUPTION_MS, State},
    time::{Instant, WallTime},
};
use core::time::Duration;

/// The most missed deadlines that are proposed at a time, so that they delay no failover.
const PROPOSALS_MAX: usize = 32;

impl Round<'_, '_> {
    pub(super) fn record_missed_deadlines(&mut self, wall: WallTime, leads_since: Instant) {
        // Without a leader, hosts could neither report that an instance serves nor get orders.
        if self.now.since(leads_since) < Duration::from_millis(ROUTINE_INTERRUPTION_MS) {
            return;
        }
        let ledger = self.view.ledger;
        let may_be_overdue = |interruption: &Interruption| {
            interruption.failure.is_none()
                && wall.since_ms(interruption.reached_at) >= ROUTINE_INTERRUPTION_MS
        };
        let mut proposals = 0;
        for (name, _) in ledger.interruptions.iter().filter(|(_, all)| all.values().any(may_be_overdue)) {
            let Some(workload) = ledger.workloads.get(name) else { continue };
            for (index, state) in serving::states(ledger, workload) {
                let State::Interrupted(stage) = state else { continue };
                let Some(interruption) = ledger.interruption(name, index) else { continue };
                if !interruption.is_overdue(workload, index, stage, wall)
                    || !ledger.enforces_deadline(name, index)
                {
                    continue;
                }
                let reason = serving::explain(ledger, workload, index, stage);
                let body = Body::InstanceOverdue {
                    workload: name.clone(),
                    index,
                    since: interruption.since,
                    reason,
                };
                self.propose(Key::Overdue(name.clone(), index), body);
                proposals += 1;
                if proposals == PROPOSALS_MAX {
                    return;
                }
            }
        }
    }
}
