//! The network interfaces of this host, and which of them an address belongs on.

use cluster_core::ledger::{AddressProblem, AddressSpec, Hardware};
use holdfast_common::interfaces::{self, HostAddress};
use std::{
    ffi::CStr,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    ptr,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    pub name: String,
    pub index: u32,
    /// `None` unless it has neighbours that are found by ARP.
    pub hardware: Option<Hardware>,
    pub has_link: bool,
}

#[derive(Debug, Default)]
pub struct Links {
    links: Vec<Link>,
    /// Addresses that other programs have set.
    own: Vec<HostAddress>,
    of_workloads: Vec<HostAddress>,
}

impl Links {
    pub fn read() -> io::Result<Self> {
        let (own, of_workloads) = interfaces::own_and_of_workloads()?;
        Ok(Self { links: read_links()?, own, of_workloads })
    }

    fn named(&self, name: &str) -> Option<&Link> {
        self.links.iter().find(|link| link.name == name)
    }

    /// The interface for an address. It stays `before` while the host's own address is missing, as after a lost link.
    pub fn choose(&self, address: &AddressSpec, before: Option<&str>) -> Result<&Link, AddressProblem> {
        if !address.is_routed() && self.own.iter().any(|own| is_edge_of(own, address.ip)) {
            return Err(AddressProblem::Refused(
                "it is the first or the last address of the subnet".to_owned(),
            ));
        }
        if let Some(name) = &address.interface {
            let link = self.named(name).ok_or_else(|| AddressProblem::NoInterface(name.clone()))?;
            let is_exempt = address.is_routed()
                || link.hardware.is_none()
                || before == Some(name)
                || self.is_set(address.ip);
            return if is_exempt || self.can_answer(link, address.ip) {
                Ok(link)
            } else {
                Err(AddressProblem::NoSubnet)
            };
        }
        let contains = |own: &&HostAddress| match own.prefix {
            // DHCPv6 gives addresses without their subnet.
            128 => HostAddress { prefix: 64, ..(*own).clone() }.has_in_network(address.ip),
            _ => own.has_in_network(address.ip),
        };
        let in_subnet: Vec<&HostAddress> = self.own.iter().filter(contains).collect();
        // Of several interfaces in the subnet, the choice stays. The first choice is the one by which the host reaches it.
        let set = self.of_workloads.iter().find(|set| set.ip == address.ip).map(|set| set.interface.as_str());
        let source =
            (in_subnet.len() > 1).then(|| interfaces::source_towards((address.ip, 9).into())).flatten();
        let rank = |own: &&HostAddress| {
            let interface = Some(own.interface.as_str());
            (own.prefix, before == interface, set == interface, source == Some(own.ip))
        };
        let in_subnet = in_subnet.into_iter().rev().max_by_key(rank);
        let name =
            in_subnet.map(|own| own.interface.as_str()).or(before).or(address.is_routed().then_some("lo"));
        name.and_then(|name| self.named(name)).ok_or(AddressProblem::NoSubnet)
    }

    /// Whether any client could get an answer: by a subnet of the interface, or by a route.
    fn can_answer(&self, link: &Link, ip: IpAddr) -> bool {
        let has_subnet =
            self.own.iter().any(|own| own.interface == link.name && own.ip.is_ipv4() == ip.is_ipv4());
        has_subnet || interfaces::source_towards((ip, 9).into()).is_some()
    }

    /// Whether packets to the address's neighbours leave without a router.
    pub fn reaches_subnet_of(&self, ip: IpAddr) -> bool {
        let neighbours: [IpAddr; 3] = [1_u8, 2, 3].map(|bits| match ip {
            IpAddr::V4(ip) => Ipv4Addr::from_bits(ip.to_bits() ^ u32::from(bits)).into(),
            IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() ^ u128::from(bits)).into(),
        });
        let mut others = neighbours
            .into_iter()
            .filter(|other| !self.is_set(*other) && !self.is_set_by_other_program(*other))
            .peekable();
        let is_near = |source: IpAddr| {
            self.is_set(source)
                || self
                    .own
                    .iter()
                    .any(|own| own.ip == source && (own.prefix == 128 || own.has_in_network(ip)))
        };
        others.peek().is_none()
            || others.any(|other| interfaces::source_towards((other, 9).into()).is_some_and(is_near))
    }

    /// The host's own IPv4 address on the interface.
    pub fn own_v4(&self, link: &Link) -> Option<&HostAddress> {
        self.own.iter().find(|own| own.interface == link.name && own.ip.is_ipv4())
    }

    pub fn is_set_by_other_program(&self, ip: IpAddr) -> bool {
        self.own.iter().any(|own| own.ip == ip)
    }

    /// Whether this or an earlier holder has set the address.
    pub fn is_set(&self, ip: IpAddr) -> bool {
        self.of_workloads.iter().any(|set| set.ip == ip)
    }

    /// A host with two interfaces on one switch hears its own packets.
    pub fn is_own(&self, hardware: Hardware) -> bool {
        self.links.iter().any(|link| link.hardware == Some(hardware))
    }

    /// The address from which this interface asks for `ip`. Switches of clouds drop probes that have none.
    pub fn source(&self, link: &Link, ip: IpAddr) -> Option<IpAddr> {
        let all = self.own.iter().filter(|own| own.interface == link.name && own.ip != ip);
        let is_usable = |own: &&HostAddress| match own.ip {
            IpAddr::V6(own) if own.is_unicast_link_local() => ip.is_ipv6(),
            _ => own.has_in_network(ip),
        };
        all.filter(is_usable).map(|own| own.ip).next_back()
    }
}

