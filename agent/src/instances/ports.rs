//! Tries the ports that the ledger has assigned for port 0, and proposes others for those that another program has.

use super::{Instances, Key};
use cluster_core::{
    ids::{Generation, InstanceId},
    ledger::{Feature, Report},
    limits::ASSIGNED_PORTS,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener, UdpSocket},
};

/// The most ports that are tried for one start.
const TRIES: usize = 500;

impl Instances {
    /// The names of the assigned ports of this slot that another program has.
    pub(super) fn taken_ports(&self, key: &Key) -> Vec<String> {
        self.assigned_ports(key)
            .into_iter()
            .filter(|(_, port)| !is_free(*port))
            .map(|(name, _)| name)
            .collect()
    }

    /// Asks the ledger for other ports in place of these.
    pub(super) fn propose_ports(
        &self,
        key: &Key,
        generation: Generation,
        instance: InstanceId,
        names: Vec<String>,
    ) {
        let mut known: BTreeSet<u16> =
            self.wanted.values().flat_map(|wanted| wanted.ports.values()).copied().collect();
        let candidates = (0..TRIES).map(|_| rand::random_range(ASSIGNED_PORTS));
        let free = candidates.filter(|port| known.insert(*port) && is_free(*port));
        let ports: BTreeMap<String, u16> = names.into_iter().zip(free).collect();
        tracing::info!(workload = key.0, index = key.1, ?ports, "other programs have assigned ports");
        self.report(&key.0, key.1, generation, instance, Report::PortsChosen { ports });
    }

    /// Reports the assigned ports with which an instance starts. A port may have become free while a proposal for another
    /// one is still on its way to the ledger. Reports keep their order, so this one corrects it.
    pub(super) fn confirm_ports(&self, key: &Key, generation: Generation, instance: InstanceId) {
        let ports = self.assigned_ports(key);
        if !ports.is_empty() {
            self.report(&key.0, key.1, generation, instance, Report::PortsChosen { ports });
        }
    }

    /// The ports of this slot that the ledger has assigned, if it can replace them.
    fn assigned_ports(&self, key: &Key) -> BTreeMap<String, u16> {
        let Some(wanted) = self.wanted.get(key).filter(|_| Feature::ReassignedPorts.is_in(self.level)) else {
            return BTreeMap::new();
        };
        let assigned = wanted.ports.iter().filter(|(name, _)| wanted.spec.ports.get(*name) == Some(&0));
        assigned.map(|(name, port)| (name.clone(), *port)).collect()
    }
}

/// Whether no program has the port on any address, for TCP or UDP. A host without IPv6 has other errors.
fn is_free(port: u16) -> bool {
    let is_in_use =
        |error: Option<io::Error>| error.is_some_and(|error| error.kind() == io::ErrorKind::AddrInUse);
    [IpAddr::from(Ipv4Addr::UNSPECIFIED), Ipv6Addr::UNSPECIFIED.into()].into_iter().all(|all| {
        !is_in_use(TcpListener::bind((all, port)).err()) && !is_in_use(UdpSocket::bind((all, port)).err())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_on_one_address_isnt_free() {
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
        assert!(!is_free(tcp.local_addr().unwrap().port()));
        assert!(!is_free(udp.local_addr().unwrap().port()));
        assert!(holdfast_common::ports::free_ports(3).unwrap().any(is_free));
    }
}
