//! Passes messages of peers to openraft, and returns its answers. Holds at most one incomplete snapshot.

use super::{
    RaftRpc,
    error::ConsensusError,
    format::{
        CodecError, decode, encode_brief,
        messages::{AppendReply, Campaign, Chunk, ChunkReply},
    },
    leader_contact::LeaderContact,
    state_machine::StateMachine,
    types::{SnapshotMeta, Types, Vote},
};
use openraft::{
    Raft,
    async_runtime::watch::WatchReceiver,
    raft::{AppendEntriesRequest, TransferLeaderRequest, VoteResponse},
};
use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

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
                let result = raft.append_entries(decode("append request", payload)?).await;
                let reply = AppendReply::of(&result.map_err(|error| stopped(&error))?);
                if !matches!(reply, AppendReply::HigherVote(_)) {
                    self.leader_contact.at(arrived);
                }
                Ok(encode_brief(&reply))
            }
            RaftRpc::Vote => {
                let request = decode::<Campaign>("vote request", payload)?.request_to(self.vote());
                Ok(encode_brief(&raft.vote(request).await.map_err(|error| stopped(&error))?))
            }
            RaftRpc::PreVote => {
                if let Some(refusal) = self.refuse_pre_vote() {
                    return Ok(encode_brief(&refusal));
                }
                let request = decode::<Campaign>("pre-vote request", payload)?.request_to(self.vote());
                Ok(encode_brief(&raft.pre_vote(request).await.map_err(|error| stopped(&error))?))
            }
            RaftRpc::TransferLeader => {
                let request = decode("leader transfer", payload)?;
                Ok(encode_brief(&raft.handle_transfer_leader(request).await.map_err(|e| stopped(&e))?))
            }
            RaftRpc::Snapshot => self.chunk(decode("snapshot chunk", payload)?).await,
        }
    }

    fn vote(&self) -> Vote {
        self.raft.metrics().borrow_watched().vote
    }

    /// The refusal of a pre-vote, while this voter receives its leader's messages. openraft doesn't refuse it after
    /// `election` has ended the leader's lease: for openraft, the lease stays ended as long as that leader leads.
    fn refuse_pre_vote(&self) -> Option<VoteResponse<Types>> {
        let vote = self.vote();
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
        Ok(encode_brief(&ChunkReply::Installed { vote: response.vote }))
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
        RaftRpc::Vote | RaftRpc::PreVote => decode::<Campaign>("vote request", payload).map(drop),
        RaftRpc::Snapshot => decode::<Chunk>("snapshot chunk", payload).map(drop),
        RaftRpc::TransferLeader => {
            decode::<TransferLeaderRequest<Types>>("leader transfer", payload).map(drop)
        }
    }
}

pub(crate) fn stopped(error: &impl std::error::Error) -> ConsensusError {
    ConsensusError::Stopped(error.to_string())
}
