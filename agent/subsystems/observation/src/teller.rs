//! Tells the leader what this node finds out about itself: at once if it changes, and repeatedly while there is
//! anything, since a new leader knows nothing of it.

use cluster_core::ids::NodeId;
use holdfast_node::LocalNode;
use holdfast_peer::{calls, recording::Observation};
use std::{sync::Arc, time::Duration};
use tokio::sync::{mpsc, watch};

/// How often an unchanged observation is repeated. The leader forgets what isn't.
const REPEAT_EVERY: Duration = Duration::from_secs(15);
/// The least time between two messages.
const PAUSE: Duration = Duration::from_millis(900);
/// A node that lacks processor time, or loses packets, is slow to tell so.
const DELIVERED_WITHIN: Duration = Duration::from_secs(5);
/// Pause after a message that wasn't delivered.
const TRY_AGAIN: Duration = Duration::from_secs(1);

pub struct Teller {
    pub local: LocalNode,
    pub observed: watch::Receiver<Arc<Observation>>,
    /// Takes what is told while this node leads.
    pub own: mpsc::Sender<Box<Observation>>,
}

impl Teller {
    /// Runs as long as the agent.
    pub async fn run(mut self) {
        let mut told: Option<NodeId> = None;
        loop {
            let observation = self.observed.borrow_and_update().clone();
            let leader = self.local.live.borrow().leader;
            // A leader that was told something must also learn that it is over.
            let tells = leader.filter(|leader| !observation.is_empty() || told == Some(*leader));
            let pause = match tells {
                Some(leader) => match self.tell(leader, &observation).await {
                    true => {
                        told = (!observation.is_empty()).then_some(leader);
                        REPEAT_EVERY
                    }
                    false => TRY_AGAIN,
                },
                None if observation.is_empty() => Duration::MAX,
                None => TRY_AGAIN,
            };
            tokio::time::sleep(PAUSE).await;
            let changed = tokio::time::timeout(pause, self.observed.changed()).await;
            if matches!(changed, Ok(Err(_))) {
                return; // The agent is stopping.
            }
        }
    }

    async fn tell(&self, leader: NodeId, observation: &Observation) -> bool {
        if leader == self.local.identity.node {
            return self.own.send(Box::new(observation.clone())).await.is_ok();
        }
        let address = self.local.live.borrow().members.get(&leader).map(|member| member.address.clone());
        let channel = address.and_then(|address| self.local.peers.channel(&address).ok());
        let (Some(channel), Some(cluster)) = (channel, self.local.membership.cluster()) else { return false };
        let sent =
            calls::observe(channel, cluster, self.local.identity.node, leader, observation, DELIVERED_WITHIN)
                .await;
        if let Err(error) = &sent {
            tracing::debug!(%error, "the leader isn't told what this node observes");
        }
        sent.is_ok()
    }
}
