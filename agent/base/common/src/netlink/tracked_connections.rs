//! Lists and removes the connections that netfilter tracks. A forwarded port has no sockets on the host.

use super::{HEADER_BYTES, attribute};
use netlink_packet_core::{
    Emitable as _, NLA_F_NESTED, NLM_F_DUMP, NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR, NetlinkBuffer,
    NetlinkHeader, NlasIterator,
};
use rustix::{
    io::Errno,
    net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink},
};
use std::{
    fs, io,
    net::{IpAddr, SocketAddr},
    os::fd::OwnedFd,
};

/// `IPCTNL_MSG_CT_GET` of `NFNL_SUBSYS_CTNETLINK`.
const GET: u16 = 0x0101;
const DELETE: u16 = 0x0102;
/// `struct nfgenmsg`. Zeros ask for both versions of IP.
const FAMILY_BYTES: usize = 4;
const BUFFER_BYTES: usize = 32 * 1024;
/// Paths of nested attributes, from `nfnetlink_conntrack.h`.
const ORIGINAL: u16 = 1;
const STATUS: u16 = 3;
const PROTOCOL: [u16; 3] = [1, 2, 1];
const ORIGINAL_ADDRESSES: [u16; 2] = [1, 1];
const ORIGINAL_PORTS: [u16; 2] = [1, 2];
const TCP_STATE: [u16; 3] = [4, 1, 1];
const SOURCE: End = End { v4: 1, v6: 3, port: 2 };
const DESTINATION: End = End { v4: 2, v6: 4, port: 3 };
/// Established, or closed by one side.
const OPEN_STATES: [u8; 3] = [3, 4, 5];

/// Bits of the status.
const SEEN_REPLY: u32 = 0x02;
const SOURCE_NAT: u32 = 0x10;
const DESTINATION_NAT: u32 = 0x20;
const UDP: u8 = 17;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    OpenTcp,
    UnansweredUdp,
}

pub struct Tracked {
    pub kind: Kind,
    /// The address that the client has connected to.
    pub server: SocketAddr,
    pub client: SocketAddr,
    /// Whether the host translates the server's address.
    pub is_forwarded: bool,
    /// Whether the host translates the client's address.
    pub is_masqueraded: bool,
    /// The request that removes it.
    removal: Vec<u8>,
}

impl Tracked {
    /// `None` for other kinds of entries.
    fn parse(message: &[u8]) -> Option<Self> {
        let (family, entry) = message.split_at_checked(FAMILY_BYTES)?;
        let status = u32::from_be_bytes(value(entry, &[STATUS])?);
        let kind = if value(entry, &TCP_STATE).is_some_and(|[state]| OPEN_STATES.contains(&state)) {
            Kind::OpenTcp
        } else if value(entry, &PROTOCOL) == Some([UDP]) && status & SEEN_REPLY == 0 {
            Kind::UnansweredUdp
        } else {
            return None;
        };
        Some(Self {
            kind,
            server: address(entry, &DESTINATION)?,
            client: address(entry, &SOURCE)?,
            is_forwarded: status & DESTINATION_NAT != 0,
            is_masqueraded: status & SOURCE_NAT != 0,
            removal: [family, &attribute(ORIGINAL | NLA_F_NESTED, nested(entry, &[ORIGINAL])?)].concat(),
        })
    }
}

/// Makes netfilter apply its rules anew to the next packet of each connection.
pub fn forget<'a>(connections: impl IntoIterator<Item = &'a Tracked>) -> io::Result<()> {
    let socket = open()?;
    connections.into_iter().try_for_each(|tracked| {
        match super::request(&socket, DELETE, 0, &tracked.removal) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(error) => Err(error.into()),
        }
    })
}

/// How many connections are tracked. Unlike a request, this loads no module of the kernel.
#[must_use]
pub fn count() -> usize {
    let text = fs::read_to_string("/proc/sys/net/netfilter/nf_conntrack_count").unwrap_or_default();
    text.trim().parse().unwrap_or(0)
}

