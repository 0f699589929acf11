//! Gives a running instance new files. It gets the old ones back if the check or the reload fails, or if a health check
//! that passed before doesn't pass afterwards.

use super::{Installation, apply, blocking, candidates::Candidate, command::HostCommand, commit, undo};
use crate::{
    drivers::{Notification, runtime},
    exec_check::{ExecCheck, Target},
    probe::CheckProber,
};
use cluster_core::text::redaction::check_without_credentials;
use cluster_core::{
    host::Reloaded,
    ledger::{CheckSpec, Probe, ReloadSpec, Secret, StopSignal, WorkloadSpec},
    text::{
        Text, ToText as _,
        catalogue::{checks, files, records},
    },
};
use futures::future::join_all;
use holdfast_files::Transaction;
use holdfast_guard::{
    client_files::{ClientFiles, Readiness},
    guard::check::Answer,
    spec::StopMethod,
    state::Phase,
    sys::ProcessId,
};
use rustix::process::{Pid, Signal, kill_process};
use std::{io, time::Duration};
use tokio::time::{Instant, sleep, timeout};

/// A signal has no answer, so the service gets this time before each look at it.
const TAKES_EFFECT_WITHIN: Duration = Duration::from_secs(1);
const RESULT_READ_EVERY: Duration = Duration::from_millis(200);

struct Reloading {
    new: Installation,
    /// The specification by which the instance runs.
    running: WorkloadSpec,
    method: ReloadSpec,
    target: Target,
    prober: CheckProber,
}

impl Installation {
    /// `started_with`: as in `Effect::Reload`.
    pub async fn reload(
        self,
        running: WorkloadSpec,
        target: Target,
        started_with: u64,
    ) -> Result<Reloaded, Text> {
        let method = self.spec.reload_method().ok_or_else(|| files::NO_RELOAD.with(&[&self.spec.name]))?;
        let _locks = self.lock().await;
        let mut candidates = self.candidates();
        // A refused value must not hold up an update of the files. Any other reload is meant to load the newest values.
        if running.files == self.spec.files {
            candidates.retain(|candidate| candidate.earlier_secrets.is_empty());
        }
        let mut first_error = None;
        for Candidate { installation, secrets_through, mismatch, .. } in candidates {
            let mismatch = mismatch.or_else(|| installation.mismatch_since(&running));
            let reloading = Reloading {
                new: installation,
                running: running.clone(),
                method: method.clone(),
                target: target.clone(),
                prober: CheckProber::new(),
            };
            let outcome = match mismatch {
                Some(why) => Err(why),
                None => reloading.reload_or_check(started_with, secrets_through).await,
            };
            match outcome {
                Ok(reloaded) => return Ok(reloaded),
                Err(why) => first_error = first_error.or(Some(why)),
            }
        }
        let why = first_error.expect("the newest values are always a candidate");
        Err(why.filtered(|said| self.values.mask(self.spec.secret_names(), said)))
    }
}

impl Reloading {
    /// Files that need a restart are only checked, while the instance still runs.
    async fn reload_or_check(&self, started_with: u64, secrets_through: u64) -> Result<Reloaded, Text> {
        let Some(path) = self.file_that_needs_restart(started_with).await? else {
            return self.run().await.map(|()| Reloaded::Done { secrets_through });
        };
        if !self.method.check.is_empty() {
            let mut checked = self.check_and_apply(self.new.stage().await?).await?;
            blocking(move || checked.undo()).await?;
        }
        Ok(Reloaded::NeedsRestart { path })
    }

    async fn file_that_needs_restart(&self, started_with: u64) -> Result<Option<String>, Text> {
        let changed = self.changed_since_start(started_with);
        let variables = &self.new.spec.exec.secrets;
        if let Some(path) = changed.iter().find(|path| {
            variables.values().any(|source| matches!(source, Secret::File(file) if file == *path))
        }) {
            return Ok(Some(path.clone()));
        }
        let Some(unit) = self.new.spec.driver.unit().filter(|_| !changed.is_empty()) else { return Ok(None) };
        let found = timeout(self.limit(), holdfast_systemd::first_read_at_start(unit, &changed)).await;
        found.map_err(|_| checks::NO_ANSWER.with(&[&self.limit()]))?.map_err(|error| error.to_text())
    }

