//! Runs of `once` and `cron` workloads: when one is due, its attempts, and its end. `recovery::runs` reads the schedules,
//! and `recovery::jobs` decides when a run has failed.

use super::state::{AttemptEnd, JobLimit, OverdueReason, OverdueRun, Run};
use crate::{
    ids::NodeId,
    ledger::{
        EventType, Exit, Feature, InstanceState, Kind, Ledger, Method, RejectionReason, Reply, Slot,
        apply::{Entry, Outcome, reject},
        instances::apply::ReportedInstance,
    },
    limits::SENTENCE_BYTES,
    text::{Text, catalogue::events},
    time::WallTime,
    time_source::SET_BACK_MS,
};

/// An instance without checks has proved to work after this time.
const PROVED_AFTER_MS: u64 = 5_000;

impl Slot {
    /// Makes the instance run again, with all of its attempts.
    pub(in crate::ledger) fn begin_run(&mut self, now: WallTime) {
        if core::mem::take(&mut self.idle) {
            self.last = InstanceState::Pending;
        }
        (self.run, self.ordered_at) = (Run::default(), now);
    }

    /// For an operator's order to start: a run that is over, or waits for its next attempt, begins anew.
    pub(in crate::ledger) fn start_run_again(&mut self, now: WallTime) {
        let is_between_attempts =
            self.placement.is_none() && self.lost.is_none() && self.run.last_end.is_some();
        if self.idle || self.run.has_failed || is_between_attempts {
            self.begin_run(now);
        }
    }

    /// Ends the run in this state. One that is due already begins at once.
    fn end_run(&mut self, state: InstanceState) {
        self.idle = !core::mem::take(&mut self.run_again);
        if self.idle {
            self.last = state;
        } else {
            (self.last, self.run) = (InstanceState::Pending, Run::default());
        }
    }

    /// Whether its instance ends by plan and starts again, and hasn't failed since.
    #[must_use]
    pub fn cycles(&self) -> bool {
        let placement = self.placement.as_ref().filter(|placement| placement.evicted.is_none());
        self.failure.is_none() && placement.is_some_and(|placement| placement.finished_at.is_some())
    }
}

