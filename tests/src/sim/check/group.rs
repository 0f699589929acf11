//! The promises of a group: its followers start only on its host, and one failover would move all of them.
//!
//! These checks read the roles themselves, and use none of the rules that they judge.

use super::Violation;
use cluster_core::{
    database::volume::Volume,
    ids::NodeId,
    ledger::{Body, Ledger},
};
use std::collections::BTreeSet;

fn broken(what: String) -> Result<(), Violation> {
    Err(Violation { promise: "a group stays together", what })
}

/// Judges what the leader proposes, by the ledger from which it has decided.
///
/// # Errors
/// A follower is placed on a host that neither has the primary of its partner nor is about to get it.
pub fn follower_starts_with_its_group(ledger: &Ledger, body: &Body) -> Result<(), Violation> {
    let Body::Placed { workload, node, .. } = body else { return Ok(()) };
    let partner = ledger.workloads.get(workload).and_then(|follower| follower.spec.placement.with.as_ref());
    let Some(volume) = partner.and_then(|partner| Volume::of_service(ledger, partner)) else { return Ok(()) };
    if volume.copies.primary().is_some_and(|primary| primary.node == *node && !primary.steps_down) {
        return Ok(());
    }
    broken(format!("{workload} is placed on n{}, which hasn't the volume of {}", node.0, volume.service_name))
}

/// For a cluster that has recovered.
///
/// # Errors
/// The members differ in their primary or their confirming copy, or one has a copy where another one could have had it.
pub fn group_is_together(ledger: &Ledger, leader: &str) -> Result<(), Violation> {
    let copies = |name: &str| Volume::of_service(ledger, name).expect("no member is deleted").copies;
    let roles =
        |name: &str| (copies(name).primary().map(|primary| primary.node), copies(name).roles.confirming);
    let hosts = |name: &str| copies(name).nodes().collect::<BTreeSet<NodeId>>();
    let followers =
        ledger.workloads.values().filter(|one| one.spec.placement.with.as_deref() == Some(leader));
    for name in followers.map(|follower| follower.spec.name.as_str()) {
        if roles(name) != roles(leader) {
            return broken(format!(
                "{name} has the roles {:?}, and {leader} {:?}",
                roles(name),
                roles(leader)
            ));
        }
        if !hosts(name).is_subset(&hosts(leader)) && !hosts(name).is_superset(&hosts(leader)) {
            return broken(format!(
                "{name} has copies on {:?}, and {leader} on {:?}",
                hosts(name),
                hosts(leader)
            ));
        }
    }
    Ok(())
}