    /// The disk doesn't show this: another workload, or an agent that was killed, may have installed the new files.
    fn changed_since_start(&self, started_with: u64) -> Vec<String> {
        let (old, new) = (&self.running.files, &self.new.spec.files);
        let changed = new.iter().filter(|(path, file)| {
            old.get(*path).is_none_or(|known| known.source != file.source)
                || self.new.values.newest_of(file.secret_names()) > started_with
        });
        let removed = old.keys().filter(|path| !new.contains_key(*path));
        changed.map(|(path, _)| path).chain(removed).cloned().collect()
    }

    async fn run(&self) -> Result<(), Text> {
        let passing = self.passing_checks().await;
        let staged = self.new.stage().await?;
        let was_installed = !staged.changes_files();
        let outcome = self.try_files(staged, &passing).await;
        if let Err(why) = &outcome
            && was_installed
            && self.running.files != self.new.spec.files
        {
            // An agent that was killed, or another instance on this host, has installed the new files.
            self.reinstall_old_files().await.map_err(|error| files::NOT_UNDONE.with(&[why, &error]))?;
        }
        outcome
    }

    async fn try_files(&self, staged: Transaction, passing: &[&CheckSpec]) -> Result<(), Text> {
        let changes_files = staged.changes_files();
        let applied = self.check_and_apply(staged).await?;
        let outcome = match self.notify().await {
            Ok(()) if self.is_project_starting() => Ok(()),
            Ok(()) => self.verify(passing).await,
            failed => failed,
        };
        let Err(why) = outcome else {
            commit(applied).await;
            return Ok(());
        };
        let why = undo(applied, why).await;
        if changes_files
            && self.main_process().is_ok()
            && let Err(error) = self.notify().await
            && error != why
        {
            return Err(files::NOT_UNDONE.with(&[&why, &error]));
        }
        Err(why)
    }

    async fn reinstall_old_files(&self) -> Result<(), Text> {
        let old = Installation { spec: self.running.clone(), ..self.new.clone() };
        commit(apply(old.stage().await?).await?).await;
        self.notify().await
    }

    async fn check_and_apply(&self, staged: Transaction) -> Result<Transaction, Text> {
        if !self.new.spec.driver.capabilities().checks_files_inside || self.method.check.is_empty() {
            return self.new.check_and_apply(staged, &self.method).await;
        }
        let applied = apply(staged).await?;
        match self.run_inside(&self.method.check).await {
            Ok(()) => Ok(applied),
            Err(why) => {
                let why = files::CHECK_FAILED.with(&[&why]);
                Err(undo(applied, why).await)
            }
        }
    }

    const fn limit(&self) -> Duration {
        Duration::from_millis(self.method.timeout_ms)
    }

    /// Tells the service to read its files.
    async fn notify(&self) -> Result<(), Text> {
        let words = &self.method.command;
        let notification = runtime(&self.new.spec.driver).notification(&self.method);
        match notification {
            Notification::CommandOnHost => {
                HostCommand { of: &self.new, words, limit: self.limit() }.run().await
            }
            Notification::Unit(unit, signal) => {
                let reloaded =
                    timeout(self.limit(), holdfast_systemd::reload(unit, signal.map(signal_number))).await;
                reloaded
                    .map_err(|_| checks::NO_ANSWER.with(&[&self.limit()]))?
                    .map_err(|error| error.to_text())
            }
            Notification::OrderToClient => self.update_project().await,
            Notification::CommandInside => self.run_inside(words).await,
            Notification::SignalToProcess(signal) => self.signal_process(signal),
            Notification::SignalToContainer(signal) => {
                self.target
                    .container(String::new())
                    .ok_or(checks::CONTAINER_UNKNOWN.text())?
                    .signal(signal)
                    .await
            }
        }
    }

