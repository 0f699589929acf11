//! The texts of the built-in alerts. People read them in a hurry, so names, places and durations come first, then the
//! evidence.
//!
//! Not here: when alerts fire (`rules`), the wordings (`crate::text::catalogue`),
//! and the layout of messages (the agent).

pub(super) mod data;
pub(super) mod ends;
mod impact;
pub(super) mod jobs;
pub(super) mod nodes;
pub(super) mod services;

pub(super) use impact::service_state;

use super::rules::Draft;
use crate::{
    ids::{FailureId, NodeId},
    ledger::{
        Action, BackupStatus, CHANNEL_FAILING, Cause, DataPlace, Failure, FailureState, Kind, Ledger,
        RolledBack, Severity, Slot, Subject, Workload,
    },
    limits::is_evidence_full,
    recovery::{Unplaceable, circuit_breaker::CircuitBreaker},
    text::{
        Template, Text, ToText,
        catalogue::{
            alerts,
            general::{self, CLAUSES, NAMES},
            secrets,
        },
        repeats::fold_lines,
    },
    time::WallTime,
};
use core::time::Duration;
use impact::Impact;
use std::collections::BTreeMap;

/// Instances that a summary names; the rest are counted. The description has more.
const MAX_NAMED: usize = 4;
const MAX_DESCRIBED: usize = 40;

pub(super) fn node(
    ledger: &Ledger,
    rule: &'static str,
    node: NodeId,
    id: FailureId,
    failure: &Failure,
) -> Draft {
    let lost: Vec<&Failure> = consequences(ledger, id).map(|(_, failure)| failure).collect();
    let impact = Impact::of(ledger, node, id, failure);
    let summary = impact.summary(rule, &failure.name);
    let mut lines = vec![
        alerts::LAST_SEEN
            .with(&[&failure.name, &seconds(failure.declared_at.since_ms(failure.last_seen_at))]),
    ];
    lines.extend(lost.iter().take(MAX_DESCRIBED).map(|lost| timeline(ledger, lost)));
    lines.extend(sentences(&failure.evidence));
    let mut labels = BTreeMap::from([("node".to_owned(), failure.name.clone())]);
    if let Some(node) = ledger.nodes.get(&node).filter(|node| !node.profile.zone.is_empty()) {
        labels.insert("zone".to_owned(), node.profile.zone.clone());
    }
    add_cause(failure, &mut labels, &mut lines);
    let cause = cause(failure).map(|cause| alerts::PROBABLE_CAUSE.with(&[&failure.name, cause]));
    let lines = impact.advice.into_iter().take(MAX_DESCRIBED).chain(cause).chain(lines).collect();
    Draft {
        name: rule,
        severity: if rule == "LeaseLost" { Severity::Warning } else { Severity::Critical },
        failure: Some(id),
        labels,
        summary,
        description: lines,
    }
}

/// The cause, as soon as it is known.
fn cause(failure: &Failure) -> Option<&Text> {
    let known = failure.diagnosis.as_ref().filter(|diagnosis| diagnosis.cause != Cause::Unknown);
    known.map(|diagnosis| &diagnosis.summary)
}

/// What else the diagnosis says: a label for routes, and what to do.
pub(super) fn add_cause(failure: &Failure, labels: &mut BTreeMap<String, String>, lines: &mut Vec<Text>) {
    let Some(diagnosis) = &failure.diagnosis else { return };
    labels.insert("cause".to_owned(), diagnosis.cause.word().to_owned());
    if !diagnosis.recommended.is_empty() {
        lines.insert(0, diagnosis.recommended.clone());
    }
}

/// What the loss of one more voter would mean.
pub(super) fn risk(voters: usize, away: &[NodeId]) -> Text {
    alerts::QUORUM_AT_RISK.with(&[&(voters - away.len()), &voters])
}

