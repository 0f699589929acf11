//! Connects to every voter and to some neighbours, as heartbeats and Raft do, and has others connect to this node.

use crate::{
    Finding, NodeProbe, ProbeContext,
    connect::{ConnectAttempt, connect_from_others},
};
use cluster_core::{
    ids::{ClusterId, NodeId},
    ledger::NodeState,
    membership::DialOutcome,
    time::span_of,
};
use futures::FutureExt as _;
use holdfast_peer::dial::{DialFailure, try_agent};
use holdfast_transport::{
    connect_error::ConnectError,
    connector::Connector,
    path_mtu::{self, Measured},
};
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

const NAME: &str = "connections";
const NEIGHBOURS_MAX: usize = 5;
const CONNECTS_WITHIN: Duration = Duration::from_secs(2);
/// The time limit for finding out which packets pass, and for the answers of those that connect to this node.
const MEASURES_WITHIN: Duration = Duration::from_secs(5);
const SLOW: Duration = Duration::from_millis(500);

pub const PROBE: NodeProbe = NodeProbe {
    name: NAME,
    within: crate::LONGEST,
    hangs: "The network doesn't answer.",
    run: |context| async move { probe(&context).await }.boxed(),
};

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
    let tried = nodes.iter().map(|(node, address)| examine(context, cluster, *node, address));
    let own = &live.address_of(context.identity.node, &context.ledger).unwrap_or_default();
    let from_others = tokio::time::timeout(MEASURES_WITHIN, connect_from_others(context, own));
    let (tried, from_others) = tokio::join!(futures::future::join_all(tried), from_others);
    let mut found = Vec::from_iter(judge_own_address(own, &from_others.unwrap_or_default()));
    let (mut good, mut slowest) = (0, Duration::ZERO);
    for ((node, address), (took, cause)) in nodes.iter().zip(tried) {
        if let Some(took) = took {
            (good, slowest) = (good + 1, slowest.max(took));
        }
        let Some(cause) = cause else { continue };
        let (name, dead) = context.read(|ledger| {
            let dead = ledger.nodes.get(node).is_some_and(|node| node.state != NodeState::Alive);
            (ledger.node_name(*node), dead)
        });
        let role = if live.voters.contains_key(node) { "The voter" } else { "The neighbour" };
        let state = if took.is_some() { "can be reached only in part:" } else { "can't be reached:" };
        let text = format!("{role} {name} at {address} {state} {cause}.");
        let advice = format!("Check the network between the hosts, and run `holdfast doctor` on {name}.");
        found.push(match took {
            Some(_) => Finding::warning(NAME, text, advice),
            None if dead => Finding::warning(
                NAME,
                text,
                format!("The cluster knows that {name} is gone. Repair its host."),
            ),
            None => Finding::failed(NAME, text, advice),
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

/// How long the agent takes to answer over a new connection, if it does, and what is wrong with the way to it.
async fn examine(
    context: &ProbeContext,
    cluster: ClusterId,
    node: NodeId,
    address: &str,
) -> (Option<Duration>, Option<ConnectError>) {
    let (peers, began) = (&context.client_peers, Instant::now());
    let dialled =
        async { (try_agent(address, peers, cluster, node, CONNECTS_WITHIN).await, began.elapsed()) };
    let measured = tokio::time::timeout(MEASURES_WITHIN, async {
        let connector = Connector::new(address, peers.tls(), Arc::default()).ok()?;
        match path_mtu::measure(&connector, CONNECTS_WITHIN).await {
            Measured::Limited(limit) => Some(Some(ConnectError::from(limit))),
            Measured::AllPass => Some(None),
            Measured::Unknown => None,
        }
    });
    let ((failure, took), measured) = tokio::join!(dialled, measured);
    let reported = |is_wanted: fn(&ConnectError) -> bool| {
        let failing = peers.reachability().failing().into_iter();
        failing.filter(|(failing, _)| failing == address).map(|(_, cause)| cause).find(is_wanted)
    };
    let large_packets = measured
        .ok()
        .flatten()
        .unwrap_or_else(|| reported(|cause| matches!(cause, ConnectError::LargePackets(_))));
    match failure {
        Ok(None) => {
            (Some(took), large_packets.or_else(|| reported(|cause| *cause == ConnectError::NoDatagrams)))
        }
        Ok(Some(DialFailure { outcome: DialOutcome::Silent, cause })) => {
            (None, large_packets.or(Some(cause)))
        }
        Ok(Some(failure)) => {
            let one_way =
                reported(|cause| matches!(cause, ConnectError::OneWay | ConnectError::OneWayFrom(_)));
            (None, one_way.filter(|_| failure.is_closed()).or(Some(failure.cause)))
        }
        Err(error) => (None, Some(ConnectError::Other(error.to_string()))),
    }
}

/// A finding if other nodes can't connect to the address that this one announces.
fn judge_own_address(address: &str, attempts: &[ConnectAttempt]) -> Option<Finding> {
    let failed =
        |attempt: &ConnectAttempt| Some(format!("{}: {}", attempt.node, attempt.result.as_ref().err()?));
    let failed: Vec<String> = attempts.iter().filter_map(failed).collect();
    let text =
        format!("Other nodes can't connect to {address}, which this node announces ({}).", failed.join("; "));
    let advice = "Behind NAT, forward the port for TCP and UDP, and set listen.advertise to the outer address. Otherwise \
                  check the firewalls, and DNS if the address is a name.";
    let port = address.rsplit(':').next().and_then(|port| port.parse().ok());
    let advice = crate::firewall::with_command(advice, port, &["tcp", "udp"]);
    match failed.len() {
        0 => None,
        count if count < attempts.len() => Some(Finding::warning(NAME, text, advice)),
        _ => Some(Finding::failed(NAME, text, advice)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Outcome;

    #[test]
    fn a_node_that_others_cannot_connect_to_is_not_well() {
        let attempt = |result| ConnectAttempt { node: "n1".to_owned(), result };
        let (good, bad) = (attempt(Ok(SLOW)), attempt(Err("no route".to_owned())));
        let outcome =
            |attempts: &[_]| judge_own_address("10.68.0.2:7400", attempts).map(|found| found.outcome);
        assert_eq!((outcome(&[]), outcome(std::slice::from_ref(&good))), (None, None));
        assert_eq!(outcome(&[good, bad.clone()]), Some(Outcome::Warning));
        assert_eq!(outcome(&[bad]), Some(Outcome::Failed));
    }
}
