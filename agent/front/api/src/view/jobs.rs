//! The runs of jobs, as answers show them.

use super::{ApiView, status::Verdict};
use cluster_core::{
    ledger::{Exit, Kind, Mark, Slot, Workload},
    text::{
        Text,
        catalogue::{general, instances, status},
    },
};
use holdfast_proto::v1;

/// What shells add to the number of the signal that has killed a process.
const SIGNAL_BASE: i32 = 128;

/// Adds what the ledger knows about the run of a job.
pub(super) fn with_run(instance: v1::Instance, slot: &Slot) -> v1::Instance {
    let exit_code = match slot.run.last_end.as_ref().and_then(|end| end.exit) {
        Some(Exit::Code(code)) => Some(code),
        Some(Exit::Signal(signal)) => Some(SIGNAL_BASE.saturating_add(signal)),
        Some(Exit::NeverRan) | None => None,
    };
    let attempts = slot.run.attempts.saturating_add(slot.run.failed_starts);
    v1::Instance { attempts, run_failed: slot.run.has_failed && slot.idle, exit_code, ..instance }
}

impl ApiView<'_> {
    /// Why the last run has failed, and what follows.
    pub(super) fn why_run_failed(&self, workload: &Workload, slot: &Slot) -> Text {
        let reason = self.last_reason(slot).or(slot.run.last_end.as_ref().map(|end| &end.how));
        let next = match workload.spec.kind {
            Kind::Cron => instances::RUNS_AGAIN.text(),
            _ => instances::START_AGAIN.with(&[&workload.spec.name]),
        };
        reason.map_or(next.clone(), |reason| general::ADVISED.with(&[&reason, &next]))
    }

    /// Reports the jobs whose last run has failed.
    pub(super) fn check_jobs(&self, verdict: &mut Verdict) {
        for (name, _, why) in self.ledger.failed_timers() {
            verdict.add(v1::Health::Degraded, status::JOB_FAILED.with(&[&name, why]));
        }
        for (name, workload) in self.ledger.workloads.marked(Mark::Unsettled) {
            let has_failed = |slot: &&Slot| slot.run.has_failed && slot.failure.is_some();
            if let Some(slot) = workload.slots.get(&0).filter(has_failed) {
                let why = self.why_run_failed(workload, slot);
                verdict.add(v1::Health::Degraded, status::JOB_FAILED.with(&[&name, &why]));
            }
        }
    }
}
