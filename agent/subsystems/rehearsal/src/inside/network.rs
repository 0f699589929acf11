//! The network of a sandbox: the host's and the workloads' addresses on a tunnel that leads nowhere.

use crate::{
    error::{Context as _, NotTried},
    plan::Plan,
};
use holdfast_common::kernel::checked;
use holdfast_common::netlink::{NLM_F_CREATE, NLM_F_REPLACE, attribute, request};
use rustix::net::{self, AddressFamily, SocketFlags, SocketType};
use std::{
    collections::BTreeSet,
    fmt::Write as _,
    fs::{self, File},
    io,
    net::{IpAddr, Ipv4Addr},
    os::fd::{AsRawFd as _, OwnedFd},
};

const USUAL_INTERFACE: &str = "eth0";
const LOOPBACK_INDEX: u32 = 1;
/// Reserved for examples (RFC 5737). Questions for it reach the tunnel, also from containers.
const NAME_SERVER: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 53);
/// `IFA_F_NODAD`.
const NO_DUPLICATE_CHECK: u8 = 0x02;

/// Returns the other end of the tunnel that has the default route. Each interface of the host gets a tunnel with its name.
pub fn set_up(plan: &Plan, of_host: &[(String, IpAddr)]) -> Result<File, NotTried> {
    let netlink = net::socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, None);
    let netlink = netlink.to("open a netlink socket")?;
    let index_of = |name: &str| net::netdevice::name_to_index(&netlink, name);
    // An address may have a label, such as eth0:1.
    let of_host = of_host.iter().map(|(label, ip)| (label.split(':').next().unwrap_or(label), *ip));
    let of_host = Vec::from_iter(of_host);
    let first = of_host.iter().find(|(name, _)| index_of(name).is_err());
    let (main, own_ip) = first.copied().unwrap_or((USUAL_INTERFACE, Ipv4Addr::LOCALHOST.into()));
    let tunnel = open_tunnel(main).to("create a TUN device")?;
    let of_workloads = plan.specs().flat_map(|spec| &spec.addresses).map(|address| (main, address.ip));
    let index = index_of(main).to("find the TUN device")?;
    [LOOPBACK_INDEX, index]
        .into_iter()
        .try_for_each(|index| raise(&netlink, index))
        .to("enable an interface")?;
    for (name, ip) in of_host.into_iter().chain(of_workloads) {
        if index_of(name).is_err() {
            // It lasts as long as this process.
            std::mem::forget(open_tunnel(name).to("create a TUN device")?);
        }
        let add = |index| raise(&netlink, index).and_then(|()| add_address(&netlink, index, ip));
        index_of(name).and_then(add).to(format_args!("set the address {ip}"))?;
    }
    add_default_route(&netlink, index).to("set a route")?;
    write_names(plan, own_ip).to("write /etc/hosts")?;
    Ok(tunnel)
}

/// How often a process has found no route to an IPv6 address. The sandbox has none.
pub fn unrouted_by_ipv6() -> u64 {
    let counters = fs::read_to_string("/proc/net/snmp6").unwrap_or_default();
    counters
        .lines()
        .find_map(|line| line.strip_prefix("Ip6OutNoRoutes")?.trim().parse().ok())
        .unwrap_or_default()
}

/// A question for one of these names isn't meant for another host.
pub fn own_names() -> BTreeSet<String> {
    [hostname(), "localhost".to_owned()].into()
}

fn hostname() -> String {
    rustix::system::uname().nodename().to_string_lossy().to_ascii_lowercase()
}

fn open_tunnel(name: &str) -> io::Result<File> {
    let tunnel = File::options().read(true).write(true).open("/dev/net/tun")?;
    // SAFETY: zeros are a valid request, and it lives through the call.
    unsafe {
        let mut wanted: libc::ifreq = std::mem::zeroed();
        wanted.ifr_name.iter_mut().zip(name.bytes()).for_each(|(place, byte)| *place = byte as libc::c_char);
        wanted.ifr_ifru.ifru_flags = (libc::IFF_TUN | libc::IFF_NO_PI) as libc::c_short;
        checked(libc::ioctl(tunnel.as_raw_fd(), libc::TUNSETIFF, &raw mut wanted))?;
    }
    Ok(tunnel)
}

fn raise(netlink: &OwnedFd, index: u32) -> rustix::io::Result<()> {
    // The family and type, the index, the flags, and which of them change.
    let up = libc::IFF_UP.cast_unsigned();
    request(netlink, libc::RTM_NEWLINK, 0, [0, index, up, up].map(u32::to_ne_bytes).as_flattened())
}

fn add_address(netlink: &OwnedFd, index: u32, ip: IpAddr) -> rustix::io::Result<()> {
    // The family, the length of the prefix, flags, and the global scope.
    let (head, octets) = match ip {
        IpAddr::V4(ip) => ([libc::AF_INET as u8, 32, 0, 0], ip.octets().to_vec()),
        IpAddr::V6(ip) => ([libc::AF_INET6 as u8, 128, NO_DUPLICATE_CHECK, 0], ip.octets().to_vec()),
    };
    let message = [&head[..], &index.to_ne_bytes(), &attribute(libc::IFA_LOCAL, &octets)].concat();
    request(netlink, libc::RTM_NEWADDR, NLM_F_CREATE | NLM_F_REPLACE, &message)
}

fn add_default_route(netlink: &OwnedFd, index: u32) -> rustix::io::Result<()> {
    // The family, the lengths of two prefixes, the type of service, the table, the origin, the scope, the type, and flags.
    let kind = [libc::RT_TABLE_MAIN, libc::RTPROT_BOOT, libc::RT_SCOPE_LINK, libc::RTN_UNICAST];
    let head = [[libc::AF_INET as u8, 0, 0, 0], kind, [0; 4]];
    let message = [head.as_flattened(), &attribute(libc::RTA_OIF, &index.to_ne_bytes())].concat();
    request(netlink, libc::RTM_NEWROUTE, NLM_F_CREATE, &message)
}

/// The host and the workloads keep their names, although no DNS answers.
fn write_names(plan: &Plan, host: IpAddr) -> io::Result<()> {
    let mut hosts = String::from_utf8_lossy(&fs::read("/etc/hosts").unwrap_or_default()).into_owned();
    let _infallible = write!(hosts, "\n127.0.0.1 localhost\n{host} {}\n", hostname());
    for spec in plan.specs() {
        let ip = spec.addresses.first().map_or(host, |address| address.ip);
        let _infallible = writeln!(hosts, "{ip} {}.{}", spec.name, plan.domain);
    }
    for (file, text) in [("/etc/hosts", hosts), ("/etc/resolv.conf", format!("nameserver {NAME_SERVER}\n"))] {
        // It may be a link into the host's /run.
        let _is_missing = fs::remove_file(file);
        fs::write(file, text)?;
        fs::set_permissions(file, std::os::unix::fs::PermissionsExt::from_mode(0o644))?;
    }
    Ok(())
}
