//! Chooses the voters of a running cluster, one change at a time. Only the leader runs this.
//!
//! A cluster has 1, 3 or 5 voters, as many as its nodes permit, or 7 if an operator asks for them. Witnesses come first,
//! then the zones with the fewest voters. A voter that has left is replaced at once, a drained one as soon as another
//! node can vote, and a dead one after a time. A death alone never makes the voters fewer. Two hosts both vote.
//! No zone keeps a majority if the hosts allow that, even at the price of fewer voters (`zones`). In a partial partition,
//! the voter that reaches most hosts leads (`bridge`).
//!
//! A new voter first gets the whole log without a vote. It must also be known for a while: the keepers of all nodes get
//! its address and key in this time, and can ask it for their leases as soon as it votes.
//!
//! No change begins while the end of a lease isn't proven: the leader would have to collect the promises again. How a
//! change is made, and why leases stay safe meanwhile, is elsewhere (`lease`, docs/internals/adr/0003-leases.md).

mod bridge;
mod standing;
mod zones;

#[cfg(test)]
mod tests;

pub use zones::balanced_count;

use crate::{
    ids::{LogId, NodeId},
    lease::{LONG_LEASE, VoterConfig},
    ledger::{DataPlace, Ledger, NodeState, Revocation, Role, VoterSettings, Wait},
    recovery::RecoveryView,
    text::{Text, catalogue::evidence},
    time::{Instant, WallTime},
};
use bridge::Bridge;
use core::time::Duration;
use standing::{Standing, can_vote, standing};
use std::collections::{BTreeMap, BTreeSet};
use zones::is_balanced;

/// The fewest voters that keep a majority after the loss of one.
pub const REDUNDANT_VOTERS: usize = 3;
/// The most voters, unless an operator asks for more.
pub const VOTERS_MAX: u32 = 5;
/// How long a dead voter keeps its vote while the others could lose one more and still have a majority.
pub const VOTER_TIMEOUT_MS: u64 = 300_000;
/// The same if they couldn't. A host that restarts is often back by then.
const URGENT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a node has been a member before it gets a vote, so that the majority doesn't depend on an unproven host.
const MEMBER_FOR: Duration = Duration::from_secs(10);
/// How long after the founding a voter that the ledger doesn't list may be a founder that is still to register.
const FOUNDERS_REGISTER_WITHIN: Duration = Duration::from_secs(60);
/// How long a new voter is known to all nodes before it votes.
const KNOWN_FOR: Duration = Duration::from_secs(3);
/// A node that hasn't the whole log after this time isn't chosen for `AVOIDED_FOR`.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(60);
const AVOIDED_FOR: Duration = Duration::from_secs(300);
/// A node that lags by no more entries has the whole log: some are always on their way.
const LAG_MAX: u64 = 50;
/// How long the voters stay as they are before one moves only for a better distribution.
const SETTLED_FOR: Duration = Duration::from_secs(300);

/// The leader's consensus.
#[derive(Clone, Debug)]
pub struct RaftState {
    pub me: NodeId,
    pub config: VoterConfig,
    /// Nodes that get the log without a vote.
    pub learners: BTreeSet<NodeId>,
    /// The last entry that each other node has on its disk.
    pub replicated: BTreeMap<NodeId, LogId>,
    pub last: LogId,
}

/// The next step. It must be completed before the planner is asked again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Take the second step of a change that another leader began.
    Finish,
    AddLearner(NodeId),
    RemoveLearners(BTreeSet<NodeId>),
    /// All of them have the log. `reason`: a sentence for the ledger's events.
    SetVoters {
        voters: BTreeSet<NodeId>,
        reason: Text,
    },
    /// Hand the leadership to this voter. It makes the next step.
    TransferLeader(NodeId),
}

/// One per term of a leader.
#[derive(Debug)]
pub struct VoterPlanner {
    /// Since when this leader has sent the log to each learner.
    learning: BTreeMap<NodeId, Instant>,
    /// Until when nodes that didn't catch up aren't chosen.
    avoided: BTreeMap<NodeId, Instant>,
    config: LogId,
    /// Since when the configuration is the same.
    settled_at: Instant,
    bridge: Bridge,
}

impl VoterPlanner {
    #[must_use]
    pub fn new(now: Instant) -> Self {
        let (learning, avoided) = (BTreeMap::new(), BTreeMap::new());
        Self { learning, avoided, config: LogId::default(), settled_at: now, bridge: Bridge::default() }
    }

