//! The ports on which a service listens, and whether a standby has them free. Nothing is bound to find that out, because
//! that could take a port from a service that is starting.

use cluster_core::{
    ledger::{PortProtocol, WorkloadSpec},
    text::{Text, catalogue::standbys},
};
use holdfast_common::netlink::tcp_sockets::{self, Listener};
use serde::{Deserialize, Serialize};
use std::{cell::OnceCell, collections::BTreeSet, fs, net::IpAddr};

/// From here on, the kernel chooses ports for programs that accept any.
const EPHEMERAL_FROM: u16 = 32_768;
const PORTS_MAX: usize = 64;
/// Limits for the search of a service's sockets. Listeners are opened early, and by the first processes.
const PROCESSES_MAX: usize = 16;
const DESCRIPTORS_MAX: usize = 1_024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Port {
    number: u16,
    is_udp: bool,
    /// `None` for a single address that isn't known.
    ip: Option<IpAddr>,
}

impl Port {
    fn collides_with(&self, other: &Listener) -> bool {
        let theirs = other.address.ip();
        let includes = |all: IpAddr, one: IpAddr| all.is_unspecified() && (all.is_ipv6() || one.is_ipv4());
        let overlaps = |own: IpAddr| own == theirs || includes(own, theirs) || includes(theirs, own);
        other.address.port() == self.number && self.ip.map_or(theirs.is_unspecified(), overlaps)
    }
}

/// The listening sockets of this host. The kernel is asked at the first use.
#[derive(Default)]
pub struct Listeners {
    tcp: OnceCell<Vec<Listener>>,
    udp: OnceCell<Vec<Listener>>,
    network: OnceCell<String>,
}

impl Listeners {
    fn of(&self, is_udp: bool) -> &[Listener] {
        if is_udp {
            self.udp.get_or_init(|| tcp_sockets::udp_listeners().unwrap_or_default())
        } else {
            self.tcp.get_or_init(|| tcp_sockets::listeners().unwrap_or_default())
        }
    }

    /// The same for agents that share their ports, as those of the demo do.
    pub fn network(&self) -> &str {
        self.network.get_or_init(|| {
            let boot = holdfast_common::clock::boot_id().map(|boot| boot.to_string()).unwrap_or_default();
            format!("{boot} {}", fs::read_link("/proc/self/ns/net").unwrap_or_default().display())
        })
    }

    pub fn collision(&self, ports: &BTreeSet<Port>) -> Option<Text> {
        let taken =
            ports.iter().find(|port| self.of(port.is_udp).iter().any(|other| port.collides_with(other)))?;
        Some(standbys::PORT_TAKEN.with(&[&if taken.is_udp { "UDP" } else { "TCP" }, &taken.number]))
    }
}

/// The sockets of a running service. They are searched again when the host's listeners change.
#[derive(Debug, Default)]
pub struct Sockets {
    pid: u32,
    of_host: Vec<Listener>,
    inodes: BTreeSet<u32>,
}

impl Sockets {
    /// The TCP ports of the process `pid` and its descendants, and the workload's `ports` that are in use.
    pub fn ports(
        &mut self,
        spec: &WorkloadSpec,
        pid: u32,
        assigned: &[u16],
        listeners: &Listeners,
    ) -> BTreeSet<Port> {
        let tcp = listeners.of(false);
        if self.pid != pid || self.of_host != tcp {
            *self = Self { pid, of_host: tcp.to_vec(), inodes: socket_inodes(pid) };
        }
        let own = tcp.iter().filter(|listener| self.inodes.contains(&listener.inode));
        let mut ports: BTreeSet<Port> = own
            .map(|own| Port { number: own.address.port(), is_udp: false, ip: Some(own.address.ip()) })
            .filter(|port| port.number < EPHEMERAL_FROM && !assigned.contains(&port.number))
            .take(PORTS_MAX)
            .collect();
        for (name, &number) in &spec.ports {
            let protocol = spec.port_protocols.get(name).copied().unwrap_or_default();
            for (is_udp, is_used) in
                [(false, protocol != PortProtocol::Udp), (true, protocol != PortProtocol::Tcp)]
            {
                let sockets = if is_used { listeners.of(is_udp) } else { &[] };
                // A socket on a single address may be that of another program, such as a local resolver.
                for socket in sockets.iter().filter(|socket| socket.address.port() == number) {
                    let ip = Some(socket.address.ip())
                        .filter(|ip| ip.is_unspecified() || self.inodes.contains(&socket.inode));
                    ports.insert(Port { number, is_udp, ip });
                }
            }
        }
        ports
    }
}

fn socket_inodes(first: u32) -> BTreeSet<u32> {
    let inode = |entry: fs::DirEntry| {
        fs::read_link(entry.path())
            .ok()?
            .to_str()?
            .strip_prefix("socket:[")?
            .strip_suffix(']')?
            .parse::<u32>()
            .ok()
    };
    let mut inodes = BTreeSet::new();
    let mut processes = vec![first];
    for position in 0..PROCESSES_MAX {
        let Some(&pid) = processes.get(position) else { break };
        let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        inodes.extend(descriptors.take(DESCRIPTORS_MAX).filter_map(inode));
        let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
        processes.extend(children.split_whitespace().filter_map(|child| child.parse::<u32>().ok()));
    }
    inodes
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::Kind;
    use std::net::TcpListener;

    #[test]
    fn listeners_on_different_addresses_do_not_collide() {
        for (own, other, collides) in [
            (Some("0.0.0.0"), "127.0.0.1:53", true),
            (Some("10.0.0.100"), "[::]:53", true),
            (Some("10.0.0.100"), "127.0.0.53:53", false),
            (Some("0.0.0.0"), "[::1]:53", false),
            (Some("0.0.0.0"), "0.0.0.0:54", false),
            (None, "127.0.0.53:53", false),
            (None, "0.0.0.0:53", true),
        ] {
            let port = Port { number: 53, is_udp: false, ip: own.map(|ip| ip.parse().unwrap()) };
            let listener = Listener { address: other.parse().unwrap(), inode: 1 };
            assert_eq!(port.collides_with(&listener), collides, "{own:?} {other}");
        }
    }

    #[test]
    fn a_port_is_taken_until_its_listener_closes() {
        let listener = TcpListener::bind("127.0.87.1:0").unwrap();
        let mut spec = WorkloadSpec::new("web", Kind::Singleton, &["web"]);
        spec.ports.insert("http".to_owned(), listener.local_addr().unwrap().port());
        let ports = Sockets::default().ports(&spec, std::process::id(), &[], &Listeners::default());
        assert!(Listeners::default().collision(&ports).is_some());
        drop(listener);
        assert_eq!(Listeners::default().collision(&ports), None);
    }
}
