//! Carries the messages of consensus over the agents' internal gRPC service.

use cluster_core::ids::NodeId;
use futures::future::BoxFuture;
use holdfast_consensus::{RaftRpc, Transport, TransportError};
use holdfast_node::{membership::ClusterMembership, snapshot::ClusterSnapshot};
use holdfast_peer::{
    calls::{self, PeerError},
    raft::RaftStreams,
    raft_message::RaftMessage,
};
use holdfast_transport::client::Peers;
use std::{sync::Arc, time::Duration};
use tokio::sync::watch;

/// Longer messages use a call of their own, so that no heartbeat waits behind them.
const SHORT_BYTES: usize = 16 * 1024;

pub struct RaftTransport {
    pub me: NodeId,
    pub membership: ClusterMembership,
    pub peers: Arc<Peers>,
    pub lines: RaftStreams,
    pub live: watch::Receiver<Arc<ClusterSnapshot>>,
}

/// The number of a kind of message on the wire.
#[must_use]
pub const fn kind_number(kind: RaftRpc) -> u32 {
    match kind {
        RaftRpc::Append => 1,
        RaftRpc::Vote => 2,
        RaftRpc::PreVote => 3,
        RaftRpc::Snapshot => 4,
        RaftRpc::TransferLeader => 5,
    }
}

#[must_use]
pub const fn kind_of(number: u32) -> Option<RaftRpc> {
    match number {
        1 => Some(RaftRpc::Append),
        2 => Some(RaftRpc::Vote),
        3 => Some(RaftRpc::PreVote),
        4 => Some(RaftRpc::Snapshot),
        5 => Some(RaftRpc::TransferLeader),
        _ => None,
    }
}

impl Transport for RaftTransport {
    /// Prefers the address from gossip to the one in the log, because a node may have moved.
    fn call(
        &self,
        target: NodeId,
        address: String,
        kind: RaftRpc,
        payload: Vec<u8>,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Vec<u8>, TransportError>> {
        Box::pin(async move {
            let gossiped = self.live.borrow().members.get(&target).map(|m| m.address.clone());
            let address = gossiped.unwrap_or(address);
            let unreachable = |why: String| TransportError::Unreachable(target, why);
            let cluster = self.membership.cluster().ok_or_else(|| unreachable("no cluster yet".into()))?;
            let question =
                RaftMessage { cluster, from: self.me, to: target, kind: kind_number(kind), payload };
            let answer = if kind == RaftRpc::Append && question.payload.len() <= SHORT_BYTES {
                self.lines.ask(&address, question, timeout).await
            } else {
                let channel = self.peers.channel(&address).map_err(|e| unreachable(e.to_string()))?;
                calls::raft(channel, question, timeout).await
            };
            answer.map_err(|error| match error {
                PeerError::Unreachable(why) => unreachable(why.into()),
                PeerError::Refused(why) | PeerError::Busy(why) | PeerError::Taken(why) => {
                    TransportError::Refused(target, why.into())
                }
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_a_number_of_its_own() {
        for number in 1..=5 {
            assert_eq!(kind_of(number).map(kind_number), Some(number));
        }
        assert_eq!(kind_of(0), None);
        assert_eq!(kind_of(6), None);
    }
}
