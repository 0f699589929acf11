//! The texts of the built-in alerts. People read them in a hurry, so names, places and durations come first, then the
//! evidence.
//!
//! Not here: when alerts fire (`rules`), and the layout of messages (the agent).

use super::{common_alerts, rules::Draft};
use crate::{
    ids::{FailureId, NodeId},
    ledger::{
        Action, Alert, BackupStatus, CHANNEL_FAILING, Cause, DataPlace, Failure, FailureState, Kind, Ledger,
        NodeState, RolledBack, Severity, Slot, Subject,
    },
    recovery::{Unplaceable, circuit_breaker::CircuitBreaker},
    time::{WallTime, span, span_of},
};
use core::time::Duration;
use std::collections::BTreeMap;

/// Instances that a summary names; the rest are counted. The description has more.
pub(super) const MAX_NAMED: usize = 4;
const MAX_DESCRIBED: usize = 40;

pub(super) fn node(
    ledger: &Ledger,
    rule: &'static str,
    node: NodeId,
    id: FailureId,
    failure: &Failure,
) -> Draft {
    let lost: Vec<&Failure> = consequences(ledger, id).map(|(_, failure)| failure).collect();
    let items: Vec<String> = lost.iter().map(|failure| outcome(ledger, failure)).collect();
    let went = if items.is_empty() { "nothing had to be moved".to_owned() } else { some(&items, MAX_NAMED) };
    let is = if rule == "LeaseLost" { "is alive but lost its lease" } else { "is dead" };
    let mut lines = vec![format!(
        "{} was last seen {} before it was declared.",
        failure.name,
        seconds(failure.declared_at.since_ms(failure.last_seen_at)),
    )];
    lines.extend(lost.iter().take(MAX_DESCRIBED).map(|lost| timeline(ledger, lost)));
    lines.extend(failure.evidence.iter().cloned());
    let mut labels = BTreeMap::from([("node".to_owned(), failure.name.clone())]);
    if let Some(node) = ledger.nodes.get(&node).filter(|node| !node.profile.zone.is_empty()) {
        labels.insert("zone".to_owned(), node.profile.zone.clone());
    }
    add_cause(failure, &mut labels, &mut lines);
    Draft {
        name: rule,
        severity: if rule == "LeaseLost" { Severity::Warning } else { Severity::Critical },
        failure: Some(id),
        labels,
        summary: format!("{} {is}{}: {went}", failure.name, cause(failure)),
        description: lines.join("\n"),
    }
}

/// The cause in brackets, or nothing as long as it isn't known.
fn cause(failure: &Failure) -> String {
    let known = failure.diagnosis.as_ref().filter(|diagnosis| diagnosis.cause != Cause::Unknown);
    known.map_or_else(String::new, |diagnosis| format!(" ({})", diagnosis.summary))
}

/// What else the diagnosis says: a label for routes, and what to do.
fn add_cause(failure: &Failure, labels: &mut BTreeMap<String, String>, lines: &mut Vec<String>) {
    let Some(diagnosis) = &failure.diagnosis else { return };
    labels.insert("cause".to_owned(), diagnosis.cause.word().to_owned());
    if !diagnosis.recommended.is_empty() {
        lines.insert(0, diagnosis.recommended.clone());
    }
}

/// What the loss of one more voter would mean.
pub(super) fn risk(voters: usize, away: &[NodeId]) -> String {
    format!("{} of {voters} voters are online: if one more is lost, all singletons stop", voters - away.len())
}

pub(super) fn quorum(ledger: &Ledger, voters: usize, away: &[NodeId]) -> Draft {
    let (known, removed): (Vec<NodeId>, Vec<NodeId>) =
        away.iter().partition(|id| ledger.nodes.contains_key(*id));
    let mut lines = Vec::new();
    if !known.is_empty() {
        let names: Vec<String> = known.iter().map(|id| ledger.node_name(*id)).collect();
        lines.push(format!("Away: {}. Start their agents again.", names.join(", ")));
    }
    if !removed.is_empty() {
        lines.push(format!(
            "{} voters were removed or never joined: add nodes that can vote instead, and keep the others running.",
            removed.len()
        ));
    }
    Draft {
        name: "QuorumAtRisk",
        severity: Severity::Warning,
        failure: None,
        labels: BTreeMap::new(),
        summary: risk(voters, away),
        description: lines.join("\n"),
    }
}

