//! The built-in rule about a majority that is at risk. For a majority that was lost see `outage`.

use super::Evaluation;
use crate::{
    alerting::text,
    ids::NodeId,
    ledger::{AgentState, NodeState},
    recovery::Heard,
};
use core::time::Duration;
use std::collections::BTreeSet;

/// Voters that are away for less cause no alert: an agent may be restarting for an upgrade, or a host may be slow for a
/// moment.
const QUORUM_AT_RISK_AFTER: Duration = Duration::from_secs(5);
/// The same if all voters that are away are dead, and each has an alert. Those name the risk, and other nodes get the
/// votes by then if there are any.
const QUORUM_NOT_RESTORED_AFTER: Duration = Duration::from_mins(1);

impl Evaluation<'_> {
    fn lives(&self, node: NodeId) -> bool {
        self.view.ledger.nodes.get(&node).is_some_and(|node| node.state == NodeState::Alive)
    }

    /// A voter whose agent is down can't vote, although its host answers.
    fn has_agent(&self, node: NodeId) -> bool {
        self.view.ledger.nodes.get(&node).is_some_and(|node| node.agent.state == AgentState::Up)
    }

    /// The number of voters, and those that are away, if without one more there would be no majority. A cluster with a
    /// single voter is always in that state, by design, and gets no alert.
    pub(super) fn quorum_at_risk(&self) -> Option<(usize, Vec<NodeId>)> {
        let heard = |id: &NodeId| {
            matches!(self.view.live.heard.get(id), Some(Heard::Alive | Heard::Sick))
                && self.lives(*id)
                && self.has_agent(*id)
        };
        let at_risk = |voters: &BTreeSet<NodeId>| {
            let online = voters.iter().filter(|id| heard(id)).count();
            voters.len() > 1 && online < voters.len() && online <= voters.len() / 2 + 1
        };
        let voters: BTreeSet<NodeId> = self.voters.iter().flatten().copied().collect();
        let away = voters.iter().filter(|id| !heard(id)).copied().collect();
        self.voters.iter().any(at_risk).then_some((voters.len(), away))
    }

    /// Whether the node's `NodeDead` fires, or only waits for its text.
    fn is_reported_dead(&self, node: NodeId) -> bool {
        let key = format!("NodeDead/{node}/");
        let failure = self.view.ledger.nodes.get(&node).and_then(|node| node.failure);
        let is_due = failure.is_some_and(|id| self.holding.contains(&format!("{key}{id}")));
        is_due || self.firing.keys().any(|firing| firing.starts_with(&key))
    }

    pub(super) fn quorum(&mut self) {
        let Some((voters, away)) = self.quorum_at_risk() else { return };
        let key = "QuorumAtRisk".to_owned();
        let (reason, after) = if away.iter().any(|id| self.lives(*id) && !self.has_agent(*id)) {
            // An agent that is restarted is soon back.
            ("agent", self.agent_down_after())
        } else if away.iter().all(|id| self.is_reported_dead(*id)) {
            ("dead", QUORUM_NOT_RESTORED_AFTER)
        } else {
            ("other", QUORUM_AT_RISK_AFTER)
        };
        // Each reason has its own timer: a dead voter that is removed, or returns, is away for a moment longer.
        let reason_has_lasted = self.holds_for(&format!("{key}/{reason}"), after, None);
        let risk_has_lasted =
            self.held_since(key.clone(), self.view.ledger.clock) >= after.max(QUORUM_NOT_RESTORED_AFTER);
        if reason_has_lasted || risk_has_lasted {
            self.drafts.push((key, text::quorum(self.view.ledger, voters, &away)));
        }
    }
}
