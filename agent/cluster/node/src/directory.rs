//! Where workloads are found: their names, and the instances that clients are sent to. Answers of DNS and the lists for
//! balancers are made from this. It needs no leader.

use crate::snapshot::{ClusterSnapshot, LiveState};
use cluster_core::{
    ids::NodeId,
    ledger::{Kind, Ledger, NodeProfile, PortProtocol, Probe, Serving, Workload, WorkloadSpec},
};
use holdfast_common::addresses::{authority, host_of};
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

/// An instance that clients are sent to.
#[derive(Clone, Copy, Debug)]
pub struct Endpoint<'a> {
    pub index: u32,
    pub node: NodeId,
    pub host: &'a NodeProfile,
    pub ports: &'a BTreeMap<String, u16>,
    /// The specification by which it runs. During an update, this may be an older one.
    pub spec: &'a WorkloadSpec,
}

impl Endpoint<'_> {
    /// The number of the port with this name, if it uses `protocol`.
    #[must_use]
    pub fn port(&self, name: &str, protocol: PortProtocol) -> Option<u16> {
        self.ports.get(name).copied().filter(|number| *number != 0 && self.spec.port_uses(name, protocol))
    }

    /// The service address at which a check or `metrics.url` reaches this port. A singleton may listen only there.
    #[must_use]
    pub fn service_address(&self, port: u16) -> Option<IpAddr> {
        if self.spec.kind != Kind::Singleton {
            return None;
        }
        let probes =
            self.spec.all_checks().map(|check| &check.probe).filter(|probe| !matches!(probe, Probe::Exec(_)));
        let targets =
            probes.map(Probe::target).chain(self.spec.metrics.iter().map(|metrics| metrics.url.clone()));
        targets
            .filter(|target| port_of(target) == port)
            .filter_map(|target| host_of(&target)?.parse().ok())
            .find(|ip| self.spec.addresses.iter().any(|address| address.ip == *ip))
    }
}

/// The port of `HOST:PORT`, or of a URL of HTTP or HTTPS.
#[must_use]
pub fn port_of(target: &str) -> u16 {
    let written = authority(target).rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    written.unwrap_or(if target.starts_with("https:") { 443 } else { 80 })
}

/// The ledger of this agent, and what the agent knows beside it.
#[derive(Clone, Copy)]
pub struct Directory<'a> {
    pub ledger: &'a Ledger,
    pub live: &'a ClusterSnapshot,
    pub me: NodeId,
}

impl<'a> Directory<'a> {
    /// Whether this agent has a copy of the ledger. Without one, an empty answer would be wrong.
    #[must_use]
    pub fn is_known(&self) -> bool {
        self.ledger.cluster.is_some() && self.live.refusal.is_none()
    }

    /// The instances that serve, by index. Those on hosts that are suspected are left out.
    #[must_use]
    pub fn endpoints(&self, workload: &'a Workload) -> Vec<Endpoint<'a>> {
        self.reachable(workload, self.ledger.serving(workload))
    }

    /// The same for clients of a database that only read.
    #[must_use]
    pub fn readers(&self, workload: &'a Workload) -> Vec<Endpoint<'a>> {
        self.reachable(workload, self.ledger.serving_readers(workload))
    }

    fn reachable(&self, workload: &'a Workload, serving: Vec<Serving<'a>>) -> Vec<Endpoint<'a>> {
        let is_up = |node: NodeId, index: u32| match node == self.me {
            true => !self.live.not_serving.contains(&(workload.spec.name.clone(), index)),
            false => self.live.members.get(&node).is_none_or(|member| member.state == LiveState::Alive),
        };
        serving
            .into_iter()
            .filter(|one| is_up(one.placement.node, one.index))
            .filter_map(|one| {
                let (node, ports) = (one.placement.node, workload.ports_of(one.placement));
                Some(Endpoint {
                    index: one.index,
                    node,
                    host: &self.ledger.nodes.get(&node)?.profile,
                    ports,
                    spec: workload.spec_of(one.placement),
                })
            })
            .collect()
    }

    /// What the name of a workload leads to: its addresses, or the hosts of its endpoints if it has none. The
    /// addresses stay in the answer while it is down, so that clients which wait for a connection get it soon.
    #[must_use]
    pub fn addresses(&self, workload: &'a Workload) -> Vec<IpAddr> {
        if !workload.spec.addresses.is_empty() && !workload.stopped {
            return workload.spec.addresses.iter().map(|address| address.ip).collect();
        }
        let mut all: Vec<IpAddr> = self.endpoints(workload).iter().flat_map(|one| ips_of(one.host)).collect();
        all.sort_unstable();
        all.dedup();
        all
    }
}

/// The IP addresses of a host, the announced one first. A host that announces a name may have none.
pub fn ips_of(host: &NodeProfile) -> impl Iterator<Item = IpAddr> {
    let both = [&host.address, &host.second_address].into_iter();
    both.filter_map(|address| Some(address.parse::<SocketAddr>().ok()?.ip()))
}

/// The domain of a cluster's names, without a dot at its end.
#[must_use]
pub fn domain(cluster: &str) -> String {
    format!("{}.internal", labels_of(cluster))
}

/// The name of a cluster or node as a part of a name in DNS, which has no empty labels and none above 63 bytes.
#[must_use]
pub fn labels_of(name: &str) -> String {
    let labels = name.split('.').filter(|label| !label.is_empty());
    let labels: Vec<&str> = labels.map(|label| label.get(..63).unwrap_or(label)).collect();
    labels.join(".").to_ascii_lowercase()
}

/// The name of a workload in DNS.
#[must_use]
pub fn name_of(workload: &str, cluster: &str) -> String {
    format!("{}.{}", workload.to_ascii_lowercase(), domain(cluster))
}
