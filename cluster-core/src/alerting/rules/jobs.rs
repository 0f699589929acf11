//! The built-in rules about jobs: runs that have failed, and runs that didn't begin at their time.

use super::{Evaluation, WORKLOAD_DOWN_AFTER};
use crate::{
    alerting::text,
    ids::FailureId,
    ledger::{Action, Failure, InstanceState, Mark, Slot, Workload},
};

impl Evaluation<'_> {
    /// A job whose failure hasn't ended. Attempts that are repeated need no person.
    pub(super) fn job(&mut self, workload: &Workload, slot: &Slot, id: FailureId, failure: &Failure) {
        let (ledger, name) = (self.view.ledger, &workload.spec.name);
        let failed = format!("JobFailed/{name}/{id}");
        // The next run of a cron workload may have begun already.
        let given_up = failure.steps.iter().rev().find(|step| step.action == Action::Page);
        if self.firing.contains_key(failed.as_str()) {
            self.holding.insert(failed);
        } else if let Some(step) = given_up {
            if self.has_cause(&failed, failure) {
                self.holding.insert(failed.clone());
                self.drafts.push((failed, text::jobs::failed(ledger, workload, id, failure, &step.detail)));
            }
        } else if let Some(end) = slot.run.last_end.as_ref().filter(|_| slot.last == InstanceState::Failed) {
            // Its next attempt finds no node.
            let down = format!("WorkloadDown/{name}/0/{id}");
            let waited = self.held_since(format!("{down}/{}", end.at.0), end.at);
            if waited >= slot.run.pause(&workload.spec.recovery) + WORKLOAD_DOWN_AFTER {
                self.holding.insert(down.clone());
                self.drafts.push((down, text::instance(ledger, "WorkloadDown", name, 0, slot, id, failure)));
            }
        }
    }

    pub(super) fn failed_timers(&mut self) {
        for (name, node, why) in self.view.ledger.failed_timers() {
            let key = format!("JobFailed/{name}/timer");
            if self.holding.insert(key.clone()) {
                self.drafts.push((key, text::jobs::failed_timer(name, &node.profile.name, why)));
            }
        }
    }

    pub(super) fn overdue_runs(&mut self) {
        for (name, workload) in self.view.ledger.workloads.marked(Mark::Overdue) {
            if let Some(overdue) = workload.overdue.as_ref().filter(|_| !workload.deleted) {
                let key = format!("JobOverdue/{name}/{}", overdue.since.0);
                self.holding.insert(key.clone());
                self.drafts.push((key, text::jobs::overdue(name, overdue)));
            }
        }
    }
}
