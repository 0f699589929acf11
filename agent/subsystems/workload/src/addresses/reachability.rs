//! Tests whether other hosts reach this host through an address: they send marked packets, and the owner watches for them.

use super::test_packets::{self, MARKS, Watcher};
use cluster_core::{
    address::verification::TestResult,
    ids::NodeId,
    ledger::{AddressSpec, AgentState, Ledger, Role},
};
use futures::future::join_all;
use holdfast_common::{interfaces, ledger_lock::LedgerLock};
use holdfast_node::{
    LocalNode,
    snapshot::{ClusterSnapshot, LiveState},
};
use holdfast_peer::address_test::{AddressTest, PacketsSent};
use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, SocketAddr, ToSocketAddrs as _},
    time::Duration,
};
use tokio::task::spawn_blocking;

/// The hosts that are asked in one test. Each has two marks.
const TESTERS_MAX: usize = 3;
const _: () = assert!(2 * TESTERS_MAX <= MARKS as usize);
/// The ports of the service that get a packet, beside the agent's port. A balancer or a firewall may pass only some.
const PORTS_MAX: usize = 3;
/// How much longer than the answer of their sender the packets may take.
const ARRIVE_WITHIN: Duration = Duration::from_millis(250);

struct Tester {
    node: NodeId,
    address: String,
    /// Its packets have arrived through the address before.
    is_proven: bool,
}

/// A host that has sent its packets.
struct Attempt {
    node: NodeId,
    mark: u32,
    control_mark: u32,
    /// Neither NAT nor a firewall would explain the loss of its packets.
    must_arrive: bool,
}

pub(super) async fn test(local: LocalNode, workload: String, address: AddressSpec) -> TestResult {
    try_test(&local, &workload, &address).await.unwrap_or_else(|error| {
        tracing::debug!(%error, address = %address.ip, "can't test an address");
        TestResult::Inconclusive
    })
}

async fn try_test(local: &LocalNode, workload: &str, address: &AddressSpec) -> io::Result<TestResult> {
    let live = local.live.borrow().clone();
    let testers = local.read(|ledger| choose_testers(ledger, &live, local, workload, address.ip));
    let Some(cluster) = live.cluster.filter(|_| !testers.is_empty()) else {
        return Ok(TestResult::Inconclusive);
    };
    let watcher = Watcher::open()?;
    let mut requests = Vec::new();
    for (number, tester) in (0..).zip(testers) {
        let (mark, control_mark) = (watcher.mark(2 * number), watcher.mark(2 * number + 1));
        let test = AddressTest {
            owner: local.identity.node,
            workload: workload.to_owned(),
            ip: address.ip,
            mark,
            control_mark,
        };
        requests.push(async move {
            let channel = local.client_peers.channel(&tester.address).ok()?;
            let sent = test.request(channel, cluster).await.ok()?;
            let must_arrive = tester.is_proven || (sent.is_neighbour && !address.is_routed());
            Some(Attempt { node: tester.node, mark, control_mark, must_arrive })
        });
    }
    let attempts: Vec<Attempt> = join_all(requests).await.into_iter().flatten().collect();
    let awaited = attempts.iter().map(|attempt| attempt.mark).collect();
    let seen = spawn_blocking(move || watcher.collect(&awaited, ARRIVE_WITHIN)).await??;
    Ok(judge(&attempts, &seen))
}

/// A host that holds the address would deliver the packets to itself. A witness is often in another network than the clients.
fn choose_testers(
    ledger: &Ledger,
    live: &ClusterSnapshot,
    local: &LocalNode,
    name: &str,
    ip: IpAddr,
) -> Vec<Tester> {
    let Some(workload) = ledger.workloads.get(name) else {
        return Vec::new();
    };
    let (holders, route) = (workload.address_holders(ip), workload.address_route(ip));
    let is_proven = |node: NodeId| route.is_some_and(|route| route.testers.contains(&node));
    let mut members: Vec<_> = live
        .members
        .values()
        .filter(|member| member.state == LiveState::Alive && member.agent == AgentState::Up)
        .filter(|member| member.node != local.identity.node && !holders.contains(&member.node))
        .collect();
    members.sort_by_key(|member| (!is_proven(member.node), member.role == Role::Witness, !member.connected));
    let chosen = members.into_iter().take(TESTERS_MAX);
    chosen
        .map(|member| Tester {
            node: member.node,
            address: member.address.clone(),
            is_proven: is_proven(member.node),
        })
        .collect()
}

