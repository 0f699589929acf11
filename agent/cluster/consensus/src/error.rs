//! The errors of consensus. They say what failed and what the caller can do. openraft's own errors don't leave this
//! module.

use super::format::CodecError;
use cluster_core::ids::NodeId;
use holdfast_common::StorageError;
use std::time::Duration;

#[derive(Debug, thiserror::Error)]
pub enum ConsensusError {
    #[error(transparent)]
    Storage(#[from] StorageError),

    #[error("a message of a peer was refused: {0}")]
    Codec(#[from] CodecError),

    #[error("the Raft settings are wrong: {0}")]
    Settings(String),

    #[error("the snapshot in {path} can't be restored: {reason}; run the version of holdfast that wrote it")]
    Restore { path: String, reason: String },

    #[error("this cluster is founded already: its log isn't empty")]
    AlreadyFounded,

    #[error("this node can't found the cluster, because it isn't among the voters")]
    NotAmongVoters,

    #[error("not the leader{}", leader.as_ref().map(|(id, at)| format!("; ask {id} at {at}")).unwrap_or_default())]
    NotLeader { leader: Option<(NodeId, String)> },

    #[error("no majority of the voters answered within {0:?}")]
    NoQuorum(Duration),

    #[error("the voters were changed meanwhile")]
    VotersChanged,

    #[error("the voters can't be changed now: {0}")]
    Voters(String),

    #[error("a chunk of a snapshot was refused: {0}")]
    Chunk(String),

    #[error("consensus has stopped on this node ({0}); restart the agent once the cause is gone")]
    Stopped(String),
}

/// Why a proposal failed. Each variant says whether the command may have been applied, or may still be.
#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    /// Not proposed. Without a `leader`, this node may itself be the leader, but its lease isn't confirmed yet: retry.
    #[error("not the leader{}", leader.as_ref().map(|(id, at)| format!("; ask {id} at {at}")).unwrap_or_default())]
    NotLeader { leader: Option<(NodeId, String)> },

    /// Not proposed.
    #[error("{limit} commands are being replicated already; try again in a moment")]
    Overloaded { limit: usize },

    /// Not proposed.
    #[error("the command has {size_bytes} bytes, the limit is {limit_bytes}")]
    TooLarge { size_bytes: usize, limit_bytes: usize },

    /// Its outcome is unknown: the command may still be applied.
    #[error(
        "no majority confirmed the command within {0:?}; it may still be applied: repeat it with the same \
         request id"
    )]
    TimedOut(Duration),

    /// Its outcome is unknown: the leader changed.
    #[error("the leader changed before the command was confirmed; repeat it with the same request id")]
    Discarded { leader: Option<(NodeId, String)> },

    /// Its outcome is unknown.
    #[error("consensus has stopped on this node ({0}); restart the agent once the cause is gone")]
    Stopped(String),
}

/// Why a call to a peer failed. The transport returns it.
#[derive(Clone, Debug, thiserror::Error)]
pub enum TransportError {
    /// There is no connection: openraft backs off.
    #[error("{0} can't be reached: {1}")]
    Unreachable(NodeId, String),

    #[error("{0} didn't answer within {1:?}")]
    TimedOut(NodeId, Duration),

    /// The peer answered with an error.
    #[error("{0} refused: {1}")]
    Refused(NodeId, String),
}