pub(super) fn quorum(ledger: &Ledger, voters: usize, away: &[NodeId]) -> Draft {
    let (known, removed): (Vec<NodeId>, Vec<NodeId>) =
        away.iter().partition(|id| ledger.nodes.contains_key(*id));
    let mut lines = Vec::new();
    if !known.is_empty() {
        let names: Vec<String> = known.iter().map(|id| ledger.node_name(*id)).collect();
        lines.push(alerts::VOTERS_AWAY.with(&[&Text::names(&names)]));
    }
    if !removed.is_empty() {
        lines.push(alerts::VOTERS_REMOVED.with(&[&removed.len()]));
    }
    Draft {
        name: "QuorumAtRisk",
        severity: Severity::Warning,
        failure: None,
        labels: BTreeMap::new(),
        summary: risk(voters, away),
        description: lines,
    }
}

/// `names`: the workloads that stopped while there was no majority. `lasted_ms`: the longest stop.
pub(super) fn outage(mut names: Vec<String>, lasted_ms: u64) -> Draft {
    names.sort();
    names.dedup();
    Draft {
        name: "QuorumLost",
        severity: Severity::Critical,
        failure: None,
        labels: BTreeMap::new(),
        summary: alerts::QUORUM_WAS_LOST.with(&[&first_names(&names), &Text::duration(lasted_ms)]),
        description: vec![alerts::STOPPED_INSTANCES.with(&[&first_names(&names)])],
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
    let at = node.as_ref().map(|node| general::ON_NODE.with(&[node])).unwrap_or_default();
    let summary = match (rule, failure.state) {
        ("CrashLoop", FailureState::Unrecoverable) => &alerts::GIVEN_UP,
        ("CrashLoop", _) => &alerts::CRASH_LOOP,
        _ => &alerts::WORKLOAD_DOWN,
    };
    let mut summary = summary.with(&[&subject, &at]);
    // `WorkloadDown` about the only instance says already that the service is down.
    if let Some(service) =
        ledger.workloads.get(workload).filter(|found| rule == "CrashLoop" || found.desired() > 1)
    {
        summary = general::STATEMENTS.join(&[summary, service_state(service)]);
    }
    // The cause comes last: it may be long, and telephones cut the line.
    if let Some(cause) = cause(failure) {
        summary = general::REMARK.with(&[&summary, cause]);
    }
    let mut lines = if rule == "CrashLoop" {
        // This text isn't updated later, so it only says what happens in general.
        vec![alerts::CRASH_LOOP_ADVICE.with(&[&workload, &id])]
    } else {
        vec![timeline(ledger, failure)]
    };
    lines.extend(sentences(&failure.evidence));
    let mut labels = BTreeMap::from([
        ("workload".to_owned(), workload.to_owned()),
        ("index".to_owned(), index.to_string()),
    ]);
    labels.extend(node.map(|node| ("node".to_owned(), node)));
    add_cause(failure, &mut labels, &mut lines);
    Draft { name: rule, severity: Severity::Critical, failure: Some(id), labels, summary, description: lines }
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
    let items: Vec<Text> = found
        .iter()
        .take(MAX_DESCRIBED)
        .map(|slot| general::DETAIL.with(&[&instance_name(ledger, workload, slot.index), &slot.why]))
        .collect();
    Draft {
        name: "Unplaceable",
        severity: Severity::Critical,
        failure: None,
        labels: BTreeMap::from([("workload".to_owned(), workload.to_owned())]),
        summary: alerts::UNPLACEABLE.with(&[&workload, &found.len(), &wanted]),
        description: items,
    }
}

pub(super) fn rolled_back(changed: &Workload, taken_back: &RolledBack) -> Draft {
    let workload = changed.spec.name.as_str();
    let mut summary = alerts::ROLLED_BACK.with(&[&workload, &taken_back.version]);
    if changed.spec.is_service() && !changed.stopped {
        summary = general::STATEMENTS.join(&[summary, service_state(changed)]);
    }
    Draft {
        name: "UpdateRolledBack",
        severity: Severity::Warning,
        failure: None,
        labels: BTreeMap::from([("workload".to_owned(), workload.to_owned())]),
        summary,
        description: vec![alerts::ROLLED_BACK_DETAILS.with(&[&taken_back.reason, &workload])],
    }
}

pub(super) fn refused_secrets(workload: &str, refusal: Text) -> Draft {
    Draft {
        name: "UpdateRolledBack",
        severity: Severity::Warning,
        failure: None,
        labels: BTreeMap::from([("workload".to_owned(), workload.to_owned())]),
        summary: secrets::REFUSED_SUMMARY.with(&[&workload]),
        description: vec![secrets::REFUSED_ADVICE.with(&[&refusal])],
    }
}

/// `most`: how old the newest snapshot may be.
pub(super) fn backup_overdue(workload: &str, index: u32, backup: &BackupStatus, most: Duration) -> Draft {
    let summary = match &backup.newest {
        Some(_) => alerts::SNAPSHOT_OLD.with(&[&workload, &most]),
        None => alerts::NO_SNAPSHOT.with(&[&workload, &most]),
    };
    Draft {
        name: "BackupOverdue",
        severity: Severity::Warning,
        failure: None,
        labels: BTreeMap::from([
            ("workload".to_owned(), workload.to_owned()),
            ("index".to_owned(), index.to_string()),
        ]),
        summary,
        description: with_last_error(backup, alerts::TRY_BACKUP.with(&[&workload, &index])),
    }
}

pub(super) fn ledger_backup_overdue(backup: &BackupStatus, most: Duration) -> Draft {
    Draft {
        name: "LedgerBackupOverdue",
        severity: Severity::Warning,
        failure: None,
        labels: BTreeMap::new(),
        summary: alerts::LEDGER_BACKUP_OLD.with(&[&most]),
        description: with_last_error(backup, alerts::LEDGER_BACKUP_ADVICE.text()),
    }
}

/// Why the last backup failed, if it did, and then the advice.
fn with_last_error(backup: &BackupStatus, advice: Text) -> Vec<Text> {
    let error = backup.error.as_ref().map(|error| alerts::LAST_ATTEMPT.with(&[&error]));
    error.into_iter().chain([advice]).collect()
}

pub(super) fn circuit_breaker(circuit_breaker: &CircuitBreaker) -> Draft {
    Draft {
        name: "BrakeEngaged",
        severity: Severity::Critical,
        failure: None,
        labels: BTreeMap::new(),
        summary: alerts::BRAKE_ENGAGED.with(&[&circuit_breaker.losses, &circuit_breaker.limit]),
        description: vec![
            alerts::BRAKE_ADVICE.with(&[&Text::names(&circuit_breaker.dead), &circuit_breaker.limit]),
        ],
    }
}

/// `why`: the reason of the last failed attempt.
pub(super) fn channel(ledger: &Ledger, channel: &str, why: &Text) -> Draft {
    let waiting = ledger.messages.values().filter(|message| message.channel == channel).count();
    let kind = ledger.alerting.channels.get(channel).map_or("", |channel| channel.kind.as_str());
    Draft {
        name: CHANNEL_FAILING,
        severity: Severity::Warning,
        failure: None,
        labels: BTreeMap::from([("channel".to_owned(), channel.to_owned())]),
        summary: alerts::CHANNEL_FAILS.with(&[&channel, &kind, &why]),
        description: vec![alerts::CHANNEL_ADVICE.with(&[&waiting, &channel])],
    }
}

/// `refusal`: how many recipients accepted the last message, and why the others refused it.
pub(super) fn recipients(ledger: &Ledger, channel: &str, refusal: &Text) -> Draft {
    let kind = ledger.alerting.channels.get(channel).map_or("", |channel| channel.kind.as_str());
    Draft {
        name: "RecipientRefused",
        severity: Severity::Warning,
        failure: None,
        labels: BTreeMap::from([("channel".to_owned(), channel.to_owned())]),
        summary: alerts::RECIPIENT_REFUSED.with(&[&channel, &kind, &refusal]),
        description: vec![alerts::RECIPIENT_ADVICE.with(&[&channel])],
    }
}

/// The failures that a node's failure caused.
pub(super) fn consequences(ledger: &Ledger, id: FailureId) -> impl Iterator<Item = (&FailureId, &Failure)> {
    // A cause is always the older entry.
    ledger.failures.range(id..).filter(move |(_, failure)| failure.caused_by == Some(id))
}

/// What became of the subject of a failure, such as "counter moved to n1".
fn outcome(ledger: &Ledger, failure: &Failure) -> Text {
    let subject = subject_name(ledger, failure);
    let step = failure.steps.iter().rev().find(|step| step.to.is_some());
    let went = step.and_then(|step| step.to.map(|to| (step.action, ledger.node_name(to))));
    let state =
        if serving_since(ledger, failure).is_some() { FailureState::Recovered } else { failure.state };
    match (state, went) {
        (FailureState::Closed, _) => alerts::NOT_WANTED.with(&[&subject]),
        (FailureState::Recovered, Some((Action::Migrate, node))) => alerts::MOVED.with(&[&subject, &node]),
        (FailureState::Recovered, Some((_, node))) => alerts::RUNS_AGAIN.with(&[&subject, &node]),
        (FailureState::Recovered, None) => alerts::RECOVERED.with(&[&subject]),
        (FailureState::Unrecoverable, _) => alerts::NOT_RECOVERED.with(&[&subject]),
        (FailureState::Recovering, Some((_, node))) => alerts::STARTING.with(&[&subject, &node]),
        _ if waits_for_host(ledger, failure) => alerts::WAITS_FOR_HOST.with(&[&subject]),
        _ => alerts::WAITS_FOR_MOVE.with(&[&subject]),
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
fn timeline(ledger: &Ledger, failure: &Failure) -> Text {
    let after = |at: Option<WallTime>| at.map(|at| seconds(at.since_ms(failure.last_seen_at)));
    let times = [
        (&alerts::DECLARED_AFTER, after(Some(failure.declared_at))),
        (&alerts::SAFE_AFTER, after(failure.safe_at)),
        (&alerts::STARTED_AFTER, after(failure.started_at)),
        (&alerts::SERVING_AFTER, after(serving_since(ledger, failure))),
    ];
    let times: Vec<Text> =
        times.into_iter().filter_map(|(what, after)| after.map(|after| what.with(&[&after]))).collect();
    alerts::TIMELINE.with(&[&outcome(ledger, failure), &CLAUSES.join(&times)])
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

/// Lists the first items, and counts the others.
fn first_items(separator: &Template<0>, items: &[impl ToText]) -> Text {
    let named = separator.join(&items[..items.len().min(MAX_NAMED)]);
    if items.len() > MAX_NAMED {
        general::AND_MORE.with(&[&named, &(items.len() - MAX_NAMED)])
    } else {
        named
    }
}

/// Lists the first names, and counts the others.
pub(super) fn first_names(names: &[String]) -> Text {
    first_items(&NAMES, names)
}

/// Lines of evidence. A line that is repeated is told once.
pub(super) fn sentences(lines: &[Text]) -> impl Iterator<Item = Text> {
    let repeated = if is_evidence_full(lines) { &general::REPEATED_OR_MORE } else { &general::REPEATED };
    fold_lines(lines).into_iter().map(move |line| match (line.last.clone(), line.count) {
        (text, 1) => text,
        (text, count) => repeated.with(&[&text, &count]),
    })
}

/// Formats a duration. Below a minute it has hundredths of a second.
pub(super) fn seconds(ms: u64) -> Text {
    if ms >= 60_000 {
        return Text::duration(ms);
    }
    general::SECONDS.with(&[&format!("{}.{:02}", ms / 1_000, ms % 1_000 / 10)])
}
