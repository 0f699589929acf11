//! Metrics of workloads and of the backups of their data.

use super::{Labels, availability, gauges, label};
use cluster_core::time::WallTime;
use holdfast_api::view::ApiView;
use holdfast_proto::v1;
use prometheus_client::registry::Registry;

pub fn register(registry: &mut Registry, view: ApiView<'_>, workloads: &[v1::Workload]) {
    let each = |value: fn(&v1::Workload) -> u32| -> Vec<(Labels, u32)> {
        workloads.iter().map(|workload| (label("workload", &workload.name), value(workload))).collect()
    };
    gauges(registry, "workload_instances_desired", "Instances that should run", each(|w| w.desired));
    gauges(registry, "workload_instances_running", "Instances that run", each(|w| w.running));
    gauges(registry, "workload_instances_healthy", "Instances that run and are healthy", each(|w| w.healthy));
    let help = "Up-time of the workload since it was applied, without planned stops, from 0 to 1";
    let ratios = availability(view, v1::AvailabilityBy::Workload, "workload");
    gauges(registry, "workload_availability_ratio", help, ratios);
    let is_protected = each(|w| has_state(w, v1::ProtectionState::Protected).into());
    gauges(registry, "workload_protected", "1 if another host would take over with all data", is_protected);
    let is_at_risk = each(|w| has_state(w, v1::ProtectionState::AtRisk).into());
    gauges(
        registry,
        "workload_at_risk",
        "1 if the workload should survive a lost host, but wouldn't",
        is_at_risk,
    );
    backups(registry, workloads, view.now);
    databases(registry, workloads);
    volumes(registry, workloads);
}

fn has_state(workload: &v1::Workload, state: v1::ProtectionState) -> bool {
    workload.protection.as_ref().is_some_and(|protection| protection.state() == state)
}

fn databases(registry: &mut Registry, workloads: &[v1::Workload]) {
    let each = |value: fn(&v1::Database) -> u64| -> Vec<(Labels, u64)> {
        let of = |workload: &v1::Workload| {
            Some((label("workload", &workload.name), value(workload.database.as_ref()?)))
        };
        workloads.iter().filter_map(of).collect()
    };
    gauges(
        registry,
        "database_has_primary",
        "1 if a server of the database accepts writes",
        each(|d| d.primary.is_some().into()),
    );
    let standbys = |d: &v1::Database| {
        d.servers.iter().filter(|server| server.role() == v1::ServerRole::Standby).count() as u64
    };
    gauges(registry, "database_standbys", "Standbys that follow the primary", each(standbys));
    let lag =
        |d: &v1::Database| d.servers.iter().filter_map(|server| server.lag_ms).max().unwrap_or(0) / 1_000;
    gauges(registry, "database_lag_seconds", "The largest lag of a standby, or 0 below 4 s", each(lag));
}

fn volumes(registry: &mut Registry, workloads: &[v1::Workload]) {
    let each = |value: fn(&v1::Volume) -> Option<u64>| -> Vec<(Labels, u64)> {
        let of = |workload: &v1::Workload| {
            Some((label("workload", &workload.name), value(workload.volume.as_ref()?)?))
        };
        workloads.iter().filter_map(of).collect()
    };
    let is_confirmed = |volume: &v1::Volume| Some(volume.copies.as_ref()?.confirming.is_some().into());
    gauges(
        registry,
        "volume_has_confirming_copy",
        "1 if a second host has every synced write",
        each(is_confirmed),
    );
    let current = |volume: &v1::Volume| {
        let roles = volume.copies.as_ref()?.servers.iter().map(v1::DatabaseServer::role);
        Some(roles.filter(|role| matches!(role, v1::ServerRole::Primary | v1::ServerRole::Standby)).count()
            as u64)
    };
    gauges(
        registry,
        "volume_current_copies",
        "Copies that are up to date, including the primary",
        each(current),
    );
    gauges(registry, "volume_size_bytes", "The size of the file system", each(|volume| volume.size_bytes));
    let used = |volume: &v1::Volume| Some(volume.size_bytes? * u64::from(volume.used_percent?) / 100);
    gauges(
        registry,
        "volume_used_bytes",
        "The used part of the file system, rounded to a percent",
        each(used),
    );
}

/// Only instances with data have these.
fn backups(registry: &mut Registry, workloads: &[v1::Workload], now: WallTime) {
    let (mut ages, mut sizes) = (Vec::new(), Vec::new());
    for backup in workloads.iter().flat_map(|w| &w.instances).filter_map(|i| i.backup.as_ref()) {
        let labels: Labels = vec![("workload", backup.workload.clone()), ("index", backup.index.to_string())];
        let taken_at = backup.taken_at.map_or(0, |at| at.seconds);
        let now = i64::try_from(now.0 / 1_000).unwrap_or(i64::MAX);
        ages.push((labels.clone(), (now - taken_at).max(0)));
        sizes.push((labels, backup.size_bytes));
    }
    gauges(registry, "backup_age_seconds", "Age of the newest snapshot of an instance's data", ages);
    gauges(registry, "backup_size_bytes", "Size of the newest snapshot of an instance's data", sizes);
}
