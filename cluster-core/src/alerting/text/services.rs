//! Adds the state of services to the summaries that don't imply it, so that a first line says whether customers are
//! affected. For lost nodes see `impact`.

use super::{first_names, impact::service_state};
use crate::{
    alerting::{
        rules::{SLOW_STOP, WORKLOAD_AT_RISK},
        serving::{serving_instances, why_writes_fail},
    },
    database::{Database, volume::Volume},
    ledger::{Body, Ledger, Workload},
    text::{
        Template, Text,
        catalogue::{alerts, general},
    },
};

/// This may read every workload, so it is done for a proposal, and not in each evaluation of the rules.
pub(in crate::alerting) fn add_to_summary(ledger: &Ledger, body: &mut Body) {
    let Body::AlertRaised { name, labels, summary, .. } = body else { return };
    let node = labels.get("node");
    let state = match name.as_str() {
        // The reports of such a node may not reach the ledger.
        "NodeSick" | "NodeSuspect" => node.and_then(|node| of_node(ledger, node, alerts::SERVICES_LAST_UP)),
        "Quarantined" | "DiskFilling" => node.and_then(|node| of_node(ledger, node, alerts::SERVICES_UP)),
        "QuorumAtRisk" | "QuorumLost" | "BrakeEngaged" => {
            let all = ledger.listed_workloads().map(|(_, workload)| workload);
            Some(outages(ledger, all).unwrap_or_else(|| alerts::NO_SERVICE_DOWN.text()))
        }
        "Unplaceable" | SLOW_STOP | "BackupOverdue" | "NoStandby" | "StandbyBehind" | "DatabaseLogKept"
        | "DatabaseTrouble" | "ArchiveFailing" | "RestoreTestFailed" | "VolumeDown" | "VolumeUnprotected"
        | "VolumeDegraded" | "VolumeFilling" | "RehearsalFailed" | WORKLOAD_AT_RISK => {
            labels.get("workload").and_then(|name| of_workload(ledger, name))
        }
        _ => None,
    };
    if let Some(state) = state {
        *summary = general::STATEMENTS.join(&[summary.clone(), state]);
    }
}

fn of_node(ledger: &Ledger, name: &str, all_up: Template<1>) -> Option<Text> {
    let (id, _) = ledger.nodes.iter().find(|(_, node)| node.profile.name == name)?;
    let placed = ledger.placements_on(*id).filter_map(|(name, ..)| ledger.workloads.get(name));
    let services: Vec<&Workload> = placed.filter(|workload| should_serve(workload)).collect();
    if services.is_empty() {
        return Some(alerts::NO_SERVICE_THERE.text());
    }
    let mut names: Vec<String> = services.iter().map(|workload| workload.spec.name.clone()).collect();
    names.dedup();
    outages(ledger, services.into_iter()).or_else(|| Some(all_up.with(&[&first_names(&names)])))
}

fn of_workload(ledger: &Ledger, name: &str) -> Option<Text> {
    let workload = ledger.workloads.get(name).filter(|workload| should_serve(workload))?;
    Some(if is_down(ledger, workload) {
        alerts::SERVICE_DOWN.with(&[&name])
    } else if workload.spec.storage.has_servers() {
        alerts::ACCEPTS_WRITES.with(&[&name])
    } else {
        service_state(workload)
    })
}

/// Names the services that are down, if there are any.
fn outages<'a>(ledger: &Ledger, workloads: impl Iterator<Item = &'a Workload>) -> Option<Text> {
    let down = workloads.filter(|workload| should_serve(workload) && is_down(ledger, workload));
    let mut names: Vec<String> = down.map(|workload| workload.spec.name.clone()).collect();
    names.dedup();
    match names.as_slice() {
        [] => None,
        [name] => Some(alerts::SERVICE_DOWN.with(&[name])),
        _ => Some(alerts::SERVICES_DOWN.with(&[&first_names(&names)])),
    }
}

fn should_serve(workload: &Workload) -> bool {
    workload.spec.is_service() && !workload.spec.is_volume() && workload.desired() > 0
}

fn is_down(ledger: &Ledger, workload: &Workload) -> bool {
    let name = &workload.spec.name;
    if workload.interrupted_addresses().next().is_some() {
        return true;
    }
    if let Some(database) = Database::named(ledger, name) {
        return why_writes_fail(&database).is_some();
    }
    serving_instances(workload) == 0
        || Volume::of_service(ledger, name).is_some_and(|volume| why_writes_fail(&volume.copies).is_some())
}
