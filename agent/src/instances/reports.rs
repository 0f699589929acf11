//! Reports to the ledger: converts what the slots report about instances, and queues it.

use super::{Instances, Key, exits::SIGKILL};
use cluster_core::{
    ids::{Generation, InstanceId, NodeId},
    instance::{Cause, Exit, Outcome, Report},
    ledger::{self, Body},
    text::{Text, catalogue::starts},
    time::Instant,
};
use holdfast_backup::Settings;
use holdfast_common::clock;
use holdfast_workload::backups;
use std::path::PathBuf;
use tokio::sync::mpsc;

impl Instances {
    pub(super) fn handle_report(&mut self, now: Instant, key: &Key, report: Report) {
        let (workload, index) = (key.0.as_str(), key.1);
        match report {
            Report::Starting { instance, generation } => {
                self.report(workload, index, generation, instance, ledger::Report::Starting);
                self.report_not_ready(key, generation, instance);
            }
            Report::Running { instance, generation, pid, started_at } => {
                let unconfined = self.unconfined.contains(&instance);
                let report = ledger::Report::Running { pid, started_at, unconfined };
                self.report(workload, index, generation, instance, report);
                self.clients.report_again(instance);
            }
            Report::Exited { instance, generation, outcome, restart_at } => {
                let restarts = self.count_restart(key, generation);
                let restart_in_ms =
                    restart_at.map_or(0, |at| u64::try_from(at.since(now).as_millis()).unwrap_or(u64::MAX));
                let lease_ended = matches!(outcome, Outcome::Ran { cause: Cause::Deadline, .. });
                self.report_last_words(key, generation, instance);
                let (exit, mut detail) = self.exit_of(outcome);
                if let Some(left) = self.unproven.get(&instance) {
                    detail = starts::EXIT_UNPROVEN.with(&[&left]);
                }
                let ended_at = Some(self.ended_at.unwrap_or_else(clock::wall));
                let report = ledger::Report::Restarting {
                    exit,
                    restart_in_ms,
                    restarts,
                    detail,
                    lease_ended,
                    ended_at,
                };
                self.report(workload, index, generation, instance, report);
            }
            Report::Halted { instance, placement, outcome } => {
                let (exit, detail) = self.exit_of(outcome);
                let report = ledger::Report::Halted { exit, detail, version: placement.version };
                self.report(workload, index, placement.generation, instance, report);
            }
            Report::GaveUp { instance, generation, outcome } => {
                let (exit, detail) = self.exit_of(outcome);
                self.report_last_words(key, generation, instance);
                self.report(workload, index, generation, instance, ledger::Report::GaveUp { exit, detail });
            }
            Report::Finished { instance, generation } => {
                self.report(workload, index, generation, instance, ledger::Report::Finished);
            }
            Report::Completed { instance, generation } => {
                self.report(workload, index, generation, instance, ledger::Report::Completed);
            }
            Report::Ended { generation, confirmed } => {
                if confirmed && !self.starts_after_boot(key) {
                    let exit = self.was_killed_at_stop.then_some(ledger::Exit::Signal(SIGKILL));
                    let report = ledger::Report::Ended { exit };
                    self.report(workload, index, generation, InstanceId(0), report);
                }
            }
        }
    }

    /// Reports, once, the end of a generation that is placed here but must not run: this node never started it, or has
    /// recorded its end already.
    pub(super) fn report_never_ran(&mut self, workload: &str, index: u32, generation: Generation) {
        let end = (workload.to_owned(), index, generation);
        let ended = match self.ended.is_completed(workload, index, generation) {
            true => ledger::Report::Completed,
            false => ledger::Report::Ended { exit: None },
        };
        if !self.reported_ends.contains(&end)
            && self.report(workload, index, generation, InstanceId(0), ended)
        {
            self.reported_ends.insert(end);
        }
    }

    /// The exit for the ledger, and a detail that is empty if there is nothing to add.
    fn exit_of(&mut self, outcome: Outcome) -> (ledger::Exit, Text) {
        let by_itself = matches!(outcome, Outcome::Ran { cause: Cause::Exited, .. });
        let (exit, detail) = exit_of(outcome);
        let said = self.last_words.telling_line().filter(|_| by_itself);
        (exit, said.map_or(detail, Text::clone))
    }

    fn count_restart(&mut self, key: &Key, generation: Generation) -> u32 {
        let counted = self.restarts.entry(key.clone()).or_insert((generation, 0));
        if counted.0 != generation {
            *counted = (generation, 0);
        }
        counted.1 += 1;
        counted.1
    }

    /// Queues a report for the ledger. Returns false if the queue is full and the report is dropped.
    pub(super) fn report(
        &self,
        workload: &str,
        index: u32,
        generation: Generation,
        instance: InstanceId,
        report: ledger::Report,
    ) -> bool {
        let (node, workload) = (self.identity.node, workload.to_owned());
        let name = workload.clone();
        let is_end = matches!(report, ledger::Report::Ended { .. } | ledger::Report::GaveUp { .. });
        let body = Body::InstanceReported { node, workload, index, generation, instance, report };
        if let Some(settings) = self.data_at_end(&name, index, generation).filter(|_| is_end) {
            tokio::spawn(report_end(self.exe.clone(), self.reports.clone(), node, settings, body));
            return true;
        }
        let queued = self.reports.try_send(body).is_ok();
        if !queued {
            tracing::error!(workload = name, index, "too many reports wait for the ledger; one is dropped");
        }
        queued
    }
}

impl Instances {
    /// The data of an instance that has ended, if the ledger follows where the newest data is.
    fn data_at_end(&self, workload: &str, index: u32, generation: Generation) -> Option<Settings> {
        let wanted = self.wanted.get(&(workload.to_owned(), index)).filter(|_| self.follows_data())?;
        Some(Settings { generation, ..wanted.data.clone()? })
    }
}

/// Reports first whether the last snapshot has all data of the instance, and then its end. So the ledger knows at the end
/// where the next one can start.
async fn report_end(exe: PathBuf, reports: mpsc::Sender<Body>, node: NodeId, settings: Settings, end: Body) {
    let state = backups::state(&exe, &settings).await.unwrap_or_default();
    if state.generation == Some(settings.generation) && (state.saved.is_some() || state.failed.is_some()) {
        let snapshot = state.saved.map(backups::of_ledger).map(Box::new);
        let Settings { workload, index, generation, .. } = settings;
        let body = Body::DataSaved {
            workload,
            index,
            node,
            generation,
            snapshot,
            error: state.failed.map(Text::from),
        };
        let _stopping = reports.send(body).await;
    }
    let _stopping = reports.send(end).await;
}

/// The exit for the ledger, and a detail that is empty if the exit is enough.
fn exit_of(outcome: Outcome) -> (ledger::Exit, Text) {
    match outcome {
        Outcome::StartFailed(reason) => (ledger::Exit::NeverRan, reason),
        Outcome::Ran { exit, cause } => {
            let text = match cause {
                Cause::Exited | Cause::Stopped => Text::default(),
                Cause::Deadline => starts::LEASE_EXPIRED.text(),
                Cause::GuardLost => starts::GUARD_KILLED.text(),
            };
            (ledger_exit(exit), text)
        }
        Outcome::Unhealthy { exit, why } => (ledger_exit(exit), why),
    }
}

const fn ledger_exit(exit: Exit) -> ledger::Exit {
    match exit {
        Exit::Code(code) => ledger::Exit::Code(code),
        Exit::Signal(signal) => ledger::Exit::Signal(signal),
    }
}
