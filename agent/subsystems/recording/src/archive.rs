//! Finds what was recorded of a node: here, at the node itself, or at the peers that observed it.

use crate::Recorder;
use cluster_core::{
    ids::{ClusterId, NodeId},
    ledger::{NodeState, Subject},
};
use futures::{Stream, StreamExt as _, future::ready, stream::FuturesUnordered};
use holdfast_common::ledger_lock::LedgerLock;
use holdfast_node::{
    LocalNode,
    snapshot::{ClusterSnapshot, LiveState},
};
use holdfast_peer::{calls, recording::Frame};
use holdfast_transport::client::Peers;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::sync::watch;

/// How long an agent may take to answer.
const ANSWERS_WITHIN: Duration = Duration::from_secs(1);
/// The most agents that are asked at once.
const ASKED_MAX: usize = 32;

pub struct Archive {
    me: NodeId,
    pub recorder: Arc<Recorder>,
    peers: Arc<Peers>,
    live: watch::Receiver<Arc<ClusterSnapshot>>,
    ledger: Arc<LedgerLock>,
}

impl Archive {
    #[must_use]
    pub fn new(local: &LocalNode) -> Self {
        let me = local.identity.node;
        let (peers, live, ledger) = (local.peers.clone(), local.live.clone(), local.ledger.clone());
        Self { me, recorder: Arc::new(Recorder::new(me)), peers, live, ledger }
    }

    /// All frames of a node, oldest first, and the nodes that had any. A node that was restarted lacks its older ones.
    pub async fn find(&self, cluster: ClusterId, node: NodeId) -> (Vec<Frame>, Vec<NodeId>) {
        let (mut frames, mut kept_by) = (BTreeMap::new(), Vec::new());
        let mut answers = self.ask(cluster, node);
        while let Some((other, found)) = answers.next().await {
            kept_by.push(other);
            frames.extend(found.into_iter().map(|frame| ((frame.at, frame.sequence), frame)));
        }
        (frames.into_values().collect(), kept_by)
    }

    /// What each agent has of a node's frames, as the answers arrive.
    pub fn ask(&self, cluster: ClusterId, node: NodeId) -> impl Stream<Item = (NodeId, Vec<Frame>)> + Unpin {
        let ask = |other: NodeId| async move {
            if other == self.me {
                return (other, self.recorder.frames_of(node));
            }
            let address = self.live.borrow().address_of(other, &self.ledger);
            let channel = address.and_then(|address| self.peers.channel(&address).ok());
            let Some(channel) = channel else { return (other, Vec::new()) };
            let frames = calls::recording(channel, cluster, node, other, ANSWERS_WITHIN).await;
            (other, frames.unwrap_or_default())
        };
        let answers: FuturesUnordered<_> = self.candidates(node).into_iter().map(ask).collect();
        Box::pin(answers.filter(|(_, frames)| ready(!frames.is_empty())))
    }

    /// The agents that may have it.
    fn candidates(&self, node: NodeId) -> BTreeSet<NodeId> {
        let live = self.live.borrow().clone();
        let ledger = self.ledger.copy();
        // Gossip may not know yet that a node is dead.
        let is_dead = |node: &NodeId| ledger.nodes.get(node).is_some_and(|n| n.state == NodeState::Dead);
        let members = live.members.values().filter(|m| m.state == LiveState::Alive).map(|m| m.node);
        let alive: BTreeSet<NodeId> = members.filter(|node| !is_dead(node)).collect();
        let mut asked = BTreeSet::from([self.me]);
        asked.extend(alive.contains(&node).then_some(node));
        let mut failures = ledger.failures.values().rev();
        let failure = failures.find(|failure| failure.subject == Subject::Node(node));
        let observers = failure.map_or(&[][..], |failure| &failure.observers);
        asked.extend(observers.iter().filter(|observer| alive.contains(*observer)));
        // A few nodes are all asked: some observers may not have reported the death.
        if alive.len() <= ASKED_MAX || asked.len() == 1 {
            asked.extend(alive.into_iter().take(ASKED_MAX));
        }
        asked
    }
}
