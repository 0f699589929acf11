//! The messages between voters, and their formats. Fields are sent by their position and variants by their name, so
//! neither may change.

use super::{
    Encodable,
    records::{Entry, LogId, SnapshotMeta, Vote},
};
use crate::types::{self, Command, RaftLogId, Types};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(crate) struct AppendFormat {
    vote: Vote,
    prev_log_id: Option<LogId>,
    entries: Vec<Entry>,
    leader_commit: Option<LogId>,
}

impl Encodable for AppendEntriesRequest<Types> {
    type Format = AppendFormat;

    fn to_format(&self) -> AppendFormat {
        let Self { vote, prev_log_id, entries, leader_commit } = self;
        AppendFormat {
            vote: vote.to_format(),
            prev_log_id: prev_log_id.to_format(),
            entries: entries.iter().map(Encodable::to_format).collect(),
            leader_commit: leader_commit.to_format(),
        }
    }

    fn from_format(AppendFormat { vote, prev_log_id, entries, leader_commit }: AppendFormat) -> Self {
        Self {
            vote: Encodable::from_format(vote),
            prev_log_id: Encodable::from_format(prev_log_id),
            entries: entries.into_iter().map(Encodable::from_format).collect(),
            leader_commit: Encodable::from_format(leader_commit),
        }
    }
}

/// The answer to an append. It names no entry, because the leader knows what it has sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendReply {
    /// All entries of the request are on disk.
    Success,
    /// The log lacks the entry before those of the request.
    Conflict,
    HigherVote(types::Vote),
}

