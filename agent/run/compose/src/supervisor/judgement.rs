//! What the states of its containers mean for a project with `as_compose`: whether it is ready, whether it should leave its
//! host, and whether an update is rolled back.
//!
//! Compose does neither of the last two, so both need proof that they help, and that they interrupt nothing. A running
//! container that hasn't passed a health check may be in a crash recovery or a migration.

use super::{Container, Exit, Failure, Health, Key, Phase, READY_AFTER, SETTLED_AFTER, Supervisor};
use crate::project::Project;
use cluster_core::{
    ledger::{ServiceProblem, ServiceRole},
    text::Text,
};
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// A crash loop is over once the container has run twice as long as before its last failure, or this long.
const CRASH_LOOP_ENDS_WITHIN: Duration = Duration::from_secs(120);
/// A new container that fails for this long has failed, even if the growing delays have left it some restarts.
const UPDATE_FAILS_AFTER: Duration = Duration::from_secs(60);

/// An update whose outcome is open.
#[derive(Clone, Debug)]
pub struct Trial {
    changed: BTreeSet<String>,
    /// A rollback wouldn't help these services.
    were_failing: BTreeSet<String>,
    /// Only values of the cluster's secrets have changed. That starts no migration, and each service must accept them.
    pub is_rotation: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Open,
    /// The new version stays, although services may have problems.
    Kept,
    Failed(Text),
}

impl Container {
    pub(super) fn problem(&self, now: Instant) -> Option<ServiceProblem> {
        let crash_loop = self.keeps_failing.then_some(ServiceProblem::CrashLoop);
        match &self.phase {
            Phase::Completed => None,
            Phase::Exited(Exit::ByItself) => Some(ServiceProblem::Exited),
            Phase::Exited(Exit::ByOperator) => Some(ServiceProblem::Stopped),
            Phase::Running(run) if run.health == Some(Health::Paused) => Some(ServiceProblem::Stopped),
            Phase::Running(run) if run.is_unhealthy => Some(ServiceProblem::Unhealthy),
            Phase::Running(run) => {
                let needed = (self.last_run * 2).clamp(SETTLED_AFTER, CRASH_LOOP_ENDS_WITHIN);
                crash_loop.filter(|_| !run.is_up() || now - run.since < needed)
            }
            Phase::Waiting { .. } | Phase::Launching => crash_loop,
        }
    }

    fn has_been_up_for(&self, now: Instant, length: Duration) -> bool {
        match &self.phase {
            Phase::Running(run) => run.is_up() && now - run.since >= length,
            other => other.is_up(),
        }
    }

    fn is_ready(&self, now: Instant) -> bool {
        let has_passed = matches!(&self.phase, Phase::Running(run) if run.has_passed);
        self.has_been_up_for(now, if has_passed { Duration::ZERO } else { READY_AFTER })
    }

    fn is_running(&self) -> bool {
        matches!(self.phase, Phase::Launching | Phase::Running(_))
    }

    fn may_be_interrupted(&self) -> bool {
        match &self.phase {
            Phase::Running(run) => run.has_passed && run.is_up(),
            _ => !self.is_running(),
        }
    }
}

impl Supervisor {
    /// Whether an entry is up, and each other container is up or has a problem that is reported.
    pub(super) fn serves_with_all_it_can(&self, now: Instant) -> bool {
        let failing = self.with_those_waiting(now, |container| container.problem(now).is_some());
        self.has_working_entry(now)
            && self.containers.iter().all(|(key, container)| container.is_ready(now) || failing.contains(key))
    }

    fn has_working_entry(&self, now: Instant) -> bool {
        let works = |container: &Container| container.is_ready(now) && container.problem(now).is_none();
        self.entries().next().is_none() || self.entries().any(|(_, container)| works(container))
    }

    /// Whether the project has yet to get ready in the version of this update.
    #[must_use]
    pub fn is_starting_after(&self, now: Instant, trial: &Trial) -> bool {
        let failing = self.with_those_waiting(now, |container| container.problem(now).is_some());
        let is_awaited = |(key, container): (&Key, &Container)| {
            self.role(key) != ServiceRole::Side && !container.phase.is_up() && !failing.contains(key)
        };
        !self.has_working_entry(now) || self.changed(trial).any(is_awaited)
    }

    /// The failure for which the project should be restarted or moved as a whole.
    pub(super) fn reason_to_give_up(&self, now: Instant) -> Option<Failure> {
        let has_failed_for_long = |container: &Container| {
            !container.is_running()
                && container.failing_since.is_some_and(|since| now - since >= self.patience())
        };
        // The engine's refusal, such as for a port or a device, is a matter of this host.
        let is_refused = |container: &Container| {
            container.refusals > self.limits.restart_attempts
                && (!self.has_served || has_failed_for_long(container))
        };
        // A start in which an entry exits for good has failed. Later, that is what its restart policy asks for.
        let has_failed = |container: &Container| match container.phase {
            Phase::Exited(exit) => exit == Exit::ByItself && !self.has_served,
            _ => has_failed_for_long(container),
        };
        // A host on which the project has served is an unlikely cause, so nothing that still runs is stopped.
        let may_stop = |container: &Container| {
            if self.has_served { !container.is_running() } else { container.may_be_interrupted() }
        };
        self.failure_of_all_entries(now, is_refused).or_else(|| {
            self.failure_of_all_entries(now, has_failed).filter(|_| self.containers.values().all(may_stop))
        })
    }

