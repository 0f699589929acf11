//! A Raft message between two voters, for calls and for streams.

use cluster_core::ids::{ClusterId, NodeId};
use holdfast_proto::internal as pb;

/// A Raft message from one voter to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftMessage {
    pub cluster: ClusterId,
    pub from: NodeId,
    pub to: NodeId,
    pub kind: u32,
    pub payload: Vec<u8>,
}

pub(super) fn raft_to_wire(q: RaftMessage) -> pb::RaftRequest {
    pb::RaftRequest { cluster_id: q.cluster.0, from: q.from.0, to: q.to.0, kind: q.kind, payload: q.payload }
}
