//! The built-in rules about nodes that are dead or have lost their lease, and about what blocks their failover.

use super::{Evaluation, QUARANTINED_FOR};
use crate::{
    alerting::{serving, text},
    ids::{FailureId, NodeId},
    ledger::{Alert, Failure, Ledger, Mark, Method, Node, NodeState, Scheduling, Subject},
    text::catalogue::general,
};
use core::{cell::LazyCell, time::Duration};

/// A node's alert waits this long for the node's workloads to run elsewhere, so that its text can name their new nodes.
/// It also waits for the workloads of other nodes that died meanwhile, so that an outage is reported in one message.
const NODE_TEXT_WAIT: Duration = Duration::from_secs(3);
/// As `NODE_TEXT_WAIT`, while a standby is promoted or a service starts on its new node. The result decides whether an
/// operator is needed.
const FAILOVER_TEXT_WAIT: Duration = Duration::from_secs(10);
/// How long instances wait for a host to be off before that causes an alert. A device takes some seconds.
const FENCE_LATE_AFTER: Duration = Duration::from_secs(30);
/// A drained node that dies, and on which nothing ran, causes an alert after this long.
const DRAINED_FOR: Duration = Duration::from_mins(15);

impl Evaluation<'_> {
    /// Whether the failure `id` repeats one that `rule` has already reported during the node's quarantine, and nothing
    /// ran on the node.
    fn is_repeated_loss(&self, rule: &str, node: NodeId, id: FailureId) -> bool {
        let ledger = self.view.ledger;
        let listed = ledger.nodes.get(&node).filter(|node| node.scheduling == Scheduling::Quarantined);
        let Some(held_back) = listed.and_then(|node| node.held_back.as_ref()) else { return false };
        let earlier = format!("{rule}/{node}/");
        let is_earlier = |alert: &Alert| {
            alert.dedup_key.starts_with(&earlier) && alert.ends_at.is_some_and(|end| end >= held_back.since)
        };
        ledger.alerts.values().any(is_earlier) && text::consequences(ledger, id).next().is_none()
    }

    pub(super) fn nodes(&mut self) {
        let ledger = self.view.ledger;
        let mut settled = !ledger.nodes.values().any(|node| node.death.is_some() && node.failure.is_none());
        let is_failing_over = LazyCell::new(|| serving::is_failing_over(ledger));
        let (mut due, mut fresh) = (Vec::new(), Vec::new());
        for (id, failure) in &ledger.failures {
            let Subject::Node(node) = failure.subject else { continue };
            if !failure.is_open() {
                // A failure that ended before its alert fired gets none.
                continue;
            }
            // A node that dies after it lost its lease keeps that failure. Its alert is `NodeDead` from then on.
            let dead = format!("NodeDead/{node}/{id}");
            let only_lease = failure.method == Method::Lease
                && ledger.nodes.get(&node).is_none_or(|node| node.state != NodeState::Dead)
                && !self.firing.contains_key(dead.as_str());
            let (name, key) =
                if only_lease { ("LeaseLost", format!("LeaseLost/{node}/{id}")) } else { ("NodeDead", dead) };
            let age = Some(self.age_ms(failure.declared_at));
            if self.is_repeated_loss(name, node, *id) {
                if self.holds_for(&key, QUARANTINED_FOR, age) && !self.firing.contains_key(key.as_str()) {
                    due.push((key, name, node, id, failure));
                }
                continue;
            }
            // It was drained so that it can go away, but it should come back.
            let is_drained = ledger.nodes.get(&node).is_some_and(is_drained) && !only_lease;
            if is_drained
                && text::consequences(ledger, *id).next().is_none()
                && !self.firing.contains_key(key.as_str())
                && self.held_since(format!("{key}/drained"), failure.declared_at) < DRAINED_FOR
            {
                continue;
            }
            if self.firing.contains_key(key.as_str()) {
                self.holding.insert(key);
                continue;
            }
            let wait = if *is_failing_over { FAILOVER_TEXT_WAIT } else { NODE_TEXT_WAIT };
            let late = self.holds_for(&key, wait, age);
            let has_cause = self.has_cause(&key, failure);
            settled = settled
                && (late || (has_cause && !*is_failing_over && consequences_settled(ledger, node, *id)));
            if late { &mut due } else { &mut fresh }.push((key, name, node, id, failure));
        }
        // While the circuit breaker is engaged nothing is moved, so there is nothing to wait for, and its own alert
        // fires at once.
        if settled || self.circuit_breaker.engaged {
            due.append(&mut fresh);
        }
        let risk = self.quorum_at_risk().filter(|_| !due.is_empty());
        for (key, name, node, id, failure) in due {
            let mut draft = text::node(ledger, name, node, *id, failure);
            if let Some((voters, away)) = risk.as_ref().filter(|(_, away)| away.contains(&node)) {
                draft.description.push(general::FULL_STOP.with(&[&text::risk(*voters, away)]));
            }
            self.drafts.push((key, draft));
            self.reported_nodes.push(node);
        }
    }

    /// Nodes whose hosts can't be switched off, or aren't although instances wait for that.
    pub(super) fn fences(&mut self) {
        let ledger = self.view.ledger;
        for (id, node) in ledger.nodes.iter().filter(|(_, node)| node.state != NodeState::Left) {
            // A living node has only been tested. Its death needs an alert of its own.
            let tested = if node.state == NodeState::Alive { "/device" } else { "" };
            let key = format!("FenceFailed/{id}{tested}");
            let since = node.death.as_ref().map(|death| self.age_ms(death.declared_at));
            let failed = node.fence_failure.is_some();
            let after = if failed { Duration::ZERO } else { FENCE_LATE_AFTER };
            if (failed || ledger.must_be_fenced(*id)) && self.holds_for(&key, after, since) {
                self.drafts.push((key, text::nodes::fence_failed(ledger, *id)));
            }
        }
    }

    pub(super) fn circuit_breaker(&mut self) {
        if self.circuit_breaker.engaged {
            let key = "BrakeEngaged".to_owned();
            self.holding.insert(key.clone());
            self.drafts.push((key, text::circuit_breaker(&self.circuit_breaker)));
        }
    }
}

/// Whether an operator has drained the node, or its host when it was told to restart. A sick node that the cluster has
/// drained isn't meant.
fn is_drained(node: &Node) -> bool {
    node.scheduling.is_drained() && node.held_back.is_none()
}

/// Whether every slot that the node's loss affected has a failure record, and every such instance runs again.
fn consequences_settled(ledger: &Ledger, node: NodeId, id: FailureId) -> bool {
    let unrecorded = ledger
        .workloads
        .marked(Mark::Unsettled)
        .flat_map(|(_, workload)| workload.slots.values())
        .any(|slot| slot.failure.is_none() && slot.lost.as_ref().is_some_and(|lost| lost.node == node));
    let is_down =
        |id: &FailureId, failure: &Failure| failure.is_open() && ledger.runs_again_since(*id).is_none();
    !unrecorded && !text::consequences(ledger, id).any(|(id, failure)| is_down(id, failure))
}
