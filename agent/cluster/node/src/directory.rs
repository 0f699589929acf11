//! Where workloads are found: their names, and the instances that clients are sent to. Answers of DNS and the lists for
//! balancers are made from this. It needs no leader.

use crate::snapshot::{ClusterSnapshot, LiveState};
use cluster_core::{
    ids::NodeId,
    ledger::{Ledger, NodeProfile, Serving, Workload},
};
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
                Some(Endpoint { index: one.index, node, host: &self.ledger.nodes.get(&node)?.profile, ports })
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
