//! Changes the voters as the leader's planner decides, one step at a time. The rules are in `cluster_core::voters`.

use crate::context::LoopContext;
use cluster_core::{
    ids::{NodeId, RequestId},
    lease::VoterConfig,
    ledger::{Body, Ledger},
    text::Text,
    time::WallTime,
    voters::{RaftState, Step},
};
use holdfast_consensus::ConsensusError;
use holdfast_node::propose::transfer;
use std::{collections::BTreeSet, sync::Arc};
use tokio_util::task::AbortOnDropHandle;

/// One per term of a leader.
pub struct VoterChanges {
    context: Arc<LoopContext>,
    /// The configuration that the last step was decided by.
    config: VoterConfig,
    /// The step that is being taken.
    step: Option<AbortOnDropHandle<()>>,
}

impl VoterChanges {
    #[must_use]
    pub fn new(context: Arc<LoopContext>) -> Self {
        Self { context, config: VoterConfig::default(), step: None }
    }

    /// The state of consensus, by which the next step is decided; `None` until the last one is complete.
    pub fn raft(&mut self) -> Option<RaftState> {
        if self.step.as_ref().is_some_and(|step| !step.is_finished()) {
            return None;
        }
        let raft = raft(&self.context);
        self.config = raft.config.clone();
        Some(raft)
    }

    /// Begins the step that was decided by the last [`raft`](Self::raft).
    pub fn begin(&mut self, ledger: &Ledger, step: Step) {
        let address = match &step {
            Step::AddLearner(node) => ledger.nodes.get(node).map(|n| n.profile.address.clone()),
            _ => None,
        };
        let taken = take(self.context.clone(), self.config.clone(), step, address.unwrap_or_default());
        self.step = Some(AbortOnDropHandle::new(tokio::spawn(taken)));
    }
}

fn raft(context: &LoopContext) -> RaftState {
    let status = context.consensus.status();
    RaftState {
        me: context.me(),
        config: VoterConfig { at: status.voter_config.unwrap_or_default(), groups: status.groups.clone() },
        learners: status.learners.iter().map(|(node, _)| *node).collect(),
        replicated: context.consensus.replicated(),
        last: status.last_log.unwrap_or_default(),
    }
}

/// Takes one step. A failure is logged, and the planner decides anew.
async fn take(context: Arc<LoopContext>, config: VoterConfig, step: Step, address: String) {
    tracing::debug!(?step, "changing the voters");
    let (consensus, at) = (&context.consensus, config.at);
    let taken = match step.clone() {
        Step::Finish => consensus.finish_change(at).await,
        Step::AddLearner(node) => consensus.add_learner(at, node, address).await,
        Step::RemoveLearners(nodes) => consensus.remove_learners(at, nodes).await,
        Step::SetVoters { voters, .. } => consensus.set_voters(at, voters).await,
        Step::TransferLeader(node) => transfer(consensus, node).await,
    };
    match (taken, step) {
        (Ok(()), Step::SetVoters { voters, reason }) => record(&context, &config, &voters, reason).await,
        (Ok(()), _) | (Err(ConsensusError::VotersChanged | ConsensusError::NotLeader { .. }), _) => {}
        (Err(error), step) => tracing::warn!(%error, ?step, "the voters couldn't be changed"),
    }
}

/// Writes the change to the events of the ledger.
async fn record(context: &LoopContext, before: &VoterConfig, voters: &BTreeSet<NodeId>, reason: Text) {
    let old: BTreeSet<NodeId> = before.groups.iter().flatten().copied().collect();
    let joined: Vec<NodeId> = voters.difference(&old).copied().collect();
    let left: Vec<NodeId> = old.difference(voters).copied().collect();
    tracing::info!(?joined, ?left, reason = reason.as_str(), "the voters have changed");
    let body = Body::VotersChanged { joined, left, reason };
    let command = context.command(WallTime::default(), RequestId(rand::random()), body);
    if let Err(error) = context.consensus.propose(command).await {
        tracing::warn!(%error, "the change of the voters isn't among the events");
    }
}
