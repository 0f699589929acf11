//! The earlier alerts about a node that has died. A death resolves no problem, so they keep firing, muted, and are
//! resolved together with `NodeDead`.

use super::rules::is_built_in;
use crate::ledger::{Alert, Ledger, NodeState};
use std::collections::BTreeSet;

/// The alerts whose conditions are only evaluated for living nodes.
const OF_LIVING_NODES: [&str; 8] = [
    "LeaseLost",
    "AgentDown",
    "NodeSick",
    "NodeSuspect",
    "NodeTrouble",
    "Unusual",
    "DiskFilling",
    "CertificateExpiring",
];

/// The keys of these alerts.
pub fn earlier_alerts(ledger: &Ledger) -> BTreeSet<&str> {
    let firing = || ledger.alerts.values().filter(|alert| alert.ends_at.is_none() && is_built_in(alert));
    let candidates: Vec<&Alert> = firing().filter(|alert| is_about_living_node(alert)).collect();
    if candidates.is_empty() {
        return BTreeSet::new();
    }
    let dead = ledger.nodes.values().filter(|node| node.state == NodeState::Dead);
    let mut names: BTreeSet<&String> = dead.map(|node| &node.profile.name).collect();
    // A node that returns is alive a moment before its failure ends.
    let is_open = |alert: &Alert| {
        alert.failure.and_then(|id| ledger.failures.get(&id)).is_some_and(|failure| failure.is_open())
    };
    let reported = firing().filter(|alert| alert.name == "NodeDead" && is_open(alert));
    names.extend(reported.filter_map(|alert| alert.labels.get("node")));

    let has_died = |alert: &&Alert| alert.labels.get("node").is_some_and(|node| names.contains(node));
    candidates.into_iter().filter(has_died).map(|alert| alert.dedup_key.as_str()).collect()
}

fn is_about_living_node(alert: &Alert) -> bool {
    let is_device_test = alert.name == "FenceFailed" && alert.dedup_key.ends_with("/device");
    is_device_test || OF_LIVING_NODES.contains(&alert.name.as_str())
}
