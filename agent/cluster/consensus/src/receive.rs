//! Passes messages of peers to openraft, and returns its answers. Holds at most one incomplete snapshot.

use super::{
    RaftRpc,
    codec::{CodecError, decode, encode_brief},
    error::ConsensusError,
    state_machine::StateMachine,
    timers::LeaderContact,
    types::{Command, SnapshotMeta, Types, Vote},
};
use openraft::{
    Raft,
    async_runtime::watch::WatchReceiver,
    errors::RaftError,
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest, VoteRequest,
        VoteResponse,
    },
};
use serde::{Deserialize, Serialize};
use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

/// A chunk of a snapshot, with everything that identifies the snapshot.
#[derive(Serialize, Deserialize)]
pub(crate) struct Chunk {
    pub(crate) vote: Vote,
    pub(crate) meta: SnapshotMeta,
    pub(crate) offset: u64,
    pub(crate) total: u64,
    /// crc32c of the whole snapshot.
    pub(crate) sum: u32,
    pub(crate) data: Command,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum ChunkReply {
    Continue { offset: u64 },
    Installed(SnapshotResponse<Types>),
}

#[derive(Default)]
struct Unfinished {
    vote: Option<Vote>,
    meta: SnapshotMeta,
    sum: u32,
    data: Vec<u8>,
}

pub(crate) struct Receiver {
    raft: Raft<Types, StateMachine>,
    leader_contact: Arc<LeaderContact>,
    lease: Duration,
    unfinished: Mutex<Unfinished>,
}

impl Receiver {
    /// `lease`: the length of a leader's lease on this voter.
    pub(crate) fn new(
        raft: Raft<Types, StateMachine>,
        leader_contact: Arc<LeaderContact>,
        lease: Duration,
    ) -> Self {
        Self { raft, leader_contact, lease, unfinished: Mutex::default() }
    }

    pub(crate) async fn handle(&self, kind: RaftRpc, payload: &[u8]) -> Result<Vec<u8>, ConsensusError> {
        let raft = &self.raft;
        match kind {
            RaftRpc::Append => {
                // The leader's lease on this voter begins when the message arrives. The answer waits for the disk.
                let arrived = Instant::now();
                let reply = raft.append_entries(decode("append request", payload)?).await;
                if !matches!(reply, Err(_) | Ok(AppendEntriesResponse::HigherVote(_))) {
                    self.leader_contact.at(arrived);
                }
                answer(reply)
            }
            RaftRpc::Vote => answer(raft.vote(decode("vote request", payload)?).await),
            RaftRpc::PreVote => match self.refuse_pre_vote() {
                Some(refusal) => Ok(encode_brief(&refusal)),
                None => answer(raft.pre_vote(decode("pre-vote request", payload)?).await),
            },
            RaftRpc::TransferLeader => {
                let request = decode("leader transfer", payload)?;
                Ok(encode_brief(&raft.handle_transfer_leader(request).await.map_err(|e| stopped(&e))?))
            }
            RaftRpc::Snapshot => self.chunk(decode("snapshot chunk", payload)?).await,
        }
    }

    /// The refusal of a pre-vote, while this voter receives its leader's messages. openraft doesn't refuse it after
    /// `election` has ended the leader's lease: for openraft, the lease stays ended as long as that leader leads.
    fn refuse_pre_vote(&self) -> Option<VoteResponse<Types>> {
        let vote = self.raft.metrics().borrow_watched().vote;
        let has_leader = vote.is_committed() && self.leader_contact.ago().is_some_and(|ago| ago < self.lease);
        has_leader.then_some(VoteResponse { vote, vote_granted: false, last_log_id: None })
    }

    async fn chunk(&self, chunk: Chunk) -> Result<Vec<u8>, ConsensusError> {
        let (vote, meta, total) = (chunk.vote, chunk.meta.clone(), chunk.total);
        let Some(data) = self.collect(chunk)? else {
            let offset = self.lock().data.len() as u64;
            return Ok(encode_brief(&ChunkReply::Continue { offset }));
        };
        debug_assert_eq!(data.len() as u64, total, "a snapshot is whole when it has all its bytes");
        let snapshot = openraft::Snapshot { meta, snapshot: Arc::new(data) };
        let response = self.raft.install_full_snapshot(vote, snapshot).await.map_err(|e| stopped(&e))?;
        Ok(encode_brief(&ChunkReply::Installed(response)))
    }

    /// Adds a chunk. Returns the whole snapshot once it is complete. A chunk at offset 0 begins a new snapshot, because
    /// the sender was restarted or there is another leader.
    fn collect(&self, chunk: Chunk) -> Result<Option<Vec<u8>>, ConsensusError> {
        let refuse = |why: String| Err(ConsensusError::Chunk(why));
        let mut unfinished = self.lock();
        if chunk.offset == 0 {
            *unfinished =
                Unfinished { vote: Some(chunk.vote), meta: chunk.meta, sum: chunk.sum, data: Vec::new() };
        } else if unfinished.vote != Some(chunk.vote)
            || unfinished.meta != chunk.meta
            || unfinished.sum != chunk.sum
        {
            return refuse(format!("the chunk at {} is of a snapshot that wasn't begun here", chunk.offset));
        }
        let have = unfinished.data.len() as u64;
        if chunk.offset != have || have + chunk.data.0.len() as u64 > chunk.total {
            return refuse(format!("the chunk at {} follows {have} of {} bytes", chunk.offset, chunk.total));
        }
        unfinished.data.extend_from_slice(&chunk.data.0);
        if (unfinished.data.len() as u64) < chunk.total {
            return Ok(None);
        }
        let whole = std::mem::take(&mut *unfinished);
        if crc32c::crc32c(&whole.data) != whole.sum {
            return refuse("its checksum is wrong: it was damaged on the way".to_owned());
        }
        Ok(Some(whole.data))
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Unfinished> {
        self.unfinished.lock().expect("no holder of this lock panics")
    }
}

/// Decodes a peer's message without acting on it. Tests use it.
///
/// # Errors
/// The message can't be read.
pub fn check_payload(kind: RaftRpc, payload: &[u8]) -> Result<(), CodecError> {
    match kind {
        RaftRpc::Append => decode::<AppendEntriesRequest<Types>>("append request", payload).map(drop),
        RaftRpc::Vote | RaftRpc::PreVote => decode::<VoteRequest<Types>>("vote request", payload).map(drop),
        RaftRpc::Snapshot => decode::<Chunk>("snapshot chunk", payload).map(drop),
        RaftRpc::TransferLeader => {
            decode::<TransferLeaderRequest<Types>>("leader transfer", payload).map(drop)
        }
    }
}

fn answer<T: Serialize>(result: Result<T, RaftError<Types>>) -> Result<Vec<u8>, ConsensusError> {
    result.map(|reply| encode_brief(&reply)).map_err(|error| stopped(&error))
}

pub(crate) fn stopped(error: &impl std::error::Error) -> ConsensusError {
    ConsensusError::Stopped(error.to_string())
}
