//! Lists the TCP connections that netfilter tracks. A port that is forwarded to a container has no sockets on the host.

use super::HEADER_BYTES;
use netlink_packet_core::{
    Emitable as _, NLM_F_DUMP, NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR, NetlinkBuffer, NetlinkHeader,
    NlasIterator,
};
use rustix::net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};
use std::{
    io,
    net::{IpAddr, SocketAddr},
};

/// `IPCTNL_MSG_CT_GET` of `NFNL_SUBSYS_CTNETLINK`.
const GET: u16 = 0x0101;
/// `struct nfgenmsg`. Zeros ask for both versions of IP.
const FAMILY_BYTES: usize = 4;
const BUFFER_BYTES: usize = 32 * 1024;
/// Paths of nested attributes, from `nfnetlink_conntrack.h`.
const ORIGINAL_ADDRESSES: [u16; 2] = [1, 1];
const ORIGINAL_PORTS: [u16; 2] = [1, 2];
const TCP_STATE: [u16; 3] = [4, 1, 1];
const SOURCE: End = End { v4: 1, v6: 3, port: 2 };
const DESTINATION: End = End { v4: 2, v6: 4, port: 3 };
/// Established, or closed by one side.
const OPEN_STATES: [u8; 3] = [3, 4, 5];

/// The attributes that describe one end of a connection.
struct End {
    v4: u16,
    v6: u16,
    port: u16,
}

/// Calls `found` with the address that the client has connected to, and with the client's.
pub fn for_each(mut found: impl FnMut(SocketAddr, SocketAddr)) -> io::Result<()> {
    let socket = net::socket_with(
        AddressFamily::NETLINK,
        SocketType::RAW,
        SocketFlags::CLOEXEC,
        Some(netlink::NETFILTER),
    )?;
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
                NLMSG_DONE => return Ok(()),
                NLMSG_ERROR => return Err(io::Error::other("netfilter doesn't list its connections")),
                _ => {}
            }
            let entry = message.payload().get(FAMILY_BYTES..).unwrap_or_default();
            if value(entry, &TCP_STATE).is_some_and(|[state]| OPEN_STATES.contains(&state))
                && let Some((server, client)) = address(entry, &DESTINATION).zip(address(entry, &SOURCE))
            {
                found(server, client);
            }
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
    use crate::netlink::attribute;

    #[test]
    fn both_ends_are_read_from_nested_attributes() {
        let nest = |kind: u16, parts: [Vec<u8>; 2]| attribute(kind | 0x8000, &parts.concat());
        let addresses = nest(1, [attribute(1, &[10, 0, 0, 9]), attribute(2, &[10, 0, 0, 100])]);
        let entry = nest(1, [addresses, nest(2, [attribute(2, &[4, 0]), attribute(3, &[0, 80])])]);
        assert_eq!(address(&entry, &SOURCE), "10.0.0.9:1024".parse().ok());
        assert_eq!(address(&entry, &DESTINATION), "10.0.0.100:80".parse().ok());
        assert_eq!(address(&entry[..20], &SOURCE), None);
    }
}