impl Ledger {
    pub(in crate::ledger) fn run_due(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        at: WallTime,
        runs: bool,
    ) -> Outcome {
        let records_overdue = self.has(Feature::JobAttempts);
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
        let mut late = (!runs).then_some(OverdueReason::NotStarted);
        for slot in workload.slots.values_mut().filter(|_| runs) {
            if slot.idle {
                slot.begin_run(entry.now);
            } else if schedule.run_missed {
                (slot.run_again, late) = (true, Some(OverdueReason::Delayed));
            } else {
                late = Some(OverdueReason::Skipped);
            }
        }
        if let Some(reason) = late.filter(|_| records_overdue) {
            let since = workload.overdue.as_ref().map_or(at, |overdue| overdue.since);
            workload.overdue = Some(OverdueRun { since, last_at: entry.now, reason });
        }
        let missed = match late {
            Some(OverdueReason::NotStarted) => Some(events::RUN_NOT_STARTED.text()),
            Some(OverdueReason::Skipped) => Some(events::RUN_OVERLAPPED.text()),
            Some(OverdueReason::Delayed) | None => None,
        };
        if missed.is_none() {
            workload.last_run_due = at;
        }
        for slot in workload.slots.values_mut().filter(|slot| !runs && slot.placement.is_none()) {
            slot.idle |= slot.failure.is_none();
        }
        if let Some(why) = missed {
            let summary = events::RUN_MISSED.with(&[&name, &why]);
            self.event(entry, EventType::InstanceExited, name, summary, &[("due", at.0.to_string())]);
        }
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn jobs_limited(
        &mut self,
        entry: &Entry<'_>,
        node: NodeId,
        after_ms: Option<u64>,
    ) -> Outcome {
        self.listed(node)?;
        let limit = after_ms.map(|after_ms| JobLimit { since: entry.now, after_ms });
        self.nodes.get_mut(&node).into_iter().for_each(|node| node.job_limit = limit);
        Ok(Reply::Done)
    }

    /// Counts the attempt of a job that is being placed.
    pub(in crate::ledger) fn count_attempt(&mut self, entry: &Entry<'_>, name: &str, index: u32) {
        let Some(job) = self.workloads.get(name).filter(|workload| self.counts_attempts(workload)) else {
            return;
        };
        let is_once = job.spec.kind == Kind::Once;
        let Some(slot) = self.slot_mut(name, index) else { return };
        // It runs the newest program now.
        slot.run_again &= !is_once;
        slot.run.began_at.get_or_insert(entry.now);
        (slot.run.attempts, slot.run.last_end) = (slot.run.attempts.saturating_add(1), None);
    }

    /// Records how an attempt of a job has ended without completing.
    pub(in crate::ledger) fn end_attempt(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        (exit, was_stopped): (Option<Exit>, bool),
        how: &Text,
    ) {
        let slot = self.slot_mut(reported.workload, reported.index);
        let Some(run) = slot.map(|slot| &mut slot.run).filter(|run| run.began_at.is_some()) else { return };
        if exit == Some(Exit::NeverRan) {
            (run.attempts, run.failed_starts) =
                (run.attempts.saturating_sub(1), run.failed_starts.saturating_add(1));
        }
        run.last_end =
            Some(AttemptEnd { at: entry.now, exit, was_stopped, how: how.clipped(SENTENCE_BYTES) });
    }

    /// Gives a run up. An attempt that still runs is ended, and the leader repeats the entry after that. The failure
    /// lasts until a later run completes.
    pub(in crate::ledger) fn run_failed(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        began_at: WallTime,
        reason: &Text,
    ) -> Outcome {
        let workload = self.workload_mut(name)?;
        let (is_wanted, recovery) = (workload.wants(0), workload.spec.recovery);
        let slot = workload
            .slots
            .get_mut(&0)
            .filter(|slot| is_wanted && !slot.idle && slot.run.began_at == Some(began_at));
        let Some(slot) = slot else {
            return Err(reject(RejectionReason::Stale, format!("that run of {name} is over")));
        };
        let is_new = !slot.run.has_failed;
        slot.run.is_late |= is_new && (slot.placement.is_some() || slot.run.may_repeat(&recovery));
        slot.run.has_failed = true;
        match &mut slot.placement {
            Some(placement) => placement.evict(reason),
            None => slot.end_run(InstanceState::Failed),
        }
        for away in self.away.get_mut(name).into_iter().flatten() {
            away.placement.evict(reason);
        }
        if is_new {
            let failure =
                self.record_instance_failure(entry, name, 0, Method::Exit, reason.to_owned(), entry.now);
            self.end_step(entry, failure, "gave_up", reason);
            self.failure_unrecoverable(entry, failure, reason)?;
        }
        Ok(Reply::Done)
    }

    /// Notes if the instance of a service ends with exit code 0 before it has proved to work. That makes a change fail.
    pub(in crate::ledger) fn note_short_run(&mut self, entry: &Entry<'_>, reported: ReportedInstance<'_>) {
        let service = self.workloads.get_mut(reported.workload).filter(|workload| workload.spec.is_service());
        let Some(workload) = service else { return };
        let Some(placement) = workload.slots.get(&reported.index).and_then(|slot| slot.placement.as_ref())
        else {
            return;
        };
        let spec = workload.spec_of(placement);
        let has_proved = |since| !spec.checks.is_empty() || entry.now.since_ms(since) >= PROVED_AFTER_MS;
        if placement.serves_since(spec).is_some_and(has_proved) {
            return;
        }
        let is_tried =
            workload.update.is_some() && workload.good_version != 0 && !workload.is_outdated(placement);
        let Some(slot) = workload.slots.get_mut(&reported.index) else { return };
        slot.has_short_runs |= !is_tried;
        slot.ended_early_at = (!slot.has_short_runs).then_some(entry.now);
    }

    /// The run has ended with exit code 0. A failure of earlier attempts is over.
    pub(in crate::ledger) fn apply_completed(&mut self, entry: &Entry<'_>, reported: ReportedInstance<'_>) {
        self.note_short_run(entry, reported);
        if let Some(workload) = self.workloads.get_mut(reported.workload) {
            let began_at = workload.slots.get(&reported.index).and_then(|slot| slot.run.began_at);
            workload.overdue.take_if(|overdue| Some(overdue.last_at) <= began_at);
        }
        self.free_slot(entry, reported);
        let slot = self.slot_mut(reported.workload, reported.index);
        let failure = slot.and_then(|slot| {
            slot.completed_at = Some(entry.now);
            (slot.run.has_failed, slot.run.is_late) = (false, false);
            slot.end_run(InstanceState::Completed);
            slot.lost = None;
            slot.forget_moves();
            slot.failure
        });
        self.add_exited_event(entry, reported, &Text::word("completed"));
        if let Some(failure) = failure {
            self.recover_failure(entry, failure, "completed", entry.now);
        }
        self.clean_up_freed_slot(entry, reported);
    }
}
