//! Converts the state of the ledger and of gossip to the messages of the public API.
//!
//! This is pure conversion, without I/O. The services decide which agent answers a request.

mod addresses;
mod alerts;
pub(crate) mod answer_size;
mod availability;
mod away;
mod checks;
mod cluster_stop;
mod data;
mod databases;
mod events;
mod failures;
pub mod forecasts;
mod jobs;
mod limitations;
mod nodes;
mod outdated;
mod protection;
mod recordings;
mod rehearsals;
mod services;
mod status;
mod status_of_alerting;
mod status_of_nodes;
mod status_of_settings;
mod status_of_voters;
mod status_of_workloads;
#[cfg(test)]
mod status_tests;
mod versions;
mod workloads;

pub use data::backup;
pub use events::{audit, event};
pub use protection::survey;
pub use workloads::spec;

use cluster_core::{
    ids::NodeId,
    ledger::{Ledger, Node, NodeState},
    time::WallTime,
};
use holdfast_node::{
    Identity,
    snapshot::{ClusterSnapshot, LiveNode, LiveState},
};
use prost_types::Timestamp;

/// The state of the cluster at one moment, as one agent knows it.
#[derive(Clone, Copy)]
pub struct ApiView<'a> {
    pub ledger: &'a Ledger,
    pub live: &'a ClusterSnapshot,
    /// The agent that answers.
    pub me: &'a Identity,
    pub now: WallTime,
}

/// The state of a node according to both the ledger and gossip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EffectiveState {
    Alive,
    Suspect,
    Dead,
    Left,
}

impl ApiView<'_> {
    /// The node's name, or its id if neither the ledger nor gossip has the node.
    #[must_use]
    pub fn name(&self, node: NodeId) -> String {
        let committed = self.ledger.nodes.get(&node).map(|n| &n.profile.name);
        let heard = || self.live.members.get(&node).map(|m| &m.name);
        let own = || (node == self.me.node).then_some(&self.me.name);
        committed.or_else(heard).or_else(own).cloned().unwrap_or_else(|| node.to_string())
    }

    /// Finds a node by name or id. Names are looked up only in the ledger: gossip also has hosts that the cluster
    /// hasn't accepted yet, and these can use any name.
    #[must_use]
    pub fn find_node(&self, name_or_id: &str) -> Option<NodeId> {
        let known = |id: &NodeId| self.ledger.nodes.contains_key(id) || self.live.members.contains_key(id);
        let by_id = name_or_id.parse().ok().filter(known);
        by_id.or_else(|| self.ledger.node_by_name(name_or_id).map(|(id, _)| id))
    }

    /// All nodes in the ledger, and joining nodes that only gossip has yet. Without joining nodes that aren't alive, or
    /// that use the name of a node in the ledger.
    #[must_use]
    pub fn node_ids(&self) -> Vec<NodeId> {
        let founded = self.ledger.cluster.is_some();
        let joins = |m: &LiveNode| {
            m.state == LiveState::Alive
                && !self.ledger.nodes.contains_key(&m.node)
                && self.ledger.node_by_name(&m.name).is_none()
        };
        let shown = |m: &LiveNode| if founded { joins(m) } else { m.state != LiveState::Left };
        let heard = self.live.members.iter().filter(|(_, m)| shown(m)).map(|(id, _)| *id);
        let mut ids: Vec<NodeId> = self.ledger.nodes.keys().copied().chain(heard).collect();
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    /// The ledger takes precedence over gossip, which can only make a live node suspect.
    #[must_use]
    pub fn state(&self, node: NodeId) -> EffectiveState {
        let heard = self.live.members.get(&node).map(|m| m.state);
        match (self.ledger.nodes.get(&node).map(|n| n.state), heard) {
            (Some(NodeState::Dead), _) => EffectiveState::Dead,
            (Some(NodeState::Left), _) | (None, Some(LiveState::Left)) => EffectiveState::Left,
            _ if node == self.me.node => EffectiveState::Alive,
            (_, Some(LiveState::Suspect | LiveState::Dead)) => EffectiveState::Suspect,
            _ => EffectiveState::Alive,
        }
    }

    fn committed(&self, node: NodeId) -> Option<&Node> {
        self.ledger.nodes.get(&node)
    }
}

/// Wall time on the wire.
#[must_use]
pub fn timestamp(time: WallTime) -> Timestamp {
    holdfast_proto::timestamp(time.0)
}

/// Wall time from the wire; times before 1970 count as 1970.
#[must_use]
pub fn wall_time(timestamp: &Timestamp) -> WallTime {
    WallTime(holdfast_proto::milliseconds(timestamp))
}

fn unless_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}
