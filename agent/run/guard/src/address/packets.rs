//! The packets by which hosts ask for an address and announce it: ARP (RFC 826, 5227) and neighbour discovery (RFC 4861).
//! They begin after the header of Ethernet.

use cluster_core::ledger::Hardware;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Ethernet, IPv4, and the lengths of their addresses.
const ARP_HEAD: [u8; 6] = [0, 1, 8, 0, 6, 4];
const ARP_REQUEST: u8 = 1;
pub const ARP_REPLY: u8 = 2;
pub const ICMP_V6: u8 = 58;
const SOLICITATION: u8 = 135;
pub const ADVERTISEMENT: u8 = 136;
/// Clients replace the hardware address that they know.
const OVERRIDE: u8 = 0x20;
const SOURCE_OPTION: u8 = 1;
const TARGET_OPTION: u8 = 2;
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
const BROADCAST: Hardware = Hardware([0xff; 6]);

pub struct Packet {
    /// The hardware address that reaches all devices which the packet concerns.
    pub group: Hardware,
    pub bytes: Vec<u8>,
}

/// Asks which device has `ip`. Changes no client's idea of it. `source`: an address of the interface.
pub fn probe(ip: IpAddr, own: Hardware, source: Option<IpAddr>) -> Packet {
    match ip {
        IpAddr::V4(ip) => {
            let source = if let Some(IpAddr::V4(source)) = source { source } else { Ipv4Addr::UNSPECIFIED };
            arp(ARP_REQUEST, (own, source), (Hardware::default(), ip))
        }
        IpAddr::V6(ip) => {
            let group = Ipv6Addr::from_bits((0xff02 << 112) | 0x1_ff00_0000 | (ip.to_bits() & 0xff_ffff));
            let (source, option) = match source {
                Some(IpAddr::V6(source)) => (source, Some((SOURCE_OPTION, own))),
                _ => (Ipv6Addr::UNSPECIFIED, None),
            };
            discovery((source, group), [SOLICITATION, 0], ip, option)
        }
    }
}

/// Says that `own` has `ip`. Some clients of IPv4 believe only a request, and others only a reply.
pub fn announcements(ip: IpAddr, own: Hardware) -> Vec<Packet> {
    match ip {
        IpAddr::V4(ip) => {
            vec![arp(ARP_REQUEST, (own, ip), (Hardware::default(), ip)), arp(ARP_REPLY, (own, ip), (own, ip))]
        }
        IpAddr::V6(ip) => {
            vec![discovery((ip, ALL_NODES), [ADVERTISEMENT, OVERRIDE], ip, Some((TARGET_OPTION, own)))]
        }
    }
}

/// The address that the sender of a packet has, and its hardware address if the packet names one.
pub fn claim(packet: &[u8]) -> Option<(IpAddr, Option<Hardware>)> {
    fn at<const N: usize>(packet: &[u8], offset: usize) -> Option<[u8; N]> {
        packet.get(offset..)?.first_chunk().copied()
    }
    if packet.starts_with(&ARP_HEAD) {
        return Some((at::<4>(packet, 14)?.into(), Some(Hardware(at(packet, 8)?))));
    }
    // No router has forwarded a packet that has all of its 255 hops left.
    if at(packet, 6)? != [ICMP_V6, 255] || at(packet, 40)? != [ADVERTISEMENT] {
        return None;
    }
    let hardware = at(packet, 66).filter(|_| at(packet, 64) == Some([TARGET_OPTION, 1]));
    Some((at::<16>(packet, 48)?.into(), hardware.map(Hardware)))
}

fn arp(operation: u8, sender: (Hardware, Ipv4Addr), target: (Hardware, Ipv4Addr)) -> Packet {
    let parts: [&[u8]; 6] =
        [&ARP_HEAD, &[0, operation], &sender.0.0, &sender.1.octets(), &target.0.0, &target.1.octets()];
    Packet { group: BROADCAST, bytes: parts.concat() }
}

fn discovery(
    (source, group): (Ipv6Addr, Ipv6Addr),
    [kind, flags]: [u8; 2],
    target: Ipv6Addr,
    option: Option<(u8, Hardware)>,
) -> Packet {
    let mut body = vec![kind, 0, 0, 0, flags, 0, 0, 0];
    body.extend(target.octets());
    if let Some((option, hardware)) = option {
        body.extend([option, 1]);
        body.extend(hardware.0);
    }
    let length = u8::try_from(body.len()).expect("it has 32 bytes at most");
    let (source, group) = (source.octets(), group.octets());
    let summed: [&[u8]; 4] = [&source, &group, &[0, length, 0, ICMP_V6], &body];
    let sum = checksum(&summed.concat());
    body[2..4].copy_from_slice(&sum.to_be_bytes());
    let parts: [&[u8]; 4] = [&[0x60, 0, 0, 0, 0, length, ICMP_V6, 255], &source, &group, &body];
    let [.., a, b, c, d] = group;
    Packet { group: Hardware([0x33, 0x33, a, b, c, d]), bytes: parts.concat() }
}

/// The Internet checksum (RFC 1071) of an even number of bytes.
#[must_use]
pub fn checksum(bytes: &[u8]) -> u16 {
    let add = |sum: u16, word: &[u8; 2]| {
        let (sum, carry) = sum.overflowing_add(u16::from_be_bytes(*word));
        sum + u16::from(carry)
    };
    !bytes.as_chunks().0.iter().fold(0, add)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: Hardware = Hardware([2, 0, 0, 0, 0, 7]);

    #[test]
    fn announcements_claim_the_address_and_probes_dont() {
        for ip in ["10.0.0.9", "fd00::12:3456"].map(|ip| ip.parse().unwrap()) {
            for Packet { bytes, .. } in announcements(ip, OWN) {
                assert_eq!(claim(&bytes), Some((ip, Some(OWN))));
                assert!((0..18).all(|length| claim(&bytes[..length]).is_none()));
            }
            assert!(claim(&probe(ip, OWN, None).bytes).is_none_or(|(claimed, _)| claimed != ip));
        }
    }

    #[test]
    fn a_probe_for_ipv6_goes_to_the_group_of_the_address() {
        let Packet { group, bytes } = probe("fd00::12:3456".parse().unwrap(), OWN, "fe80::7".parse().ok());
        assert_eq!(group.to_string(), "33:33:ff:12:34:56");
        assert_eq!(bytes[24..40], "ff02::1:ff12:3456".parse::<Ipv6Addr>().unwrap().octets());
        assert_eq!(checksum(&[&bytes[8..], &[0, 32, 0, ICMP_V6]].concat()), 0);
    }
}
