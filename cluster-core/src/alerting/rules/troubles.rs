//! The built-in rules about what nodes find out about themselves: trouble that isn't a failure yet, and values that are
//! unusual for a node.

use super::Evaluation;
use crate::{
    alerting::text,
    diagnosis::{Sign, SignKind},
    ids::NodeId,
    ledger::{AgentState, Cause, NodeState},
    recovery::Heard,
};
use core::time::Duration;
use std::collections::BTreeMap;

/// Trouble has lasted for some time when its node reports it. This is only long enough for the report of its end to
/// overtake the alert.
pub const TROUBLE_AFTER: Duration = Duration::from_secs(1);
/// The same for lost packets of a node that was recently cut off. It still counts those of the cut, which `NodeDead`
/// reported.
const LOSS_AFTER_CUT: Duration = Duration::from_secs(30);

impl Evaluation<'_> {
    /// One alert for each node and cause. The first of several signs of a cause is named.
    pub(super) fn troubles(&mut self) {
        let view = self.view;
        for (node, signs) in &view.live.signs {
            let alive = view.ledger.nodes.get(node).is_some_and(|n| {
                n.state == NodeState::Alive && n.agent.state != AgentState::Gone && n.death.is_none()
            });
            if !alive {
                continue;
            }
            let mut lasting: BTreeMap<Cause, &Sign> = BTreeMap::new();
            for sign in signs {
                if sign.is_present_trouble() && !self.is_covered(*node, sign.cause) {
                    lasting.entry(sign.cause).or_insert(sign);
                } else if sign.kind == SignKind::Unusual && sign.until.is_none() {
                    self.unusual(*node, sign);
                }
            }
            for (cause, sign) in lasting {
                let key = format!("NodeTrouble/{node}/{}", cause.word());
                let was_cut = view.ledger.nodes.get(node).is_some_and(|n| !n.deaths.is_empty());
                let after =
                    if cause == Cause::NetworkLossy && was_cut { LOSS_AFTER_CUT } else { TROUBLE_AFTER };
                if self.holds_for(&key, after, None) {
                    self.drafts.push((key, text::nodes::trouble(view.ledger, *node, sign)));
                }
            }
        }
    }

    /// Whether another alert about the node says the same.
    fn is_covered(&self, node: NodeId, cause: Cause) -> bool {
        let is_sick = self.view.live.heard.get(&node) == Some(&Heard::Sick);
        is_sick && matches!(cause, Cause::DiskFull | Cause::DiskSlow | Cause::DiskFailing)
    }

    fn unusual(&mut self, node: NodeId, sign: &Sign) {
        let key = format!("Unusual/{node}/{}", sign.subject);
        if self.holds_for(&key, Duration::ZERO, None) {
            self.drafts.push((key, text::nodes::unusual(self.view.ledger, node, sign)));
        }
    }
}
