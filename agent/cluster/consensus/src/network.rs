//! Sends openraft's requests over the caller's transport. Each request is encoded and sent to a node by its id, and the
//! reply is decoded. Snapshots are sent in chunks. The implementation of [`Transport`] manages the connections.

use super::{
    RaftRpc, Transport,
    error::TransportError,
    format::{
        Encodable, decode, encode_brief,
        messages::{AppendReply, Campaign, Chunk, ChunkReply},
    },
    settings::{APPEND_TIMEOUT, CHUNK_BYTES, CHUNK_TIMEOUT},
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
}

/// The client of one peer.
pub(crate) struct Peer {
    me: u64,
    target: u64,
    address: String,
    is_for_heartbeats: bool,
    transport: Arc<dyn Transport>,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Peer {
        let (address, transport) = (node.addr.clone(), self.transport.clone());
        Peer { me: self.me, target, address, is_for_heartbeats: false, transport }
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
        let call = self.transport.call(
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
                return Err(RPCError::Timeout(Timeout { action, id: self.me, target: self.target, timeout }));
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
    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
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