    /// The client has its own time limits, and goes back by itself if the changed services fail.
    async fn update_project(&self) -> Result<(), Text> {
        let (client, order) = (ClientFiles::of(self.target.state.spec.instance), rand::random());
        client.order_update(order).map_err(|error| error.to_text())?;
        loop {
            sleep(RESULT_READ_EVERY).await;
            if let Some(result) = client.update_result(order) {
                return result;
            }
            self.main_process()?;
        }
    }

    /// A new service may be migrating its data, which failing checks must not interrupt.
    fn is_project_starting(&self) -> bool {
        let status = || ClientFiles::of(self.target.state.spec.instance).status();
        self.new.spec.driver.migrates_at_start()
            && status().is_some_and(|status| status.readiness == Readiness::Starting)
    }

    fn signal_process(&self, signal: StopSignal) -> Result<(), Text> {
        let pid = Pid::from_raw(self.main_process()?.pid.cast_signed());
        let (pid, signal) =
            pid.zip(Signal::from_named_raw(signal_number(signal))).ok_or(files::EXITED.text())?;
        kill_process(pid, signal).map_err(|error| io::Error::from(error).to_text())
    }

    /// In the service's namespaces, where the number in its PID file is valid.
    async fn run_inside(&self, command: &[String]) -> Result<(), Text> {
        result_of(self.target.run(command, &self.new.process.env, self.limit()).await.answer)
    }

    /// The guard's child, which lives as long as the service.
    fn main_process(&self) -> Result<ProcessId, Text> {
        match self.target.state.phase {
            Phase::Running { workload, .. } if workload.is_alive().unwrap_or(true) => Ok(workload),
            _ => Err(files::EXITED.text()),
        }
    }

    /// The checks of both versions that pass now.
    async fn passing_checks(&self) -> Vec<&CheckSpec> {
        let common: Vec<&CheckSpec> = self
            .new
            .spec
            .all_checks()
            .filter(|check| self.running.all_checks().any(|old| old.probe == check.probe))
            .collect();
        let results = join_all(common.iter().map(|check| self.probe(check))).await;
        common
            .into_iter()
            .zip(results)
            .filter_map(|(check, result)| result.is_ok().then_some(check))
            .collect()
    }

    /// Each check has the time in which it would otherwise declare the instance unhealthy.
    async fn verify(&self, passing: &[&CheckSpec]) -> Result<(), Text> {
        let began = Instant::now();
        sleep(TAKES_EFFECT_WITHIN).await;
        for check in passing {
            let patience =
                Duration::from_millis(check.interval_ms * u64::from(check.failures - 1)).min(self.limit());
            while let Err(why) = self.probe(check).await {
                self.main_process()?;
                if began.elapsed() >= patience {
                    return Err(records::CHECK_FAILED
                        .with(&[&check_without_credentials(&check.probe.to_string()), &why]));
                }
                sleep(TAKES_EFFECT_WITHIN).await;
            }
        }
        self.main_process().map(drop)
    }

    async fn probe(&self, check: &CheckSpec) -> Result<(), Text> {
        let limit = Duration::from_millis(check.timeout_ms);
        let Probe::Exec(command) = &check.probe else {
            return self.prober.probe(&check.probe, limit).await.map(drop);
        };
        result_of(
            ExecCheck::new(self.new.process.clone(), Some(self.target.clone()))
                .run(command, limit, true)
                .await,
        )
    }
}

const fn signal_number(signal: StopSignal) -> i32 {
    StopMethod { signal, all: false }.signal_number()
}

fn result_of(answer: Answer) -> Result<(), Text> {
    match answer {
        Answer::Passed(_) => Ok(()),
        Answer::Failed(why) | Answer::NotRun(why) => Err(why),
        Answer::Unknown => Err(files::EXITED.text()),
    }
}
