//! Whether the agent of a host that shuts down may end now, without costing the voters their majority.
//!
//! Hosts that shut down together take turns in the order of their `NodeStops` entries. Each counts the earlier ones as
//! gone, and the later ones as present: those wait for it. So two hosts never wait for each other, and never both go.
//! The agent limits the wait.

use crate::{
    ids::NodeId,
    lease::{Groups, is_majority},
    ledger::{AgentState, Ledger, Node, NodeState, Role},
};
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Turn {
    /// The other voters keep a majority, no host stays that could run workloads, or the cluster is stopped.
    Go,
    /// It is one of two voters. Once it is drained, it gives its vote up.
    GiveUpVote,
    /// The majority needs this voter until some of these are back.
    WaitFor(BTreeSet<NodeId>),
    /// It is the only voter. Waiting doesn't help.
    OnlyVoter,
}

/// `ledger` must contain the node's own `NodeStops`, if that was written. Otherwise all other hosts count as earlier.
/// `is_heard`: whether gossip has the node as alive.
#[must_use]
pub fn turn(ledger: &Ledger, voters: &Groups, me: NodeId, is_heard: impl Fn(NodeId) -> bool) -> Turn {
    let index = |node: &Node| node.agent.process.shutdown_index;
    let own = ledger.nodes.get(&me).and_then(index).unwrap_or(u64::MAX);
    let is_present = |id: NodeId| {
        let Some(node) = ledger.nodes.get(&id).filter(|_| id != me && is_heard(id)) else { return false };
        node.state == NodeState::Alive
            && node.agent.state == AgentState::Up
            && !node.agent.process.stopped
            && index(node).is_none_or(|index| index > own)
    };
    let Some(smallest) = voters.iter().filter(|group| group.contains(&me)).map(BTreeSet::len).min() else {
        return Turn::Go;
    };
    let stays = |(id, node): (&NodeId, &Node)| {
        *id != me && node.state == NodeState::Alive && node.profile.role == Role::Member && !node.stops
    };
    if is_majority(voters, is_present) || !ledger.nodes.iter().any(stays) || ledger.is_cluster_stopped() {
        return Turn::Go;
    }
    match smallest {
        1 => Turn::OnlyVoter,
        2 => Turn::GiveUpVote,
        _ => Turn::WaitFor(
            voters.iter().flatten().copied().filter(|id| *id != me && !is_present(*id)).collect(),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ids::SessionId,
        ledger::{
            Body,
            tests::{Script, id, node_up},
        },
    };

    fn stop(script: &mut Script, nodes: &[&str]) {
        for node in nodes {
            script.ok(Body::NodeStops { node: id(node) });
        }
    }

    fn turn_of(script: &Script, voters: &[&str], me: &str) -> Turn {
        turn(&script.ledger, &vec![voters.iter().map(|voter| id(voter)).collect()], id(me), |_| true)
    }

    fn waits_for(nodes: &[&str]) -> Turn {
        Turn::WaitFor(nodes.iter().map(|node| id(node)).collect())
    }

    #[test]
    fn of_two_hosts_the_later_one_waits_until_the_first_is_back() {
        let all = ["n1", "n2", "n3"];
        for (first, second) in [("n1", "n2"), ("n2", "n1")] {
            let mut script = Script::with(&all);
            stop(&mut script, &[first, second, first]);
            assert_eq!(turn_of(&script, &all, first), Turn::Go);
            assert_eq!(turn_of(&script, &all, second), waits_for(&[first]));
            script.declare_dead(first);
            assert_eq!(turn_of(&script, &all, second), waits_for(&[first]));
            let mut back = node_up(first, 2, None);
            if let Body::NodeUp { session, .. } = &mut back {
                *session = SessionId(2);
            }
            script.ok(back);
            assert_eq!(turn_of(&script, &all, second), Turn::Go);
        }
    }

    #[test]
    fn two_of_five_voters_go_at_once() {
        let all = ["n1", "n2", "n3", "n4", "n5"];
        let mut script = Script::with(&all);
        stop(&mut script, &["n4", "n2", "n1"]);
        let turns = ["n4", "n2", "n1"].map(|me| turn_of(&script, &all, me));
        assert_eq!(turns, [Turn::Go, Turn::Go, waits_for(&["n2", "n4"])]);
    }

    #[test]
    fn a_voter_that_is_not_heard_is_waited_for() {
        let mut script = Script::with(&["n1", "n2", "n3"]);
        stop(&mut script, &["n1"]);
        let voters = vec![script.ledger.nodes.keys().copied().collect()];
        assert_eq!(turn(&script.ledger, &voters, id("n1"), |node| node != id("n3")), waits_for(&["n3"]));
    }

    #[test]
    fn no_host_waits_if_all_shut_down() {
        let all = ["n1", "n2", "n3"];
        let mut script = Script::with(&all);
        stop(&mut script, &all);
        assert_eq!(all.map(|me| turn_of(&script, &all, me)), [Turn::Go, Turn::Go, Turn::Go]);
    }

    #[test]
    fn one_of_two_voters_gives_its_vote_up() {
        let mut script = Script::with(&["n1", "n2"]);
        stop(&mut script, &["n1"]);
        assert_eq!(turn_of(&script, &["n1", "n2"], "n1"), Turn::GiveUpVote);
        let joint = vec![[id("n1"), id("n2")].into(), [id("n2")].into()];
        assert_eq!(turn(&script.ledger, &joint, id("n1"), |_| true), Turn::GiveUpVote);
        assert_eq!(turn_of(&script, &["n2"], "n1"), Turn::Go);
        assert_eq!(turn_of(&script, &["n1"], "n1"), Turn::OnlyVoter);
    }
}
