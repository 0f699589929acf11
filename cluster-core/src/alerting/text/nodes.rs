//! The texts of alerts about living nodes: sick, suspected or quarantined nodes, agents that are down, full disks and
//! expiring certificates. For dead nodes and workloads see `text`.

use super::{first_names, instance_name, seconds, sentences};
use crate::{
    alerting::rules::Draft,
    diagnosis::{Sign, words},
    ids::NodeId,
    ledger::{AgentState, Cause, Ledger, Node, NodeState, Severity},
    text::{
        Text,
        catalogue::{alerts, general},
    },
};
use std::collections::BTreeMap;

/// `signs`: what the node reported last.
pub(in crate::alerting) fn agent(ledger: &Ledger, id: NodeId, signs: &[Sign]) -> Draft {
    let name = ledger.node_name(id);
    let node = &ledger.nodes[&id];
    let is_stopped = node.agent.process.stopped;
    let summary = match node.agent.state {
        _ if is_stopped => &alerts::AGENT_STOPPED,
        AgentState::Gone => &alerts::AGENT_GONE,
        _ => &alerts::AGENT_STALLED,
    };
    let placed: Vec<String> =
        ledger.placements_on(id).map(|(workload, index, _)| instance_name(ledger, workload, index)).collect();
    let works = if placed.is_empty() {
        alerts::NOTHING_PLACED.text()
    } else {
        alerts::KEEP_RUNNING.with(&[&first_names(&placed)])
    };
    let timeout_ms = ledger.cluster.as_ref().map_or(0, |cluster| cluster.settings.agent_timeout_ms);
    let mut lines = vec![if is_stopped {
        alerts::START_AGENT.with(&[&name])
    } else {
        alerts::RESTART_AGENT.with(&[&name, &seconds(timeout_ms)])
    }];
    lines.extend(sentences(&node.agent.evidence));
    let summary = summary.with(&[&name, &works]);
    let mut draft = draft(ledger, "AgentDown", id, summary, lines);
    // An agent that is only late may lack processor time, or wait for a disk.
    let trouble =
        signs.iter().find(|sign| sign.is_present_trouble()).map_or(Cause::Unknown, |sign| sign.cause);
    let cause = match node.agent.state {
        _ if is_stopped => Cause::Planned,
        AgentState::Gone => Cause::AgentCrashed,
        _ => trouble,
    };
    draft.labels.insert("cause".to_owned(), cause.word().to_owned());
    draft
}

/// `why`: the reason that the node reports.
pub(in crate::alerting) fn sick(ledger: &Ledger, id: NodeId, why: Option<&Text>) -> Draft {
    let name = ledger.node_name(id);
    let why = why.map_or_else(|| alerts::NO_REASON.text(), Text::clone);
    let mut lines = vec![alerts::NO_NEW_WORK.with(&[&name])];
    lines.extend(placed(ledger, id));
    draft(ledger, "NodeSick", id, alerts::NODE_SICK.with(&[&name, &why]), lines)
}

/// The host of a node isn't off, although it should be, or couldn't be switched off if the node died.
pub(in crate::alerting) fn fence_failed(ledger: &Ledger, id: NodeId) -> Draft {
    let name = ledger.node_name(id);
    let node = &ledger.nodes[&id];
    let why = node.fence_failure.as_ref().map_or_else(
        || alerts::NO_FENCING.text(),
        |failure| general::DETAIL.with(&[&failure.by, &failure.error]),
    );
    let waiting: Vec<String> = ledger
        .waiting_for(id)
        .into_iter()
        .map(|(workload, index)| instance_name(ledger, workload, index))
        .collect();
    let (severity, effect, advice) = if ledger.must_be_fenced(id) {
        let waits = alerts::WAIT_FOR_FENCE.with(&[&first_names(&waiting)]);
        let advice = alerts::SWITCH_OFF.with(&[&name]);
        (Severity::Critical, waits, advice)
    } else {
        let advice = alerts::REPAIR_FENCING.with(&[&name]);
        (Severity::Warning, alerts::LEASE_ENDED.text(), advice)
    };
    let (effect, advice) = match node.state {
        NodeState::Alive if !ledger.must_be_fenced(id) => {
            (alerts::NODE_WORKS.text(), alerts::REPAIR_FENCING_EARLY.with(&[&name]))
        }
        _ => (effect, advice),
    };
    let summary = alerts::FENCE_FAILED.with(&[&name, &why, &effect]);
    Draft { severity, ..draft(ledger, "FenceFailed", id, summary, vec![advice]) }
}

