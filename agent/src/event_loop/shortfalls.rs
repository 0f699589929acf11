//! Finds, on the leader, hosts that stay without their part in the cluster: without a vote, or without a place in the
//! ledger. Both take some seconds in any case, so only what lasts is reported.

use cluster_core::{
    ids::NodeId,
    ledger::{AgentState, Ledger, NodeState, Scheduling},
    text::{Text, catalogue::status},
    time::Instant,
    voters,
};
use holdfast_node::snapshot::{ClusterSnapshot, LiveNode, LiveState};
use holdfast_peer::read_index::Unreached;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A new member gets its vote within 13 s.
const VOTES_WITHIN: Duration = Duration::from_secs(30);
const JOINS_WITHIN: Duration = Duration::from_secs(20);
const NAMED_MAX: usize = 3;

pub struct Shortfalls {
    due: Instant,
    /// How many nodes vote and how many should, and since when that is so.
    votes: Option<((usize, usize), Instant)>,
    /// Since when each host is heard that the ledger doesn't list.
    strangers: BTreeMap<NodeId, Instant>,
    found: Vec<Unreached>,
}

impl Shortfalls {
    pub const fn new(now: Instant) -> Self {
        Self { due: now, votes: None, strangers: BTreeMap::new(), found: Vec::new() }
    }

    pub fn update(&mut self, now: Instant, ledger: &Ledger, live: &ClusterSnapshot) -> Vec<Unreached> {
        if !live.is_leader {
            *self = Self::new(now);
        } else if now >= self.due {
            self.due = now + CHECK_EVERY;
            self.found = self.without_place(now, ledger, live);
            let without_vote = self.without_vote(now, ledger, live);
            self.found.extend(without_vote);
        }
        self.found.clone()
    }

    fn without_vote(&mut self, now: Instant, ledger: &Ledger, live: &ClusterSnapshot) -> Option<Unreached> {
        let is_up = |id: &NodeId| {
            live.members.get(id).is_some_and(|m| m.state == LiveState::Alive && m.agent == AgentState::Up)
        };
        let able = ledger.nodes.iter().filter(|(id, node)| {
            node.state == NodeState::Alive && node.scheduling == Scheduling::Eligible && is_up(id)
        });
        let most = usize::try_from(voters::settings(ledger).count).unwrap_or(1);
        let most = voters::balanced_count(ledger, able.clone().map(|(id, _)| *id), most).unwrap_or(most);
        let wanted = match able.clone().take(most).count() {
            2 if voters::is_pair(ledger) => 2,
            count => count.saturating_sub(usize::from(count.is_multiple_of(2))),
        };
        // Voters are only added while all are well. Other sentences report those that aren't.
        let can_grow = live.voters.keys().all(is_up);
        let counts = (live.voters.len(), wanted);
        if !can_grow || counts.0 >= wanted {
            self.votes = None;
            return None;
        }
        let since = self.votes.filter(|(known, _)| *known == counts).map_or(now, |(_, since)| since);
        self.votes = Some((counts, since));
        let waiting = able.filter(|(id, _)| !live.voters.contains_key(id));
        let (node, _) = waiting.clone().next().filter(|_| now.since(since) >= VOTES_WITHIN)?;
        let names: Vec<&str> = waiting.take(NAMED_MAX).map(|(_, node)| node.profile.name.as_str()).collect();
        let why = status::TOO_FEW_VOTERS.with(&[&wanted, &counts.0, &Text::names(&names)]);
        Some(Unreached { node: *node, why, by_tls: false })
    }

    fn without_place(&mut self, now: Instant, ledger: &Ledger, live: &ClusterSnapshot) -> Vec<Unreached> {
        // A name that is taken has a sentence of its own, and a removed node isn't meant to be there.
        let is_stranger = |member: &&Arc<LiveNode>| {
            member.state == LiveState::Alive
                && !ledger.nodes.contains_key(&member.node)
                && ledger.node_by_name(&member.name).is_none()
                && ledger.removed.iter().all(|(node, _)| *node != member.node)
        };
        let strangers: Vec<_> = live.members.values().filter(is_stranger).collect();
        let since = |node: NodeId| self.strangers.get(&node).copied().unwrap_or(now);
        self.strangers = strangers.iter().map(|member| (member.node, since(member.node))).collect();
        let lasting =
            strangers.iter().filter(|member| now.since(self.strangers[&member.node]) >= JOINS_WITHIN);
        let report = |member: &&Arc<LiveNode>| {
            let (name, address) = (&member.name, &member.address);
            let why = status::HOST_NOT_JOINED.with(&[&name, &address]);
            Unreached { node: member.node, why, by_tls: false }
        };
        lasting.take(NAMED_MAX).map(report).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_node::testing::TestCluster;

    fn after(stage: &TestCluster, shortfalls: &mut Shortfalls, seconds: u64) -> String {
        let found =
            shortfalls.update(Instant::ZERO + Duration::from_secs(seconds), &stage.ledger, &stage.live);
        found.into_iter().map(|found| found.why.to_string()).collect()
    }

    #[test]
    fn hosts_that_stay_without_a_vote_are_reported() {
        let (mut stage, mut shortfalls) = (TestCluster::healthy(), Shortfalls::new(Instant::ZERO));
        stage.live.is_leader = true;
        assert_eq!([0, 60].map(|at| after(&stage, &mut shortfalls, at)), ["", ""]);
        stage.live.voters.retain(|node, _| *node == NodeId(1));
        assert_eq!([61, 90].map(|at| after(&stage, &mut shortfalls, at)), ["", ""]);
        let text = after(&stage, &mut shortfalls, 91);
        assert!(text.contains("should have 3 voters, and has 1") && text.contains("to n2, n3"), "{text}");
        stage.live.is_leader = false;
        assert_eq!(after(&stage, &mut shortfalls, 92), "");
    }

    #[test]
    fn a_host_that_is_heard_and_does_not_join_is_reported() {
        let (mut stage, mut shortfalls) = (TestCluster::healthy(), Shortfalls::new(Instant::ZERO));
        stage.live.is_leader = true;
        stage.ledger.nodes.remove(&NodeId(3));
        assert_eq!([0, 19].map(|at| after(&stage, &mut shortfalls, at)), ["", ""]);
        assert!(after(&stage, &mut shortfalls, 20).starts_with("The host n3 at "));
    }
}
