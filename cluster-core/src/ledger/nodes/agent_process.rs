//! What the ledger knows of a node's agent process from the agent itself: when it replaced the one before it, and that
//! it ends in order. From feature level 3 on. What observers find out about it is in health.rs.

use crate::{
    ids::{NodeId, SessionId},
    ledger::{
        Feature, Ledger, NodeState, RejectionReason, Reply,
        apply::{Entry, Outcome, reject},
        is_default,
    },
    text::catalogue::events,
    time::WallTime,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Holds until the next agent of the node has joined.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentProcess {
    /// `None` for the first agent of a node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restart: Option<AgentRestart>,
    /// It was stopped in order while its host runs on. `agent_timeout` doesn't apply to it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stopped: bool,
    /// While its host shuts down: the index of the entry that said so. It orders hosts that shut down together.
    #[serde(default, skip_serializing_if = "is_default")]
    pub shutdown_index: Option<u64>,
}

/// An agent has replaced an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentRestart {
    pub joined_at: WallTime,
    /// Whether the host has started anew, too.
    pub with_host: bool,
}

impl Ledger {
    /// Records that a new agent has joined for a listed node.
    pub(super) fn record_agent_restart(&mut self, entry: &Entry<'_>, id: NodeId, with_host: bool) {
        if self.has(Feature::AgentRestarts)
            && let Some(node) = self.nodes.get_mut(&id)
        {
            let restart = Some(AgentRestart { joined_at: entry.now, with_host });
            node.agent.process = AgentProcess { restart, ..AgentProcess::default() };
        }
    }

    /// An entry that arrives after the next agent has joined is rejected.
    pub(in crate::ledger) fn agent_stops(
        &mut self,
        entry: &Entry<'_>,
        id: NodeId,
        session: SessionId,
    ) -> Outcome {
        let name = self.listed(id)?.profile.name.clone();
        let Some(node) = self.nodes.get_mut(&id).filter(|node| node.session == session) else {
            return Err(reject(RejectionReason::Stale, format!("node {name} began a new life since")));
        };
        node.agent.process.stopped = true;
        self.operator_event(entry, &name, events::AGENT_STOPPED.with(&[&name]));
        Ok(Reply::Done)
    }

    /// The living nodes whose agent was stopped in order.
    #[must_use]
    pub fn agents_stopped(&self) -> BTreeSet<NodeId> {
        let living = self.nodes.iter().filter(|(_, node)| node.state == NodeState::Alive);
        living.filter(|(_, node)| node.agent.process.stopped).map(|(id, _)| *id).collect()
    }
}
