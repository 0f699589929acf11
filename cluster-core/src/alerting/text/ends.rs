//! The summaries with which built-in alerts end. For the texts while they fire see `text`.

use super::{impact::Impact, seconds};
use crate::{
    alerting::{
        common_alerts,
        rules::{SLOW_STOP, WORKLOAD_AT_RISK},
        serving::serving_instances,
    },
    ledger::{Alert, CHANNEL_FAILING, Cause, Failure, Ledger, NodeState, Subject},
    text::{
        Template, Text,
        catalogue::{alerts, checks, compose, databases, ends, protection, rehearsals, volumes},
    },
};

/// The summary of the end of an alert. A node's return or removal isn't the end of an outage, so the services that are
/// still down are named.
pub(in crate::alerting) fn ended(ledger: &Ledger, alert: &Alert) -> Text {
    let summary = resolution(ledger, alert);
    match still_down(ledger, alert) {
        Some(names) => ends::NOT_UP_YET.with(&[&summary, &names]),
        None => summary,
    }
}

fn still_down(ledger: &Ledger, alert: &Alert) -> Option<Text> {
    let (id, failure) = ledger.failures.get_key_value(&alert.failure?)?;
    let Subject::Node(node) = failure.subject else { return None };
    Impact::of(ledger, node, *id, failure).down_names()
}

