//! The addresses of this host, and its routes.

use std::{
    ffi::CStr,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    ptr,
};

/// Flags of an address in `/proc/net/if_inet6`.
const TEMPORARY: u8 = 0x01;
const NO_DUPLICATE_CHECK: u8 = 0x02;
const DUPLICATE: u8 = 0x08;
const DEPRECATED: u8 = 0x20;
const TENTATIVE: u8 = 0x40;
const PERMANENT: u8 = 0x80;

/// How the label of an IPv4 address ends that Holdfast has set for a workload. IPv6 has no labels, and such an address is
/// known by its flags.
pub const WORKLOAD_LABEL: &str = ":hf";

/// How the interfaces begin that container engines and hypervisors make for their guests.
const GUEST_INTERFACES: &[&str] =
    &["docker", "podman", "cni", "virbr", "lxcbr", "lxdbr", "incusbr", "veth", "cali", "flannel", "kube-"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostAddress {
    pub ip: IpAddr,
    /// The length of its network's prefix.
    pub prefix: u32,
    pub interface: String,
    /// Whether its interface is up, and has a cable.
    pub has_link: bool,
    /// Whether it will go away: a temporary or deprecated IPv6 address.
    pub is_transient: bool,
}

impl HostAddress {
    /// Whether `other` is in the network of this address.
    #[must_use]
    pub fn has_in_network(&self, other: IpAddr) -> bool {
        self.ip.is_ipv4() == other.is_ipv4() && (bits(self.ip) ^ bits(other)).leading_zeros() >= self.prefix
    }

    /// Whether it is meant for this host's containers or virtual machines, by the name of its interface.
    #[must_use]
    pub fn is_for_guests(&self) -> bool {
        let is_docker_id = |id: &str| id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
        GUEST_INTERFACES.iter().any(|start| self.interface.starts_with(start))
            || self.interface.strip_prefix("br-").is_some_and(is_docker_id)
    }
}

/// The address from its highest bit on.
fn bits(ip: IpAddr) -> u128 {
    match ip {
        IpAddr::V4(ip) => u128::from(ip.to_bits()) << 96,
        IpAddr::V6(ip) => ip.to_bits(),
    }
}

/// All addresses by which other hosts could reach this one, in the kernel's order. Those of loopback and of a single link
/// are left out, and so are those of workloads, and IPv6 addresses that the kernel hasn't found to be unique yet.
pub fn addresses() -> io::Result<Vec<HostAddress>> {
    let mut found = all_addresses()?;
    found.retain(|address| !address.ip.is_loopback() && !is_link_local(address.ip));
    let flags = read_ipv6_flags();
    found.retain_mut(|address| {
        let flags = flags.iter().find(|(ip, _)| address.ip == *ip).map_or(0, |(_, flags)| *flags);
        address.is_transient = flags & (TEMPORARY | DEPRECATED) != 0;
        flags & (TENTATIVE | DUPLICATE) == 0
    });
    Ok(found)
}

/// Every address that an interface has, except for those of workloads.
pub fn all_addresses() -> io::Result<Vec<HostAddress>> {
    Ok(own_and_of_workloads()?.0)
}

/// Every address that an interface has: the host's own, and those that Holdfast has set for workloads.
pub fn own_and_of_workloads() -> io::Result<(Vec<HostAddress>, Vec<HostAddress>)> {
    let (mut own, mut of_workloads, mut flags) = (Vec::new(), Vec::new(), None);
    for (address, has_label) in labelled_addresses()? {
        let mut has_flags = || {
            let mut flags = flags.get_or_insert_with(read_ipv6_flags).iter();
            flags.any(|(ip, flags)| address.ip == *ip && are_flags_of_workload(*flags))
        };
        if has_label || (address.prefix == 128 && !address.ip.is_loopback() && has_flags()) {
            of_workloads.push(address);
        } else {
            own.push(address);
        }
    }
    Ok((own, of_workloads))
}

const fn are_flags_of_workload(flags: u8) -> bool {
    flags & (NO_DUPLICATE_CHECK | DEPRECATED | PERMANENT) == NO_DUPLICATE_CHECK | DEPRECATED
}

/// Whether this notice of netlink says that an address of a workload was set or renewed. That happens every second.
#[must_use]
pub fn is_workload_renewal(notice: &[u8]) -> bool {
    let &[_, _, _, _, kind_0, kind_1, ..] = notice else { return false };
    let Some(&[_family, prefix, flags]) = notice.get(16..19) else { return false };
    let is_label = |bytes: &[u8]| bytes.strip_suffix(b"\0") == Some(WORKLOAD_LABEL.as_bytes());
    u16::from_ne_bytes([kind_0, kind_1]) == libc::RTM_NEWADDR
        && match prefix {
            128 => are_flags_of_workload(flags),
            _ => notice.windows(WORKLOAD_LABEL.len() + 1).any(is_label),
        }
}

/// Every address, and whether it has the label of a workload's address.
fn labelled_addresses() -> io::Result<Vec<(HostAddress, bool)>> {
    let mut first: *mut libc::ifaddrs = ptr::null_mut();
    // SAFETY: `first` is a valid place for the list's address.
    if unsafe { libc::getifaddrs(&raw mut first) } != 0 {
        return Err(io::Error::last_os_error());
    }
    let (mut found, mut next) = (Vec::new(), first);
    // SAFETY: the list is valid until `freeifaddrs`. Each entry has a name, and addresses that are null or valid.
    unsafe {
        while let Some(entry) = next.as_ref() {
            if let Some(ip) = ip_of(entry.ifa_addr) {
                let label = CStr::from_ptr(entry.ifa_name).to_string_lossy();
                let address = HostAddress {
                    ip,
                    prefix: ip_of(entry.ifa_netmask).map_or(128, |mask| bits(mask).count_ones()),
                    // The label of an IPv4 address may be `eth0:1`.
                    interface: label.split(':').next().unwrap_or_default().to_owned(),
                    has_link: entry.ifa_flags & libc::IFF_RUNNING.unsigned_abs() != 0,
                    is_transient: false,
                };
                found.push((address, label.ends_with(WORKLOAD_LABEL)));
            }
            next = entry.ifa_next;
        }
        libc::freeifaddrs(first);
    }
    Ok(found)
}

/// # Safety
/// `address` is null, or points to an address of the type that its family says.
unsafe fn ip_of(address: *const libc::sockaddr) -> Option<IpAddr> {
    // SAFETY: as the caller promises.
    unsafe {
        match i32::from(address.as_ref()?.sa_family) {
            libc::AF_INET => {
                let address = address.cast::<libc::sockaddr_in>().read_unaligned();
                Some(IpAddr::from(address.sin_addr.s_addr.to_ne_bytes()))
            }
            libc::AF_INET6 => {
                Some(IpAddr::from(address.cast::<libc::sockaddr_in6>().read_unaligned().sin6_addr.s6_addr))
            }
            _ => None,
        }
    }
}

fn read_ipv6_flags() -> Vec<(Ipv6Addr, u8)> {
    // Not `/proc/net`, which shows the namespace of the main thread.
    ipv6_flags(&std::fs::read_to_string("/proc/thread-self/net/if_inet6").unwrap_or_default())
}

fn ipv6_flags(table: &str) -> Vec<(Ipv6Addr, u8)> {
    let entry = |line: &str| {
        let mut fields = line.split_whitespace();
        let ip = Ipv6Addr::from_bits(u128::from_str_radix(fields.next()?, 16).ok()?);
        Some((ip, u8::from_str_radix(fields.nth(3)?, 16).ok()?))
    };
    table.lines().filter_map(entry).collect()
}

const fn is_link_local(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    }
}

