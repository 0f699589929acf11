//! Classifies the exit of an instance, and tells its slot what that asks for.
//!
//! The leader repeats a job, so this node doesn't. Exit code 0 of a service after a healthy run is no failure. Some causes
//! make a restart useless, as `crate::diagnosis` decides.

use super::{
    Exited, Host, Key, Notice, Turn,
    instance::{Instance, Provenance, State},
};
use crate::{
    diagnosis::advise,
    ids::InstanceId,
    instance::{Advice, Cause, Event as SlotEvent, Exit, Outcome},
    ledger::{Feature, LastWords, Ledger, Report, StopSignal, WorkloadSpec},
    text::catalogue::starts,
    time::WallTime,
};

pub(super) const SIGKILL: i32 = 9;
/// The client process of a container exits as a shell would.
const KILLED: i32 = 128 + SIGKILL;
/// A process without checks that exits sooner hasn't worked: it may have put itself into the background.
const PROCESS_WORKED_AFTER_MS: u64 = 1_000;
/// The same for a unit or a container, whose start takes some of that time.
const SERVICE_WORKED_AFTER_MS: u64 = 5_000;
/// A program that exits sooner and leaves processes behind has only started its service.
const DETACHES_WITHIN_MS: u64 = 60_000;

/// What the ledger is told about an exit, beside its outcome.
#[derive(Default)]
pub(super) struct Ending {
    pub last_words: LastWords,
    pub at: Option<WallTime>,
    /// As in `Exited`.
    pub left: Option<String>,
    /// It was killed at the end of its time to stop.
    pub was_killed_at_stop: bool,
}

impl Host {
    pub(super) fn exited(&mut self, turn: &mut Turn<'_>, id: InstanceId, mut exited: Exited) {
        turn.has_changes = true;
        let Some(key) = self.key_of(id).cloned() else {
            return self.exited_without_slot(turn, id, exited.left);
        };
        // A paused instance has done nothing since its pause began.
        if let Some(since) = self.instances[&id].paused_since() {
            let paused_ms = turn.now.raw.as_millis().saturating_sub(since.as_millis());
            exited.at = Some(WallTime(turn.now.wall.0.saturating_sub(paused_ms)));
        }
        let advice = self
            .advice_by_kind(turn, id, &key, &exited)
            .or_else(|| self.advice_by_cause(turn, id, &key, &mut exited));
        let Exited { outcome, left, at, last_words, signs: _ } = exited;
        if let Some(left) = &left {
            self.note_unproven(turn, id, left.clone());
        }
        self.slot_mut(&key).has_lost_lease |= matches!(outcome, Outcome::Ran { cause: Cause::Deadline, .. });
        if let Some(advice) = advice {
            self.step_slot(turn, &key, SlotEvent::Advised(advice));
        }
        let confirmed = left.is_none();
        let ending =
            Ending { last_words, at, left, was_killed_at_stop: self.is_kill_at_stop(&key, &outcome) };
        if ending.was_killed_at_stop
            && Feature::SafeDefaults.is_in(self.rules.level)
            && let Some(live) = self.live_placement(&key)
        {
            self.report(turn, &key, live.generation, id, Report::KilledAtStop);
        }
        self.step_slot_with(turn, &key, SlotEvent::GuardEnded { instance: id, outcome, confirmed }, &ending);
    }

    fn exited_without_slot(&mut self, turn: &mut Turn<'_>, id: InstanceId, left: Option<String>) {
        match left {
            Some(left) => self.note_unproven(turn, id, left),
            None => self.forget(turn, id),
        }
        if !self.has_unidentified() {
            self.report_held_ends(turn);
        }
    }

    fn note_unproven(&mut self, turn: &mut Turn<'_>, id: InstanceId, left: String) {
        turn.note(self.key_of(id), id, Notice::ExitUnproven(left.clone()));
        if let Some(instance) = self.instances.get_mut(&id) {
            instance.enter(State::Unproven { left });
        }
    }

