//! Whether the voters keep their majority if the host of a node goes away.

use crate::text::or_dash;
use holdfast_proto::v1::{AgentState, Node, NodeState, Scheduling};

/// A warning if too few voters are left without the node `id`, which is being drained.
pub fn warning(nodes: &[Node], id: &str) -> Option<String> {
    let drained = nodes.iter().find(|node| node.id == id && node.voter && why_down(node).is_none())?;
    let name = or_dash(&drained.name);
    let others: Vec<&Node> = nodes.iter().filter(|node| node.voter && node.id != id).collect();
    if others.is_empty() {
        let is_alone = !nodes.iter().any(|node| node.id != id && node.state() == NodeState::Alive);
        return (!is_alone).then(|| {
            format!(
                "{name} is the only voter: if its host goes away, all singletons stop. Keep it on until holdfast raft \
                 status lists another voter"
            )
        });
    }
    let away = |node: &&Node| Some(format!("{} {}", or_dash(&node.name), why_not_counted(node)?));
    let away: Vec<String> = others.iter().filter_map(away).collect();
    let (all, left) = (others.len() + 1, others.len() - away.len());
    // A drained voter of an even group gives its vote up.
    let voting = if all.is_multiple_of(2) { all - 1 } else { all };
    (2 * left <= voting).then(|| {
        format!(
            "without {name}, {left} of {all} voters are left ({}). That is no majority, and all singletons would stop. \
             Keep {name} on until the others are back, or holdfast raft status no longer lists it as a voter",
            away.join(", ")
        )
    })
}

fn why_down(node: &Node) -> Option<&'static str> {
    match (node.state(), node.agent()) {
        (NodeState::Dead, _) => Some("is dead"),
        (NodeState::Left, _) => Some("has left"),
        (_, AgentState::Gone | AgentState::Stalled) => Some("has no working agent"),
        _ => None,
    }
}

/// Why a voter is away, or may soon be.
fn why_not_counted(node: &Node) -> Option<&'static str> {
    why_down(node).or(match (node.state(), node.scheduling()) {
        _ if node.shuts_down => Some("shuts down"),
        (NodeState::Suspect, _) => Some("is suspect"),
        (_, Scheduling::Draining | Scheduling::Drained) => Some("is drained"),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters(count: usize) -> Vec<Node> {
        let voter = |n| Node {
            id: format!("{n}"),
            name: format!("n{n}"),
            voter: true,
            state: NodeState::Alive.into(),
            ..Node::default()
        };
        (1..=count).map(voter).collect()
    }

    #[test]
    fn one_voter_may_go_while_the_others_are_well() {
        for count in 1..=5 {
            assert_eq!(warning(&voters(count), "1"), None, "{count} voters");
        }
    }

    #[test]
    fn the_second_of_three_voters_gets_a_warning() {
        let n2 = voters(3).remove(1);
        for (n2, why) in [
            (Node { state: NodeState::Dead.into(), ..n2.clone() }, "is dead"),
            (Node { agent: AgentState::Gone.into(), ..n2.clone() }, "has no working agent"),
            (Node { scheduling: Scheduling::Drained.into(), ..n2.clone() }, "is drained"),
            (Node { shuts_down: true, ..n2 }, "shuts down"),
        ] {
            let (mut three, mut five) = (voters(3), voters(5));
            (three[1], five[1]) = (n2.clone(), n2);
            let said = warning(&three, "1").expect("a warning");
            assert!(said.starts_with(&format!("without n1, 1 of 3 voters are left (n2 {why}).")), "{said}");
            assert_eq!(warning(&three, "2"), None, "n1 and n3 are a majority");
            assert_eq!(warning(&five, "1"), None);
        }
    }

    #[test]
    fn the_only_voter_gets_a_warning_and_other_nodes_do_not() {
        let mut nodes = voters(2);
        nodes[1].voter = false;
        assert!(warning(&nodes, "1").is_some_and(|said| said.starts_with("n1 is the only voter")));
        assert_eq!(warning(&nodes, "2"), None);
    }
}
