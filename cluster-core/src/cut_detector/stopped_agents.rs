//! Agents that were stopped in order. `agent_timeout` doesn't apply to them: a person has stopped them, and decides
//! whether their work moves.

use crate::{ids::NodeId, time::Instant};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
pub(super) struct StoppedAgents {
    stopped: BTreeSet<NodeId>,
    /// When the next agent joined. Observers may still report the long silence of the stopped one for a moment.
    replaced_at: BTreeMap<NodeId, Instant>,
}

impl StoppedAgents {
    pub fn update(&mut self, at: Instant, stopped: BTreeSet<NodeId>, timeout: Duration) {
        self.replaced_at.retain(|_, replaced_at| at.since(*replaced_at) < timeout);
        self.replaced_at.extend(self.stopped.difference(&stopped).map(|node| (*node, at)));
        self.stopped = stopped;
    }

    /// Whether the node's agent is stopped, or was until less than `timeout` ago.
    pub fn is_exempt(&self, at: Instant, node: NodeId, timeout: Duration) -> bool {
        self.stopped.contains(&node)
            || self.replaced_at.get(&node).is_some_and(|replaced_at| at.since(*replaced_at) < timeout)
    }
}
