//! `/v1/targets`: the agents that Prometheus can scrape, in the format of its HTTP service discovery.
//!
//! Each agent writes the URL at which others reach its HTTP server to the ledger (`NodeProfile::http`). An agent that
//! listens only on loopback has none there, and lists itself for a Prometheus on its own host.
//!
//! Dead nodes stay in the list, so that Prometheus shows their agents as down.

use crate::{Agent, text};
use axum::{
    extract::State,
    http::{StatusCode, header::CONTENT_TYPE},
    response::{IntoResponse, Response},
};
use cluster_core::{
    ids::NodeId,
    ledger::{Ledger, Node, NodeState},
    time::WallTime,
};
use serde::Serialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

/// So many agents export the series of all nodes and workloads, voters first. If all did, Prometheus would store a
/// series for each pair of nodes.
const WHOLE: usize = 7;

#[derive(Debug, PartialEq, Eq, Serialize)]
struct Group {
    targets: [String; 1],
    labels: BTreeMap<&'static str, String>,
}

pub async fn targets(State(agent): State<Agent>) -> Response {
    let backend = &agent.backend;
    let voters: BTreeSet<NodeId> = backend.live.borrow().voters.keys().copied().collect();
    let me = (backend.identity.node, agent.rules.loopback);
    match backend.read(|ledger| groups(ledger, &voters, me)) {
        Some(groups) => {
            let body = serde_json::to_vec(&groups).expect("text can always be serialized");
            ([(CONTENT_TYPE, "application/json")], body).into_response()
        }
        // After an error Prometheus keeps the list that it has.
        None => text(StatusCode::SERVICE_UNAVAILABLE, "this agent waits for the ledger from the leader\n"),
    }
}

/// `me`: the answering node, and where it listens if only its own host reaches it. `None` without a ledger.
fn groups(
    ledger: &Ledger,
    voters: &BTreeSet<NodeId>,
    me: (NodeId, Option<SocketAddr>),
) -> Option<Vec<Group>> {
    let cluster = &ledger.cluster.as_ref()?.name;
    // A host that joins with an empty disk is another node at the same address.
    let mut newest: BTreeMap<&str, (bool, WallTime)> = BTreeMap::new();
    let rank = |node: &Node| (node.state == NodeState::Alive, node.joined_at);
    for node in ledger.nodes.values().filter(|node| !node.profile.http.is_empty()) {
        let known = newest.entry(&node.profile.http).or_insert_with(|| rank(node));
        *known = rank(node).max(*known);
    }
    let answers =
        |node: &Node| newest.get(node.profile.http.as_str()).is_none_or(|newest| *newest == rank(node));
    let listed = |(_, node): &(&NodeId, &Node)| node.state != NodeState::Left && answers(node);
    let mut nodes: Vec<_> = ledger.nodes.iter().filter(listed).collect();
    nodes.sort_by_key(|(id, node)| (!voters.contains(id), &node.profile.name));
    let mut groups = Vec::with_capacity(nodes.len());
    for (id, node) in nodes {
        let profile = &node.profile;
        let own = me.1.filter(|_| *id == me.0).map(|address| format!("http://{address}"));
        let url = if profile.http.is_empty() { own.unwrap_or_default() } else { profile.http.clone() };
        let Some((scheme, target)) = url.split_once("://") else { continue };
        let mut labels = BTreeMap::from([("cluster", cluster.clone()), ("agent", profile.name.clone())]);
        if !profile.zone.is_empty() {
            labels.insert("zone", profile.zone.clone());
        }
        if scheme != "http" {
            labels.insert("__scheme__", scheme.to_owned());
        }
        if groups.len() >= WHOLE {
            labels.insert("__param_scope", "agent".to_owned());
        }
        groups.push(Group { targets: [target.to_owned()], labels });
    }
    Some(groups)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::Body;
    use holdfast_node::testing::{TestCluster, node_up};

    fn voters(stage: &TestCluster) -> BTreeSet<NodeId> {
        stage.live.voters.keys().copied().collect()
    }

    fn addresses(groups: &[Group]) -> Vec<&str> {
        groups.iter().map(|group| group.targets[0].as_str()).collect()
    }

    #[test]
    fn every_agent_is_listed_with_its_labels_also_a_dead_one() {
        let mut stage = TestCluster::healthy();
        stage.die(2);
        let groups = groups(&stage.ledger, &voters(&stage), (NodeId(1), None)).unwrap();
        assert_eq!(addresses(&groups), ["127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"]);
        let json = serde_json::to_value(&groups[1]).unwrap();
        let labels = serde_json::json!({"cluster": "shop", "agent": "n2", "zone": "a"});
        assert_eq!(json, serde_json::json!({"targets": ["127.0.0.1:7002"], "labels": labels}));
    }

    #[test]
    fn an_agent_on_loopback_is_listed_only_by_itself() {
        let mut stage = TestCluster::healthy();
        for id in [1, 2] {
            stage.ledger.nodes.get_mut(&NodeId(id)).unwrap().profile.http = String::new();
        }
        stage.ledger.nodes.get_mut(&NodeId(3)).unwrap().profile.http = "https://[fd00::3]:7401".into();
        let listens = Some("127.0.0.1:7401".parse().unwrap());
        let seen = groups(&stage.ledger, &voters(&stage), (NodeId(1), listens)).unwrap();
        assert_eq!(addresses(&seen), ["127.0.0.1:7401", "[fd00::3]:7401"]);
        assert_eq!(seen[1].labels["__scheme__"], "https");
        let seen = groups(&stage.ledger, &voters(&stage), (NodeId(3), None)).unwrap();
        assert_eq!(addresses(&seen), ["[fd00::3]:7401"]);
    }

    #[test]
    fn only_some_agents_export_the_series_of_the_whole_cluster() {
        let mut stage = TestCluster::healthy();
        for id in 4..=20 {
            stage.play(node_up(id, 1));
        }
        let epoch = stage.ledger.nodes[&NodeId(20)].epoch;
        stage.play(Body::NodeLeft { node: NodeId(20), epoch });
        let groups = groups(&stage.ledger, &[NodeId(19)].into(), (NodeId(1), None)).unwrap();
        assert_eq!((groups.len(), addresses(&groups)[0]), (19, "127.0.0.1:7019"));
        let whole = groups.iter().filter(|group| !group.labels.contains_key("__param_scope")).count();
        assert_eq!(whole, WHOLE);
    }

    #[test]
    fn a_host_that_came_back_with_an_empty_disk_is_listed_once() {
        let mut stage = TestCluster::founded();
        let address = stage.ledger.nodes[&NodeId(3)].profile.http.clone();
        stage.die(2);
        stage.ledger.nodes.get_mut(&NodeId(2)).unwrap().profile.http = address;
        let groups = groups(&stage.ledger, &BTreeSet::new(), (NodeId(1), None)).unwrap();
        let agents: Vec<&str> = groups.iter().map(|group| group.labels["agent"].as_str()).collect();
        assert_eq!(agents, ["n1", "n3"]);
    }

    #[test]
    fn without_a_ledger_there_is_no_list() {
        assert_eq!(groups(&Ledger::default(), &BTreeSet::new(), (NodeId(1), None)), None);
    }
}
