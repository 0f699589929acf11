//! Gives each placement its ports of the host. No two instances on a node have the same one, unless each publishes it
//! only on addresses of its own.

use crate::{
    ids::{Generation, NodeId},
    ledger::{
        InstanceState, Ledger, Placement, PortProtocol, Rejection, RejectionReason, Workload, WorkloadSpec,
        apply::reject, instances::apply::ReportedInstance,
    },
    limits::ASSIGNED_PORTS,
};
use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

/// A port of a host, for TCP and UDP alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostPort {
    pub number: u16,
    /// `None` for all addresses.
    pub ip: Option<IpAddr>,
}

impl HostPort {
    #[must_use]
    pub const fn on_all_addresses(number: u16) -> Self {
        Self { number, ip: None }
    }

    #[must_use]
    pub fn conflicts_with(self, other: Self) -> bool {
        self.number == other.number && self.ip.zip(other.ip).is_none_or(|(own, theirs)| own == theirs)
    }
}

impl WorkloadSpec {
    /// What an instance takes of its host if it has the port with this number.
    pub fn host_ports(&self, number: u16) -> impl Iterator<Item = HostPort> {
        let bound = self.driver.shares().bound_ports.iter();
        let mut ips =
            bound.filter(move |bound| bound.port() == number).map(|bound| Some(bound.ip())).peekable();
        let all_addresses = ips.peek().is_none().then_some(None);
        ips.chain(all_addresses).map(move |ip| HostPort { number, ip })
    }

    /// Without those that the ledger assigns.
    pub fn fixed_ports(&self) -> impl Iterator<Item = HostPort> {
        self.ports.values().filter(|number| **number != 0).flat_map(|number| self.host_ports(*number))
    }

    /// Whether an instance can't start on a host on which this port is taken.
    #[must_use]
    pub fn needs_port(&self, taken: HostPort) -> bool {
        self.fixed_ports().any(|own| own.conflicts_with(taken))
    }
}

impl Workload {
    /// `ports_of`, with their addresses.
    pub fn taken_ports<'w>(&'w self, placement: &'w Placement) -> impl Iterator<Item = HostPort> {
        let spec = self.spec_of(placement);
        self.ports_of(placement).values().flat_map(|number| spec.host_ports(*number))
    }

    /// The ports of the host that this placement has.
    #[must_use]
    pub fn ports_of<'w>(&'w self, placement: &'w Placement) -> &'w BTreeMap<String, u16> {
        // A placement of feature level 1 doesn't name them.
        if placement.ports.is_empty() { &self.spec.ports } else { &placement.ports }
    }

    /// The ports of this placement that accept TCP connections.
    pub fn tcp_ports_of<'w>(&'w self, placement: &'w Placement) -> impl Iterator<Item = u16> {
        let spec = self.spec_of(placement);
        self.ports_of(placement)
            .iter()
            .filter(|(name, _)| spec.port_uses(name, PortProtocol::Tcp))
            .map(|(_, port)| *port)
    }
}

impl Ledger {
    /// Replaces assigned ports that other programs have by those that the node has found free. A port that another
    /// instance there has, or that a workload asks for, isn't taken.
    pub(in crate::ledger) fn apply_ports_chosen(
        &mut self,
        reported: ReportedInstance<'_>,
        chosen: &BTreeMap<String, u16>,
    ) {
        let placed = self
            .placements_on(reported.node)
            .flat_map(|(name, _, p)| self.workloads[name].ports_of(p).values());
        let fixed = self.workloads.values().flat_map(|workload| workload.spec.ports.values());
        let mut taken: BTreeSet<u16> = placed.chain(fixed).copied().collect();
        let placement = self.slot(reported.workload, reported.index).and_then(|slot| slot.placement.as_ref());
        let Some(placement) = placement.filter(|placement| placement.state != InstanceState::Running) else {
            return;
        };
        let asked = &self.workloads[reported.workload].spec_of(placement).ports;
        let is_usable = |(name, port): &(&String, &u16)| {
            asked.get(*name) == Some(&0) && ASSIGNED_PORTS.contains(*port) && taken.insert(**port)
        };
        let usable: Vec<(String, u16)> =
            chosen.iter().filter(is_usable).map(|(name, port)| (name.clone(), *port)).collect();
        if let Some(placement) = self.placement_mut(reported) {
            placement.ports.extend(usable);
        }
    }

    /// The ports of an instance of this workload on this node. Port 0 becomes a free one, which changes with the
    /// generation, so that clients of an earlier instance don't reach another one.
    pub(in crate::ledger) fn assign_ports(
        &self,
        name: &str,
        node: NodeId,
        generation: Generation,
    ) -> Result<BTreeMap<String, u16>, Rejection> {
        let Some(workload) = self.workloads.get(name).filter(|workload| !workload.spec.ports.is_empty())
        else {
            return Ok(BTreeMap::new());
        };
        let mut taken: BTreeSet<u16> = BTreeSet::new();
        for (other, index, placement) in self.placements_on(node) {
            let spec = self.workloads[other].spec_of(placement);
            for (port, number) in self.workloads[other].ports_of(placement) {
                if spec.host_ports(*number).any(|taken| workload.spec.needs_port(taken)) {
                    let message = format!(
                        "port {number} of {} is taken by {other} {index} ({port})",
                        self.node_name(node)
                    );
                    return Err(reject(RejectionReason::PortTaken, message));
                }
                taken.insert(*number);
            }
        }
        // An assigned port mustn't be in the way of a workload that asks for it.
        if workload.spec.ports.values().any(|port| *port == 0) {
            let fixed = self.workloads.values().flat_map(|workload| workload.spec.ports.values());
            taken.extend(fixed.filter(|port| **port != 0));
        }
        let range = u64::from(ASSIGNED_PORTS.end() - ASSIGNED_PORTS.start()) + 1;
        let first = generation.0 % range;
        let mut free = (0..range)
            .map(|step| ASSIGNED_PORTS.start() + u16::try_from((first + step) % range).unwrap_or_default())
            .filter(|port| !taken.contains(port));
        let mut assigned = BTreeMap::new();
        for (port, number) in &workload.spec.ports {
            let number = match number {
                0 => free.next().ok_or_else(|| {
                    reject(
                        RejectionReason::NoFreePort,
                        format!("{} has no free port to assign", self.node_name(node)),
                    )
                })?,
                fixed => *fixed,
            };
            assigned.insert(port.clone(), number);
        }
        Ok(assigned)
    }
}
