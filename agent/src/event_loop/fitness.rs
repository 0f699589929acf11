//! Judges whether this node is fit for work: the problems of its host, and whether it receives changes of the ledger.
//!
//! A node that receives none can't be told what to start or stop, although other nodes may hear its heartbeats. So it
//! reports itself sick by gossip, to the leader and to operators. `host_metrics` measures the host.
//! `cluster_core::recovery` decides what follows.

use super::voters::Voters;
use crate::context::LoopContext;
use cluster_core::{
    ids::NodeId,
    membership::{MemberState, Membership, Sickness},
    text::catalogue::status,
    time::Instant,
};
use holdfast_consensus::Role;
use std::{sync::Arc, time::Duration};

/// A node that receives no changes for this long reports itself sick. Elections, and changes of the followed voter,
/// take less time.
const DEAF_AFTER: Duration = Duration::from_secs(5);

pub struct Fitness {
    context: Arc<LoopContext>,
    /// The host's problem, by its own measurements.
    pub host: Option<Sickness>,
    /// When changes of the ledger could last reach this node.
    reachable_at: Instant,
}

impl Fitness {
    pub const fn new(context: Arc<LoopContext>, now: Instant) -> Self {
        Self { context, host: None, reachable_at: now }
    }

    /// Called at each tick.
    pub fn check_reachability(&mut self, now: Instant, members: &Membership, voters: &Voters) {
        if self.can_receive_changes(members, voters) {
            self.reachable_at = now;
        }
    }

    /// Why this node can't do its work.
    pub fn sickness(&self, now: Instant) -> Option<Sickness> {
        // `stuck`: the node can't be told to stop its instances, so they go on running.
        let deaf = || {
            let why = status::LEDGER_NOT_RECEIVED.text();
            (now.since(self.reachable_at) >= DEAF_AFTER).then_some(Sickness { why, stuck: true })
        };
        self.host.clone().or_else(deaf)
    }

    /// Whether changes of the ledger can reach this node. Also true while there can be none: before this node has
    /// joined, and without a majority of voters.
    fn can_receive_changes(&self, members: &Membership, voters: &Voters) -> bool {
        let me = self.context.me();
        if !self.context.replica.read(|ledger| ledger.nodes.contains_key(&me)) {
            return true;
        }
        let majority_is_alive = || {
            let is_alive = |id: &NodeId| {
                let member = members.member(*id);
                *id == me || member.is_some_and(|m| m.record.state == MemberState::Alive)
            };
            voters.ids().filter(is_alive).count() * 2 > voters.addresses.len()
        };
        let status = self.context.consensus.status();
        let fed = self.context.feed.borrow().fed;
        if status.voters.is_empty() || fed {
            return fed || !majority_is_alive();
        }
        // A learner gets the log, too.
        let led = self.context.consensus.heard_leader_within(DEAF_AFTER / 2);
        status.role == Role::Leader || led || !majority_is_alive()
    }
}