impl AppendReply {
    /// Drops the hint of a conflict. Without it, the leader finds the last common entry by a binary search.
    pub(crate) fn of(result: &AppendResult<Types>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { log_id: _, hint: _ }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(*vote),
        }
    }

    /// `None` if this can't be the answer to `request`: nothing conflicts with the beginning of the log.
    pub(crate) fn result_of(self, request: &AppendEntriesRequest<Types>) -> Option<AppendResult<Types>> {
        Some(match self {
            Self::Success => Ok(request.last_log_id()),
            Self::Conflict => Err(AppendError::Conflict { log_id: request.prev_log_id?, hint: None }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) enum AppendReplyFormat {
    Success,
    Conflict,
    HigherVote(Vote),
}

impl Encodable for AppendReply {
    type Format = AppendReplyFormat;

    fn to_format(&self) -> AppendReplyFormat {
        match self {
            Self::Success => AppendReplyFormat::Success,
            Self::Conflict => AppendReplyFormat::Conflict,
            Self::HigherVote(vote) => AppendReplyFormat::HigherVote(vote.to_format()),
        }
    }

    fn from_format(format: AppendReplyFormat) -> Self {
        match format {
            AppendReplyFormat::Success => Self::Success,
            AppendReplyFormat::Conflict => Self::Conflict,
            AppendReplyFormat::HigherVote(vote) => Self::HigherVote(Encodable::from_format(vote)),
        }
    }
}

/// A request for a vote or a pre-vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Campaign {
    pub(crate) vote: types::Vote,
    pub(crate) last_log_id: Option<RaftLogId>,
    /// The leader of the previous term has asked the candidate to take over, so that leader's lease doesn't apply.
    pub(crate) is_transfer: bool,
}

impl Campaign {
    pub(crate) fn of(
        VoteRequest { vote, last_log_id, leadership_transfer_from }: VoteRequest<Types>,
    ) -> Self {
        Self { vote, last_log_id, is_transfer: leadership_transfer_from.is_some() }
    }

    /// The request for a voter whose vote is `own`. openraft wants to know which leader has asked for a transfer. The
    /// message doesn't say that, but a term has only one leader. A voter that follows another one keeps its lease.
    pub(crate) fn request_to(self, own: types::Vote) -> VoteRequest<Types> {
        let follows_previous_leader =
            own.is_committed() && own.leader_id.term.checked_add(1) == Some(self.vote.leader_id.term);
        VoteRequest {
            vote: self.vote,
            last_log_id: self.last_log_id,
            leadership_transfer_from: (self.is_transfer && follows_previous_leader).then_some(own),
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct CampaignFormat {
    vote: Vote,
    last_log_id: Option<LogId>,
    is_transfer: bool,
}

impl Encodable for Campaign {
    type Format = CampaignFormat;

    fn to_format(&self) -> CampaignFormat {
        let Self { vote, last_log_id, is_transfer } = *self;
        CampaignFormat { vote: vote.to_format(), last_log_id: last_log_id.to_format(), is_transfer }
    }

    fn from_format(CampaignFormat { vote, last_log_id, is_transfer }: CampaignFormat) -> Self {
        Self {
            vote: Encodable::from_format(vote),
            last_log_id: Encodable::from_format(last_log_id),
            is_transfer,
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct VoteReplyFormat {
    vote: Vote,
    vote_granted: bool,
    last_log_id: Option<LogId>,
}

impl Encodable for VoteResponse<Types> {
    type Format = VoteReplyFormat;

    fn to_format(&self) -> VoteReplyFormat {
        let Self { vote, vote_granted, last_log_id } = *self;
        VoteReplyFormat { vote: vote.to_format(), vote_granted, last_log_id: last_log_id.to_format() }
    }

    fn from_format(VoteReplyFormat { vote, vote_granted, last_log_id }: VoteReplyFormat) -> Self {
        Self {
            vote: Encodable::from_format(vote),
            vote_granted,
            last_log_id: Encodable::from_format(last_log_id),
        }
    }
}

/// A chunk of a snapshot, with everything that identifies the snapshot.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Chunk {
    pub(crate) vote: types::Vote,
    pub(crate) meta: types::SnapshotMeta,
    pub(crate) offset: u64,
    pub(crate) total: u64,
    /// crc32c of the whole snapshot.
    pub(crate) sum: u32,
    pub(crate) data: Command,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct ChunkFormat {
    vote: Vote,
    meta: SnapshotMeta,
    offset: u64,
    total: u64,
    sum: u32,
    data: Command,
}

impl Encodable for Chunk {
    type Format = ChunkFormat;

    fn to_format(&self) -> ChunkFormat {
        let Self { vote, ref meta, offset, total, sum, ref data } = *self;
        ChunkFormat { vote: vote.to_format(), meta: meta.to_format(), offset, total, sum, data: data.clone() }
    }

    fn from_format(ChunkFormat { vote, meta, offset, total, sum, data }: ChunkFormat) -> Self {
        Self {
            vote: Encodable::from_format(vote),
            meta: Encodable::from_format(meta),
            offset,
            total,
            sum,
            data,
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ChunkReply {
    Continue {
        offset: u64,
    },
    /// The snapshot is complete. It was installed, unless the receiver's `vote` is higher than the sender's.
    Installed {
        vote: types::Vote,
    },
}

#[derive(Serialize, Deserialize)]
pub(crate) enum ChunkReplyFormat {
    Continue { offset: u64 },
    Installed { vote: Vote },
}

impl Encodable for ChunkReply {
    type Format = ChunkReplyFormat;

    fn to_format(&self) -> ChunkReplyFormat {
        match *self {
            Self::Continue { offset } => ChunkReplyFormat::Continue { offset },
            Self::Installed { vote } => ChunkReplyFormat::Installed { vote: vote.to_format() },
        }
    }

    fn from_format(format: ChunkReplyFormat) -> Self {
        match format {
            ChunkReplyFormat::Continue { offset } => Self::Continue { offset },
            ChunkReplyFormat::Installed { vote } => Self::Installed { vote: Encodable::from_format(vote) },
        }
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct TransferFormat {
    from_leader: Vote,
    to_node: u64,
    last_log_id: Option<LogId>,
}

impl Encodable for TransferLeaderRequest<Types> {
    type Format = TransferFormat;

    fn to_format(&self) -> TransferFormat {
        TransferFormat {
            from_leader: self.from_leader().to_format(),
            to_node: *self.to_node_id(),
            last_log_id: self.last_log_id().copied().to_format(),
        }
    }

    fn from_format(TransferFormat { from_leader, to_node, last_log_id }: TransferFormat) -> Self {
        Self::new(Encodable::from_format(from_leader), to_node, Encodable::from_format(last_log_id))
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) enum TransferRefusalFormat {
    VoteChanged { expected: Vote, actual: Vote },
    LogNotFlushed { expected: Option<LogId>, actual: Option<LogId> },
}

impl Encodable for TransferLeaderResponse<Types> {
    type Format = Result<(), TransferRefusalFormat>;

    fn to_format(&self) -> Self::Format {
        self.clone().map_err(|refusal| match refusal {
            TransferLeaderError::VoteChanged { expected, actual } => TransferRefusalFormat::VoteChanged {
                expected: expected.to_format(),
                actual: actual.to_format(),
            },
            TransferLeaderError::LogNotFlushed { expected, actual } => TransferRefusalFormat::LogNotFlushed {
                expected: expected.to_format(),
                actual: actual.to_format(),
            },
        })
    }

    fn from_format(format: Self::Format) -> Self {
        format.map_err(|refusal| match refusal {
            TransferRefusalFormat::VoteChanged { expected, actual } => TransferLeaderError::VoteChanged {
                expected: Encodable::from_format(expected),
                actual: Encodable::from_format(actual),
            },
            TransferRefusalFormat::LogNotFlushed { expected, actual } => TransferLeaderError::LogNotFlushed {
                expected: Encodable::from_format(expected),
                actual: Encodable::from_format(actual),
            },
        })
    }
}
