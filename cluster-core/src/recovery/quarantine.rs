//! Quarantine: which living nodes are held back from work, and when they are given work again.
//!
//! Each time that a node dies or loses its lease, its workloads must move. After a few such losses within a window it
//! is quarantined, until it was healthy for as long as the window, or a person undrains it.
//!
//! A node that reports itself sick gets no more work while it does (`placement`). If `drain_when_sick` is set, it is
//! drained as well, and is given work again in the same way. A node that couldn't prove that its instances have ended,
//! for example because its disk takes no writes, isn't drained: they would end there and start nowhere.
//!
//! The last node that may take work is never held back, nor one that a workload needs (`needed_nodes`). A node that is
//! held back is released when it becomes such a node.
//!
//! A node is quarantined at a loss or not at all. So the end of one quarantine doesn't begin another one.
//!
//! Durations are measured by this leader. Those that come from the ledger's clock may be too short, because it moves
//! only when something is written. Deciding which nodes are dead or sick, and moving work, are elsewhere.

use super::{Heard, RecoveryView, placement::is_candidate};
use crate::{
    ids::NodeId,
    ledger::{AgentState, Node, NodeState, Role, Scheduling},
    needed_nodes::{Needed, NeededNodes, able_nodes},
    text::{
        Text, ToText,
        catalogue::{evidence, general},
    },
    time::{Instant, WallTime},
};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

/// A node with this many losses within `WINDOW` is quarantined.
pub const DEATHS: usize = 3;
/// The longest time between the first and the last of these losses.
pub const WINDOW: Duration = Duration::from_secs(10 * 60);
/// How long after a loss it can lead to a quarantine. A new leader doesn't know which losses the last one has judged.
const LOSS_IS_NEW: Duration = Duration::from_secs(15);
/// A node that is held back is given work again after it was healthy for this long without a break.
pub const STEADY_AFTER: Duration = Duration::from_secs(10 * 60);
/// A node is drained only after it was sick for this long.
pub const SICK_AFTER: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum QuarantineDecision {
    HoldBack { node: NodeId, drain: bool, evidence: Vec<Text> },
    Release { node: NodeId, evidence: Vec<Text> },
}

/// A node's fitness for work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Health {
    Well,
    Sick,
    /// Dead, not heard, or with its agent down.
    Away,
}

#[derive(Debug, Default)]
pub(super) struct Quarantine {
    /// Since when this leader has seen each node in its present health. Only nodes that are held back or sick are listed.
    since: BTreeMap<NodeId, (Health, Instant)>,
    /// The latest loss of each node that didn't lead to a quarantine. Only a further loss can.
    spared: BTreeMap<NodeId, WallTime>,
    needed: NeededNodes,
}

/// The nodes that are left for work after the decisions of one step so far.
struct Remaining {
    /// How many more nodes may be held back.
    allowance: usize,
    /// The nodes that may take work and are heard to be well.
    fit: usize,
    /// As `able_nodes`. Found when it is first needed.
    able: Option<BTreeSet<NodeId>>,
}

impl Remaining {
    fn able(&mut self, view: &RecoveryView<'_>) -> &mut BTreeSet<NodeId> {
        let is_sick = |id| view.live.heard.get(&id) == Some(&Heard::Sick);
        self.able.get_or_insert_with(|| able_nodes(view.ledger, is_sick))
    }
}

impl Quarantine {
    pub fn step(&mut self, now: Instant, view: &RecoveryView<'_>) -> Vec<QuarantineDecision> {
        let ledger = view.ledger;
        self.since.retain(|node, _| ledger.nodes.contains_key(node));
        self.spared.retain(|node, _| ledger.nodes.contains_key(node));
        let health_of = |id: &NodeId, node: &Node| health(node, view.live.heard.get(id).copied());
        let fit = ledger.nodes.iter().filter(|(id, n)| is_candidate(n) && health_of(id, n) == Health::Well);
        let mut remaining = Remaining { allowance: allowance(view), fit: fit.count(), able: None };
        let mut decisions = Vec::new();
        for (&id, node) in &ledger.nodes {
            let health = health_of(&id, node);
            let lasted = self.time_health(now, id, node, health);
            if node.scheduling == Scheduling::Eligible {
                decisions.extend(self.hold_back(view, id, (health, lasted), &mut remaining));
                continue;
            }
            self.spare(id, node);
            if node.held_back.is_some() && health == Health::Well {
                decisions.extend(self.release(view, id, lasted, &mut remaining));
            }
        }
        decisions
    }

    /// How long the node has been in this health, if it is held back or sick.
    fn time_health(&mut self, now: Instant, id: NodeId, node: &Node, health: Health) -> Duration {
        if node.held_back.is_none() && health != Health::Sick {
            self.since.remove(&id);
            return Duration::ZERO;
        }
        let seen = self.since.entry(id).or_insert((health, now));
        if seen.0 != health {
            *seen = (health, now);
        }
        now.since(seen.1)
    }

    /// The node's losses so far don't quarantine it any more.
    fn spare(&mut self, id: NodeId, node: &Node) {
        self.spared.extend(node.deaths.last().map(|last| (id, *last)));
    }

