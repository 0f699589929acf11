//! The texts of alerts about living nodes: sick, suspected or quarantined nodes, agents that are down, full disks and
//! expiring certificates. For dead nodes and workloads see `text`.

use super::{
    rules::Draft,
    text::{MAX_NAMED, instance_name, seconds, some},
};
use crate::{
    diagnosis::{Sign, words},
    ids::NodeId,
    ledger::{AgentState, Cause, Ledger, Node, NodeState, Severity},
};
use std::collections::BTreeMap;

/// `signs`: what the node reported last.
pub(super) fn agent(ledger: &Ledger, id: NodeId, signs: &[Sign]) -> Draft {
    let name = ledger.node_name(id);
    let node = &ledger.nodes[&id];
    let is_stopped = node.agent.process.stopped;
    let is = match node.agent.state {
        _ if is_stopped => "was stopped",
        AgentState::Gone => "is gone",
        _ => "doesn't respond",
    };
    let placed: Vec<String> =
        ledger.placements_on(id).map(|(workload, index, _)| instance_name(ledger, workload, index)).collect();
    let works = if placed.is_empty() {
        "nothing is placed on it".to_owned()
    } else {
        format!("its instances keep running ({})", some(&placed, MAX_NAMED))
    };
    let timeout_ms = ledger.cluster.as_ref().map_or(0, |cluster| cluster.settings.agent_timeout_ms);
    let mut lines = vec![if is_stopped {
        format!(
            "Start the agent on {name} (`systemctl start holdfast`). Until then no instance there is started, restarted \
             or checked. Its instances are moved only if its host is lost, or with `holdfast node drain {name}`."
        )
    } else {
        format!(
            "Restart the agent on {name} (`systemctl restart holdfast`). If it stays down for {} in all, {name} \
             counts as dead, and its instances are moved.",
            seconds(timeout_ms)
        )
    }];
    lines.extend(node.agent.evidence.iter().cloned());
    let summary = format!("{name}'s agent {is}, its host answers: {works}");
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
pub(super) fn sick(ledger: &Ledger, id: NodeId, why: Option<&String>) -> Draft {
    let name = ledger.node_name(id);
    let why = why.map_or("no reason given", String::as_str);
    let mut lines = vec![format!("{name} gets no new work while it reports that.")];
    lines.extend(placed(ledger, id));
    draft(ledger, "NodeSick", id, format!("{name} reports that it is unfit for work: {why}"), lines)
}

/// The host of a node isn't off, although it should be, or couldn't be switched off if the node died.
pub(super) fn fence_failed(ledger: &Ledger, id: NodeId) -> Draft {
    let name = ledger.node_name(id);
    let node = &ledger.nodes[&id];
    let why = node.fence_failure.as_ref().map_or_else(
        || "the leader has no [fencing] for it".to_owned(),
        |failure| format!("{}: {}", failure.by, failure.error),
    );
    let waiting: Vec<String> = ledger
        .waiting_for(id)
        .into_iter()
        .map(|(workload, index)| instance_name(ledger, workload, index))
        .collect();
    let (severity, effect, advice) = if ledger.must_be_fenced(id) {
        let waits = format!("not started elsewhere until it is off: {}", some(&waiting, MAX_NAMED));
        let advice = format!("Switch the host off by hand, and then run `holdfast node confirm-off {name}`.");
        (Severity::Critical, waits, advice)
    } else {
        let advice = format!("Work of {name} doesn't wait for that. Repair the fencing before it is needed.");
        (Severity::Warning, "its lease has ended all the same".to_owned(), advice)
    };
    let (effect, advice) = match node.state {
        NodeState::Alive if !ledger.must_be_fenced(id) => {
            ("the node works".to_owned(), format!("Repair the fencing before {name} dies."))
        }
        _ => (effect, advice),
    };
    let summary = format!("the host of {name} can't be switched off ({why}): {effect}");
    Draft { severity, ..draft(ledger, "FenceFailed", id, summary, vec![advice]) }
}

/// Something is wrong with a node that still works.
pub(super) fn trouble(ledger: &Ledger, id: NodeId, sign: &Sign) -> Draft {
    let name = ledger.node_name(id);
    let mut lines = vec![words::for_node(sign.cause, &name)];
    lines.extend(placed(ledger, id));
    let summary = match sign.cause {
        Cause::Unknown => format!("{name} is in trouble: {}", sign.text),
        cause => format!("{name} {}", words::of_node(cause, &sign.text)),
    };
    let mut draft = draft(ledger, "NodeTrouble", id, summary, lines);
    draft.labels.insert("cause".to_owned(), sign.cause.word().to_owned());
    draft
}

pub(super) fn unusual(ledger: &Ledger, id: NodeId, sign: &Sign) -> Draft {
    let name = ledger.node_name(id);
    let lines = vec![format!(
        "Nothing has failed. `holdfast node recording {name}` shows its last minutes. `false_alarms_per_week` in the \
         alerting file says how often this may be raised without a reason; 0 ends it."
    )];
    let summary = format!("a value of {name} is unusual: {}", sign.text);
    let mut draft = draft(ledger, "Unusual", id, summary, lines);
    draft.severity = Severity::Info;
    draft.labels.insert("metric".to_owned(), sign.subject.clone());
    draft
}

pub(super) fn suspect(ledger: &Ledger, id: NodeId) -> Draft {
    let name = ledger.node_name(id);
    let mut lines = vec![
        "The leader doesn't hear it, but too few other nodes report the same to declare it dead. Most likely \
         some hosts reach it and others don't."
            .to_owned(),
    ];
    lines.extend(placed(ledger, id));
    let summary = format!("{name} is suspected: the leader doesn't hear it, but it isn't declared dead");
    draft(ledger, "NodeSuspect", id, summary, lines)
}

pub(super) fn quarantined(ledger: &Ledger, id: NodeId) -> Draft {
    let name = ledger.node_name(id);
    let evidence = ledger.nodes[&id].held_back.as_ref().map(|held| held.evidence.clone()).unwrap_or_default();
    let why = evidence.first().map_or_else(|| "it is unstable".to_owned(), Clone::clone);
    let mut lines = vec![format!(
        "It gets work again once it was healthy for a while, or with `holdfast node undrain {name}`."
    )];
    lines.extend(evidence);
    draft(ledger, "Quarantined", id, format!("{name} is given no work: {why}"), lines)
}

/// `used`: of the fullest disk, in per mille.
pub(super) fn disk(ledger: &Ledger, id: NodeId, used: u16) -> Draft {
    let name = ledger.node_name(id);
    let mut lines = vec![format!(
        "`df -h` on {name} shows which one, and so does its agent's log. Make room, or enlarge it."
    )];
    lines.extend(placed(ledger, id));
    draft(ledger, "DiskFilling", id, format!("a disk of {name} is {} % full", used / 10), lines)
}

/// `ends`: when it expires, in seconds since the epoch.
pub(super) fn certificate(ledger: &Ledger, id: NodeId, ends: u64) -> Draft {
    let name = ledger.node_name(id);
    let at = i64::try_from(ends).ok().and_then(|ends| jiff::Timestamp::from_second(ends).ok());
    let at = at.unwrap_or(jiff::Timestamp::MAX).strftime("%Y-%m-%d %H:%M UTC");
    let lines = vec![format!(
        "Once it has expired, new connections to and from {name}'s agent are refused, and {name} counts as \
         lost. Put a new certificate where `[tls]` in its agent.toml says, and restart the agent. Instances \
         on {name} keep running."
    )];
    draft(ledger, "CertificateExpiring", id, format!("the certificate of {name} expires on {at}"), lines)
}

/// A line that names the instances placed on a node, if there are any.
fn placed(ledger: &Ledger, id: NodeId) -> Option<String> {
    let placed: Vec<String> =
        ledger.placements_on(id).map(|(workload, index, _)| instance_name(ledger, workload, index)).collect();
    (!placed.is_empty()).then(|| format!("Placed on it: {}.", some(&placed, MAX_NAMED)))
}

fn draft(ledger: &Ledger, name: &'static str, id: NodeId, summary: String, lines: Vec<String>) -> Draft {
    Draft {
        name,
        severity: Severity::Warning,
        failure: None,
        labels: labels(&ledger.nodes[&id]),
        summary,
        description: lines.join("\n"),
    }
}

fn labels(node: &Node) -> BTreeMap<String, String> {
    let mut labels = BTreeMap::from([("node".to_owned(), node.profile.name.clone())]);
    if !node.profile.zone.is_empty() {
        labels.insert("zone".to_owned(), node.profile.zone.clone());
    }
    labels
}