/// `stopped`: the instances that were paused or ended with their leases while there was no majority, the newest first.
/// Each has its name, and from when until when.
pub(super) fn outage(stopped: &[(&str, WallTime, WallTime)]) -> Draft {
    let began = stopped.iter().map(|(_, from, _)| *from).min().unwrap_or_default();
    let ended = stopped.iter().map(|(_, _, until)| *until).min().unwrap_or_default();
    let names: Vec<String> = stopped.iter().rev().map(|(name, ..)| (*name).to_owned()).collect();
    Draft {
        name: "QuorumLost",
        severity: Severity::Critical,
        failure: None,
        labels: BTreeMap::new(),
        summary: format!(
            "no majority of the voters ran for {}, so singletons were stopped",
            span(ended.since_ms(began))
        ),
        description: format!("Stopped: {}. They start again by themselves.", some(&names, MAX_NAMED)),
    }
}

pub(super) fn instance(
    ledger: &Ledger,
    rule: &'static str,
    workload: &str,
    index: u32,
    slot: &Slot,
    id: FailureId,
    failure: &Failure,
) -> Draft {
    let subject = instance_name(ledger, workload, index);
    let node = failed_on(rule, slot).map(|id| ledger.node_name(id));
    let at = node.as_ref().map_or(String::new(), |node| format!(" on {node}"));
    let why = cause(failure);
    let summary = match (rule, failure.state) {
        ("CrashLoop", FailureState::Unrecoverable) => {
            format!("{subject} keeps failing and is given up{at}{why}: a person is needed")
        }
        ("CrashLoop", _) => format!("{subject} keeps failing{at}{why}: its restarts there are used up"),
        _ => format!("{subject} has been down since it failed{at}{why}"),
    };
    let mut lines = if rule == "CrashLoop" {
        // This text isn't updated later, so it only says what happens in general.
        vec![format!(
            "Holdfast tries it on other nodes, and then again after growing delays. To try it now, run \
             \"holdfast workload start {workload}\". \"holdfast failure show {id}\" shows its current state."
        )]
    } else {
        vec![timeline(ledger, failure)]
    };
    lines.extend(failure.evidence.iter().cloned());
    let mut labels = BTreeMap::from([
        ("workload".to_owned(), workload.to_owned()),
        ("index".to_owned(), index.to_string()),
    ]);
    labels.extend(node.map(|node| ("node".to_owned(), node)));
    add_cause(failure, &mut labels, &mut lines);
    Draft {
        name: rule,
        severity: Severity::Critical,
        failure: Some(id),
        labels,
        summary,
        description: lines.join("\n"),
    }
}

/// The node on which the instance failed last. It may have moved since.
fn failed_on(rule: &str, slot: &Slot) -> Option<NodeId> {
    let gave_up = slot.avoid.filter(|_| rule == "CrashLoop");
    let placement = slot.placement.as_ref();
    let restarts_on = placement.filter(|placement| placement.restarts > 0);
    gave_up
        .or(restarts_on.map(|placement| placement.node))
        .or(slot.home)
        .or(slot.avoid)
        .or(placement.map(|placement| placement.node))
}

pub(super) fn unplaceable(ledger: &Ledger, workload: &str, found: &[Unplaceable]) -> Draft {
    let wanted = ledger.workloads.get(workload).map_or(0, |workload| workload.desired());
    let items: Vec<String> = found
        .iter()
        .take(MAX_DESCRIBED)
        .map(|slot| format!("{}: {}", instance_name(ledger, workload, slot.index), slot.why))
        .collect();
    Draft {
        name: "Unplaceable",
        severity: Severity::Critical,
        failure: None,
        labels: BTreeMap::from([("workload".to_owned(), workload.to_owned())]),
        summary: format!("{workload} has no suitable node for {} of {wanted} instances", found.len()),
        description: items.join("\n"),
    }
}

