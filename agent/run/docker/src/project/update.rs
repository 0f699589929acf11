//! Takes on another version while the project runs: replaces the changed services, and goes back if they don't stay up.
//!
//! With `as_compose`, time alone never rolls an update back, because a new service may be migrating its data. Nor is an
//! update rolled back once its new code may have changed the data.

use super::supervision::Supervision;
use crate::{error::Error, output::say};
use cluster_core::text::{
    Text, ToText as _,
    catalogue::{compose, instances},
};
use holdfast_compose::{
    plan::Plan,
    supervisor::{Outcome, SETTLED_AFTER, Trial},
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};
use tokio::task::JoinSet;

#[derive(Default)]
pub struct Update {
    /// The agent's last order.
    order: Option<u64>,
    stage: Stage,
}

#[derive(Default)]
enum Stage {
    #[default]
    Idle,
    /// Images are pulled while the services are supervised as usual.
    Preparing(JoinSet<Result<Arc<Plan>, Error>>),
    Trying {
        earlier: Arc<Plan>,
        since: Instant,
        /// Before this time, no new container has run.
        launched_at: SystemTime,
        trial: Trial,
    },
}

impl Update {
    pub const fn is_under_way(&self) -> bool {
        !matches!(self.stage, Stage::Idle)
    }
}

impl Supervision {
    /// Fails only if the earlier version can't be brought back.
    pub(super) async fn advance_update(&mut self) -> Result<(), Error> {
        match &mut self.update.stage {
            Stage::Idle => self.begin_update(),
            Stage::Preparing(task) => match task.try_join_next() {
                None => {}
                Some(Ok(Ok(next))) => return self.try_version(next).await,
                Some(Ok(Err(error))) => self.finish_update(Err(error.to_text())),
                Some(Err(panic)) => self.finish_update(Err(panic.to_string().into())),
            },
            Stage::Trying { earlier, since, launched_at, trial } => {
                let launched_at = *launched_at;
                let (earlier, waited, trial) = (earlier.clone(), since.elapsed(), trial.clone());
                match self.judge_update(&trial, waited) {
                    Outcome::Open => {}
                    Outcome::Kept => self.keep_update(&trial).await,
                    Outcome::Failed(why) => match self.migrated_path(&earlier, launched_at).await {
                        None => return self.go_back(earlier, why).await,
                        Some(path) => self.keep_failed_update(&why, &path),
                    },
                }
            }
        }
        Ok(())
    }

    fn judge_update(&mut self, trial: &Trial, waited: Duration) -> Outcome {
        let (now, project) = (Instant::now(), &self.plan.version.project);
        let outcome = if project.as_compose {
            // The supervisor repeats it if it still applies after the update.
            self.given_up.clear();
            self.supervisor.outcome(now, trial)
        } else if let Some(failure) = self.given_up.first() {
            Outcome::Failed(failure.why.clone())
        } else if self.supervisor.is_settled(now) {
            Outcome::Kept
        } else {
            Outcome::Open
        };
        let limit = Duration::from_millis(project.limits.healthy_within_ms);
        if outcome != Outcome::Open || waited < limit + SETTLED_AFTER {
            outcome
        } else if project.as_compose && !(trial.is_rotation && self.supervisor.has_late_service(trial)) {
            // No other version could be applied while the outcome is open.
            Outcome::Kept
        } else {
            Outcome::Failed(compose::UPDATE_TOO_SLOW.with(&[&limit, &self.why_not_ready()]))
        }
    }

    async fn keep_update(&mut self, trial: &Trial) {
        self.provider
            .remove_other_files(Some(self.plan.clone()))
            .await
            .unwrap_or_else(|error| say(&error.to_string()));
        if self.plan.version.project.as_compose && self.supervisor.is_starting_after(Instant::now(), trial) {
            // The ledger then doesn't take the version for a good one, and tells people if that lasts.
            self.is_ready = false;
            self.is_confirmed = false;
        } else {
            self.provider.confirm(&self.plan).await;
        }
        self.finish_update(Ok(()));
    }