fn judge(attempts: &[Attempt], seen: &BTreeSet<u32>) -> TestResult {
    let arrived = attempts.iter().filter(|attempt| seen.contains(&attempt.mark));
    let arrived: BTreeSet<NodeId> = arrived.map(|attempt| attempt.node).collect();
    if !arrived.is_empty() {
        TestResult::Reached(arrived)
    } else if attempts.iter().any(|attempt| attempt.must_arrive && seen.contains(&attempt.control_mark)) {
        TestResult::Missed
    } else {
        TestResult::Inconclusive
    }
}

/// Where the packets of a test go, apart from the address.
#[derive(Debug, PartialEq, Eq)]
struct Targets {
    /// `HOST:PORT` of the owner's agent.
    agent: String,
    ports: Vec<u16>,
}

/// All targets come from the ledger, so that agents can't be used to scan a network.
fn targets(ledger: &Ledger, test: &AddressTest) -> Option<Targets> {
    let workload = ledger.workloads.get(&test.workload)?;
    workload.spec.addresses.iter().find(|address| address.ip == test.ip)?;
    let placement = workload.placed().find(|placement| placement.node == test.owner);
    let ports = placement.into_iter().flat_map(|placement| workload.tcp_ports_of(placement));
    Some(Targets {
        agent: ledger.nodes.get(&test.owner)?.profile.address.clone(),
        ports: ports.filter(|port| *port != 0).take(PORTS_MAX).collect(),
    })
}

/// The other host's part of a test.
///
/// # Errors
/// The ledger doesn't have this address, or this host can't send packets to it.
pub async fn send_for_owner(ledger: &LedgerLock, test: AddressTest) -> io::Result<PacketsSent> {
    let targets = ledger.read(|ledger| targets(ledger, &test));
    let targets = targets.ok_or_else(|| io::Error::other("the workload doesn't have this address"))?;
    spawn_blocking(move || send(&test, &targets)).await?
}

fn send(test: &AddressTest, targets: &Targets) -> io::Result<PacketsSent> {
    let agent = targets.agent.to_socket_addrs()?.next().ok_or(io::ErrorKind::NotFound)?;
    if interfaces::source_towards((test.ip, agent.port()).into()) == Some(test.ip) {
        return Err(io::Error::other("this host has the address itself"));
    }
    let mut sent = test_packets::send(SocketAddr::new(test.ip, agent.port()), test.mark);
    for port in &targets.ports {
        sent = test_packets::send(SocketAddr::new(test.ip, *port), test.mark).or(sent);
    }
    sent?;
    let _inconclusive_without = test_packets::send(agent, test.control_mark);
    let (own, _) = interfaces::own_and_of_workloads()?;
    let is_neighbour =
        own.iter().any(|own| own.has_link && !own.is_for_guests() && own.has_in_network(test.ip));
    Ok(PacketsSent { is_neighbour })
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::Body;
    use holdfast_node::testing::{TestCluster, singleton};

    #[test]
    fn a_missing_packet_counts_only_if_it_had_to_arrive_and_its_control_did() {
        let judged = |must_arrive, seen: &[u32]| {
            let attempt = Attempt { node: NodeId(2), mark: 0, control_mark: 1, must_arrive };
            judge(&[attempt], &seen.iter().copied().collect())
        };
        assert_eq!(judged(false, &[0]), TestResult::Reached([NodeId(2)].into()));
        assert_eq!(judged(true, &[1]), TestResult::Missed);
        assert_eq!(judged(false, &[1]), TestResult::Inconclusive);
        assert_eq!(judged(true, &[]), TestResult::Inconclusive);
    }

    #[test]
    fn packets_go_only_to_an_address_of_the_workload() {
        let (mut stage, mut spec, ip) = (TestCluster::founded(), singleton("db"), [192, 0, 2, 9].into());
        spec.ports.insert("sql".into(), 5432);
        spec.addresses.push(AddressSpec::new(ip));
        stage.play(Body::WorkloadsApplied { specs: vec![spec], if_version: None });
        stage.place("db", 2);
        let test = AddressTest { owner: NodeId(2), workload: "db".into(), ip, mark: 0, control_mark: 1 };
        assert_eq!(targets(&stage.ledger, &test).unwrap().ports, [5432]);
        assert_eq!(targets(&stage.ledger, &AddressTest { ip: [192, 0, 2, 10].into(), ..test }), None);
    }
}
