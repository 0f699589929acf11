//! Connects to every voter and to some neighbours, as heartbeats and Raft do.

use crate::{Finding, NodeProbe, ProbeContext};
use cluster_core::{ids::NodeId, ledger::NodeState, membership::DialOutcome, time::span_of};
use futures::{FutureExt as _, future::BoxFuture};
use holdfast_peer::dial::dial;
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

const NAME: &str = "connections";
const NEIGHBOURS_MAX: usize = 5;
const CONNECTS_WITHIN: Duration = Duration::from_secs(2);
const SLOW: Duration = Duration::from_millis(500);

pub const PROBE: NodeProbe =
    NodeProbe { name: NAME, within: Duration::from_secs(4), hangs: "The network doesn't answer.", run };

fn run(context: Arc<ProbeContext>) -> BoxFuture<'static, Vec<Finding>> {
    async move { probe(&context).await }.boxed()
}

async fn probe(context: &ProbeContext) -> Vec<Finding> {
    let live = context.live.borrow().clone();
    let Some(cluster) = live.cluster else {
        return vec![Finding::warning(
            NAME,
            "This agent belongs to no cluster yet.",
            "Check join.seeds and join.expect in its configuration, and that the other agents run.",
        )];
    };
    let neighbours = live.members.values().filter(|member| member.connected).take(NEIGHBOURS_MAX);
    let mut nodes: BTreeMap<NodeId, String> =
        neighbours.map(|member| (member.node, member.address.clone())).collect();
    for voter in live.voters.keys() {
        nodes.extend(live.address_of(*voter, &context.ledger).map(|address| (*voter, address)));
    }
    nodes.remove(&context.identity.node);
    if nodes.is_empty() {
        return vec![Finding::ok(NAME, "This is the only node of its cluster.")];
    }
    let tried = futures::future::join_all(nodes.iter().map(|(node, address)| async move {
        let began = Instant::now();
        let outcome = dial(address, &context.client_peers, cluster, *node, CONNECTS_WITHIN).await;
        (*node, address, outcome, began.elapsed())
    }))
    .await;
    let (mut found, mut good, mut slowest) = (Vec::new(), 0, Duration::ZERO);
    for (node, address, outcome, took) in tried {
        let (name, dead) = context.read(|ledger| {
            let dead = ledger.nodes.get(&node).is_some_and(|node| node.state != NodeState::Alive);
            (ledger.node_name(node), dead)
        });
        let why = match outcome {
            Ok(DialOutcome::Answered) => {
                (good, slowest) = (good + 1, slowest.max(took));
                continue;
            }
            Ok(DialOutcome::Silent) => "the connection opens, but the agent doesn't answer".to_owned(),
            Ok(DialOutcome::Refused) => "the connection is refused".to_owned(),
            Ok(DialOutcome::NoRoute) => "there is no answer".to_owned(),
            Err(error) => error.to_string(),
        };
        let role = if live.voters.contains_key(&node) { "The voter" } else { "The neighbour" };
        let text = format!("{role} {name} at {address} can't be reached: {why}.");
        found.push(if dead {
            Finding::warning(NAME, text, format!("The cluster knows that {name} is gone. Repair its host."))
        } else {
            let advice = format!(
                "Check the network and firewalls between the hosts, and run `holdfast doctor` on {name}."
            );
            Finding::failed(NAME, text, advice)
        });
    }
    if good > 0 {
        let text = format!("{good} other agents answer, the slowest within {}.", span_of(slowest));
        found.push(if slowest < SLOW {
            Finding::ok(NAME, text)
        } else {
            Finding::warning(NAME, text, "Look for packet loss and busy hosts: `ping`, `top`.")
        });
    }
    found
}
