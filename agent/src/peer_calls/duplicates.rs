//! Keeps out a second process of a node, which has a copy of its data directory.

use cluster_core::{
    ids::{NodeId, SessionId},
    membership::AgentState,
};
use holdfast_node::snapshot::ClusterSnapshot;
use holdfast_peer::refused::Refused;
use std::time::Duration;

/// A node that sent a heartbeat within this time is alive, so another process that uses its identity is a copy.
const ALIVE_WITHIN: Duration = Duration::from_millis(900);

/// Fails if this agent receives heartbeats of another session of the node. The session in the ledger doesn't tell, since
/// it is that of the node's previous process until a leader has written the new one.
pub fn ensure_only_process(live: &ClusterSnapshot, node: NodeId, session: SessionId) -> Result<(), Refused> {
    let is_heard = live.silences.get(&node).is_some_and(|silence| *silence < ALIVE_WITHIN);
    match live.members.get(&node) {
        Some(member) if is_heard && member.agent == AgentState::Up && member.session != session => {
            Err(Refused::Taken(duplicate_error(node, &member.name).into()))
        }
        _ => Ok(()),
    }
}

/// The error for two live processes with one identity. It doesn't advise to empty a data directory, because that might
/// cost a voter its vote.
#[must_use]
pub fn duplicate_error(node: NodeId, name: &str) -> String {
    format!(
        "another agent runs as node {node} ({name}), so one of the two uses a copy of the other's data_dir: stop the agent \
         on the host that has the copy, and start it with a data_dir of its own; leave the original as it is"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_node::testing::TestCluster;

    #[test]
    fn another_session_is_refused_only_while_the_known_one_is_heard() {
        let (mut live, node) = (TestCluster::healthy().live, NodeId(2));
        let (known, other) = (live.members[&node].session, SessionId(77));
        live.silences.insert(node, Duration::from_millis(100));
        assert_eq!(ensure_only_process(&live, node, known), Ok(()));
        assert!(matches!(ensure_only_process(&live, node, other), Err(Refused::Taken(_))));
        live.silences.insert(node, ALIVE_WITHIN);
        assert_eq!(ensure_only_process(&live, node, other), Ok(()));
    }
}