/// The attributes that describe one end of a connection.
struct End {
    v4: u16,
    v6: u16,
    port: u16,
}

fn open() -> Result<OwnedFd, Errno> {
    net::socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, Some(netlink::NETFILTER))
}

/// The connections of clients to these addresses.
pub fn to(addresses: &[IpAddr]) -> io::Result<Vec<Tracked>> {
    let (socket, mut found) = (open()?, Vec::new());
    let mut request = [0; HEADER_BYTES + FAMILY_BYTES];
    let mut header = NetlinkHeader::default();
    header.length = u32::try_from(request.len()).expect("it is short");
    header.message_type = GET;
    header.flags = NLM_F_REQUEST | NLM_F_DUMP;
    header.emit(&mut request);
    net::send(&socket, &request, SendFlags::empty())?;
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let (length, _) = net::recv(&socket, &mut buffer[..], RecvFlags::DONTWAIT)?;
        let mut part = &buffer[..length];
        while !part.is_empty() {
            let message = NetlinkBuffer::new_checked(part).map_err(io::Error::other)?;
            match message.message_type() {
                NLMSG_DONE => return Ok(found),
                NLMSG_ERROR => return Err(io::Error::other("netfilter doesn't list its connections")),
                _ => {}
            }
            found.extend(
                Tracked::parse(message.payload()).filter(|tracked| addresses.contains(&tracked.server.ip())),
            );
            part = part.get((message.length() as usize).next_multiple_of(4)..).unwrap_or_default();
        }
    }
}

fn nested<'a>(attributes: &'a [u8], path: &[u16]) -> Option<&'a [u8]> {
    path.iter().try_fold(attributes, |attributes, kind| {
        let found = NlasIterator::new(attributes)
            .map_while(Result::ok)
            .find(|attribute| attribute.kind() == *kind)?;
        let end = usize::from(found.length());
        let start = end - found.value().len();
        found.into_inner().get(start..end)
    })
}

fn value<const N: usize>(attributes: &[u8], path: &[u16]) -> Option<[u8; N]> {
    nested(attributes, path)?.try_into().ok()
}

fn address(entry: &[u8], end: &End) -> Option<SocketAddr> {
    let addresses = nested(entry, &ORIGINAL_ADDRESSES)?;
    let ip = value::<4>(addresses, &[end.v4])
        .map(IpAddr::from)
        .or_else(|| value::<16>(addresses, &[end.v6]).map(IpAddr::from))?;
    let port = value(nested(entry, &ORIGINAL_PORTS)?, &[end.port])?;
    Some(SocketAddr::new(ip, u16::from_be_bytes(port)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_ends_are_read_from_nested_attributes() {
        let nest = |kind: u16, parts: [Vec<u8>; 2]| attribute(kind | 0x8000, &parts.concat());
        let addresses = nest(1, [attribute(1, &[10, 0, 0, 9]), attribute(2, &[10, 0, 0, 100])]);
        let entry = nest(
            1,
            [
                addresses,
                nest(2, [[attribute(1, &[UDP]), attribute(2, &[4, 0])].concat(), attribute(3, &[0, 80])]),
            ],
        );
        assert_eq!(address(&entry, &SOURCE), "10.0.0.9:1024".parse().ok());
        assert_eq!(address(&entry, &DESTINATION), "10.0.0.100:80".parse().ok());
        assert_eq!(address(&entry[..20], &SOURCE), None);

        let parse = |status: u32| {
            Tracked::parse(&[&[2, 0, 0, 0], &entry[..], &attribute(STATUS, &status.to_be_bytes())].concat())
        };
        let tracked = parse(DESTINATION_NAT).unwrap();
        assert_eq!(
            (tracked.kind, tracked.is_forwarded, tracked.is_masqueraded),
            (Kind::UnansweredUdp, true, false)
        );
        assert_eq!(
            tracked.removal[FAMILY_BYTES..],
            entry,
            "without it, the kernel would forget all connections"
        );
        assert!(parse(SEEN_REPLY).is_none());
    }
}