    /// The next step towards the voters that the cluster should have. `None`: nothing is to be done now. `wall`: the
    /// time by which the ledger dates deaths.
    pub fn next_step(
        &mut self,
        now: Instant,
        wall: WallTime,
        view: &RecoveryView<'_>,
        raft: &RaftState,
    ) -> Option<Step> {
        self.update(now, view, raft);
        let ledger = view.ledger;
        if raft.config.groups.is_empty() {
            return None;
        }
        if raft.config.groups.len() > 1 {
            return Some(Step::Finish);
        }
        if let Some(voter) = self.bridge.next_leader(now, view, raft) {
            return Some(Step::TransferLeader(voter));
        }
        if ledger.revocations.values().any(Revocation::needs_promises) || revokes_soon(ledger, wall) {
            return None;
        }
        if awaits_founder(ledger, wall, &raft.config.groups[0]) {
            return None;
        }
        let round = Round {
            planner: self,
            leader: raft.me,
            now,
            wall,
            view,
            voters: &raft.config.groups[0],
            learners: &raft.learners,
        };
        match round.goal() {
            Some(goal) => self.towards(now, view, raft, goal),
            None => round.unneeded_learners().map(Step::RemoveLearners),
        }
    }

    fn update(&mut self, now: Instant, view: &RecoveryView<'_>, raft: &RaftState) {
        if self.config != raft.config.at {
            (self.config, self.settled_at) = (raft.config.at, now);
        }
        self.learning.retain(|node, _| raft.learners.contains(node));
        for learner in &raft.learners {
            // A silent node lacks the log for another reason than slowness. Its time to catch up begins when it returns.
            if standing(view, *learner).is_silent() {
                self.learning.insert(*learner, now);
                self.avoided.remove(learner);
            }
            let since = *self.learning.entry(*learner).or_insert(now);
            if !has_log(raft, *learner) && now.since(since) > CATCH_UP_WITHIN {
                self.avoided.insert(*learner, now + AVOIDED_FOR);
            }
        }
        self.avoided.retain(|_, until| *until > now);
    }

    fn towards(&self, now: Instant, view: &RecoveryView<'_>, raft: &RaftState, goal: Goal) -> Option<Step> {
        let Goal { voters: goal, reason } = goal;
        let voters = &raft.config.groups[0];
        let new = || goal.difference(voters);
        if let Some(unknown) = new().find(|node| !raft.learners.contains(node)) {
            return Some(Step::AddLearner(*unknown));
        }
        let is_known = |node: &NodeId| self.learning.get(node).is_some_and(|at| now.since(*at) >= KNOWN_FOR);
        if !new().all(|node| has_log(raft, *node) && is_known(node)) {
            return None;
        }
        if goal.contains(&raft.me) {
            return Some(Step::SetVoters { voters: goal, reason });
        }
        if goal.is_disjoint(voters) {
            // A single voter is replaced. It first gets another one beside it, which can take over the leadership.
            let voters = goal.union(voters).copied().collect();
            return Some(Step::SetVoters { voters, reason });
        }
        // A leader doesn't take its own vote away.
        let heirs = voters.iter().filter(|node| goal.contains(node) && has_log(raft, **node));
        let fit = |node: &&NodeId| standing(view, **node) == Standing::Well;
        heirs.clone().find(fit).or_else(|| heirs.clone().next()).copied().map(Step::TransferLeader)
    }
}

/// Whether a founder hasn't registered yet. It would be taken for a voter that has left, and lose its vote.
fn awaits_founder(ledger: &Ledger, wall: WallTime, voters: &BTreeSet<NodeId>) -> bool {
    let Some(cluster) = &ledger.cluster else { return true };
    let was_removed = |node: &NodeId| ledger.removed.iter().any(|(removed, _)| removed == node);
    Duration::from_millis(wall.since_ms(cluster.founded_at)) < FOUNDERS_REGISTER_WITHIN
        && voters.iter().any(|node| !ledger.nodes.contains_key(node) && !was_removed(node))
}

/// Whether a long lease is to be revoked within its own length. After a change, voters promise a whole lease, and its work
/// would start that much later.
fn revokes_soon(ledger: &Ledger, wall: WallTime) -> bool {
    ledger.all_away().filter(|(_, away)| away.placement.epoch.is_long()).any(|(name, away)| {
        let Some((workload, slot)) = ledger.workloads.get(name).zip(ledger.slot(name, away.index)) else {
            return false;
        };
        let DataPlace::AfterLoss { wait: Wait::For { since, pause }, .. } = ledger.data_place(workload, slot)
        else {
            return false;
        };
        Duration::from_millis(wall.since_ms(since)).abs_diff(pause) < LONG_LEASE
    })
}

/// Whether the cluster is two hosts that both vote. Neither can take the other's lease away then, and neither has a
/// majority alone.
#[must_use]
pub fn is_pair(ledger: &Ledger) -> bool {
    let mut listed = ledger.nodes.values().filter(|node| node.state != NodeState::Left);
    let is_two = listed.clone().take(3).count() == 2;
    is_two && settings(ledger).count > 1 && listed.all(|node| node.profile.role == Role::Member)
}