pub(super) fn rolled_back(workload: &str, taken_back: &RolledBack) -> Draft {
    let version = taken_back.version;
    Draft {
        name: "UpdateRolledBack",
        severity: Severity::Warning,
        failure: None,
        labels: BTreeMap::from([("workload".to_owned(), workload.to_owned())]),
        summary: format!("the change of {workload} to version {version} was taken back"),
        description: format!(
            "{}. The last good version runs again. \"holdfast workload history {workload}\" lists all versions.",
            taken_back.reason
        ),
    }
}

/// `most`: how old the newest snapshot may be.
pub(super) fn backup_overdue(workload: &str, index: u32, backup: &BackupStatus, most: Duration) -> Draft {
    let most = span_of(most);
    let summary = match &backup.newest {
        Some(_) => format!("the newest snapshot of {workload} is more than {most} old"),
        None => format!("{workload} has run for {most} without a snapshot of its data"),
    };
    let why =
        backup.error.as_ref().map_or(String::new(), |error| format!("The last attempt failed: {error}.\n"));
    Draft {
        name: "BackupOverdue",
        severity: Severity::Warning,
        failure: None,
        labels: BTreeMap::from([
            ("workload".to_owned(), workload.to_owned()),
            ("index".to_owned(), index.to_string()),
        ]),
        summary,
        description: format!("{why}Try it with `holdfast backup now {workload} --index {index}`."),
    }
}

pub(super) fn ledger_backup_overdue(backup: &BackupStatus, most: Duration) -> Draft {
    let why =
        backup.error.as_ref().map_or(String::new(), |error| format!("The last attempt failed: {error}.\n"));
    Draft {
        name: "LedgerBackupOverdue",
        severity: Severity::Warning,
        failure: None,
        labels: BTreeMap::new(),
        summary: format!("the cluster's ledger has had no new backup for {}", span_of(most)),
        description: format!("{why}`holdfast status` shows when another attempt has failed."),
    }
}

pub(super) fn circuit_breaker(circuit_breaker: &CircuitBreaker) -> Draft {
    Draft {
        name: "BrakeEngaged",
        severity: Severity::Critical,
        failure: None,
        labels: BTreeMap::new(),
        summary: format!(
            "nothing is moved: {} losses within a minute, and the limit for automatic moves is {}",
            circuit_breaker.losses, circuit_breaker.limit
        ),
        description: format!(
            "Dead: {}. Bring nodes back, or remove those that are gone for good (`holdfast node remove`). \
             Work is moved again once {} or fewer are dead.",
            circuit_breaker.dead.join(", "),
            circuit_breaker.limit
        ),
    }
}

/// `why`: the reason of the last failed attempt.
pub(super) fn channel(ledger: &Ledger, channel: &str, why: &str) -> Draft {
    let waiting = ledger.messages.values().filter(|message| message.channel == channel).count();
    let kind = ledger.alerting.channels.get(channel).map_or("", |channel| channel.kind.as_str());
    Draft {
        name: CHANNEL_FAILING,
        severity: Severity::Warning,
        failure: None,
        labels: BTreeMap::from([("channel".to_owned(), channel.to_owned())]),
        summary: format!("the channel {channel} ({kind}) doesn't deliver: {why}"),
        description: format!(
            "Queued messages: {waiting}. Try the channel with `holdfast alert test {channel}`. This alert \
             ends when the channel delivers a message again."
        ),
    }
}

/// `refusal`: how many recipients accepted the last message, and why the others refused it.
pub(super) fn recipients(ledger: &Ledger, channel: &str, refusal: &str) -> Draft {
    let kind = ledger.alerting.channels.get(channel).map_or("", |channel| channel.kind.as_str());
    Draft {
        name: "RecipientRefused",
        severity: Severity::Warning,
        failure: None,
        labels: BTreeMap::from([("channel".to_owned(), channel.to_owned())]),
        summary: format!("the channel {channel} ({kind}) doesn't reach all its recipients: {refusal}"),
        description: format!(
            "Correct or remove the refused recipients in the alerting file, and apply it. Try the channel \
             with `holdfast alert test {channel}`. This alert ends when all recipients accept a message, or \
             when the channel's settings change."
        ),
    }
}