    fn hold_back(
        &mut self,
        view: &RecoveryView<'_>,
        id: NodeId,
        (health, lasted): (Health, Duration),
        remaining: &mut Remaining,
    ) -> Option<QuarantineDecision> {
        let node = &view.ledger.nodes[&id];
        let drain = health == Health::Sick && lasted >= SICK_AFTER && is_drained_when_sick(view, id);
        let evidence =
            if drain { vec![evidence::SICK.text()] } else { self.describe_new_losses(view, id, node)? };
        let is_fit = usize::from(is_candidate(node) && health == Health::Well);
        if remaining.allowance == 0
            || remaining.fit <= is_fit
            || self.find_need(view, id, drain, remaining).is_some()
        {
            self.spare(id, node);
            return None;
        }
        remaining.allowance -= 1;
        remaining.fit -= is_fit;
        remaining.able(view).remove(&id);
        Some(QuarantineDecision::HoldBack { node: id, drain, evidence })
    }

    /// The evidence for a quarantine, if the node has just been lost once too often.
    fn describe_new_losses(&self, view: &RecoveryView<'_>, id: NodeId, node: &Node) -> Option<Vec<Text>> {
        let clock = view.ledger.clock;
        let recent = node.repeated_losses(clock)?;
        let last = recent.last()?;
        if self.spared.get(&id) == Some(last) || Duration::from_millis(clock.since_ms(*last)) > LOSS_IS_NEW {
            return None;
        }
        let ago: Vec<Text> =
            recent.iter().map(|at| general::SECONDS.with(&[&(clock.since_ms(*at) / 1_000)])).collect();
        Some(vec![Node::describe_repeated_losses(), evidence::LOST_AGO.with(&[&Text::names(&ago)])])
    }

    /// Decides about a node that is held back, and has been well for `lasted`.
    fn release(
        &mut self,
        view: &RecoveryView<'_>,
        id: NodeId,
        lasted: Duration,
        remaining: &mut Remaining,
    ) -> Option<QuarantineDecision> {
        let node = &view.ledger.nodes[&id];
        let is_member = node.profile.role == Role::Member;
        let why = if lasted >= STEADY_AFTER {
            evidence::HEALTHY_AGAIN.with(&[&(lasted.as_secs() / 60)])
        } else if remaining.fit == 0 && is_member {
            evidence::NO_OTHER_NODE.text()
        } else {
            self.find_need(view, id, node.scheduling.is_drained(), remaining)?.to_text()
        };
        if is_member {
            remaining.fit += 1;
            remaining.able(view).insert(id);
        }
        Some(QuarantineDecision::Release { node: id, evidence: vec![why] })
    }

    /// Why the node must not be held back. Data doesn't prevent a drain, which takes the data along.
    fn find_need(
        &mut self,
        view: &RecoveryView<'_>,
        id: NodeId,
        drain: bool,
        remaining: &mut Remaining,
    ) -> Option<Needed> {
        let needed = self.needed.find(view.ledger, id, remaining.able(view));
        needed.filter(|needed| !drain || matches!(needed, Needed::LastToRun(_)))
    }
}

impl Node {
    /// The node's latest losses, if they are enough for a quarantine and the last one is recent.
    #[must_use]
    pub fn repeated_losses(&self, now: WallTime) -> Option<&[WallTime]> {
        let recent = self.deaths.last_chunk::<DEATHS>().filter(|_| self.state != NodeState::Left)?;
        let (first, last) = (recent[0], recent[DEATHS - 1]);
        let longest = Duration::from_millis(last.since_ms(first).max(now.since_ms(last)));
        (longest <= WINDOW).then_some(recent)
    }

    /// What `repeated_losses` means, for people.
    #[must_use]
    pub fn describe_repeated_losses() -> Text {
        evidence::REPEATED_LOSSES.with(&[&DEATHS, &(WINDOW.as_secs() / 60)])
    }
}

fn is_drained_when_sick(view: &RecoveryView<'_>, id: NodeId) -> bool {
    view.ledger.cluster.as_ref().is_some_and(|cluster| cluster.settings.drain_when_sick)
        && !view.live.sick.get(&id).is_some_and(|sick| sick.stuck)
}

/// How many more nodes may be held back: at most half of the members in all. What affects most of them (shared storage,
/// the network to the voters) isn't their fault, and the work must run somewhere.
fn allowance(view: &RecoveryView<'_>) -> usize {
    let members = || view.ledger.nodes.values().filter(|n| n.state != NodeState::Left);
    let held_back = members().filter(|n| n.held_back.is_some()).count();
    (members().count() / 2).saturating_sub(held_back)
}

fn health(node: &Node, heard: Option<Heard>) -> Health {
    if node.state != NodeState::Alive || node.agent.state != AgentState::Up {
        return Health::Away;
    }
    match heard {
        Some(Heard::Alive) => Health::Well,
        Some(Heard::Sick) => Health::Sick,
        Some(Heard::Suspect) | None => Health::Away,
    }
}
