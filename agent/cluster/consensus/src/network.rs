//! Sends openraft's requests over the caller's transport. Each request is encoded and sent to a node by its id, and the
//! reply is decoded. Snapshots are sent in chunks. The implementation of [`Transport`] manages the connections.

use super::{
    RaftRpc, Transport,
    error::TransportError,
    format::{
        Encodable, decode, encode_brief,
        messages::{AppendReply, Campaign, Chunk, ChunkReply},
    },
    leader_contact::LeaderContact,
    settings::{APPEND_TIMEOUT, CHUNK_BYTES, CHUNK_TIMEOUT, Timings},
    types::{Snapshot, SnapshotBytes, Types, Vote},
};
use cluster_core::ids::NodeId;
use futures::future::{Either, select};
use openraft::{
    BasicNode, OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
};
use std::{future::Future, pin::pin, sync::Arc, time::Duration};

#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) me: u64,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) leader_contact: Arc<LeaderContact>,
    pub(crate) timings: Timings,
}

/// The client of one peer.
pub(crate) struct Peer {
    network: Network,
    target: u64,
    address: String,
    is_for_heartbeats: bool,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Peer {
        Peer { network: self.clone(), target, address: node.addr.clone(), is_for_heartbeats: false }
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &BasicNode) -> Peer {
        Peer { is_for_heartbeats: true, ..self.new_client(target, node).await }
    }
}

impl Peer {
    async fn call<A: Encodable>(
        &self,
        kind: RaftRpc,
        request: &impl Encodable,
        timeout: Duration,
    ) -> Result<A, RPCError<Types>> {
        let call = self.network.transport.call(
            NodeId(self.target),
            self.address.clone(),
            kind,
            encode_brief(request),
            timeout,
        );
        // The transport should enforce the time-out. If it doesn't, consensus must not hang.
        let reply = match tokio::time::timeout(timeout, call).await {
            Ok(Ok(reply)) => reply,
            Ok(Err(error @ TransportError::Unreachable(..))) => {
                return Err(RPCError::Unreachable(Unreachable::new(&error)));
            }
            Ok(Err(error @ TransportError::Refused(..))) => {
                return Err(RPCError::Network(NetworkError::new(&error)));
            }
            Ok(Err(TransportError::TimedOut(..))) | Err(_) => {
                let action = match kind {
                    RaftRpc::Append => RPCTypes::AppendEntries,
                    RaftRpc::Vote | RaftRpc::PreVote => RPCTypes::Vote,
                    RaftRpc::Snapshot => RPCTypes::InstallSnapshot,
                    RaftRpc::TransferLeader => RPCTypes::TransferLeader,
                };
                return Err(RPCError::Timeout(Timeout {
                    action,
                    id: self.network.me,
                    target: self.target,
                    timeout,
                }));
            }
        };
        decode("reply", &reply).map_err(|error| RPCError::Network(NetworkError::new(&error)))
    }

    async fn send_chunks(
        &self,
        vote: Vote,
        snapshot: Snapshot,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let data = &snapshot.snapshot;
        let sum = crc32c::crc32c(data);
        let total = data.len() as u64;
        let mut offset = 0;
        loop {
            let end = data.len().min(offset + CHUNK_BYTES);
            let chunk = Chunk {
                vote,
                meta: snapshot.meta.clone(),
                offset: offset as u64,
                total,
                sum,
                data: super::types::Command(data[offset..end].into()),
            };
            let reply: ChunkReply = self.call(RaftRpc::Snapshot, &chunk, CHUNK_TIMEOUT).await?;
            match reply {
                ChunkReply::Installed { vote } => return Ok(SnapshotResponse::new(vote)),
                ChunkReply::Continue { offset: next } if next > offset as u64 && next < total => {
                    offset = usize::try_from(next).expect("it is below the length of a slice");
                }
                ChunkReply::Continue { offset: next } => {
                    let error =
                        format!("{} asked for offset {next} of {total} after {end}", NodeId(self.target));
                    return Err(StreamingError::Network(NetworkError::from_string(error)));
                }
            }
        }
    }
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = SnapshotBytes;

    /// An append of entries may take as long as a slow disk needs. A heartbeat is given up after its interval, because
    /// openraft sends no other one meanwhile, and the peer's lease would expire.
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let timeout = if self.is_for_heartbeats { option.hard_ttl() } else { APPEND_TIMEOUT };
        let reply: AppendReply = self.call(RaftRpc::Append, &request, timeout).await?;
        reply.result_of(&request).ok_or_else(|| {
            let error = format!("{} reported a conflict before the first entry", NodeId(self.target));
            RPCError::Network(NetworkError::from_string(error))
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.call(RaftRpc::Vote, &Campaign::of(request), option.hard_ttl()).await
    }

    /// openraft's default grants the pre-vote without asking the peer.
    ///
    /// Once `election` has ended the leader's lease, openraft campaigns after a short silence for as long as that leader
    /// leads. If the evidence was wrong and the leader's messages have arrived again, this voter waits like any other.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let Network { leader_contact, timings, .. } = &self.network;
        if leader_contact.ago().is_some_and(|ago| ago < timings.election_max + timings.election_min) {
            return Err(RPCError::Network(NetworkError::from_string(
                "the leader hasn't been silent for long enough",
            )));
        }
        self.call(RaftRpc::PreVote, &Campaign::of(request), option.hard_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        match select(pin!(self.send_chunks(vote, snapshot)), pin!(cancel)).await {
            Either::Left((sent, _)) => sent,
            Either::Right((closed, _)) => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        self.call(RaftRpc::TransferLeader, &request, option.hard_ttl()).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::timing::WAN;
    use futures::future::BoxFuture;
    use std::time::Instant;

    struct GrantsVotes;

    impl Transport for GrantsVotes {
        fn call(
            &self,
            _: NodeId,
            _: String,
            _: RaftRpc,
            _: Vec<u8>,
            _: Duration,
        ) -> BoxFuture<'_, Result<Vec<u8>, TransportError>> {
            Box::pin(async { Ok(encode_brief(&VoteResponse::<Types>::new(Vote::new(1, 3), None, true))) })
        }
    }

    async fn gets_a_pre_vote(network: &mut Network) -> bool {
        let mut peer = network.new_client(2, &BasicNode::default()).await;
        let option = RPCOption::new(Duration::from_secs(60));
        peer.pre_vote(VoteRequest::new(Vote::new(2, 1), None), option).await.is_ok()
    }

    #[tokio::test]
    async fn a_voter_asks_for_no_pre_vote_while_its_leader_may_still_be_there() {
        let timings = Timings { election_min: Duration::from_secs(3_600), ..Timings::of(&WAN) };
        let leader_contact = Arc::new(LeaderContact::default());
        let mut network = Network {
            me: 1,
            transport: Arc::new(GrantsVotes),
            leader_contact: leader_contact.clone(),
            timings,
        };
        assert!(gets_a_pre_vote(&mut network).await, "it has never heard a leader");
        leader_contact.at(Instant::now());
        assert!(!gets_a_pre_vote(&mut network).await);
        network.timings = Timings { election_min: Duration::ZERO, election_max: Duration::ZERO, ..timings };
        assert!(gets_a_pre_vote(&mut network).await, "the leader was silent for long enough");
        network.timings = timings;
        leader_contact.forget();
        assert!(gets_a_pre_vote(&mut network).await, "it has evidence that the leader has ended");
    }
}
