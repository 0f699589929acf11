//! Changes the voters of a running cluster. A node first gets the log without a vote, as a *learner*. Voters are changed
//! by joint consensus, in two entries: in between, a decision needs a majority of the old voters and one of the new.
//! Former voters stay learners, so that they learn that they have no vote any more.
//!
//! All methods work only on the leader. Which nodes vote, and when that changes, is decided elsewhere.

use super::{
    Consensus, Role, Status,
    error::ConsensusError,
    receive::stopped,
    types::{Types, log_id},
};
use cluster_core::ids::{LogId, NodeId};
use openraft::{
    BasicNode, ChangeMembers,
    async_runtime::watch::WatchReceiver,
    errors::{ClientWriteError, RaftError},
    raft::Precondition,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// A change of the voters needs two entries on a majority of the old and of the new voters.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

type Change = ChangeMembers<u64, BasicNode>;

impl Consensus {
    /// Sends the log to this node from now on, without giving it a vote.
    pub async fn add_learner(
        &self,
        expected: LogId,
        node: NodeId,
        address: String,
    ) -> Result<(), ConsensusError> {
        let nodes = BTreeMap::from([(node.0, BasicNode::new(address))]);
        self.change(expected, Change::AddNodes(nodes)).await
    }

    /// Ends the replication to nodes without a vote.
    pub async fn remove_learners(
        &self,
        expected: LogId,
        nodes: BTreeSet<NodeId>,
    ) -> Result<(), ConsensusError> {
        self.change(expected, Change::RemoveNodes(ids(nodes))).await
    }

    /// Makes these nodes the voters. Each of them must vote or be a learner already. Returns once both steps are
    /// committed.
    pub async fn set_voters(&self, expected: LogId, voters: BTreeSet<NodeId>) -> Result<(), ConsensusError> {
        self.change(expected, Change::ReplaceAllVoters(ids(voters))).await
    }

    /// Takes the second step of a change that another leader began.
    pub async fn finish_change(&self, expected: LogId) -> Result<(), ConsensusError> {
        self.change(expected, Change::AddVoterIds(BTreeSet::new())).await
    }

    /// The last entry that each other node has on its disk, as far as this leader knows.
    #[must_use]
    pub fn replicated(&self) -> BTreeMap<NodeId, LogId> {
        let Some(running) = self.inner.core.get() else { return BTreeMap::new() };
        let metrics = running.raft.metrics();
        let metrics = metrics.borrow_watched();
        let nodes = metrics.replication.iter().flatten();
        nodes.filter_map(|(node, at)| Some((NodeId(*node), log_id(at.as_ref()?)))).collect()
    }

    /// Hands the leadership to another voter. Returns once it was asked to campaign.
    pub async fn transfer_leader(&self, to: NodeId) -> Result<(), ConsensusError> {
        self.raft()?.trigger().transfer_leader(to.0).await.map_err(|fatal| stopped(&fatal))
    }

    /// Proposes a change, unless the newest configuration of voters isn't `expected` any more. Returns once
    /// `status` shows the change.
    async fn change(&self, expected: LogId, change: Change) -> Result<(), ConsensusError> {
        let changed = tokio::time::timeout(CHANGE_TIMEOUT, self.change_after_previous(expected, change));
        changed.await.unwrap_or(Err(ConsensusError::NoQuorum(CHANGE_TIMEOUT)))
    }

    async fn change_after_previous(&self, expected: LogId, change: Change) -> Result<(), ConsensusError> {
        let raft = self.raft()?.clone();
        self.wait_while_leading(may_change_voters).await;
        let newest = *raft.metrics().borrow_watched().membership_config.log_id();
        if newest.as_ref().map(log_id) != Some(expected) {
            return Err(ConsensusError::VotersChanged);
        }
        let precondition = Precondition::LastMembershipLogId { last_membership_log_id: newest };
        // A task, so that the second step follows the first even if the caller stops waiting.
        let changed = self
            .inner
            .tasks
            .spawn(async move { raft.change_membership_if(change, true, [precondition]).await });
        let written = changed.await.map_err(|panicked| stopped(&panicked))?.map_err(change_error)?;
        // The caller decides its next step by the status, which is published after the answer.
        let config = log_id(&written.log_id);
        self.wait_while_leading(|status| status.voter_config >= Some(config)).await;
        Ok(())
    }

    /// Waits until the condition holds, this node stops leading, or consensus stops.
    async fn wait_while_leading(&self, condition: impl Fn(&Status) -> bool) {
        let mut statuses = self.watch();
        _ = statuses.wait_for(|status| status.role != Role::Leader || condition(status)).await;
    }
}

/// Raft permits one uncommitted configuration, and a new leader may have inherited one. It also permits no change before
/// the leader has committed an entry of its own term.
fn may_change_voters(status: &Status) -> bool {
    status.committed >= status.voter_config && status.committed.is_some_and(|entry| entry.term == status.term)
}

fn ids(nodes: BTreeSet<NodeId>) -> BTreeSet<u64> {
    nodes.into_iter().map(|node| node.0).collect()
}

fn change_error(error: RaftError<Types, ClientWriteError<Types>>) -> ConsensusError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(to)) => {
            ConsensusError::NotLeader { leader: super::forward(to) }
        }
        RaftError::APIError(ClientWriteError::PreconditionFailed(_)) => ConsensusError::VotersChanged,
        RaftError::APIError(refused) => ConsensusError::Voters(refused.to_string()),
        RaftError::Fatal(fatal) => stopped(&fatal),
    }
}