/// Something is wrong with a node that still works.
pub(in crate::alerting) fn trouble(ledger: &Ledger, id: NodeId, sign: &Sign) -> Draft {
    let name = ledger.node_name(id);
    let mut lines = vec![words::for_node(sign.cause, &name)];
    lines.extend(placed(ledger, id));
    let problem = match sign.cause {
        Cause::Unknown => alerts::HAS_PROBLEM.with(&[&sign.text]),
        cause => words::of_node(cause, &sign.text),
    };
    let summary = match placed_names(ledger, id) {
        _ if sign.cause == Cause::Partitioned => alerts::LINK_EVENT.with(&[&name, &sign.text]),
        Some(instances) => alerts::STILL_RUNS.with(&[&name, &instances, &problem]),
        None => alerts::RUNS_NOTHING.with(&[&name, &problem]),
    };
    let mut draft = draft(ledger, "NodeTrouble", id, summary, lines);
    draft.labels.insert("cause".to_owned(), sign.cause.word().to_owned());
    draft
}

pub(in crate::alerting) fn unusual(ledger: &Ledger, id: NodeId, sign: &Sign) -> Draft {
    let name = ledger.node_name(id);
    let lines = vec![alerts::UNUSUAL_ADVICE.with(&[&name])];
    let summary = alerts::UNUSUAL.with(&[&name, &sign.text]);
    let mut draft = draft(ledger, "Unusual", id, summary, lines);
    draft.severity = Severity::Info;
    draft.labels.insert("metric".to_owned(), sign.subject.clone());
    draft
}

pub(in crate::alerting) fn suspect(ledger: &Ledger, id: NodeId) -> Draft {
    let name = ledger.node_name(id);
    let mut lines = vec![alerts::SUSPECT_DETAILS.text()];
    lines.extend(placed(ledger, id));
    let summary = alerts::NODE_SUSPECT.with(&[&name]);
    draft(ledger, "NodeSuspect", id, summary, lines)
}

pub(in crate::alerting) fn quarantined(ledger: &Ledger, id: NodeId) -> Draft {
    let name = ledger.node_name(id);
    let evidence = ledger.nodes[&id].held_back.as_ref().map(|held| held.evidence.clone()).unwrap_or_default();
    let why = evidence.first().map_or_else(|| alerts::UNSTABLE.text(), Text::clone);
    let mut lines = vec![alerts::QUARANTINE_ADVICE.with(&[&name])];
    lines.extend(sentences(&evidence));
    draft(ledger, "Quarantined", id, alerts::QUARANTINED.with(&[&name, &why]), lines)
}

/// `used`: of the fullest disk, in per mille.
pub(in crate::alerting) fn disk(ledger: &Ledger, id: NodeId, used: u16) -> Draft {
    let name = ledger.node_name(id);
    let mut lines = vec![alerts::DISK_ADVICE.with(&[&name])];
    lines.extend(placed(ledger, id));
    draft(ledger, "DiskFilling", id, alerts::DISK_FILLING.with(&[&name, &(used / 10)]), lines)
}

/// `ends`: when it expires, in seconds since the epoch.
pub(in crate::alerting) fn certificate(ledger: &Ledger, id: NodeId, ends: u64) -> Draft {
    let name = ledger.node_name(id);
    let at = i64::try_from(ends).ok().and_then(|ends| jiff::Timestamp::from_second(ends).ok());
    let at = at.unwrap_or(jiff::Timestamp::MAX).strftime("%Y-%m-%d %H:%M UTC").to_string();
    let lines = vec![alerts::CERTIFICATE_ADVICE.with(&[&name])];
    draft(ledger, "CertificateExpiring", id, alerts::CERTIFICATE_EXPIRES.with(&[&name, &at]), lines)
}

/// A line that names the instances placed on a node, if there are any.
fn placed(ledger: &Ledger, id: NodeId) -> Option<Text> {
    placed_names(ledger, id).map(|names| alerts::PLACED.with(&[&names]))
}

fn placed_names(ledger: &Ledger, id: NodeId) -> Option<Text> {
    let placed: Vec<String> =
        ledger.placements_on(id).map(|(workload, index, _)| instance_name(ledger, workload, index)).collect();
    (!placed.is_empty()).then(|| first_names(&placed))
}

fn draft(ledger: &Ledger, name: &'static str, id: NodeId, summary: Text, lines: Vec<Text>) -> Draft {
    Draft {
        name,
        severity: Severity::Warning,
        failure: None,
        labels: labels(&ledger.nodes[&id]),
        summary,
        description: lines,
    }
}

fn labels(node: &Node) -> BTreeMap<String, String> {
    let mut labels = BTreeMap::from([("node".to_owned(), node.profile.name.clone())]);
    if !node.profile.zone.is_empty() {
        labels.insert("zone".to_owned(), node.profile.zone.clone());
    }
    labels
}
