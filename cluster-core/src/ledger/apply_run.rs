//! Runs of `once` and `cron` workloads: when one is due, and its end. `recovery::runs` reads the schedules.

use super::{
    apply::{Entry, Outcome, reject},
    apply_instance::ReportedInstance,
    command::Reply,
    rejection::RejectionReason,
    state::Ledger,
    state_failure::EventType,
    state_workload::InstanceState,
};
use crate::{time::WallTime, time_source::SET_BACK_MS};

impl Ledger {
    pub(super) fn run_due(&mut self, entry: &Entry<'_>, name: &str, at: WallTime, runs: bool) -> Outcome {
        let workload = self.workload_mut(name)?;
        // The leader may have proposed it just before the clock was set back.
        let is_early = at.since_ms(entry.now) > SET_BACK_MS;
        if workload.stopped || at <= workload.scheduled_through || is_early {
            return Err(reject(
                RejectionReason::Stale,
                format!("the run of {name} that was due isn't any more"),
            ));
        }
        let Some(schedule) = workload.spec.schedule.clone() else {
            return Err(reject(RejectionReason::Invalid, format!("workload {name} has no schedule")));
        };
        workload.scheduled_through = at;
        if at == workload.last_run_due {
            return Ok(Reply::Done);
        }
        let mut missed = if runs { None } else { Some("nobody could start it then") };
        for slot in workload.slots.values_mut().filter(|_| runs) {
            if slot.idle {
                (slot.idle, slot.last, slot.ordered_at) = (false, InstanceState::Pending, entry.now);
            } else if schedule.run_missed {
                slot.run_again = true;
            } else {
                missed = Some("the run before it wasn't over");
            }
        }
        if missed.is_none() {
            workload.last_run_due = at;
        }
        for slot in workload.slots.values_mut().filter(|slot| !runs && slot.placement.is_none()) {
            slot.idle |= slot.failure.is_none();
        }
        if let Some(why) = missed {
            let summary = format!("{name} missed a run: {why}");
            self.event(entry, EventType::InstanceExited, name, summary, &[("due", at.0.to_string())]);
        }
        Ok(Reply::Done)
    }

    /// The run has ended with exit code 0. A failure of earlier attempts is over.
    pub(super) fn apply_completed(&mut self, entry: &Entry<'_>, reported: ReportedInstance<'_>) {
        self.free_slot(entry, reported);
        let slot = self.slot_mut(reported.workload, reported.index);
        let failure = slot.and_then(|slot| {
            slot.completed_at = Some(entry.now);
            slot.idle = !core::mem::take(&mut slot.run_again);
            slot.last = if slot.idle { InstanceState::Completed } else { InstanceState::Pending };
            slot.lost = None;
            slot.forget_moves();
            slot.failure
        });
        self.add_exited_event(entry, reported, "completed");
        if let Some(failure) = failure {
            self.recover_failure(entry, failure, "completed", entry.now);
        }
        self.clean_up_freed_slot(entry, reported);
    }
}
