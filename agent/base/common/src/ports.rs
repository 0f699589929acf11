//! Finds free ports, for programs that are started on one machine to try something out.

use std::{
    fs,
    net::{Ipv4Addr, TcpListener, UdpSocket},
    ops::Range,
    process,
    sync::atomic::{AtomicU16, Ordering},
};

/// Ports are chosen from here up to the range from which the kernel takes ports for outgoing connections. A port in
/// that range might be in use when its program starts, or starts again.
const FIRST: u16 = 20_000;
/// The first port of that range where the kernel doesn't tell it.
const OUTGOING: u16 = 32_768;
const TRIES: u16 = 500;
/// Keeps the ports of processes apart that were started in a row.
const STRIDE: u32 = 97;

/// How many ports this process has looked at. It never gets a port twice until all have had their turn.
static SEEN: AtomicU16 = AtomicU16::new(0);

/// Finds consecutive ports that are free on 127.0.0.1, for TCP and UDP.
#[must_use]
pub fn free_ports(count: u16) -> Option<Range<u16>> {
    let outgoing = fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    let outgoing =
        outgoing.split_whitespace().next().and_then(|first| first.parse().ok()).unwrap_or(OUTGOING);
    let end = if outgoing > FIRST.saturating_add(count.saturating_mul(2)) { outgoing } else { u16::MAX };
    // The same for each `count`, so that no port is given twice.
    let all = u32::from(end - FIRST);
    let own = process::id().wrapping_mul(STRIDE);
    (0..TRIES).find_map(|_| {
        let seen = SEEN.fetch_add(count, Ordering::Relaxed);
        let first = FIRST + u16::try_from(own.wrapping_add(seen.into()) % all).ok()?;
        let ports = first..first.checked_add(count).filter(|after| *after <= end)?;
        ports.clone().all(is_free).then_some(ports)
    })
}

fn is_free(port: u16) -> bool {
    let address = (Ipv4Addr::LOCALHOST, port);
    TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_free_and_given_once() {
        let first = free_ports(3).unwrap();
        let second = free_ports(2).unwrap();
        assert_eq!((first.len(), second.len()), (3, 2));
        assert!(first.clone().all(|port| port >= FIRST && !second.contains(&port)));
        let _held: Vec<TcpListener> =
            first.map(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap()).collect();
        assert_eq!(free_ports(u16::MAX), None);
    }

    #[test]
    fn a_port_in_use_is_not_free() {
        let port = free_ports(1).unwrap().start;
        let held = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
        assert!(!is_free(port));
        drop(held);
        let _held = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
        assert!(!is_free(port));
    }
}
