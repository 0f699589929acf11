//! The built-in rules about what nodes find out about themselves: trouble that isn't a failure yet, and values that are
//! unusual for a node.

use super::Evaluation;
use crate::{
    alerting::text,
    diagnosis::{Sign, SignKind},
    ids::NodeId,
    ledger::{AgentState, Cause, NodeState, Subject},
    recovery::Heard,
    text::catalogue::signs::LINK_CHANGED,
};
use core::time::Duration;
use std::collections::BTreeMap;

/// Trouble has lasted for some time when its node reports it. This is only long enough for the report of its end to
/// overtake the alert.
pub const TROUBLE_AFTER: Duration = Duration::from_secs(1);
/// The same for network problems and a lack of CPU time. Bursts of them are common and pass by themselves. If
/// something fails meanwhile, that has its own alert.
const BURST_OVER_AFTER: Duration = Duration::from_secs(30);
/// A network event this close to the loss or the return of its node is a part of that failure.
const SAME_INCIDENT_MS: u64 = 15_000;
/// A node reports its signs within this time after its return, or after an election.
const SIGNS_WITHIN: Duration = Duration::from_secs(10);

impl Evaluation<'_> {
    /// One alert for each node and cause. The first of several signs of a cause is named.
    pub(super) fn troubles(&mut self) {
        let view = self.view;
        self.keep_alerts_of_silent_nodes();
        for (node, signs) in &view.live.signs {
            if !self.can_report(*node) {
                continue;
            }
            let mut lasting: BTreeMap<Cause, &Sign> = BTreeMap::new();
            for sign in signs {
                // A link that flaps or stays down has a lasting sign as well.
                let is_link_event = sign.cause == Cause::Partitioned && sign.until.is_some();
                if sign.is_present_trouble()
                    && !is_link_event
                    && !self.is_covered(*node, sign.cause)
                    && !self.is_part_of_loss(*node, sign)
                {
                    lasting.entry(sign.cause).or_insert(sign);
                } else if sign.kind == SignKind::Unusual && sign.until.is_none() {
                    self.unusual(*node, sign);
                }
            }
            for (cause, sign) in lasting {
                let key = format!("NodeTrouble/{node}/{}", cause.word());
                let after = match cause {
                    Cause::NetworkLossy | Cause::Partitioned | Cause::CpuStarved => BURST_OVER_AFTER,
                    _ => TROUBLE_AFTER,
                };
                if self.holds_for(&key, after, None) {
                    self.drafts.push((key, text::nodes::trouble(view.ledger, *node, sign)));
                }
            }
        }
    }

    fn can_report(&self, node: NodeId) -> bool {
        self.view.ledger.nodes.get(&node).is_some_and(|node| {
            node.state == NodeState::Alive && node.agent.state != AgentState::Gone && node.death.is_none()
        })
    }

    /// A missing report resolves nothing. Otherwise the next report would announce an old problem as new.
    fn keep_alerts_of_silent_nodes(&mut self) {
        let view = self.view;
        for (key, alert) in self.firing {
            if !["NodeTrouble", "Unusual"].contains(&alert.name.as_str()) {
                continue;
            }
            let name = alert.labels.get("node");
            let node = view.ledger.nodes.iter().find(|(_, node)| Some(&node.profile.name) == name);
            let Some((id, _)) = node.filter(|(_, node)| node.state == NodeState::Alive) else { continue };
            let is_heard = matches!(view.live.heard.get(id), Some(Heard::Alive | Heard::Sick));
            let is_silent = !is_heard || !self.can_report(*id);
            if is_silent
                || (!view.live.signs.contains_key(id)
                    && !self.holds_for(&format!("{key}/unknown"), SIGNS_WITHIN, None))
            {
                self.holding.insert((*key).to_owned());
            }
        }
    }

    /// Whether another alert about the node says the same.
    fn is_covered(&self, node: NodeId, cause: Cause) -> bool {
        let is_sick = self.view.live.heard.get(&node) == Some(&Heard::Sick);
        is_sick && matches!(cause, Cause::DiskFull | Cause::DiskSlow | Cause::DiskFailing)
    }

    /// Whether the sign is a past network event, such as a link that went down or came up, of a loss of the node that
    /// has an alert.
    fn is_part_of_loss(&self, node: NodeId, sign: &Sign) -> bool {
        let is_past = sign.until.is_some() || sign.text.has(LINK_CHANGED);
        if !is_past || !matches!(sign.cause, Cause::Partitioned | Cause::NetworkLossy) {
            return false;
        }
        let failures = self.view.ledger.failures.values().rev();
        failures.filter(|failure| failure.subject == Subject::Node(node) && !failure.alerts.is_empty()).any(
            |failure| {
                let had_begun = failure.last_seen_at.since_ms(sign.at) <= SAME_INCIDENT_MS;
                let had_not_ended = failure
                    .recovered_at
                    .map_or(failure.is_open(), |back| sign.at.since_ms(back) <= SAME_INCIDENT_MS);
                had_begun && had_not_ended
            },
        )
    }

    fn unusual(&mut self, node: NodeId, sign: &Sign) {
        let key = format!("Unusual/{node}/{}", sign.subject);
        if self.holds_for(&key, Duration::ZERO, None) {
            self.drafts.push((key, text::nodes::unusual(self.view.ledger, node, sign)));
        }
    }
}