/// The summary of the end of an alert.
pub(super) fn ended(ledger: &Ledger, alert: &Alert) -> String {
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
        .map_or(String::new(), |ms| format!(", {} after it was last well", seconds(ms)));
    let node = ledger.nodes.values().find(|node| node.profile.name == label("node"));
    let known = node.is_some();
    match alert.name.as_str() {
        _ if common_alerts::is_common(alert) => format!("the last of these alerts ended: {}", alert.summary),
        "NodeDead" if !known => format!("{} was removed", label("node")),
        "NodeDead" => format!("{} is back{after}", label("node")),
        "LeaseLost" | "AgentDown" if node.is_some_and(|node| node.state == NodeState::Dead) => {
            format!("{} is dead: another alert reports that", label("node"))
        }
        "LeaseLost" if !known => format!("{} was removed", label("node")),
        "LeaseLost" => format!("{} has a lease again{after}", label("node")),
        "AgentDown" if !known => format!("{} was removed", label("node")),
        "AgentDown" if node.is_some_and(|node| node.state == NodeState::Alive) => {
            format!("{}'s agent is up again", label("node"))
        }
        "AgentDown" => format!("{} has left", label("node")),
        "QuorumAtRisk" => "enough voters are online again".to_owned(),
        "QuorumLost" => "a majority of the voters has run since".to_owned(),
        "UpdateRolledBack" => format!("{} was changed again", label("workload")),
        "BackupOverdue" => format!("{} has a new snapshot, or doesn't run any more", label("workload")),
        "LedgerBackupOverdue" => "the ledger has a new backup, or isn't backed up any more".to_owned(),
        "DataLeft" => format!("{} has this data again, or it was discarded", label("workload")),
        "DataWaits" => format!("{} doesn't wait for a decision about its data any more", label("workload")),
        "Unplaceable" => format!("{} no longer lacks suitable nodes", label("workload")),
        "FenceFailed" if node.is_some_and(|node| node.off.is_some()) => {
            format!("the host of {} is off", label("node"))
        }
        "FenceFailed" if node.is_some_and(|node| node.state == NodeState::Dead) => {
            format!("{} is dead: its host is being switched off", label("node"))
        }
        "FenceFailed" if known => format!("{} is back, or its device answers as it should", label("node")),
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
            format!("{} was removed", label("node"))
        }
        "NodeSick" => format!("{} no longer reports that it is unfit for work", label("node")),
        "NodeSuspect" | "DiskFilling" | "CertificateExpiring" | "NodeTrouble" | "Unusual"
            if node.is_some_and(|node| node.state != NodeState::Alive) =>
        {
            format!("{} is declared dead or has left", label("node"))
        }
        "NodeSuspect" => format!("the leader hears {} again", label("node")),
        "DiskFilling" => format!("the disks of {} have room again", label("node")),
        "NodeTrouble" => format!("this trouble of {} is over: {}", label("node"), alert.summary),
        "Unusual" => format!("this value is usual again, or has stayed: {}", alert.summary),
        "CertificateExpiring" => format!("{} has a new certificate", label("node")),
        "Quarantined" => format!("{} is no longer quarantined", label("node")),
        CHANNEL_FAILING if ledger.alerting.channels.contains_key(label("channel")) => {
            format!("the channel {} delivers again", label("channel"))
        }
        CHANNEL_FAILING => format!("the channel {} was removed", label("channel")),
        "RecipientRefused" if ledger.alerting.channels.contains_key(label("channel")) => {
            format!("no recipient of the channel {} is known to refuse messages", label("channel"))
        }
        "RecipientRefused" => format!("the channel {} was removed", label("channel")),
        "BrakeEngaged" => "work is moved again: workloads of dead nodes start elsewhere".to_owned(),
        _ if is_wanted && failure.is_some_and(|failure| failure.recovered_at.is_some()) => {
            format!("{} serves again{after}", label("workload"))
        }
        _ => format!("{} isn't wanted any more", label("workload")),
    }
}

