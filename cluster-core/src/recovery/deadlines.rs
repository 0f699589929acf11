//! How long a node may take to confirm a start or a stop, before its lease is revoked and its work moves.
//!
//! A node that receives no news of the ledger neither starts what is placed on it nor stops what it should, and may
//! learn of both at any later moment. So a placement can't just be taken back: the node's lease epoch is revoked, and
//! its work starts elsewhere once that is safe. This costs the node all its work. So it is done for one node at a time,
//! and a node that serves keeps its lease if no other node could take its work. A node whose agent is down keeps its
//! work until `agent_timeout` (`cut_detector`). A long lease isn't revoked while another instance runs under it.
//!
//! Durations are measured by this leader. Leases that no majority acknowledges are found by `lease::LostLeases`.

use super::{Heard, RecoveryView, placement};
use crate::{
    ids::{Generation, LeaseEpoch, NodeId},
    ledger::{AgentState, InstanceState, Mark, Node, NodeState, Placement, Workload},
    text::{Text, catalogue::evidence},
    time::Instant,
};
use core::time::Duration;
use std::collections::BTreeMap;

/// How long a node may take to report that it starts an instance that was placed on it.
pub const START_WITHIN: Duration = Duration::from_secs(15);
/// How long a node may take, beyond what the workload itself needs, to prove that an instance has ended, if it doesn't
/// receive its orders.
pub const STOP_WITHIN: Duration = Duration::from_secs(15);
/// The least time between the revocations of two nodes. If all nodes receive no news of the ledger, the fault isn't
/// theirs.
pub const NEXT_NODE_AFTER: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Order {
    Start,
    Stop,
}

/// A node that didn't confirm an order in time, and whose lease is to be revoked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Overdue {
    pub node: NodeId,
    pub epoch: LeaseEpoch,
    pub evidence: Vec<Text>,
}

/// Since when each placement has waited for its node, as this leader sees it.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    since: BTreeMap<Generation, (Order, Instant)>,
    last: Option<(LeaseEpoch, Instant)>,
}

impl Deadlines {
    pub fn step(&mut self, now: Instant, view: &RecoveryView<'_>) -> Option<Overdue> {
        let ledger = view.ledger;
        let mut waiting = BTreeMap::new();
        let mut longest: Option<(Duration, Overdue)> = None;
        for (name, workload) in ledger.workloads.marked(Mark::Unsettled) {
            for (index, slot) in &workload.slots {
                let Some(placement) = &slot.placement else { continue };
                let Some(order) = unconfirmed(workload, *index, placement) else { continue };
                let known = self.since.get(&placement.generation).filter(|(known, _)| *known == order);
                let since = known.map_or(now, |(_, since)| *since);
                waiting.insert(placement.generation, (order, since));
                let Some(node) = ledger.nodes.get(&placement.node) else { continue };
                // An instance without a lease is away once the short one is revoked.
                let epoch = if placement.epoch.is_long() { node.long_epoch } else { node.epoch };
                let is_current = placement.epoch == epoch || placement.epoch == LeaseEpoch::NONE;
                if node.state != NodeState::Alive || !is_current || epoch == LeaseEpoch::NONE {
                    continue;
                }
                let within = match order {
                    Order::Start => START_WITHIN,
                    Order::Stop => STOP_WITHIN + Duration::from_millis(workload.stops_within_ms(placement)),
                };
                let waited = now.since(since);
                if waited < within
                    || longest.as_ref().is_some_and(|(longest, _)| *longest >= waited)
                    || !may_end(view, placement.node, node, order)
                    || ledger
                        .placements_on(placement.node)
                        .any(|(other, ..)| ledger.maintenance.covers(other))
                    || (epoch.is_long() && has_started_under(view, placement))
                {
                    continue;
                }
                let evidence = vec![evidence(&node.profile.name, name, order, waited)];
                longest = Some((waited, Overdue { node: placement.node, epoch, evidence }));
            }
        }
        self.since = waiting;
        let (_, overdue) = longest?;
        // The same node is returned again until the ledger shows the revocation.
        let fresh =
            |(epoch, at): &(LeaseEpoch, Instant)| *epoch != overdue.epoch && now.since(*at) < NEXT_NODE_AFTER;
        if self.last.as_ref().is_some_and(fresh) {
            return None;
        }
        if self.last.is_none_or(|(epoch, _)| epoch != overdue.epoch) {
            self.last = Some((overdue.epoch, now));
        }
        Some(overdue)
    }
}

/// The order about this placement that the node hasn't confirmed yet.
fn unconfirmed(workload: &Workload, index: u32, placement: &Placement) -> Option<Order> {
    if placement.evicted.is_some() || !workload.wants(index) {
        Some(Order::Stop)
    } else {
        (placement.state == InstanceState::Pending).then_some(Order::Start)
    }
}

fn may_end(view: &RecoveryView<'_>, id: NodeId, node: &Node, order: Order) -> bool {
    let agent_up = node.agent.state == AgentState::Up;
    // The node reports that it doesn't receive its orders, or can't prove that an instance has ended.
    let stuck = view.live.sick.get(&id).is_some_and(|sick| sick.stuck);
    let draining = node.scheduling.is_drained();
    let misses_orders = match order {
        Order::Start => agent_up || !serves(view, id),
        // A node that receives the order may take long to stop, or may fail to: revoking its lease wouldn't help.
        Order::Stop => (agent_up && stuck) || (!agent_up && draining),
    };
    misses_orders && (!serves(view, id) || others_can_serve(view, id))
}

/// Whether an instance that should run was started under the lease of this placement.
fn has_started_under(view: &RecoveryView<'_>, placement: &Placement) -> bool {
    let mut placed = view.ledger.placements_on(placement.node);
    placed.any(|(_, _, p)| {
        p.epoch == placement.epoch && p.evicted.is_none() && p.state != InstanceState::Pending
    })
}

/// Whether an instance that should run was started on the node.
fn serves(view: &RecoveryView<'_>, id: NodeId) -> bool {
    let ledger = view.ledger;
    let started = |(name, index, p): (&str, u32, &Placement)| {
        let wanted = ledger.workloads.get(name).is_some_and(|w| w.wants(index));
        wanted && p.evicted.is_none() && p.state != InstanceState::Pending
    };
    ledger.placements_on(id).any(started)
}

fn others_can_serve(view: &RecoveryView<'_>, id: NodeId) -> bool {
    let hears = |(other, node): (&NodeId, &Node)| {
        *other != id
            && placement::is_candidate(node)
            && node.epoch != LeaseEpoch(0)
            && node.agent.state == AgentState::Up
            && view.live.heard.get(other) == Some(&Heard::Alive)
    };
    view.ledger.nodes.iter().any(hears)
}

fn evidence(node: &str, workload: &str, order: Order, waited: Duration) -> Text {
    let waited = waited.as_secs();
    match order {
        Order::Start => evidence::START_IGNORED.with(&[&node, &workload, &waited]),
        Order::Stop => evidence::STOP_UNCONFIRMED.with(&[&node, &waited, &workload]),
    }
}
