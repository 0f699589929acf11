//! Monitors the leader that this voter follows. With evidence that the leader is gone, it starts an election without
//! waiting.
//!
//! `cluster_core::leader_monitor` decides what counts as evidence, and `holdfast_consensus` holds the election.

use super::{gossip::Gossip, voters::Voters};
use crate::context::LoopContext;
use cluster_core::{
    ids::NodeId,
    leader_monitor::{Effect, Event, LeaderMonitor},
    time::Instant,
};
use std::{sync::Arc, time::Duration};

pub struct LeaderWatch {
    context: Arc<LoopContext>,
    voters: Arc<Voters>,
    monitor: LeaderMonitor,
}

impl LeaderWatch {
    pub fn new(context: Arc<LoopContext>, now: Instant) -> Self {
        let monitor = LeaderMonitor::new(context.timing, now, rand::random());
        Self { context, voters: Arc::default(), monitor }
    }

    pub fn set_voters(&mut self, voters: Arc<Voters>) {
        self.voters = voters;
    }

    /// When the leader's silence must be checked next.
    pub const fn due(&self) -> Instant {
        self.monitor.due()
    }

    /// Whether an inquiry is running, which needs exact timing.
    pub const fn is_asking(&self) -> bool {
        self.monitor.asks()
    }

    /// Tells the monitor how long the leader has been silent. Called at each tick, and when `due` says so.
    pub fn check_silence(&mut self, now: Instant, gossip: &Gossip) {
        self.step(now, Event::LeaderSilence(self.followed()), gossip);
    }

    /// Checks the leader at once after one of its streams has ended. Membership checks the peer as well, but writes
    /// wait for this check.
    pub fn stream_ended(&mut self, now: Instant, peer: NodeId, gossip: &Gossip) {
        if self.follows(peer) {
            self.step(now, Event::StreamEnded { leader: peer }, gossip);
        }
    }

    pub fn step(&mut self, now: Instant, event: Event, gossip: &Gossip) {
        let mut effects = Vec::new();
        self.monitor.step(now, event, &mut effects);
        for effect in effects {
            match effect {
                Effect::Probe { leader, nonce, count, every } => {
                    if let Some(address) = gossip.address(leader) {
                        self.context.prober.probe(leader, &address, nonce, count, every);
                    }
                }
                Effect::Dial { leader } => gossip.dial(leader),
                Effect::Gone { leader, evidence } => self.leader_is_gone(leader, evidence),
            }
        }
    }

    /// Gets the key of the leader's keeper in advance: once it is needed, the leader's agent may be gone.
    pub fn prepare_probe(&self, gossip: &Gossip) {
        if let Some((leader, _)) = self.followed()
            && let Some(address) = gossip.address(leader)
        {
            self.context.prober.prepare(leader, address, None);
        }
    }

    /// Starts an election at once, instead of after the leader's lease and the election timeout: this voter has
    /// evidence. Ignored if `peer` doesn't lead.
    pub fn leader_is_gone(&self, peer: NodeId, evidence: &'static str) {
        if self.follows(peer) && self.context.consensus.leader_is_gone(peer) {
            tracing::info!(leader = %peer, evidence, "the leader is gone");
        }
    }

    /// The leader that this node follows as a voter, and how long ago it was last heard.
    fn followed(&self) -> Option<(NodeId, Duration)> {
        self.context.consensus.followed_leader().filter(|_| self.votes())
    }

    /// Whether this node votes and follows `peer` as its leader.
    fn follows(&self, peer: NodeId) -> bool {
        peer != self.context.me() && self.context.consensus_leader() == Some(peer) && self.votes()
    }

    fn votes(&self) -> bool {
        self.voters.contains(self.context.me())
    }
}