    fn failure_of_all_entries(
        &self,
        now: Instant,
        has_failed: impl Fn(&Container) -> bool,
    ) -> Option<Failure> {
        let failed = self.with_those_waiting(now, &has_failed);
        if self.entries().next().is_none() || !self.entries().all(|(key, _)| failed.contains(key)) {
            return None;
        }
        let mut causes = self.containers.iter().filter(|(key, _)| self.role(key) != ServiceRole::Side);
        causes.find(|(_, container)| has_failed(container))?.1.last_failure.clone()
    }

    /// Comes before `replace` takes on the version `next`.
    #[must_use]
    pub fn trial(
        &self,
        now: Instant,
        present: &Project,
        next: &Project,
        changed: &BTreeSet<String>,
    ) -> Trial {
        let failing = self.containers.iter().filter(|(_, container)| container.problem(now).is_some());
        Trial {
            changed: changed.clone(),
            were_failing: failing.map(|(key, _)| key.service.clone()).collect(),
            is_rotation: present.services == next.services
                && present.files == next.files
                && present.networks == next.networks,
        }
    }

    /// Services that the update hasn't replaced don't matter.
    #[must_use]
    pub fn outcome(&self, now: Instant, trial: &Trial) -> Outcome {
        let has_failed = |container: &Container| match container.phase {
            Phase::Exited(exit) => exit == Exit::ByItself,
            Phase::Waiting { .. } => {
                // Until it is a crash loop, nobody would be told about a failed version that stays.
                (container.keeps_failing && container.counted.len() > self.limits.restart_attempts as usize)
                    || container
                        .failing_since
                        .is_some_and(|since| now - since >= UPDATE_FAILS_AFTER.min(self.patience()))
            }
            Phase::Launching | Phase::Running(_) | Phase::Completed => false,
        };
        let failed = self.with_those_waiting(now, has_failed);
        let regression = self
            .changed(trial)
            .filter(|(key, container)| has_failed(container) && !trial.were_failing.contains(&key.service))
            .find_map(|(_, container)| container.last_failure.as_ref());
        if let Some(failure) = regression
            && (trial.is_rotation || self.may_roll_back(trial, &failed))
        {
            return Outcome::Failed(failure.why.clone());
        }
        let is_decided = |(key, container): (&Key, &Container)| {
            let is_unhealthy = container.problem(now) == Some(ServiceProblem::Unhealthy);
            container.has_been_up_for(now, SETTLED_AFTER)
                || failed.contains(key)
                || (is_unhealthy && !trial.is_rotation)
        };
        if self.changed(trial).all(is_decided) { Outcome::Kept } else { Outcome::Open }
    }

    /// Whether a replaced service that worked before isn't up.
    #[must_use]
    pub fn has_late_service(&self, trial: &Trial) -> bool {
        self.changed(trial)
            .any(|(key, container)| !container.phase.is_up() && !trial.were_failing.contains(&key.service))
    }

    /// A rollback replaces all changed services, so the failure of a side service justifies it only if no other one works.
    fn may_roll_back(&self, trial: &Trial, failed: &BTreeSet<&Key>) -> bool {
        let entries: Vec<&Key> =
            self.entries().map(|(key, _)| key).filter(|key| trial.changed.contains(&key.service)).collect();
        let have_entries_failed = !entries.is_empty() && entries.iter().all(|key| failed.contains(key));
        (have_entries_failed || self.changed(trial).all(|(key, _)| failed.contains(key)))
            && self.changed(trial).all(|(_, container)| container.may_be_interrupted())
    }

    fn changed<'s>(&'s self, trial: &'s Trial) -> impl Iterator<Item = (&'s Key, &'s Container)> {
        self.containers.iter().filter(|(key, _)| trial.changed.contains(&key.service))
    }

    /// Without those that have completed.
    fn entries(&self) -> impl Iterator<Item = (&Key, &Container)> {
        self.containers.iter().filter(|(key, container)| {
            self.role(key) == ServiceRole::Entry && !matches!(container.phase, Phase::Completed)
        })
    }

    /// The containers that are a cause, and those that can't start because they wait for one.
    fn with_those_waiting(&self, now: Instant, is_cause: impl Fn(&Container) -> bool) -> BTreeSet<&Key> {
        let causes = self.containers.iter().filter(|(_, container)| is_cause(container));
        let mut found: BTreeSet<&Key> = causes.map(|(key, _)| key).collect();
        let mut known = 0;
        while found.len() > known {
            known = found.len();
            for (key, container) in &self.containers {
                if matches!(container.phase, Phase::Waiting { .. })
                    && self.awaited_by(now, key).any(|awaited| found.contains(awaited))
                {
                    found.insert(key);
                }
            }
        }
        found
    }
}
