//! Asks other devices for their own IPv4 addresses. Any answer proves that this host can receive on the interface.

use super::{links::Link, neighbours::Neighbours, packets};
use holdfast_common::interfaces::HostAddress;
use std::{fs, net::IpAddr};

const KNOWN_ASKED_MAX: usize = 16;
/// The flags of an entry of the ARP table whose device has answered.
const COMPLETE: &str = "0x2";

pub struct Reception<'a> {
    pub arp: &'a Neighbours,
    pub link: &'a Link,
    /// The host's IPv4 address on `link`.
    pub own: &'a HostAddress,
}

impl Reception<'_> {
    pub fn ask_known(&self) {
        let table = fs::read_to_string("/proc/net/arp").unwrap_or_default();
        self.ask(known(&table, &self.link.name));
    }

    pub fn ask_subnet(&self) {
        self.ask(nearby(self.own));
    }

    fn ask(&self, devices: Vec<IpAddr>) {
        let Some(hardware) = self.link.hardware else { return };
        for ip in devices {
            self.arp.send(&packets::probe(ip, hardware, Some(self.own.ip)), self.link, None);
        }
    }
}

/// Devices that have answered come first. The others may be back after an outage.
fn known(arp_table: &str, interface: &str) -> Vec<IpAddr> {
    let entry = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [ip, _, flags, _, _, device] if device == interface => Some((flags != COMPLETE, ip.parse().ok()?)),
        _ => None,
    };
    let mut entries: Vec<(bool, IpAddr)> = arp_table.lines().filter_map(entry).collect();
    entries.sort_unstable();
    entries.into_iter().map(|(_, ip)| ip).take(KNOWN_ASKED_MAX).collect()
}

/// The subnet, or the host's /24 of a larger one.
fn nearby(own: &HostAddress) -> Vec<IpAddr> {
    let IpAddr::V4(ip) = own.ip else { return Vec::new() };
    let [a, b, c, _] = ip.octets();
    (1..u8::MAX)
        .map(|last| [a, b, c, last].into())
        .filter(|ip| *ip != own.ip && own.has_in_network(*ip))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_devices_on_the_interface_are_asked() {
        let table = "IP address HW type Flags HW address Mask Device
            10.0.0.2 0x1 0x0 00:00:00:00:00:00 * eth0
            10.1.0.3 0x1 0x2 02:00:00:00:00:03 * eth1
            10.0.0.4 0x1 0x2 02:00:00:00:00:04 * eth0";
        assert_eq!(known(table, "eth0"), [[10, 0, 0, 4], [10, 0, 0, 2]].map(IpAddr::from));
        let own = |prefix| HostAddress {
            ip: [10, 0, 0, 1].into(),
            prefix,
            interface: "eth0".into(),
            has_link: true,
            is_transient: false,
        };
        assert_eq!([8, 29].map(|prefix| nearby(&own(prefix)).len()), [253, 6]);
    }
}
