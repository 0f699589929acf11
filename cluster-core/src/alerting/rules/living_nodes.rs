//! The built-in rules about living nodes: agents that are down, and nodes that are unfit or need upkeep.

use super::{Evaluation, QUARANTINED_FOR};
use crate::{
    alerting::{text, upkeep},
    ids::NodeId,
    ledger::{AgentState, NodeState, Scheduling},
    recovery::Heard,
    timing::{LAN, Timing},
};
use core::time::Duration;

/// A sickness that ends sooner causes no alert.
const NODE_SICK_AFTER: Duration = Duration::from_secs(5);
/// A node that is gone is declared dead long before this. A node that is silent for this long and isn't declared dead
/// is still heard by some nodes.
const NODE_SUSPECT_AFTER: Duration = Duration::from_secs(30);

impl Evaluation<'_> {
    /// Whether the node is quarantined. Its `Quarantined` alert covers short failures.
    fn is_quarantined(&self, node: NodeId) -> bool {
        let node = self.view.ledger.nodes.get(&node);
        node.is_some_and(|node| node.scheduling == Scheduling::Quarantined)
    }

    pub(super) fn agent_down_after(&self) -> Duration {
        let cluster = self.view.ledger.cluster.as_ref();
        let timing = cluster.and_then(|cluster| Timing::named(&cluster.settings.profile));
        timing.unwrap_or(LAN).agent_down_after
    }

    /// Agents that are gone or stalled while their hosts are alive. A dead node has its own alert.
    pub(super) fn agents(&mut self) {
        let ledger = self.view.ledger;
        let after = self.agent_down_after();
        for node in ledger.agents_down().into_keys() {
            let key = format!("AgentDown/{node}");
            let age = ledger.nodes[&node].agent.since.map(|since| self.age_ms(since));
            let after = if self.is_quarantined(node) { after.max(QUARANTINED_FOR) } else { after };
            if self.holds_for(&key, after, age) {
                let signs = self.view.live.signs.get(&node).map_or(&[][..], Vec::as_slice);
                self.drafts.push((key, text::nodes::agent(ledger, node, signs)));
            }
        }
    }

    /// Living nodes that are sick or suspected although their agents are up, and quarantined nodes.
    pub(super) fn unfit(&mut self) {
        let ledger = self.view.ledger;
        for (id, node) in &ledger.nodes {
            if node.state == NodeState::Alive && node.agent.state == AgentState::Up {
                let wait =
                    |wait: Duration| if self.is_quarantined(*id) { wait.max(QUARANTINED_FOR) } else { wait };
                let (sick_after, suspect_after) = (wait(NODE_SICK_AFTER), wait(NODE_SUSPECT_AFTER));
                let heard = self.view.live.heard.get(id);
                match heard {
                    Some(Heard::Sick) => {
                        let key = format!("NodeSick/{id}");
                        if self.holds_for(&key, sick_after, None) {
                            let why = self.view.live.sick.get(id).map(|sick| &sick.why);
                            self.drafts.push((key, text::nodes::sick(ledger, *id, why)));
                        }
                    }
                    Some(Heard::Suspect) | None => {
                        let key = format!("NodeSuspect/{id}");
                        if self.holds_for(&key, suspect_after, None) {
                            self.drafts.push((key, text::nodes::suspect(ledger, *id)));
                        }
                    }
                    Some(Heard::Alive) => {}
                }
            }
            // The alert stays while the node dies and returns.
            if node.scheduling == Scheduling::Quarantined && node.state != NodeState::Left {
                let key = format!("Quarantined/{id}");
                self.holding.insert(key.clone());
                self.drafts.push((key, text::nodes::quarantined(ledger, *id)));
            }
        }
    }

    pub(super) fn upkeep(&mut self) {
        let known_keys = self.since.keys().map(String::as_str).chain(self.firing.keys().copied());
        let found = upkeep::findings(self.view, known_keys, |key| self.firing.contains_key(key));
        for (key, finding) in found {
            let late = self.holds_for(&key, finding.wait(), None);
            if late && !self.firing.contains_key(key.as_str()) {
                self.drafts.extend(finding.draft(self.view.ledger).map(|draft| (key, draft)));
            }
        }
    }
}