/// Whether `ip` is the address of the subnet itself, or its broadcast address.
fn is_edge_of(own: &HostAddress, ip: IpAddr) -> bool {
    let IpAddr::V4(v4) = ip else { return false };
    let of_host = u32::MAX.checked_shr(own.prefix).unwrap_or_default();
    own.has_in_network(ip) && own.prefix < 31 && [0, of_host].contains(&(v4.to_bits() & of_host))
}

fn read_links() -> io::Result<Vec<Link>> {
    let mut first: *mut libc::ifaddrs = ptr::null_mut();
    // SAFETY: `first` is a valid place for the list's address.
    if unsafe { libc::getifaddrs(&raw mut first) } != 0 {
        return Err(io::Error::last_os_error());
    }
    let (mut found, mut next) = (Vec::<Link>::new(), first);
    // SAFETY: the list is valid until `freeifaddrs`. Each entry has a name, and an address that is null or of its family.
    unsafe {
        while let Some(entry) = next.as_ref() {
            next = entry.ifa_next;
            let hardware = match entry.ifa_addr.as_ref().map(|address| i32::from(address.sa_family)) {
                Some(libc::AF_PACKET) => Some(entry.ifa_addr.cast::<libc::sockaddr_ll>().read_unaligned()),
                // A tunnel has no hardware address.
                None => None,
                Some(_) => continue,
            };
            let has = |flags: libc::c_int| entry.ifa_flags & flags.unsigned_abs() != 0;
            let is_ethernet = |address: &libc::sockaddr_ll| address.sll_hatype == libc::ARPHRD_ETHER;
            let hardware = hardware.filter(|address| is_ethernet(address) && !has(libc::IFF_NOARP));
            found.push(Link {
                name: CStr::from_ptr(entry.ifa_name).to_string_lossy().into_owned(),
                index: hardware
                    .map_or_else(|| libc::if_nametoindex(entry.ifa_name), |at| at.sll_ifindex.unsigned_abs()),
                hardware: hardware.and_then(|address| address.sll_addr.first_chunk().copied()).map(Hardware),
                has_link: has(libc::IFF_RUNNING),
            });
        }
        libc::freeifaddrs(first);
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host() -> Links {
        let link = |name: &str| Link { name: name.to_owned(), index: 1, hardware: None, has_link: true };
        let own = |(ip, prefix, interface): (&str, u32, &str)| HostAddress {
            ip: ip.parse().unwrap(),
            prefix,
            interface: interface.to_owned(),
            has_link: true,
            is_transient: false,
        };
        let own =
            [("10.0.0.1", 8, "eth0"), ("10.1.0.1", 24, "eth1"), ("fd00::1", 128, "eth1")].map(own).into();
        Links { links: ["lo", "eth0", "eth1"].map(link).into(), own, of_workloads: Vec::new() }
    }

    #[test]
    fn an_address_goes_to_the_smallest_subnet_that_contains_it() {
        let (host, at) = (host(), |ip: &str| AddressSpec::new(ip.parse().unwrap()));
        let chosen = |address, before| host.choose(&address, before).map(|link| link.name.as_str());
        assert_eq!(chosen(at("10.1.0.9"), None), Ok("eth1"));
        assert_eq!(chosen(at("10.2.0.9"), Some("eth1")), Ok("eth0"));
        assert_eq!(chosen(at("fd00::9"), None), Ok("eth1"));
        assert_eq!(chosen(at("192.0.2.9"), None), Err(AddressProblem::NoSubnet));
        assert_eq!(chosen(at("192.0.2.9"), Some("eth0")), Ok("eth0"));
        assert_eq!(chosen(AddressSpec { port: Some(7), ..at("192.0.2.9") }, None), Ok("lo"));
        assert!(matches!(chosen(at("10.1.0.255"), None), Err(AddressProblem::Refused(_))));
        assert_eq!(chosen(at("10.2.0.255"), None), Ok("eth0"));
        let named = AddressSpec { interface: Some("bond0".to_owned()), ..at("10.1.0.9") };
        assert_eq!(chosen(named, None), Err(AddressProblem::NoInterface("bond0".to_owned())));
    }

    #[test]
    fn a_second_interface_in_the_subnet_doesnt_take_the_address() {
        let (mut host, address) = (host(), AddressSpec::new([10, 1, 0, 9].into()));
        let on = |interface: &str, last| HostAddress {
            ip: [10, 1, 0, last].into(),
            interface: interface.to_owned(),
            ..host.own[1].clone()
        };
        let (second, set) = (on("eth0", 2), on("eth0", 9));
        host.own.push(second);
        assert_eq!(host.choose(&address, None).unwrap().name, "eth1");
        assert_eq!(host.choose(&address, Some("eth0")).unwrap().name, "eth0");
        host.of_workloads.push(set);
        assert_eq!(host.choose(&address, None).unwrap().name, "eth0");
    }

    #[test]
    fn loopback_has_no_neighbours() {
        let links = Links::read().unwrap();
        assert_eq!(
            links.named("lo"),
            Some(&Link { name: "lo".to_owned(), index: 1, hardware: None, has_link: true })
        );
    }
}
