//! Receives gossip streams: decides which nodes may send, and queues their messages for the event loop in order.

use super::duplicates::ensure_only_process;
use crate::input::Input;
use cluster_core::ids::ClusterId;
use futures::future::BoxFuture;
use holdfast_common::clock;
use holdfast_node::{Identity, membership::ClusterMembership, snapshot::ClusterSnapshot};
use holdfast_peer::{
    convert::Beat,
    gossip::{GossipListener, GossipMessage, StreamEvent},
    refused::Refused,
    sender::{NodeProof, unnamed},
};
use std::sync::Arc;
use tokio::sync::{mpsc, watch};

pub struct GossipHandler {
    pub identity: Identity,
    pub membership: ClusterMembership,
    pub live: watch::Receiver<Arc<ClusterSnapshot>>,
    pub inputs: mpsc::Sender<Input>,
}

impl GossipHandler {
    /// Checks that a message comes from this agent's own cluster.
    pub fn ours(&self, cluster: ClusterId) -> Result<(), Refused> {
        match self.membership.cluster() {
            Some(mine) if mine == cluster => Ok(()),
            Some(mine) => {
                Err(Refused::No(format!("this agent belongs to cluster {mine}, not to {cluster}").into()))
            }
            None => Err(Refused::Unavailable("this agent belongs to no cluster yet".into())),
        }
    }

    /// Checks that the sender may speak for the node, and gives it no other name. A node that isn't a known member yet
    /// may send: only gossip learns of it.
    fn check_sender(&self, beat: &Beat, proof: &NodeProof) -> Result<(), Refused> {
        let from = beat.heartbeat.from;
        let own = beat.heartbeat.deltas.iter().find(|record| record.node == from);
        let live = self.live.borrow();
        let name = own.map(|record| &record.name).or(live.members.get(&from).map(|member| &member.name));
        // Any certificate of another authority may send, but not for a member that it doesn't name.
        if let (NodeProof::Any { names: Some(names) }, Some(member)) = (proof, live.members.get(&from))
            && !names.contains(&member.name)
        {
            return Err(Refused::No(unnamed(&member.name).into()));
        }
        proof.check(from, name.map(String::as_str))
    }
}

/// Whether to process a heartbeat, by the clusters of this agent and of the sender.
///
/// While only one of the two belongs to a cluster, the heartbeat is dropped and not refused. A refusal would end the
/// stream, and the end would count as evidence against a peer that is about to join.
fn is_same_cluster(mine: Option<ClusterId>, theirs: Option<ClusterId>) -> Result<bool, Refused> {
    match (mine, theirs) {
        (Some(mine), Some(theirs)) if mine != theirs => {
            Err(Refused::No(format!("this agent belongs to cluster {mine}, not to {theirs}").into()))
        }
        (mine, theirs) => Ok(mine == theirs),
    }
}

impl GossipListener for GossipHandler {
    fn admit(&self, beat: &Beat, proof: &NodeProof) -> Result<bool, Refused> {
        if beat.cluster_name != self.identity.cluster_name {
            let mine = &self.identity.cluster_name;
            return Err(Refused::No(format!("this agent belongs to cluster \"{mine}\"").into()));
        }
        if beat.heartbeat.from == self.identity.node {
            return Err(Refused::No("the sender has the node id of this agent".into()));
        }
        self.check_sender(beat, proof)?;
        is_same_cluster(self.membership.cluster(), beat.cluster)
    }

    fn admit_stream(&self, first: &Beat) -> Result<(), Refused> {
        ensure_only_process(&self.live.borrow(), first.heartbeat.from, first.heartbeat.session)
    }

    fn on_message(&self, said: GossipMessage) -> BoxFuture<'_, ()> {
        let at = clock::raw();
        Box::pin(async move {
            let input = match said {
                GossipMessage::Beat(beat) => Input::Beat(beat, at),
                GossipMessage::Report(sent) => Input::Report(Box::new(sent)),
                GossipMessage::KeyRequest(asked) => Input::KeyRequest(asked),
                GossipMessage::Key(from, introduction) => Input::Key(from, Box::new(introduction)),
            };
            let _stopping = self.inputs.send(input).await;
        })
    }

    fn stream(&self, event: StreamEvent) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let _stopping = self.inputs.send(Input::Stream(event)).await;
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_are_dropped_while_one_side_has_no_cluster_and_refused_from_another_cluster() {
        let (ours, others) = (Some(ClusterId(1)), Some(ClusterId(2)));
        assert_eq!(is_same_cluster(ours, ours), Ok(true));
        assert_eq!(is_same_cluster(ours, None), Ok(false));
        assert_eq!(is_same_cluster(None, ours), Ok(false));
        assert!(matches!(is_same_cluster(ours, others), Err(Refused::No(_))));
    }
}
