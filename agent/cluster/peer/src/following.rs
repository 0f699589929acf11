//! The stream from a voter to an agent without a vote: first a snapshot of the ledger in chunks, then each committed
//! entry, and heartbeats.

use crate::{
    calls::{PeerError, client},
    convert::{groups_from_wire, groups_to_wire},
};
use cluster_core::{
    ids::{ClusterId, LogId, NodeId},
    lease::{Groups, VoterConfig},
};
use futures::{StreamExt as _, stream::BoxStream};
use holdfast_proto::internal as pb;
use std::{sync::Arc, time::Duration};

/// Maximum size of a snapshot chunk, in bytes.
const CHUNK: usize = 1024 * 1024;

/// An item of the stream.
#[derive(Clone, Debug)]
pub enum FollowItem {
    /// The whole encoded ledger.
    Snapshot(Arc<Vec<u8>>),
    Entry {
        at: LogId,
        command: Arc<Vec<u8>>,
    },
    Beat {
        leader: Option<NodeId>,
        term: u64,
        config: VoterConfig,
        /// The addresses of the voters, and of nodes that get the log without a vote.
        nodes: Vec<(NodeId, String)>,
    },
}

/// Converts the items of one stream to messages. Omits the voters from a heartbeat if they haven't changed since the
/// last one, as they are most of its size.
#[derive(Default)]
pub(super) struct Writer {
    groups: Groups,
    nodes: Vec<(NodeId, String)>,
}

impl Writer {
    pub fn write(&mut self, item: FollowItem) -> Vec<pb::FollowResponse> {
        use pb::follow_response as f;
        let wrap = |item| pb::FollowResponse { item: Some(item) };
        match item {
            FollowItem::Snapshot(bytes) => {
                let count = bytes.len().div_ceil(CHUNK);
                let chunk = |(i, c): (usize, &[u8])| f::Snapshot { chunk: c.to_vec(), last: i + 1 == count };
                bytes.chunks(CHUNK).enumerate().map(chunk).map(f::Item::Snapshot).map(wrap).collect()
            }
            FollowItem::Entry { at, command } => {
                let command = command.to_vec();
                vec![wrap(f::Item::Entry(f::Entry { term: at.term, index: at.index, command }))]
            }
            FollowItem::Beat { leader, term, config: VoterConfig { at, groups }, nodes } => {
                let unchanged = (&nodes, &groups) == (&self.nodes, &self.groups);
                let named = if unchanged { &[] } else { nodes.as_slice() };
                let voter =
                    |(node, address): &(NodeId, String)| f::Voter { node: node.0, address: address.clone() };
                let beat = f::Beat {
                    leader: leader.map_or(0, |n| n.0),
                    term,
                    config_term: at.term,
                    config_index: at.index,
                    voters: named.iter().map(voter).collect(),
                    voters_as_before: unchanged,
                    groups: if unchanged { Vec::new() } else { groups_to_wire(&groups) },
                };
                *self = Self { groups, nodes };
                vec![wrap(f::Item::Beat(beat))]
            }
        }
    }
}

/// Opens a follow stream from `voter` and returns its items. When the stream ends or fails, the items end without an
/// error.
pub async fn open_follow_stream(
    channel: tonic::transport::Channel,
    cluster: ClusterId,
    voter: NodeId,
    timeout: Duration,
) -> Result<BoxStream<'static, FollowItem>, PeerError> {
    let mut client = client(channel);
    let open = client.follow(pb::FollowRequest { cluster_id: cluster.0, to: voter.0 });
    let inbound = match tokio::time::timeout(timeout, open).await {
        Ok(answer) => answer?.into_inner(),
        Err(_) => return Err(PeerError::Unreachable("the stream wasn't opened in time".into())),
    };
    let items =
        futures::stream::unfold((inbound, Reader::default()), |(mut inbound, mut reader)| async move {
            loop {
                let message = inbound.message().await.ok()??;
                if let Some(item) = reader.read(message) {
                    return Some((item, (inbound, reader)));
                }
            }
        });
    Ok(items.boxed())
}

/// Converts messages back to items. The counterpart of [`Writer`].
#[derive(Default)]
pub struct Reader {
    /// The chunks of an incomplete snapshot.
    partial: Vec<u8>,
    groups: Groups,
    nodes: Vec<(NodeId, String)>,
}

impl Reader {
    pub fn read(&mut self, message: pb::FollowResponse) -> Option<FollowItem> {
        use pb::follow_response::Item;
        match message.item? {
            Item::Snapshot(s) => {
                self.partial.extend_from_slice(&s.chunk);
                s.last.then(|| FollowItem::Snapshot(Arc::new(core::mem::take(&mut self.partial))))
            }
            Item::Entry(e) => Some(FollowItem::Entry {
                at: LogId { term: e.term, index: e.index },
                command: Arc::new(e.command),
            }),
            Item::Beat(b) => {
                if !b.voters_as_before {
                    self.nodes = b.voters.into_iter().map(|v| (NodeId(v.node), v.address)).collect();
                    self.groups = groups_from_wire(&b.groups);
                }
                Some(FollowItem::Beat {
                    leader: (b.leader != 0).then_some(NodeId(b.leader)),
                    term: b.term,
                    config: VoterConfig {
                        at: LogId { term: b.config_term, index: b.config_index },
                        groups: self.groups.clone(),
                    },
                    nodes: self.nodes.clone(),
                })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn beat(term: u64, voters: &[u64]) -> FollowItem {
        let nodes = voters.iter().map(|id| (NodeId(*id), format!("h{id}:7400"))).collect();
        let groups = vec![voters.iter().take(2).copied().map(NodeId).collect()];
        let config = VoterConfig { at: LogId { term: 1, index: 2 }, groups };
        FollowItem::Beat { leader: Some(NodeId(1)), term, config, nodes }
    }

    #[test]
    fn heartbeats_omit_unchanged_voters() {
        let (mut writer, mut reader) = (Writer::default(), Reader::default());
        let heartbeats =
            [(1, &[1, 2, 3][..], true), (2, &[1, 2, 3], false), (3, &[1, 2], true), (4, &[], true)];
        for (term, voters, named) in heartbeats {
            let mut written = writer.write(beat(term, voters));
            let Some(pb::follow_response::Item::Beat(wire)) = &written[0].item else { panic!("a beat") };
            assert_eq!(!wire.voters_as_before, named);
            let read = reader.read(written.remove(0)).expect("a heartbeat is one message");
            assert_eq!(format!("{read:?}"), format!("{:?}", beat(term, voters)));
        }
    }
}
