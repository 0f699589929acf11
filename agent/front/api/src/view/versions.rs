//! The versions of a workload, and when its next run is due.

use super::{timestamp, unless_empty};
use cluster_core::{cron::Times, ledger::Workload, time::WallTime};
use holdfast_language::facts;
use holdfast_proto::v1;

#[must_use]
pub fn of(workload: &Workload) -> Vec<v1::WorkloadVersion> {
    let shown = workload.versions.iter().map(|known| {
        let state = match (known.spec.is_none(), workload.update.is_some()) {
            (true, true) => v1::VersionState::Updating,
            (true, false) => v1::VersionState::Current,
            (false, _) if known.failed => v1::VersionState::RolledBack,
            (false, _) => v1::VersionState::Earlier,
        };
        v1::WorkloadVersion {
            version: known.version,
            applied_at: Some(timestamp(known.applied_at)),
            actor: known.actor.clone(),
            state: state.into(),
            note: unless_empty(&known.note),
            note_fact: facts::of(&known.note),
        }
    });
    shown.collect()
}

/// When the next run of a cron workload is due.
#[must_use]
pub fn next_run(workload: &Workload) -> Option<WallTime> {
    let schedule = workload.spec.schedule.as_ref().filter(|_| !workload.stopped && !workload.deleted)?;
    let times = Times::of(schedule).ok()?;
    let next = times.after(workload.scheduled_through)?;
    // Cluster time went back after this run.
    if next == workload.last_run_due { times.after(next) } else { Some(next) }
}
