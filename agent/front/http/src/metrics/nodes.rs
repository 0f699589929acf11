//! Metrics of the cluster's nodes. Nodes that left have none.

use super::{Labels, availability, gauges, label};
use holdfast_api::view::ApiView;
use holdfast_proto::v1;
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;

/// All states have a series, even without nodes, as alerts need series that always exist.
const STATES: [v1::NodeState; 4] =
    [v1::NodeState::Alive, v1::NodeState::Suspect, v1::NodeState::Dead, v1::NodeState::Left];

fn word(state: v1::NodeState) -> String {
    state.as_str_name().trim_start_matches("NODE_STATE_").to_lowercase()
}

/// How many nodes are in each state.
pub fn register_counts(registry: &mut Registry, nodes: &[v1::Node]) {
    let count = |state| nodes.iter().filter(|node| node.state() == state).count() as u64;
    let values = STATES.map(|state| (label("state", &word(state)), count(state)));
    gauges(registry, "nodes", "Nodes by state", values.into());
}

/// What has a series for each node.
pub fn register(registry: &mut Registry, view: ApiView<'_>, nodes: &[v1::Node]) {
    let members = || nodes.iter().filter(|node| node.state() != v1::NodeState::Left);
    let each = |value: &dyn Fn(&v1::Node) -> u64| -> Vec<(Labels, u64)> {
        members().map(|node| (label("node", &node.name), value(node))).collect()
    };
    let states = members().flat_map(|node| {
        let of = |state| {
            let labels = vec![("node", node.name.clone()), ("state", word(state))];
            (labels, u64::from(node.state() == state))
        };
        STATES.into_iter().filter(|state| *state != v1::NodeState::Left).map(of)
    });
    gauges(registry, "node_state", "1 for the state that the node is in", states.collect());
    let has_agent = |node: &v1::Node| u64::from(node.agent() == v1::AgentState::Up);
    gauges(registry, "node_agent_up", "1 when the agent of the node responds", each(&has_agent));
    let is_eligible = |node: &v1::Node| {
        let takes_work = node.scheduling() == v1::Scheduling::Eligible && node.unreachable.is_none();
        u64::from(takes_work && node.state() == v1::NodeState::Alive)
    };
    let help = "1 when the node gets new instances: it isn't drained, quarantined, sick or dead";
    gauges(registry, "node_eligible", help, each(&is_eligible));
    let mut placed: BTreeMap<String, u64> = BTreeMap::new();
    for (_, _, placement) in view.ledger.placements() {
        *placed.entry(view.name(placement.node)).or_default() += 1;
    }
    let instances = |node: &v1::Node| placed.get(&node.name).copied().unwrap_or(0);
    gauges(registry, "node_instances", "Instances that are placed on the node", each(&instances));
    let listed: std::collections::BTreeSet<&str> = members().map(|node| node.name.as_str()).collect();
    let mut ratios = availability(view, v1::AvailabilityBy::Node, "node");
    ratios.retain(|(labels, _)| listed.contains(labels[0].1.as_str()));
    gauges(registry, "node_availability_ratio", "Up-time of the node since it joined, from 0 to 1", ratios);
}
