//! The state of consensus as this node knows it, without openraft's types. It may be out of date.
//! [`Consensus::confirm_leader`](super::Consensus::confirm_leader) confirms that this node leads.

use super::{
    log_store::LogStore,
    types::{Types, log_id, voters},
};
use cluster_core::{
    ids::{LogId, NodeId},
    lease::Groups,
};
use openraft::{BasicNode, RaftMetrics, ServerState};
use std::collections::BTreeSet;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Role {
    Leader,
    Candidate,
    Follower,
    #[default]
    Learner,
    /// Consensus has ended on this node. `Status::failure` says why.
    Stopped,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    pub role: Role,
    pub leader: Option<NodeId>,
    pub term: u64,
    /// Voters of the newest configuration in the log, with the addresses stored in it.
    pub voters: Vec<(NodeId, String)>,
    /// The same voters: one group, or two while they are being changed.
    pub groups: Groups,
    /// Nodes that receive the log and don't vote.
    pub learners: Vec<(NodeId, String)>,
    /// The log id of that configuration.
    pub voter_config: Option<LogId>,
    pub last_log: Option<LogId>,
    pub committed: Option<LogId>,
    pub applied: Option<LogId>,
    pub snapshot: Option<LogId>,
    /// The number of entries in the log, including those that the snapshot covers.
    pub log_len: u64,
    pub failure: Option<String>,
}

pub(crate) fn status(metrics: &RaftMetrics<Types>, log: &LogStore) -> Status {
    let membership = metrics.membership_config.membership();
    let voter_ids: BTreeSet<u64> = membership.voter_ids().collect();
    let named = |(id, node): (&u64, &BasicNode)| (NodeId(*id), node.addr.clone());
    let (voting, learning): (Vec<_>, Vec<_>) = membership.nodes().partition(|(id, _)| voter_ids.contains(id));
    let failure = metrics.running_state.as_ref().err().map(ToString::to_string);
    let role = match metrics.state {
        _ if failure.is_some() => Role::Stopped,
        ServerState::Leader => Role::Leader,
        ServerState::Candidate => Role::Candidate,
        ServerState::Follower => Role::Follower,
        ServerState::Learner => Role::Learner,
        ServerState::Shutdown => Role::Stopped,
    };
    Status {
        role,
        leader: metrics.current_leader.map(NodeId),
        term: metrics.current_term,
        voters: voting.into_iter().map(named).collect(),
        groups: voters(membership),
        learners: learning.into_iter().map(named).collect(),
        voter_config: metrics.membership_config.log_id().as_ref().map(log_id),
        last_log: log.last().as_ref().map(log_id),
        committed: metrics.local_committed.as_ref().map(log_id),
        applied: metrics.last_applied.as_ref().map(log_id),
        snapshot: metrics.snapshot.as_ref().map(log_id),
        log_len: log.len(),
        failure,
    }
}