/// The address from which this host would send to `to`. `None`: it has no route. Nothing is sent.
#[must_use]
pub fn source_towards(to: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(to).ok()?;
    let source = socket.local_addr().ok()?.ip();
    // Routers announce a default route also to hosts that get no IPv6 address.
    (!source.is_unspecified() && (!is_link_local(source) || is_link_local(to.ip()))).then_some(source)
}

/// The addresses from which this host sends by its default routes.
#[must_use]
pub fn default_sources() -> Vec<IpAddr> {
    // Addresses for documentation, which no host has.
    let nowhere: [IpAddr; 2] = [[192, 0, 2, 1].into(), [0x2001, 0xdb8, 0xffff, 0, 0, 0, 0, 1].into()];
    nowhere.into_iter().filter_map(|ip| source_towards((ip, 9).into())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(ip: &str, prefix: u32, interface: &str) -> HostAddress {
        let (ip, interface) = (ip.parse().unwrap(), interface.to_owned());
        HostAddress { ip, prefix, interface, has_link: true, is_transient: false }
    }

    #[test]
    fn loopback_is_no_address_for_others() {
        let loopback = all_addresses().unwrap().into_iter().find(|a| a.ip == Ipv4Addr::LOCALHOST);
        assert_eq!(loopback, Some(address("127.0.0.1", 8, "lo")));
        assert!(addresses().unwrap().iter().all(|address| !address.ip.is_loopback()));
        assert!(is_link_local([169, 254, 0, 1].into()) && !is_link_local([10, 0, 0, 1].into()));
    }

    #[test]
    fn a_network_ends_at_its_prefix() {
        let has =
            |own, prefix, other: &str| address(own, prefix, "eth0").has_in_network(other.parse().unwrap());
        assert!(has("10.0.0.1", 24, "10.0.0.255") && !has("10.0.0.1", 24, "10.0.1.0"));
        assert!(!has("10.0.0.1", 32, "10.0.0.0") && !has("10.0.0.1", 8, "a00::1"));
        assert!(has("fd00::1", 64, "fd00::ffff:2") && !has("fd00::1", 64, "fd00:0:0:1::1"));
    }

    #[test]
    fn bridges_of_container_engines_are_known_by_name() {
        let is = |interface| address("10.0.0.1", 24, interface).is_for_guests();
        assert!(is("docker0") && is("br-0123456789ab") && is("virbr0"));
        assert!(!is("eth0") && !is("br0") && !is("br-lan") && !is("vmbr0"));
    }

    #[test]
    fn flags_of_ipv6_addresses_are_read() {
        let table = "fd000000000000000000000000000001 02 40 00 c0     eth0\n";
        assert_eq!(ipv6_flags(table), [("fd00::1".parse().unwrap(), TENTATIVE | 0x80)]);
    }
}