    /// A service may also convert the data of another one, such as a database, so all of the project's data is searched.
    async fn migrated_path(&self, earlier: &Plan, launched_at: SystemTime) -> Option<PathBuf> {
        if !earlier.changes_code(&self.plan) {
            return None;
        }
        let sources = self.plan.writable_sources();
        let search = tokio::task::spawn_blocking(move || holdfast_mirror::first_change(sources, launched_at));
        search.await.unwrap_or_else(|_| Some(self.provider.settings.data.clone()))
    }

    /// The failing services are reported, and the ledger doesn't take the version for a good one.
    fn keep_failed_update(&mut self, why: &Text, changed: &Path) {
        let (path, workload) = (changed.display().to_string(), &self.provider.settings.workload);
        say(&format!("{why}; {}", instances::UPDATE_CHANGED_DATA.with(&[&path, workload])));
        self.is_ready = false;
        self.is_confirmed = false;
        self.finish_update(Ok(()));
    }

    fn begin_update(&mut self) {
        let order = self.files().and_then(|files| files.update_order());
        if order.is_none() || order == self.update.order {
            return;
        }
        let (provider, mut task) = (self.provider.clone(), JoinSet::new());
        task.spawn(async move { provider.plan_update().await });
        self.update = Update { order, stage: Stage::Preparing(task) };
    }

    async fn try_version(&mut self, next: Arc<Plan>) -> Result<(), Error> {
        let (earlier, changed) = (self.plan.clone(), self.plan.changed_by(&next));
        if changed.is_empty() {
            self.supervisor.replace(Instant::now(), &next.version.project, &changed, &changed);
            if self.is_ready || !next.version.project.as_compose {
                self.provider.confirm(&next).await;
            }
            self.plan = next;
            self.finish_update(Ok(()));
            return Ok(());
        }
        let checked = self.provider.check_networks(&earlier, &next).await;
        if let Err(error) = checked.and(self.provider.save_edits(&earlier).await) {
            self.finish_update(Err(error.to_text()));
            return Ok(());
        }
        say(&format!("updating {}", Vec::from_iter(changed.iter().map(String::as_str)).join(", ")));
        let trial =
            self.supervisor.trial(Instant::now(), &earlier.version.project, &next.version.project, &changed);
        if let Err(error) = self.switch_to(next, &changed).await {
            return self.go_back(earlier, error.to_text()).await;
        }
        self.update.stage =
            Stage::Trying { earlier, since: Instant::now(), launched_at: SystemTime::now(), trial };
        Ok(())
    }

    async fn go_back(&mut self, earlier: Arc<Plan>, why: Text) -> Result<(), Error> {
        say(&format!("the update is rolled back: {why}"));
        let changed =
            earlier.changed_by(&self.plan).into_iter().chain(self.plan.changed_by(&earlier)).collect();
        let switched = self.switch_to(earlier, &changed).await;
        self.finish_update(Err(if switched.is_ok() { compose::UPDATE_UNDONE.with(&[&why]) } else { why }));
        switched
    }

    async fn switch_to(&mut self, next: Arc<Plan>, changed: &BTreeSet<String>) -> Result<(), Error> {
        self.finish_launches().await;
        self.containers().stop_services(&self.plan.version.project, changed).await;
        self.provider.try_save_edits(&self.plan).await;
        // From here on, going back must replace the same services.
        let present = std::mem::replace(&mut self.plan, next.clone());
        self.containers().remove_services(changed).await?;
        self.forget(changed);
        self.provider.remove_changed_networks(&present, &next).await?;
        self.provider.continue_last_use(&next).await?;
        let fresh = self.provider.create(&next, changed).await?;
        self.provider.commit(&next).await?;
        self.supervisor.replace(Instant::now(), &next.version.project, changed, &fresh);
        Ok(())
    }

    fn finish_update(&mut self, result: Result<(), Text>) {
        self.update.stage = Stage::Idle;
        // The agent reads the state of the services as soon as it has the result.
        self.report();
        if let Some((files, order)) = self.files().zip(self.update.order)
            && let Err(error) = files.write_update_result(order, result)
        {
            say(&format!("cannot report the result of the update: {error}"));
        }
    }
}