fn resolution(ledger: &Ledger, alert: &Alert) -> Text {
    let label = |key: &str| alert.labels.get(key).map_or("it", String::as_str);
    let failure = alert.failure.and_then(|id| ledger.failures.get(&id));
    let is_wanted = match failure.map(|failure| &failure.subject) {
        Some(Subject::Workload(name, index)) => {
            ledger.workloads.get(name).is_some_and(|workload| workload.wants(*index))
        }
        _ => true,
    };
    // An instance in a crash loop may have failed again since. Then the duration of the first failure says little.
    let is_latest = |failure: &&Failure| {
        let newest = ledger.failures.values().rev().find(|other| other.subject == failure.subject);
        newest.is_some_and(|newest| core::ptr::eq(newest, *failure))
    };
    let after = failure
        .filter(is_latest)
        .and_then(|failure| failure.recovered_at.map(|end| end.since_ms(failure.last_seen_at)))
        .map(seconds);
    let recovered = |name: &str, plain: &Template<1>, timed: &Template<2>| match &after {
        Some(after) => timed.with(&[&name, after]),
        None => plain.with(&[&name]),
    };
    let node = ledger.nodes.values().find(|node| node.profile.name == label("node"));
    let known = node.is_some();
    match alert.name.as_str() {
        _ if common_alerts::is_common(alert) => ends::LAST_ENDED.with(&[&alert.summary]),
        "NodeDead" if !known => ends::REMOVED.with(&[&label("node")]),
        "NodeDead" => recovered(label("node"), &ends::BACK, &ends::BACK_AFTER),
        "LeaseLost" if !known => ends::REMOVED.with(&[&label("node")]),
        "LeaseLost" => recovered(label("node"), &ends::HAS_LEASE, &ends::HAS_LEASE_AFTER),
        "AgentDown" if !known => ends::REMOVED.with(&[&label("node")]),
        "AgentDown" if node.is_some_and(|node| node.state == NodeState::Alive) => {
            ends::AGENT_UP.with(&[&label("node")])
        }
        "AgentDown" => ends::LEFT.with(&[&label("node")]),
        "QuorumAtRisk" if ledger.nodes.values().filter(|node| node.state == NodeState::Alive).count() < 3 => {
            ends::TOO_FEW_HOSTS.text()
        }
        "QuorumAtRisk" => ends::QUORUM_SAFE.text(),
        "QuorumLost" => ends::QUORUM_BACK.text(),
        SLOW_STOP => alerts::SLOW_STOP_OVER.with(&[&label("workload"), &label("node")]),
        "UpdateRolledBack" => ends::CHANGED_AGAIN.with(&[&label("workload")]),
        "JobFailed" if is_wanted && failure.is_some_and(|failure| failure.recovered_at.is_some()) => {
            ends::JOB_COMPLETED.with(&[&label("workload")])
        }
        "JobFailed" if alert.failure.is_none() => ends::NO_FAILED_RUN.with(&[&label("workload")]),
        "JobOverdue" if ledger.desired(label("workload")) > 0 => {
            ends::NO_RUN_OVERDUE.with(&[&label("workload")])
        }
        "WorkloadDown"
            if is_wanted
                && ledger.workloads.get(label("workload")).is_some_and(|w| ledger.counts_attempts(w)) =>
        {
            ends::JOB_WAITS_NO_LONGER.with(&[&label("workload")])
        }
        "CheckFailing" => checks::ALERT_RESOLVED.with(&[&label("workload")]),
        "ServiceFailing" => compose::SERVICE_RESOLVED.with(&[&label("workload"), &label("service")]),
        "AddressTrouble" => ends::ADDRESS_WORKS.with(&[&label("address"), &label("workload")]),
        "DatabaseDown" => ends::DATABASE_WRITES.with(&[&label("workload")]),
        "NoStandby" | "StandbyBehind" | "DatabaseLogKept" | "DatabaseTrouble" => {
            ends::SERVERS_WELL.with(&[&label("workload")])
        }
        "VolumeDown" | "VolumeUnprotected" | "VolumeDegraded" | "VolumeFilling" => {
            volumes::RESOLVED.with(&[&label("workload")])
        }
        "ArchiveFailing" | "RestoreTestFailed" => databases::BACKUP_WORKS.with(&[&label("workload")]),
        "RehearsalFailed" => rehearsals::RESOLVED.with(&[&label("workload"), &label("node")]),
        WORKLOAD_AT_RISK => protection::RESOLVED.with(&[&label("workload")]),
        "BackupOverdue" => ends::NEW_SNAPSHOT.with(&[&label("workload")]),
        "LedgerBackupOverdue" => ends::NEW_LEDGER_BACKUP.text(),
        "DataLeft" => ends::DATA_BACK.with(&[&label("workload")]),
        "DataWaits" => ends::DATA_DECIDED.with(&[&label("workload")]),
        "Unplaceable"
            if alert.labels.contains_key("follow_up")
                && ledger
                    .workloads
                    .get(label("workload"))
                    .is_some_and(|workload| serving_instances(workload) > 0) =>
        {
            ends::SERVES.with(&[&label("workload")])
        }
        "Unplaceable" => ends::PLACEABLE.with(&[&label("workload")]),
        "FenceFailed" if node.is_some_and(|node| node.off.is_some()) => {
            ends::HOST_OFF.with(&[&label("node")])
        }
        "FenceFailed" if node.is_some_and(|node| node.state == NodeState::Dead) => {
            ends::BEING_FENCED.with(&[&label("node")])
        }
        "FenceFailed" if known => ends::FENCING_WORKS.with(&[&label("node")]),
        "NodeSick"
        | "FenceFailed"
        | "NodeSuspect"
        | "Quarantined"
        | "DiskFilling"
        | "CertificateExpiring"
        | "NodeTrouble"
        | "Unusual"
            if !known =>
        {
            ends::REMOVED.with(&[&label("node")])
        }
        "NodeSick" => ends::FIT.with(&[&label("node")]),
        "NodeSuspect" | "DiskFilling" | "CertificateExpiring" | "NodeTrouble" | "Unusual"
            if node.is_some_and(|node| node.state != NodeState::Alive) =>
        {
            ends::LEFT.with(&[&label("node")])
        }
        "NodeSuspect" => ends::HEARD.with(&[&label("node")]),
        "DiskFilling" => ends::DISKS_HAVE_ROOM.with(&[&label("node")]),
        "NodeTrouble" => match Cause::of_word(label("cause")) {
            Some(Cause::Partitioned) => ends::LINKS_STABLE.with(&[&label("node")]),
            Some(Cause::Unknown) | None => ends::TROUBLE_OVER.with(&[&label("node"), &alert.summary]),
            Some(cause) => ends::PROBLEM_GONE.with(&[&label("node"), &Text::word(cause.word())]),
        },
        "Unusual" => ends::USUAL.with(&[&alert.summary]),
        "CertificateExpiring" => ends::NEW_CERTIFICATE.with(&[&label("node")]),
        "Quarantined" => ends::QUARANTINE_OVER.with(&[&label("node")]),
        CHANNEL_FAILING if ledger.alerting.channels.contains_key(label("channel")) => {
            ends::CHANNEL_DELIVERS.with(&[&label("channel")])
        }
        CHANNEL_FAILING => ends::CHANNEL_REMOVED.with(&[&label("channel")]),
        "RecipientRefused" if ledger.alerting.channels.contains_key(label("channel")) => {
            ends::NO_REFUSALS.with(&[&label("channel")])
        }
        "RecipientRefused" => ends::CHANNEL_REMOVED.with(&[&label("channel")]),
        "BrakeEngaged" => ends::BRAKE_RELEASED.text(),
        _ if is_wanted && failure.is_some_and(|failure| failure.recovered_at.is_some()) => {
            recovered(label("workload"), &ends::SERVES, &ends::SERVES_AFTER)
        }
        _ => alerts::NOT_WANTED.with(&[&label("workload")]),
    }
}
