//! Tries the ports that the ledger has assigned for port 0.

use cluster_core::limits::ASSIGNED_PORTS;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener, UdpSocket},
};

/// The most ports that are tried for one start.
const TRIES: usize = 500;

/// The names of the ports that another program has, each with a free port that isn't reserved.
pub(super) fn taken(
    assigned: &BTreeMap<String, u16>,
    mut reserved: BTreeSet<u16>,
) -> BTreeMap<String, Option<u16>> {
    let candidates = (0..TRIES).map(|_| rand::random_range(ASSIGNED_PORTS));
    let mut free = candidates.filter(|port| reserved.insert(*port) && is_free(*port));
    assigned
        .iter()
        .filter(|(_, port)| !is_free(**port))
        .map(|(name, _)| (name.clone(), free.next()))
        .collect()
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
