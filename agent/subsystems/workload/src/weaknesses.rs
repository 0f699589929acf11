//! What a node publishes about the weaknesses of its host, and which work it refuses because of them.

use cluster_core::{
    ids::NodeId,
    ledger::{Ledger, NodeState, Role, VOLUME_ABILITY},
    recovery::placement::LEASE_ABILITY,
    text::{Text, catalogue::abilities},
};
use holdfast_guard::host::Host;
use holdfast_node::LocalNode;
use std::{collections::BTreeMap, net::SocketAddr};

/// Entries for `NodeProfile::lacks`.
pub fn lacks(host: &Host, local: &LocalNode) -> BTreeMap<String, Text> {
    let refusal =
        refuses_leases(host, local).then(|| (LEASE_ABILITY.to_owned(), abilities::LEASE_NOT_ENFORCED.text()));
    // The other requirements of volumes are checked only once the cluster has a volume. This one must be known before
    // the first copy is placed, because that copy would start without an error.
    let private_mounts = holdfast_volume::check_shared_mounts()
        .err()
        .map(|why| (VOLUME_ABILITY.to_owned(), why.to_string().into()));
    let weaknesses = host.weaknesses().into_iter().map(|(weakness, text)| (weakness.key(), text));
    weaknesses.chain(refusal).chain(private_mounts).collect()
}

/// The timer of a lease kills the guard. Only a PID namespace makes all processes of the instance die with it.
pub fn refuses_leases(host: &Host, local: &LocalNode) -> bool {
    host.lacks_pid_namespaces()
        && !is_loopback(&local.identity.address.get())
        && !local.read(|ledger| is_only_member(ledger, local.identity.node))
}

/// A cluster on loopback is a trial on one machine, such as the demo.
fn is_loopback(address: &str) -> bool {
    address.starts_with("localhost:")
        || address.parse().is_ok_and(|address: SocketAddr| address.ip().is_loopback())
}

/// Whether it is known that no other node could start a second instance.
fn is_only_member(ledger: &Ledger, me: NodeId) -> bool {
    let members = ledger
        .nodes
        .iter()
        .filter(|(_, node)| node.state != NodeState::Left && node.profile.role == Role::Member);
    members.map(|(id, _)| *id).eq([me])
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_node::testing::TestCluster;

    #[test]
    fn only_a_cluster_on_one_machine_needs_no_namespaces() {
        assert_eq!(["127.0.0.1:7400", "[::1]:7400", "10.0.0.1:7400"].map(is_loopback), [true, true, false]);
        assert!(!is_only_member(&Ledger::default(), NodeId(1)), "unknown");
        let mut ledger = TestCluster::founded().ledger;
        for (others, is_alone) in
            [(NodeState::Alive, false), (NodeState::Dead, false), (NodeState::Left, true)]
        {
            ledger.nodes.values_mut().skip(1).for_each(|node| node.state = others);
            assert_eq!(is_only_member(&ledger, NodeId(1)), is_alone, "{others:?}");
        }
    }
}
