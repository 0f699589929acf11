//! Tries new TCP connections, from this node and from others.
//!
//! An agent connects for another one only to addresses that it knows itself: those of members, and those of services
//! that the cluster runs or checks. Otherwise agents could be used to scan a network.

use crate::ProbeContext;
use cluster_core::{
    ledger::{Ledger, Probe, WorkloadSpec},
    time::span_of,
};
use holdfast_common::{
    addresses::{authority, host_of},
    ledger_lock::LedgerLock,
};
use holdfast_node::snapshot::{ClusterSnapshot, LiveState};
use holdfast_peer::calls;
use holdfast_transport::{connect_error::ConnectError, tcp};
use std::{
    collections::BTreeSet,
    net::IpAddr,
    time::{Duration, Instant},
};
use tokio::sync::Semaphore;

/// The time limit of one connection.
pub const CONNECTS_WITHIN: Duration = Duration::from_secs(2);
/// Connections that this agent tries for others at the same time; more are refused.
const IN_FLIGHT: usize = 16;
/// Nodes that are asked to try a connection.
pub const HELPERS: usize = 3;

static PLACES: Semaphore = Semaphore::const_new(IN_FLIGHT);

/// The result of a connection from one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectAttempt {
    pub node: String,
    /// How long it took, or why there is none.
    pub result: Result<Duration, String>,
}

/// Opens a connection and closes it again.
pub async fn connect(address: &str, within: Duration) -> Result<Duration, String> {
    let began = Instant::now();
    match tcp::open(address, within, None).await.map_err(|failed| failed.cause) {
        Ok(_) => Ok(began.elapsed()),
        // The advice of these is about agents, and the address may be that of a service.
        Err(ConnectError::TimedOut(_)) => Err(format!("no answer within {}", span_of(within))),
        Err(ConnectError::Refused) => Err(std::io::Error::from(rustix::io::Errno::CONNREFUSED).to_string()),
        Err(ConnectError::NoRoute(why)) => Err(why.into()),
        Err(other) => Err(other.to_string()),
    }
}

/// Has up to three other nodes connect to `HOST:PORT`. Nodes that don't answer are left out.
pub async fn connect_from_others(context: &ProbeContext, address: &str) -> Vec<ConnectAttempt> {
    let live = context.live.borrow().clone();
    let Some(cluster) = live.cluster else { return Vec::new() };
    let helps = |member: &&std::sync::Arc<holdfast_node::snapshot::LiveNode>| {
        member.node != context.identity.node && member.state == LiveState::Alive
    };
    // Neighbours first: the streams to them are open.
    let mut helpers: Vec<_> = live.members.values().filter(helps).collect();
    helpers.sort_by_key(|member| !member.connected);
    let asked = helpers.into_iter().take(HELPERS).map(|helper| async {
        let channel = context.client_peers.channel(&helper.address).ok()?;
        let answer = calls::probe(channel, cluster, helper.node, address, CONNECTS_WITHIN).await;
        Some(ConnectAttempt { node: helper.name.clone(), result: answer.ok()? })
    });
    futures::future::join_all(asked).await.into_iter().flatten().collect()
}

/// Tries a connection for another agent.
///
/// # Errors
/// The address isn't one that this cluster uses, or too many connections are being tried.
pub async fn connect_for_peer(
    ledger: &LedgerLock,
    live: &ClusterSnapshot,
    address: &str,
    within: Duration,
) -> Result<Result<Duration, String>, String> {
    if !ledger.read(|ledger| is_known(ledger, live, address)) {
        return Err(format!("{address} is neither a member nor a service of this cluster"));
    }
    let Ok(_place) = PLACES.try_acquire() else {
        return Err(format!("{IN_FLIGHT} connections are being tried already"));
    };
    Ok(connect(address, within.min(CONNECTS_WITHIN)).await)
}

