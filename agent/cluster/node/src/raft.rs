//! The interface by which the parts of an agent write to the ledger, and confirm their reads.

use cluster_core::{
    ids::{LogId, NodeId, RequestId},
    ledger::{Body, Caller, Reply},
    time::span_of,
};
use futures::future::BoxFuture;
use holdfast_peer::{read_index::LeaderReport, sender::Sender};
use std::{sync::Arc, time::Duration};

/// The state of consensus on this agent, for operators.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftView {
    /// `leader`, `follower`, `candidate`, or `observer` for an agent without a vote.
    pub role: &'static str,
    pub term: u64,
    pub last_log: u64,
    pub committed: u64,
    pub applied: u64,
    pub snapshot: u64,
    pub log_entries: u64,
    /// Nodes that get the log without a vote, with their addresses.
    pub learners: Vec<(NodeId, String)>,
    /// Whether the voters are being changed.
    pub changing: bool,
}

/// Why a command got no answer from the ledger.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Nothing was written.
    #[error("there is no leader now: {detail}; try again, and see `holdfast status`")]
    NoLeader { detail: String },
    /// The leader is known and could not be reached. The command may or may not have been written; its request id
    /// makes a repetition harmless.
    #[error("the leader {leader} at {address} can't be reached: {detail}; try again")]
    Unreachable { leader: NodeId, address: String, detail: String },
    /// Too many commands wait already; nothing was written.
    #[error("this agent already waits for {limit} commands; try again in a moment")]
    Overloaded { limit: usize },
    #[error("no answer within {}; the change may still be made", span_of(*.0))]
    Timeout(Duration),
    #[error("the agent is stopping; ask another one")]
    Stopping,
    /// Nothing was written.
    #[error(
        "this change has {size_bytes} bytes, and {limit_bytes} may be written at once; apply it in several parts, or \
         make it shorter"
    )]
    TooLarge { size_bytes: usize, limit_bytes: usize },
    /// The command won't be carried out, however often it is tried. The sentence says why, and what can be done.
    #[error("{detail}")]
    Refused { detail: String },
    /// An agent of the cluster couldn't apply the command; nothing was written.
    #[error("{detail}")]
    Unwritable { detail: String },
}

/// What came with the confirmation that this agent's ledger is current.
#[derive(Clone, Debug, Default)]
pub struct ConfirmedRead {
    /// `None` on the leader itself.
    pub report: Option<Arc<LeaderReport>>,
    /// The remaining time of a drill that is under way, if the leader says so.
    pub drill: Option<Duration>,
}

/// Why an agent can't tell whether its ledger is current.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("there is no leader now: {0}; try again, and see `holdfast status`")]
    NoLeader(String),
    #[error("the leader {leader} at {address} can't be reached: {why}; try again, or ask it directly")]
    Unreachable { leader: NodeId, address: String, why: String },
    #[error("the leader refuses this agent: {0}")]
    Refused(String),
    /// The leader must answer itself.
    #[error("the leader runs an older version of holdfast; upgrade it")]
    OlderLeader,
}

/// The author of a command, and what they asked for.
#[derive(Clone, Debug, Default)]
pub struct Actor {
    pub name: String,
    /// Set for people and programs. It puts the command into the audit trail.
    pub caller: Option<Box<Caller>>,
    /// As in [`Command`](cluster_core::ledger::Command).
    pub content: u64,
}

impl From<&Sender> for Actor {
    fn from(sender: &Sender) -> Self {
        Self { name: sender.name.to_string(), caller: sender.caller().map(Box::new), content: 0 }
    }
}

impl From<String> for Actor {
    fn from(name: String) -> Self {
        Self { name, caller: None, content: 0 }
    }
}

/// What the parts of an agent need of consensus. `propose::Proposer` implements it, and so does a stand-in for tests.
pub trait RaftHandle: Send + Sync {
    /// Writes a command through the current leader, and forwards it as needed. Returns once it is committed and applied
    /// there.
    fn propose(
        &self,
        actor: Actor,
        request: RequestId,
        body: Body,
    ) -> BoxFuture<'_, Result<(LogId, Reply), ProposeError>>;
    /// Returns once everything that was committed before this call is applied here. Works on any agent.
    fn confirm_read(&self) -> BoxFuture<'_, Result<ConfirmedRead, ReadError>>;
    fn view(&self) -> RaftView;
    fn take_snapshot(&self) -> BoxFuture<'_, Result<u64, ProposeError>>;
    /// On the leader: makes another voter the leader. Returns once it leads.
    fn transfer_leader(&self, to: NodeId) -> BoxFuture<'_, Result<(), ProposeError>>;
}
