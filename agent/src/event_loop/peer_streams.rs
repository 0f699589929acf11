//! The open gossip streams by peer. A peer may have several, opened by either side; the newest one is used.
//!
//! `cluster_core::membership` decides which peers to connect, and `holdfast_peer::gossip` implements the streams.

use cluster_core::ids::NodeId;
use holdfast_peer::gossip::{Dialler, GossipMessage, Outbox, StreamId};
use std::collections::{BTreeMap, BTreeSet};

/// Streams kept with one peer. If a peer opens more, it has abandoned the older ones, and the oldest is dropped.
const STREAMS_MAX: usize = 4;

#[derive(Debug, Default)]
struct Peer {
    dialler: Option<Dialler>,
    /// By age. The newest is used: the connection of an older one may be dead without notice.
    streams: BTreeMap<StreamId, Stream>,
}

#[derive(Debug)]
struct Stream {
    outbox: Outbox,
    dialled: bool,
}

#[derive(Debug, Default)]
pub struct PeerStreams {
    peers: BTreeMap<NodeId, Peer>,
    connected: BTreeSet<NodeId>,
}

impl PeerStreams {
    /// Peers with at least one stream.
    pub const fn connected(&self) -> &BTreeSet<NodeId> {
        &self.connected
    }

    pub fn is_dialled(&self, peer: NodeId, address: &str) -> bool {
        let dialler = self.peers.get(&peer).and_then(|e| e.dialler.as_ref());
        dialler.is_some_and(|d| d.address == address)
    }

    /// The address at which this agent dials the peer, if it does.
    pub fn address(&self, peer: NodeId) -> Option<&str> {
        self.peers.get(&peer)?.dialler.as_ref().map(|d| d.address.as_str())
    }

    /// Dials the peer from now on. Drops an earlier dialler and its stream, and returns whether that ended the last
    /// stream with the peer.
    pub fn dial(&mut self, peer: NodeId, dialler: Dialler) -> bool {
        let ended = self.hang_up(peer);
        self.peers.entry(peer).or_default().dialler = Some(dialler);
        ended
    }

    /// Stops dialling the peer and drops the dialled stream. Returns whether that ended the last stream with the peer.
    pub fn hang_up(&mut self, peer: NodeId) -> bool {
        let Some(entry) = self.peers.get_mut(&peer) else { return false };
        entry.dialler = None;
        entry.streams.retain(|_, stream| !stream.dialled);
        self.remove_closed(peer)
    }

    /// Adds an opened stream. Returns whether the peer had none before.
    pub fn opened(&mut self, peer: NodeId, id: StreamId, outbox: Outbox, dialled: bool) -> bool {
        let entry = self.peers.entry(peer).or_default();
        // The stream was closed before this event was processed.
        if outbox.is_closed() || (dialled && entry.dialler.is_none()) {
            self.remove_closed(peer);
            return false;
        }
        entry.streams.insert(id, Stream { outbox, dialled });
        if entry.streams.len() > STREAMS_MAX {
            entry.streams.pop_first();
        }
        self.connected.insert(peer)
    }

    /// Removes an ended stream. Returns whether it was the last one with the peer.
    pub fn ended(&mut self, peer: NodeId, id: StreamId) -> bool {
        let Some(entry) = self.peers.get_mut(&peer) else { return false };
        entry.streams.remove(&id).is_some() && self.remove_closed(peer)
    }

    /// Removes the closed streams of the peer. Returns whether the peer had a stream before and has none now.
    fn remove_closed(&mut self, peer: NodeId) -> bool {
        let Some(entry) = self.peers.get_mut(&peer) else { return false };
        // A stream may be closed before its opening was processed.
        entry.streams.retain(|_, stream| !stream.outbox.is_closed());
        if !entry.streams.is_empty() {
            return false;
        }
        if entry.dialler.is_none() {
            self.peers.remove(&peer);
        }
        self.connected.remove(&peer)
    }

    /// Sends over the newest stream with the peer. Without a stream the message is dropped.
    pub fn send(&self, to: NodeId, said: GossipMessage) {
        if let Some((_, stream)) = self.peers.get(&to).and_then(|e| e.streams.last_key_value()) {
            stream.outbox.send(said);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_peer::gossip::testing::{line, silent_dialler};

    const PEER: NodeId = NodeId(7);

    #[tokio::test]
    async fn a_peer_is_connected_from_its_first_stream_to_the_end_of_its_last() {
        let mut peer_streams = PeerStreams::default();
        let ((a, to_a, _heard_a), (b, to_b, _heard_b)) = (line(), line());
        assert!(peer_streams.opened(PEER, a, to_a, false));
        assert!(!peer_streams.opened(PEER, b, to_b, false), "it is connected already");
        assert!(!peer_streams.ended(PEER, a), "another one is open");
        assert!(!peer_streams.ended(PEER, a), "the event came twice");
        assert!(peer_streams.connected().contains(&PEER));
        assert!(peer_streams.ended(PEER, b));
        assert!(peer_streams.connected().is_empty());
    }

    #[tokio::test]
    async fn hanging_up_keeps_the_streams_that_the_peer_dialled() {
        let mut peer_streams = PeerStreams::default();
        let ((mine, to_mine, _h), (theirs, to_theirs, _g)) = (line(), line());
        assert!(!peer_streams.dial(PEER, silent_dialler()));
        peer_streams.opened(PEER, mine, to_mine, true);
        peer_streams.opened(PEER, theirs, to_theirs, false);
        assert!(!peer_streams.hang_up(PEER));
        assert!(!peer_streams.ended(PEER, mine), "it went with its dialler");
        assert!(peer_streams.ended(PEER, theirs));
    }

    #[tokio::test]
    async fn a_stream_that_closes_before_its_opening_is_processed_is_ignored() {
        let mut peer_streams = PeerStreams::default();
        let (id, outbox, heard) = line();
        drop(heard);
        assert!(!peer_streams.opened(PEER, id, outbox, true));
        assert!(peer_streams.connected().is_empty() && peer_streams.peers.is_empty());
    }
}