/// The failures that a node's failure caused.
pub(super) fn consequences(ledger: &Ledger, id: FailureId) -> impl Iterator<Item = (&FailureId, &Failure)> {
    // A cause is always the older entry.
    ledger.failures.range(id..).filter(move |(_, failure)| failure.caused_by == Some(id))
}

/// What became of the subject of a failure, such as "counter moved to n1".
fn outcome(ledger: &Ledger, failure: &Failure) -> String {
    let subject = subject_name(ledger, failure);
    let step = failure.steps.iter().rev().find(|step| step.to.is_some());
    let went = step.and_then(|step| step.to.map(|to| (step.action, ledger.node_name(to))));
    let state =
        if serving_since(ledger, failure).is_some() { FailureState::Recovered } else { failure.state };
    match (state, went) {
        (FailureState::Closed, _) => format!("{subject} isn't wanted any more"),
        (FailureState::Recovered, Some((Action::Migrate, node))) => format!("{subject} moved to {node}"),
        (FailureState::Recovered, Some((_, node))) => format!("{subject} runs again on {node}"),
        (FailureState::Recovered, None) => format!("{subject} recovered"),
        (FailureState::Unrecoverable, _) => format!("{subject} could not be recovered"),
        (FailureState::Recovering, Some((_, node))) => format!("{subject} is starting on {node}"),
        _ if waits_for_host(ledger, failure) => format!("{subject} waits for its host"),
        _ => format!("{subject} waits to be moved"),
    }
}

/// Whether the instance doesn't start elsewhere for now, since its host has its newest data or may return.
pub(super) fn waits_for_host(ledger: &Ledger, failure: &Failure) -> bool {
    let Subject::Workload(name, index) = &failure.subject else { return false };
    let Some(workload) = ledger.workloads.get(name) else { return false };
    let slot = workload.slots.get(index);
    slot.is_some_and(|slot| matches!(ledger.data_place(workload, slot), DataPlace::AfterLoss { .. }))
}

/// Since when the subject of a failure runs again, even if the failure isn't closed yet.
fn serving_since(ledger: &Ledger, failure: &Failure) -> Option<WallTime> {
    match failure.has_ended() {
        true => failure.recovered_at,
        false => ledger.failure_of(&failure.subject).and_then(|id| ledger.runs_again_since(id)),
    }
}

/// One line with the known times of a failure, counted from when its subject was last seen.
fn timeline(ledger: &Ledger, failure: &Failure) -> String {
    let after = |at: Option<WallTime>| at.map(|at| seconds(at.since_ms(failure.last_seen_at)));
    let times = [
        ("declared", after(Some(failure.declared_at))),
        ("safe to start elsewhere", after(failure.safe_at)),
        ("started", after(failure.started_at)),
        ("serving", after(serving_since(ledger, failure))),
    ];
    let times: Vec<String> = times
        .into_iter()
        .filter_map(|(what, after)| after.map(|after| format!("{what} after {after}")))
        .collect();
    format!("{}: {}.", outcome(ledger, failure), times.join(", "))
}

fn subject_name(ledger: &Ledger, failure: &Failure) -> String {
    match &failure.subject {
        Subject::Node(_) => failure.name.clone(),
        Subject::Workload(name, index) => instance_name(ledger, name, *index),
    }
}

/// The name has an index only if there may be several instances.
pub(super) fn instance_name(ledger: &Ledger, workload: &str, index: u32) -> String {
    match ledger.workloads.get(workload) {
        Some(found) if found.spec.replicas == 1 && found.spec.kind != Kind::Daemon => workload.to_owned(),
        _ => format!("{workload}/{index}"),
    }
}

pub(super) fn some(items: &[String], most: usize) -> String {
    let named = items.iter().take(most).cloned().collect::<Vec<_>>().join(", ");
    if items.len() > most { format!("{named}, and {} more", items.len() - most) } else { named }
}

/// Formats a duration. Below a minute it has hundredths of a second.
pub(super) fn seconds(ms: u64) -> String {
    if ms < 60_000 { format!("{}.{:02} s", ms / 1_000, ms % 1_000 / 10) } else { span(ms) }
}
