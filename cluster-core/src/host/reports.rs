//! Writes the reports for the ledger.

use super::{
    Effect, Host, Key, Turn,
    exits::{Ending, SIGKILL},
    instance::Instance,
};
use crate::{
    ids::{Generation, InstanceId},
    instance::{Cause, Exit, Outcome, Report as SlotReport},
    ledger::{self, Body, LastWords, READY_CHECK, Report},
    text::{Text, catalogue::starts},
};

impl Host {
    pub(super) fn report_for_slot(
        &mut self,
        turn: &mut Turn<'_>,
        key: &Key,
        report: SlotReport,
        ending: &Ending,
    ) {
        match report {
            SlotReport::Starting { instance, generation } => {
                self.report(turn, key, generation, instance, Report::Starting);
                self.report_not_ready(turn, key, generation, instance);
            }
            SlotReport::Running { instance, generation, pid, started_at } => {
                let process = self.instances.get(&instance).and_then(Instance::process);
                let unconfined = process.is_some_and(|process| !process.is_confined);
                self.report(turn, key, generation, instance, Report::Running { pid, started_at, unconfined });
                turn.emit(Effect::ResetClient(instance));
            }
            SlotReport::Exited { instance, generation, outcome, restart_at } => {
                self.report_last_words(turn, key, generation, instance, ending);
                let report = Report::Restarting {
                    exit: exit_of(&outcome),
                    restart_in_ms: restart_at
                        .map_or(0, |at| at.as_millis().saturating_sub(turn.now.raw.as_millis())),
                    restarts: self.slot_mut(key).count_restart(generation),
                    lease_ended: matches!(outcome, Outcome::Ran { cause: Cause::Deadline, .. }),
                    detail: match &ending.left {
                        Some(left) => starts::EXIT_UNPROVEN.with(&[left]),
                        None => detail_of(outcome, ending),
                    },
                    ended_at: Some(ending.at.unwrap_or(turn.now.wall)),
                };
                self.report(turn, key, generation, instance, report);
            }
            SlotReport::Halted { instance, placement, outcome } => {
                let report = Report::Halted {
                    exit: exit_of(&outcome),
                    detail: detail_of(outcome, ending),
                    version: placement.version,
                };
                self.report(turn, key, placement.generation, instance, report);
            }
            SlotReport::GaveUp { instance, generation, outcome } => {
                self.report_last_words(turn, key, generation, instance, ending);
                let report = Report::GaveUp { exit: exit_of(&outcome), detail: detail_of(outcome, ending) };
                self.report_end(turn, key, generation, instance, report);
            }
            SlotReport::Finished { instance, generation } => {
                self.report(turn, key, generation, instance, Report::Finished)
            }
            SlotReport::Completed { instance, generation } => {
                self.report_end(turn, key, generation, instance, Report::Completed)
            }
            SlotReport::Ended { generation, confirmed } => {
                if confirmed && !self.starts_after_boot(key) {
                    let exit = ending.was_killed_at_stop.then_some(ledger::Exit::Signal(SIGKILL));
                    self.report_end(turn, key, generation, InstanceId(0), Report::Ended { exit });
                }
            }
        }
    }

    /// This must come before the report that the instance runs, or it would count as healthy in between.
    fn report_not_ready(&self, turn: &mut Turn<'_>, key: &Key, generation: Generation, instance: InstanceId) {
        let wanted = self.wanted_of(instance);
        if let Some(output) = wanted.and_then(|wanted| wanted.spec.driver.awaited(&wanted.spec)) {
            let check = READY_CHECK.to_owned();
            let report =
                Report::Checked { check, passing: false, output, starting: true, passed_ms_ago: None };
            turn.emit(Effect::AwaitReadiness {
                instance,
                report: self.body(key, generation, instance, report),
            });
        }
    }

    /// Comes before the report of the exit.
    fn report_last_words(
        &self,
        turn: &mut Turn<'_>,
        key: &Key,
        generation: Generation,
        instance: InstanceId,
        ending: &Ending,
    ) {
        if ending.last_words != LastWords::default() {
            self.report(
                turn,
                key,
                generation,
                instance,
                Report::LastWords(Box::new(ending.last_words.clone())),
            );
        }
    }

    pub(super) fn report_no_data(&self, turn: &mut Turn<'_>, id: InstanceId) {
        if let Some(((workload, index), generation)) = self.key_of(id).cloned().zip(self.generation_of(id)) {
            let body =
                Body::DataSaved { workload, index, node: self.node, generation, snapshot: None, error: None };
            turn.emit(Effect::Report(Box::new(body)));
        }
    }

    /// Nothing is reported of an instance that is being stopped.
    pub(super) fn report_of(&self, turn: &mut Turn<'_>, id: InstanceId, report: Report) {
        if let Some((key, generation)) = self.key_of(id).zip(self.generation_of(id)) {
            self.report(turn, key, generation, id, report);
        }
    }

    pub(super) fn report(
        &self,
        turn: &mut Turn<'_>,
        key: &Key,
        generation: Generation,
        instance: InstanceId,
        report: Report,
    ) {
        turn.emit(Effect::Report(self.body(key, generation, instance, report)));
    }

    fn body(&self, key: &Key, generation: Generation, instance: InstanceId, report: Report) -> Box<Body> {
        let (workload, index) = key.clone();
        Box::new(Body::InstanceReported { node: self.node, workload, index, generation, instance, report })
    }
}

const fn exit_of(outcome: &Outcome) -> ledger::Exit {
    match outcome {
        Outcome::StartFailed(_) => ledger::Exit::NeverRan,
        Outcome::Ran { exit, .. } | Outcome::Unhealthy { exit, .. } => match *exit {
            Exit::Code(code) => ledger::Exit::Code(code),
            Exit::Signal(signal) => ledger::Exit::Signal(signal),
        },
    }
}

/// Empty if the exit says enough.
fn detail_of(outcome: Outcome, ending: &Ending) -> Text {
    match outcome {
        Outcome::StartFailed(why) | Outcome::Unhealthy { why, .. } => why,
        Outcome::Ran { cause, .. } => match cause {
            Cause::Exited => ending.last_words.telling_line().cloned().unwrap_or_default(),
            Cause::Stopped => Text::default(),
            Cause::Deadline => starts::LEASE_EXPIRED.text(),
            Cause::GuardLost => starts::GUARD_KILLED.text(),
        },
    }
}
