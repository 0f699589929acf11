//! The newest configuration of voters that this node knows.

use crate::context::LoopContext;
use cluster_core::{ids::NodeId, lease::VoterConfig};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub struct Voters {
    pub config: VoterConfig,
    /// Each voter's address when it was added to the configuration. `Gossip::address` has the current one.
    pub addresses: BTreeMap<NodeId, String>,
    /// The same of nodes that get the log without a vote. They may vote soon.
    pub learners: BTreeMap<NodeId, String>,
}

impl Voters {
    fn new(config: VoterConfig, nodes: impl IntoIterator<Item = (NodeId, String)>) -> Self {
        let votes = |node: &NodeId| config.groups.iter().any(|group| group.contains(node));
        let (addresses, learners) = nodes.into_iter().partition(|(node, _)| votes(node));
        Self { config, addresses, learners }
    }

    /// Returns the newest configuration if this isn't it. It is in this agent's log, or a voter that feeds this agent
    /// reported it. A log may be out of date if the node was away while the voters changed.
    pub fn newer(&self, context: &LoopContext) -> Option<Self> {
        let status = context.consensus.status();
        let feed = context.feed.borrow();
        let logged = status.voter_config.unwrap_or_default();
        let differs =
            |at, nodes: usize| (at, nodes) != (self.config.at, self.addresses.len() + self.learners.len());
        if status.voters.is_empty() || feed.config.at > logged {
            return differs(feed.config.at, feed.nodes.len())
                .then(|| Self::new(feed.config.clone(), feed.nodes.clone()));
        }
        let config = || VoterConfig { at: logged, groups: status.groups.clone() };
        let nodes = status.voters.iter().chain(&status.learners);
        differs(logged, nodes.clone().count()).then(|| Self::new(config(), nodes.cloned()))
    }

    pub fn contains(&self, node: NodeId) -> bool {
        self.addresses.contains_key(&node)
    }

    pub fn ids(&self) -> impl Iterator<Item = NodeId> {
        self.addresses.keys().copied()
    }
}