    /// What this exit asks for, whatever its cause is.
    fn advice_by_kind(&self, turn: &Turn<'_>, id: InstanceId, key: &Key, exited: &Exited) -> Option<Advice> {
        let spec = &self.wanted_or_stored(key)?.spec;
        if !spec.is_service() {
            return Some(Advice::Final);
        }
        let has_succeeded = exited.outcome == Outcome::Ran { exit: Exit::Code(0), cause: Cause::Exited };
        let at = exited.at.unwrap_or(turn.now.wall);
        (has_succeeded && has_worked(&self.instances[&id], spec, at, &exited.last_words))
            .then_some(Advice::Healthy)
    }

    /// Also completes the cause, and notes which workload the slot waits for.
    fn advice_by_cause(
        &mut self,
        turn: &Turn<'_>,
        id: InstanceId,
        key: &Key,
        exited: &mut Exited,
    ) -> Option<Advice> {
        self.slot_mut(key).awaited = None;
        let spec = &self.wanted.get(key)?.spec;
        if let Some(clue) = self.instances[&id].kills.clue(turn.now.raw, key, spec, &exited.outcome) {
            exited.last_words.clue = Some(clue);
        }
        if !matches!(exited.outcome, Outcome::Ran { cause: Cause::Exited, .. }) {
            return None;
        }
        let advice = advise(spec, &exited.last_words, &exited.signs);
        if advice == Advice::Wait {
            self.slot_mut(key).awaited = exited.last_words.clue.as_ref().and_then(|clue| clue.target.clone());
        }
        Some(advice)
    }

    /// Starts the instances that have waited for a workload that serves now.
    pub(super) fn wake_dependents(&mut self, turn: &mut Turn<'_>, ledger: &Ledger) {
        let serves = |target: &str, key: &Key| {
            ledger.workload_at(target, &key.0).is_some_and(|name| {
                let workload = &ledger.workloads[name];
                workload
                    .placed()
                    .any(|placement| placement.serves_since(workload.spec_of(placement)).is_some())
            })
        };
        let woken = self.slots.iter_mut().filter_map(|(key, slot)| {
            slot.awaited.take_if(|target| serves(target, key)).map(|_| key.clone())
        });
        for key in woken.collect::<Vec<Key>>() {
            self.step_slot(turn, &key, SlotEvent::Ready);
        }
    }

    /// Whether it was killed although its workload asks for another signal first.
    fn is_kill_at_stop(&self, key: &Key, outcome: &Outcome) -> bool {
        let has_time = |spec: &WorkloadSpec| {
            spec.recovery.stop_signal != Some(StopSignal::Kill) && spec.recovery.stop_timeout_ms > 0
        };
        let is_killed = matches!(
            outcome,
            Outcome::Ran { exit: Exit::Signal(SIGKILL) | Exit::Code(KILLED), cause: Cause::Stopped }
        );
        is_killed && self.wanted_or_stored(key).is_some_and(|wanted| has_time(&wanted.spec))
    }
}

fn has_worked(instance: &Instance, spec: &WorkloadSpec, until: WallTime, last_words: &LastWords) -> bool {
    if instance.origin == Provenance::Adopted {
        return true;
    }
    let Some(process) = instance.running() else { return false };
    let ran_ms = until.since_ms(process.started_at);
    let went_to_background = last_words.lines.last().is_some_and(|line| line.has(starts::WENT_TO_BACKGROUND));
    if went_to_background && ran_ms < DETACHES_WITHIN_MS {
        return false;
    }
    if !spec.checks.is_empty() {
        return instance.health.has_passed_checks_of(spec);
    }
    let is_process = spec.driver.capabilities().runs_host_command;
    ran_ms >= if is_process { PROCESS_WORKED_AFTER_MS } else { SERVICE_WORKED_AFTER_MS }
}
