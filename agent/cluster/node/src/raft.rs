//! The interface by which the parts of an agent write to the ledger, and confirm their reads.

use cluster_core::{
    ids::{LogId, NodeId, RequestId},
    ledger::{Body, Caller, Reply},
    text::{Text, ToText, catalogue::requests},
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
#[error("{}", self.to_text())]
pub enum ProposeError {
    /// Nothing was written.
    NoLeader {
        detail: Text,
    },
    /// The leader is known and could not be reached. The command may or may not have been written; its request id
    /// makes a repetition harmless.
    Unreachable {
        leader: NodeId,
        address: String,
        detail: Text,
    },
    /// Too many commands wait already; nothing was written.
    Overloaded {
        limit: usize,
    },
    Timeout(Duration),
    Stopping,
    /// Nothing was written.
    TooLarge {
        size_bytes: usize,
        limit_bytes: usize,
    },
    /// The command won't be carried out, however often it is tried. The sentence says why, and what can be done.
    #[error("{detail}")]
    Refused {
        detail: Text,
    },
    /// An agent of the cluster couldn't apply the command; nothing was written.
    #[error("{detail}")]
    Unwritable {
        detail: Text,
    },
}

impl ToText for ProposeError {
    fn to_text(&self) -> Text {
        match self {
            Self::NoLeader { detail } => requests::NO_LEADER_BECAUSE.with(&[detail]),
            Self::Unreachable { leader, address, detail } => {
                requests::WRITE_UNREACHABLE.with(&[leader, address, detail])
            }
            Self::Overloaded { limit } => requests::OVERLOADED.with(&[limit]),
            Self::Timeout(after) => requests::WRITE_TIMEOUT.with(&[after]),
            Self::Stopping => requests::STOPPING.text(),
            Self::TooLarge { size_bytes, limit_bytes } => {
                requests::TOO_LARGE.with(&[size_bytes, limit_bytes])
            }
            Self::Refused { detail } => detail.to_text(),
            Self::Unwritable { detail } => detail.to_text(),
        }
    }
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
#[error("{}", self.to_text())]
pub enum ReadError {
    NoLeader(Text),
    Unreachable { leader: NodeId, address: String, why: Text },
    Refused(Text),
}

impl ToText for ReadError {
    fn to_text(&self) -> Text {
        match self {
            Self::NoLeader(value) => requests::NO_LEADER_BECAUSE.with(&[value]),
            Self::Unreachable { leader, address, why } => {
                requests::LEADER_UNREACHABLE.with(&[leader, address, why])
            }
            Self::Refused(value) => requests::LEADER_REFUSES.with(&[value]),
        }
    }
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
