//! The ports on which a service listens, and whether a standby has them free. Nothing is bound to find that out, because
//! that could take a port from a service that is starting.

use cluster_core::{
    ledger::{PortProtocol, WorkloadSpec},
    text::{Text, catalogue::standbys},
};
use holdfast_common::netlink::tcp_sockets::{self, Listener};
use serde::{Deserialize, Serialize};
use std::{
    cell::OnceCell,
    collections::BTreeSet,
    fs,
    net::{IpAddr, Ipv4Addr},
};

/// From here on, the kernel chooses ports for programs that accept any.
const EPHEMERAL_FROM: u16 = 32_768;
/// Programs share these UDP ports: DHCP, SSDP, WS-Discovery, mDNS and LLMNR.
const SHARED_UDP: [u16; 8] = [67, 68, 546, 547, 1_900, 3_702, 5_353, 5_355];
const PORTS_MAX: usize = 64;
/// Limits for the search of a service's sockets. A process opens its listeners early.
const PROCESSES_MAX: usize = 64;
const DESCRIPTORS_MAX: usize = 256;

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

/// The sockets of a running instance.
#[derive(Debug, Default)]
pub struct Sockets {
    rounds: u64,
    of_host: Vec<Listener>,
    inodes: BTreeSet<u32>,
    has_udp: bool,
}

impl Sockets {
    /// Searches again if the host's TCP listeners have changed, and for new UDP sockets at growing intervals.
    pub fn update(&mut self, listeners: &Listeners, processes: impl FnOnce() -> Option<Vec<u32>>) {
        self.rounds += 1;
        let tcp = listeners.of(false);
        if self.of_host == tcp && !self.rounds.is_power_of_two() {
            return;
        }
        let Some(processes) = processes() else { return };
        self.of_host = tcp.to_vec();
        self.inodes = socket_inodes(&processes);
        self.has_udp = listeners.of(true).iter().any(|socket| self.owns(socket));
    }

    fn owns(&self, socket: &Listener) -> bool {
        self.inodes.contains(&socket.inode)
    }

    fn exclusive_ports(&self, is_udp: bool, listeners: &Listeners) -> Vec<Port> {
        if is_udp && !self.has_udp {
            return Vec::new();
        }
        let all = listeners.of(is_udp);
        let is_shared = |port: &Port| {
            SHARED_UDP.contains(&port.number)
                || all.iter().any(|other| !self.owns(other) && port.collides_with(other))
        };
        all.iter()
            .filter(|socket| self.owns(socket))
            .map(|own| Port { number: own.address.port(), is_udp, ip: Some(own.address.ip()) })
            .filter(|port| !(is_udp && is_shared(port)))
            .collect()
    }

    /// The fixed ports of the instance's processes, and the workload's `ports` that are in use.
    pub fn ports(&self, spec: &WorkloadSpec, assigned: &[u16], listeners: &Listeners) -> BTreeSet<Port> {
        let is_checked = |number: u16| {
            spec.checks.iter().any(|check| check.probe.target().contains(&format!(":{number}")))
        };
        let mut ports: BTreeSet<Port> = [false, true]
            .into_iter()
            .flat_map(|is_udp| self.exclusive_ports(is_udp, listeners))
            .filter(|port| port.number < EPHEMERAL_FROM || is_checked(port.number))
            .filter(|port| !assigned.contains(&port.number))
            .take(PORTS_MAX)
            .collect();
        for (name, &number) in &spec.ports {
            let protocol = spec.port_protocols.get(name).copied().unwrap_or_default();
            for (is_udp, is_used) in
                [(false, protocol != PortProtocol::Udp), (true, protocol != PortProtocol::Tcp)]
            {
                let sockets = if is_used { listeners.of(is_udp) } else { &[] };
                let sockets: Vec<&Listener> =
                    sockets.iter().filter(|socket| socket.address.port() == number).collect();
                let bound: Vec<IpAddr> = spec.host_ports(number).filter_map(|port| port.ip).collect();
                if is_used && !bound.is_empty() {
                    ports.extend(bound.into_iter().map(|ip| Port { number, is_udp, ip: Some(ip) }));
                    continue;
                }
                // A socket on a single address may be that of another program, such as a local resolver. The engine
                // holds the sockets of containers.
                let is_published =
                    |ip: IpAddr| ip.is_unspecified() || (ip == Ipv4Addr::LOCALHOST && sockets.len() == 1);
                for socket in &sockets {
                    let ip = Some(socket.address.ip()).filter(|ip| is_published(*ip) || self.owns(socket));
                    ports.insert(Port { number, is_udp, ip });
                }
            }
        }
        ports
    }
}

fn socket_inodes(processes: &[u32]) -> BTreeSet<u32> {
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
    for pid in processes.iter().take(PROCESSES_MAX) {
        let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        inodes.extend(descriptors.take(DESCRIPTORS_MAX).filter_map(inode));
    }
    inodes
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::{ComposeSpec, Driver, Kind};
    use std::net::{TcpListener, UdpSocket};

    /// Leaves out the ports of other tests.
    fn own_ports(spec: &WorkloadSpec, number: u16) -> BTreeSet<Port> {
        let (mut sockets, listeners) = (Sockets::default(), Listeners::default());
        sockets.update(&listeners, || Some(vec![std::process::id()]));
        sockets.ports(spec, &[], &listeners).into_iter().filter(|port| port.number == number).collect()
    }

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
        let ports = own_ports(&spec, spec.ports["http"]);
        assert!(Listeners::default().collision(&ports).is_some());
        drop(listener);
        assert_eq!(Listeners::default().collision(&ports), None);
    }

    #[test]
    fn a_project_needs_a_port_only_on_the_address_that_it_publishes() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let number = listener.local_addr().unwrap().port();
        for (ip, collides) in [([127, 0, 0, 1], true), ([127, 0, 87, 3], false)] {
            let mut spec = WorkloadSpec::new("web", Kind::Singleton, &[]);
            spec.ports.insert("http".to_owned(), number);
            let project = ComposeSpec { bound_ports: vec![(ip, number).into()], ..ComposeSpec::default() };
            spec.driver = Driver::Compose(Box::new(project));
            let ports = Sockets::default().ports(&spec, &[], &Listeners::default());
            assert_eq!(Listeners::default().collision(&ports).is_some(), collides, "{ip:?}");
        }
    }

    #[test]
    fn an_undeclared_udp_port_is_found() {
        let socket =
            (18_700..18_800_u16).find_map(|port| UdpSocket::bind(("127.0.87.2", port)).ok()).unwrap();
        let spec = WorkloadSpec::new("syslog", Kind::Singleton, &["syslog"]);
        let ports = own_ports(&spec, socket.local_addr().unwrap().port());
        assert!(Listeners::default().collision(&ports).is_some());
    }

    #[test]
    fn a_port_that_the_engine_publishes_on_loopback_is_found() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut spec = WorkloadSpec::new("web", Kind::Singleton, &["web"]);
        spec.ports.insert("http".to_owned(), listener.local_addr().unwrap().port());
        let ports = Sockets::default().ports(&spec, &[], &Listeners::default());
        assert!(Listeners::default().collision(&ports).is_some());
    }
}
