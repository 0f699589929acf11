//! The network interface to which systemd-resolved attaches the cluster's domain. No packet passes it.

use rustix::{
    io::Errno,
    net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netdevice},
};
use std::{net::Ipv4Addr, os::fd::OwnedFd};

pub const NAME: &str = "holdfast-dns";
/// systemd-resolved ignores an interface without an address. The kernel doesn't choose one with the scope `site` as the
/// source for other networks, and agents announce no link-local one.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(169, 254, 74, 53);
/// Numbers of rtnetlink(7).
const REQUEST_WITH_ANSWER: u16 = 0x01 | 0x04;
const CREATE: u16 = 0x400;
const EXCLUSIVE: u16 = 0x200;
const REPLACE: u16 = 0x100;
const FAMILY_IPV4: u8 = 2;
const UP: u32 = 1;
const HEADER_BYTES: usize = 16;

/// Creates the interface, unless it exists.
pub fn create() -> Result<(), Errno> {
    let socket = open()?;
    let add = |kind: &str| {
        let kind = attribute(libc::IFLA_LINKINFO, &attribute(libc::IFLA_INFO_KIND, kind.as_bytes()));
        request(&socket, libc::RTM_NEWLINK, CREATE | EXCLUSIVE, &[named_link(), kind].concat())
    };
    // A bridge without ports does as well, on kernels without the module `dummy`.
    match add("dummy").or_else(|errno| if errno == Errno::OPNOTSUPP { add("bridge") } else { Err(errno) }) {
        Ok(()) => {}
        Err(Errno::EXIST) => request(&socket, libc::RTM_NEWLINK, 0, &named_link())?,
        Err(errno) => return Err(errno),
    }
    let index = netdevice::name_to_index(&socket, NAME)?.to_ne_bytes();
    let address = attribute(libc::IFA_LOCAL, &ADDRESS.octets());
    let body = [&[FAMILY_IPV4, 32, 0, libc::RT_SCOPE_SITE][..], &index, &address].concat();
    request(&socket, libc::RTM_NEWADDR, CREATE | REPLACE, &body)
}

/// Removes the interface, if it exists. systemd-resolved then forgets its settings.
pub fn remove() -> Result<(), Errno> {
    match request(&open()?, libc::RTM_DELLINK, 0, &named_link()) {
        Err(Errno::NODEV) => Ok(()),
        other => other,
    }
}

fn open() -> Result<OwnedFd, Errno> {
    rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, None)
}

/// An `ifinfomsg` that sets the interface up, and its name.
fn named_link() -> Vec<u8> {
    let name = attribute(libc::IFLA_IFNAME, format!("{NAME}\0").as_bytes());
    [&[0; 8][..], &UP.to_ne_bytes(), &UP.to_ne_bytes(), &name].concat()
}

fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = u16::try_from(4 + value.len()).expect("attributes are short");
    let mut bytes = [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// The kernel has answered when `send` returns.
fn request(socket: &OwnedFd, kind: u16, flags: u16, body: &[u8]) -> Result<(), Errno> {
    let length = u32::try_from(HEADER_BYTES + body.len()).expect("requests are short").to_ne_bytes();
    let flags = (flags | REQUEST_WITH_ANSWER).to_ne_bytes();
    rustix::net::send(
        socket,
        &[&length[..], &kind.to_ne_bytes(), &flags, &[0; 8], body].concat(),
        SendFlags::empty(),
    )?;
    let mut answer = [0; HEADER_BYTES + 4];
    rustix::net::recv(socket, &mut answer, RecvFlags::DONTWAIT)?;
    let [.., first, second, third, fourth] = answer;
    match i32::from_ne_bytes([first, second, third, fourth]) {
        0 => Ok(()),
        code => Err(Errno::from_raw_os_error(-code)),
    }
}