/// Whether the address belongs to a member, to an instance that is placed on one, or to a health check.
fn is_known(ledger: &Ledger, live: &ClusterSnapshot, address: &str) -> bool {
    let listed = ledger.nodes.values().map(|node| node.profile.address.as_str());
    let heard = live.members.values().map(|member| member.address.as_str());
    if listed.chain(heard).any(|known| known == address) {
        return true;
    }
    ledger.placements().any(|(name, _, placement)| {
        let (Some(workload), Some(node)) = (ledger.workloads.get(name), ledger.nodes.get(&placement.node))
        else {
            return false;
        };
        let host = host_of(&node.profile.address);
        let (spec, mut ports) = (workload.spec_of(placement), ports(ledger, name, placement));
        let checks = spec.checks.iter().filter_map(|check| target(&check.probe));
        ports.any(|port| host.is_some_and(|host| join(host, port) == address))
            || checks.into_iter().any(|(host, port)| !is_loopback(&host) && join(&host, port) == address)
    })
}

/// The TCP ports of an instance: those that it was given, and those that its health checks use on its own host.
pub fn ports(
    ledger: &Ledger,
    workload: &str,
    placement: &cluster_core::ledger::Placement,
) -> impl Iterator<Item = u16> + use<> {
    let mut ports = BTreeSet::new();
    if let Some(workload) = ledger.workloads.get(workload) {
        ports.extend(workload.tcp_ports_of(placement));
        let checks = workload.spec_of(placement).checks.iter().filter_map(|check| target(&check.probe));
        ports.extend(checks.filter(|(host, _)| is_loopback(host)).map(|(_, port)| port));
    }
    ports.into_iter().filter(|port| *port != 0)
}

/// The ports that the health checks of a workload use at this address.
pub(crate) fn check_ports(spec: &WorkloadSpec, ip: IpAddr) -> impl Iterator<Item = u16> {
    let checks = spec.checks.iter().filter_map(|check| target(&check.probe));
    checks.filter(move |(host, _)| host.parse() == Ok(ip)).map(|(_, port)| port)
}

/// The host and the port that a health check connects to.
fn target(probe: &Probe) -> Option<(String, u16)> {
    let text = match probe {
        Probe::Http(text)
        | Probe::HttpHost { url: text, .. }
        | Probe::HttpPage { url: text, .. }
        | Probe::Tcp(text)
        | Probe::Grpc(text) => text.as_str(),
        Probe::Exec(_) => return None,
    };
    let default = if text.starts_with("https:") { 443 } else { 80 };
    let (host, authority) = (host_of(text)?, authority(text));
    let port = authority.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    Some((host.to_owned(), port.unwrap_or(default)))
}

#[must_use]
pub fn join(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::{Body, CheckSpec};
    use holdfast_node::testing::{TestCluster, singleton};

    #[test]
    fn hosts_and_ports_are_found_in_urls_and_addresses() {
        for (text, host, port) in [
            ("http://shop.example/health", "shop.example", 80),
            ("https://u:p@[::1]:8443/?a=b:1", "::1", 8_443),
            ("10.0.0.1:5432", "10.0.0.1", 5_432),
        ] {
            assert_eq!(target(&Probe::Http(text.to_owned())), Some((host.to_owned(), port)), "{text}");
        }
        assert_eq!(join("::1", 80), "[::1]:80");
    }

    #[tokio::test]
    async fn agents_connect_for_others_only_to_members_and_services() {
        let mut stage = TestCluster::founded();
        let mut spec = singleton("web");
        spec.ports.insert("http".into(), 9);
        spec.checks.push(CheckSpec::new(Probe::Tcp("127.0.0.1:11".into())));
        stage.play(Body::WorkloadsApplied { specs: vec![spec], if_version: None });
        stage.place("web", 2);
        let (ledger, live) = (LedgerLock::new(stage.ledger), stage.live);
        let attempt = |address| connect_for_peer(&ledger, &live, address, Duration::from_millis(200));
        for known in ["127.0.0.1:1", "127.0.0.1:9", "127.0.0.1:11"] {
            assert!(attempt(known).await.unwrap().is_err(), "nothing listens at {known}");
        }
        for unknown in ["127.0.0.1:10", "127.0.0.2:9", "localhost:9", ""] {
            assert!(attempt(unknown).await.unwrap_err().contains("neither a member"), "{unknown}");
        }
    }
}