fn has_log(raft: &RaftState, node: NodeId) -> bool {
    raft.replicated.get(&node).is_some_and(|at| at.index + LAG_MAX >= raft.last.index)
}

/// The settings in force: those of an operator, or the default ones.
#[must_use]
pub fn settings(ledger: &Ledger) -> VoterSettings {
    let set = ledger.cluster.as_ref().and_then(|cluster| cluster.voters);
    set.unwrap_or(VoterSettings { count: VOTERS_MAX, timeout_ms: VOTER_TIMEOUT_MS })
}

fn voter_timeout(ledger: &Ledger) -> Duration {
    Duration::from_millis(settings(ledger).timeout_ms)
}

/// The voters after the next change, and why it is made.
struct Goal {
    voters: BTreeSet<NodeId>,
    reason: Text,
}

struct Round<'a> {
    planner: &'a VoterPlanner,
    leader: NodeId,
    now: Instant,
    wall: WallTime,
    view: &'a RecoveryView<'a>,
    voters: &'a BTreeSet<NodeId>,
    learners: &'a BTreeSet<NodeId>,
}

impl Round<'_> {
    /// `None`: the voters are as they should be, or nothing can be improved now.
    fn goal(&self) -> Option<Goal> {
        let max = usize::try_from(settings(self.view.ledger).count).unwrap_or(1);
        if let Some((lost, standing)) = self.lost_voter() {
            let mut voters = self.without(lost);
            let next = if voters.len() < max { self.next_voter(&voters, MEMBER_FOR) } else { None };
            voters.extend(next);
            // An odd number tolerates as many losses as the even number above it.
            let is_surplus = standing == Standing::Draining && self.voters.len().is_multiple_of(2);
            // A dead voter keeps its vote until another node can take it.
            if next.is_some() || ((standing == Standing::Gone || is_surplus) && !voters.is_empty()) {
                return Some(Goal { voters, reason: self.describe(lost, standing) });
            }
        }
        if self.voters.len() > max {
            // Silent ones first, so that a majority of those that stay can vote.
            let is_silent = |node: NodeId| standing(self.view, node).is_silent();
            let least =
                self.voters.iter().max_by_key(|node| (is_silent(**node), self.cost(**node, self.voters)))?;
            let reason = evidence::TOO_MANY_VOTERS.with(&[&max]);
            return Some(Goal { voters: self.without(*least), reason });
        }
        let all_well = self.voters.iter().all(|node| standing(self.view, *node) == Standing::Well);
        if !all_well {
            return None;
        }
        let ledger = self.view.ledger;
        let Some(count) = balanced_count(ledger, self.possible_voters(), max) else {
            return self.grown(max).or_else(|| self.made_odd()).or_else(|| self.better_distributed());
        };
        let keeps_balance = |goal: &Goal| is_balanced(ledger, &goal.voters);
        if self.voters.len() < count || !is_balanced(ledger, self.voters) {
            return self.grown(count).filter(keeps_balance).or_else(|| self.balanced(count));
        }
        self.made_odd().filter(keeps_balance).or_else(|| self.better_distributed().filter(keeps_balance))
    }

    fn without(&self, voter: NodeId) -> BTreeSet<NodeId> {
        self.voters.iter().copied().filter(|node| *node != voter).collect()
    }

    fn describe(&self, voter: NodeId, standing: Standing) -> Text {
        let name = self.view.ledger.node_name(voter);
        match standing {
            Standing::Gone => evidence::VOTER_LEFT.with(&[&name]),
            Standing::Silent { since } => {
                let age = Text::duration(self.wall.0.saturating_sub(since.0));
                evidence::VOTER_SILENT.with(&[&name, &age])
            }
            Standing::Draining | Standing::Well => evidence::VOTER_DRAINING.with(&[&name]),
        }
    }

    /// The voter to replace next, if there is one.
    fn lost_voter(&self) -> Option<(NodeId, Standing)> {
        let living = self.voters.iter().filter(|node| !standing(self.view, **node).is_silent()).count();
        let can_lose_one_more = 2 * living.saturating_sub(1) > self.voters.len();
        let timeout = voter_timeout(self.view.ledger);
        let patience = if can_lose_one_more { timeout } else { timeout.min(URGENT_TIMEOUT) };
        let is_lost = |standing: Standing| match standing {
            Standing::Well => false,
            Standing::Gone | Standing::Draining => true,
            Standing::Silent { since } => {
                Duration::from_millis(self.wall.0.saturating_sub(since.0)) >= patience
            }
        };
        let voters = self.voters.iter().map(|node| (*node, standing(self.view, *node)));
        voters
            .filter(|(_, standing)| is_lost(*standing))
            .min_by_key(|(node, standing)| (standing.rank(), *node))
    }

    /// An odd number of voters, with one or two new ones, or both of two hosts.
    fn grown(&self, max: usize) -> Option<Goal> {
        // Two voters survive no loss, and are still a majority if the third one fails. Waiting would protect nothing.
        let member_for = if self.voters.len() == 2 { Duration::ZERO } else { MEMBER_FOR };
        let mut voters = self.voters.clone();
        while voters.len() < max
            && let Some(next) = self.next_voter(&voters, member_for)
        {
            voters.insert(next);
            if voters.len() % 2 == 1 || is_pair(self.view.ledger) {
                let reason = evidence::ROOM_FOR_VOTERS.with(&[&voters.len()]);
                return Some(Goal { voters, reason });
            }
        }
        None
    }

    /// One voter fewer, if their number is even and no other node is about to get a vote. The others tolerate as many
    /// losses, and this node can then replace a lost one.
    fn made_odd(&self) -> Option<Goal> {
        let is_even = self.voters.len() > REDUNDANT_VOTERS && self.voters.len().is_multiple_of(2);
        let has_newcomer = || self.candidates(Duration::ZERO).count() > self.candidates(MEMBER_FOR).count();
        if !is_even || has_newcomer() {
            return None;
        }
        let rank = |node: &&NodeId| (self.cost(**node, self.voters).0, **node != self.leader, **node);
        let voters = self.without(*self.voters.iter().max_by_key(rank)?);
        Some(Goal { reason: evidence::ROOM_FOR_VOTERS.with(&[&voters.len()]), voters })
    }

    /// Moves one vote to a witness, or to a zone with fewer voters.
    fn better_distributed(&self) -> Option<Goal> {
        if self.now.since(self.planner.settled_at) < SETTLED_FOR {
            return None;
        }
        let worst = *self.voters.iter().max_by_key(|node| self.cost(**node, self.voters))?;
        let mut voters = self.without(worst);
        let next = self.next_voter(&voters, MEMBER_FOR)?;
        let (new, old) = (self.cost(next, &voters).0, self.cost(worst, &voters).0);
        voters.insert(next);
        let reason =
            if new.0 == old.0 { evidence::ZONE_BALANCE.text() } else { evidence::WITNESS_PREFERRED.text() };
        (new < old).then(|| Goal { voters, reason: reason.to_owned() })
    }

    /// The best node that doesn't vote yet, and has been a member for at least `member_for`.
    fn next_voter(&self, voters: &BTreeSet<NodeId>, member_for: Duration) -> Option<NodeId> {
        self.candidates(member_for).filter(|id| !voters.contains(id)).min_by_key(|id| self.cost(*id, voters))
    }

    /// The nodes without a vote that could get one.
    fn candidates(&self, member_for: Duration) -> impl Iterator<Item = NodeId> {
        let joined = |joined_at: WallTime| Duration::from_millis(self.wall.0.saturating_sub(joined_at.0));
        let nodes = self.view.ledger.nodes.iter();
        let free = nodes.filter(move |(id, node)| {
            !self.voters.contains(id)
                && !self.planner.avoided.contains_key(id)
                && joined(node.joined_at) >= member_for
                && can_vote(self.view, **id)
                && self.view.live.broken_links.of(self.leader).all(|unreached| unreached != **id)
        });
        free.map(|(id, _)| *id)
    }

    /// How badly this node fits beside the other voters: first whether it is no witness and how many others are in its
    /// zone, then what only decides between equals.
    fn cost(&self, node: NodeId, voters: &BTreeSet<NodeId>) -> ((bool, usize), bool, NodeId) {
        let nodes = &self.view.ledger.nodes;
        let Some(profile) = nodes.get(&node).map(|n| &n.profile) else {
            return ((true, usize::MAX), true, node);
        };
        let others = voters.iter().filter(|other| **other != node);
        let together =
            others.filter(|other| nodes.get(other).is_some_and(|n| n.profile.zone == profile.zone)).count();
        ((profile.role != Role::Witness, together), !self.learners.contains(&node), node)
    }

    /// Learners that will never vote: they are gone, or have been silent for as long as a voter may be.
    fn unneeded_learners(&self) -> Option<BTreeSet<NodeId>> {
        let timeout = voter_timeout(self.view.ledger);
        let is_unneeded = |node: &&NodeId| match standing(self.view, **node) {
            Standing::Gone => true,
            Standing::Silent { since } => {
                Duration::from_millis(self.wall.0.saturating_sub(since.0)) >= timeout
            }
            Standing::Draining | Standing::Well => false,
        };
        let unneeded: BTreeSet<NodeId> = self.learners.iter().filter(is_unneeded).copied().collect();
        (!unneeded.is_empty()).then_some(unneeded)
    }
}
