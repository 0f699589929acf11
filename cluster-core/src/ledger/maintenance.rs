//! Maintenance mode: for a limited time, nothing restarts or moves a workload by itself. `recovery::maintenance` has what
//! the leader leaves undone, and `instance` what the node does.

use super::{
    Exit, Feature, InstanceState, Ledger, Mark, RejectionReason, Reply,
    apply::{Entry, Outcome, reject},
    databases::roles::stale,
    instances::apply::{ReportedInstance, describe_failure},
    listed_name,
    validate::{Checked, ensure},
};
use crate::{
    limits::MAINTENANCE_MAX_DAYS,
    text::{
        Text,
        catalogue::{instances, maintenance},
    },
    time::WallTime,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const DAY_MS: u64 = 86_400_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintenanceMode {
    pub cluster: Option<MaintenancePeriod>,
    pub workloads: BTreeMap<String, MaintenancePeriod>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MaintenancePeriod {
    pub since: WallTime,
    pub until: WallTime,
    pub actor: String,
}

impl MaintenanceMode {
    /// The period that was set for this workload, or with `None` for the cluster.
    #[must_use]
    pub fn get(&self, workload: Option<&str>) -> Option<&MaintenancePeriod> {
        workload.map_or(self.cluster.as_ref(), |name| self.workloads.get(name))
    }

    /// All periods, each with its workload.
    pub fn all(&self) -> impl Iterator<Item = (Option<&str>, &MaintenancePeriod)> {
        let of_workloads = self.workloads.iter().map(|(name, period)| (Some(name.as_str()), period));
        self.cluster.iter().map(|period| (None, period)).chain(of_workloads)
    }

    /// When the maintenance that covers this workload expires. That of a service covers its volume.
    #[must_use]
    pub fn until(&self, workload: &str) -> Option<WallTime> {
        let own = self.workloads.get(listed_name(workload));
        own.into_iter().chain(&self.cluster).map(|period| period.until).max()
    }

    #[must_use]
    pub fn covers(&self, workload: &str) -> bool {
        self.until(workload).is_some()
    }

    /// The command that ends the maintenance of this workload. Its own period and the cluster's are ended separately.
    #[must_use]
    pub fn end_command(&self, workload: &str) -> String {
        let name = listed_name(workload);
        let of_cluster = self.cluster.as_ref().map(|_| "holdfast maintenance off".to_owned());
        let own = self.workloads.contains_key(name).then(|| format!("holdfast maintenance off {name}"));
        of_cluster.into_iter().chain(own).collect::<Vec<_>>().join(" && ")
    }

    /// Says that the workload is in maintenance, and how to end that.
    #[must_use]
    pub fn describe(&self, workload: &str) -> Text {
        instances::IN_MAINTENANCE.with(&[&workload, &self.end_command(workload)])
    }

    /// Says that an instance of the workload waits for the end of maintenance, and how to end it.
    #[must_use]
    pub fn describe_wait(&self, workload: &str) -> Text {
        instances::AWAITS_END_OF_MAINTENANCE.with(&[&self.end_command(workload)])
    }

    /// Says that maintenance keeps the workload down, and how to end it.
    #[must_use]
    pub fn describe_outage(&self, workload: &str) -> Text {
        instances::NO_FAILOVER_IN_MAINTENANCE.with(&[&workload, &self.end_command(workload)])
    }
}

fn scope(workload: Option<&str>) -> Text {
    workload.map_or_else(|| maintenance::CLUSTER.text(), Text::literal)
}

impl Ledger {
    pub(super) fn maintenance_begun(
        &mut self,
        entry: &Entry<'_>,
        workload: Option<&str>,
        for_ms: u64,
    ) -> Outcome {
        ensure((1_000..=MAINTENANCE_MAX_DAYS * DAY_MS).contains(&for_ms), || {
            maintenance::INVALID_DURATION.with(&[&MAINTENANCE_MAX_DAYS])
        })?;
        let period = MaintenancePeriod {
            since: entry.now,
            until: WallTime(entry.now.0 + for_ms),
            actor: entry.actor.to_owned(),
        };
        if let Some(name) = workload {
            self.check_not_volume(name)?;
            self.workload_mut(name)?;
            self.maintenance.workloads.insert(name.to_owned(), period);
        } else {
            self.maintenance.cluster = Some(period);
        }
        let summary = maintenance::BEGUN.with(&[&scope(workload), &Text::duration(for_ms)]);
        self.operator_event(entry, workload.unwrap_or("cluster"), summary);
        Ok(Reply::Done)
    }

    pub(super) fn maintenance_ended(
        &mut self,
        entry: &Entry<'_>,
        workload: Option<&str>,
        expired: Option<WallTime>,
    ) -> Outcome {
        let Some(period) = self.maintenance.get(workload) else { return Ok(Reply::Done) };
        if expired.is_some_and(|until| until != period.until) {
            return Err(stale("the expiry"));
        }
        let unsettled = self.workloads.marked(Mark::Unsettled).map(|(name, _)| name);
        let covered: Vec<String> =
            unsettled.filter(|name| self.maintenance.covers(name)).map(str::to_owned).collect();
        match workload {
            Some(name) => drop(self.maintenance.workloads.remove(name)),
            None => self.maintenance.cluster = None,
        }
        // The time in maintenance must not fail an update, or make a start look slow.
        self.renew_deadlines(workload);
        for name in covered {
            let Some(resumed) = self.workloads.get_mut(&name).filter(|found| found.spec.is_service()) else {
                continue;
            };
            resumed.update.iter_mut().for_each(|update| update.since = entry.now);
            resumed.slots.values_mut().for_each(|slot| slot.ordered_at = entry.now);
        }
        let summary = if expired.is_some() { maintenance::EXPIRED } else { maintenance::ENDED };
        self.operator_event(entry, workload.unwrap_or("cluster"), summary.with(&[&scope(workload)]));
        Ok(Reply::Done)
    }

    /// Refuses an order that would lie in wait until the maintenance ends.
    pub(super) fn check_no_maintenance(&self, workload: &str) -> Checked {
        if self.maintenance.covers(workload) {
            let message = if self.has(Feature::MaintenanceAdvice) {
                instances::REFUSED_IN_MAINTENANCE.with(&[&workload, &self.maintenance.end_command(workload)])
            } else {
                maintenance::REFUSED.with(&[&workload])
            };
            return Err(reject(RejectionReason::NotWanted, message));
        }
        Ok(())
    }

    /// An exit during maintenance is taken to be the operator's work, so no failure is recorded.
    pub(super) fn apply_halted(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        exit: Exit,
        cause: &Text,
        version: u64,
    ) {
        let detail = maintenance::HALTED.with(&[&describe_failure(exit, cause)]);
        self.update_placement(reported, |placement| {
            placement.state = InstanceState::Failed;
            placement.halted_version = Some(version);
            placement.detail = detail.clone();
            placement.started_at = None;
            placement.pid = 0;
            placement.checks.clear();
        });
        self.add_exited_event(entry, reported, &detail);
    }
}
