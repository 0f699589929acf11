//! Lists, aborts and tickles connections. All of this may block for milliseconds.

use cluster_core::address::connections::{CONNECTIONS_MAX, Connection, Connections};
use holdfast_common::netlink::{tcp_sockets::OpenSocket, tracked_connections};
use holdfast_guard::address::checksum;
use holdfast_peer::connections::octets;
use rustix::net::{self, AddressFamily, SendFlags, SocketFlags, SocketType, ipproto};
use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

const TCP: u8 = 6;
const SEGMENT_BYTES: u8 = 20;
/// The length of the header in words, the flag ACK, and a window that isn't closed.
const BARE_ACKNOWLEDGEMENT: [u8; 4] = [0x50, 0x10, 0x04, 0];
/// Tickles are sent in bursts, so that they don't overflow the interface's queue.
const BURST: usize = 64;
const BETWEEN_BURSTS: Duration = Duration::from_millis(1);

/// The connections of clients to each of these addresses. `with_containers`: also those that the host only forwards.
pub fn list(addresses: &[IpAddr], with_containers: bool) -> io::Result<BTreeMap<IpAddr, Connections>> {
    let mut lists: BTreeMap<_, _> = addresses.iter().map(|ip| (*ip, Connections::new())).collect();
    let mut add = |server: SocketAddr, client: SocketAddr| {
        // A client on this host has the address itself, so no other host can reach it.
        if let Some(list) = lists.get_mut(&server.ip())
            && list.len() < CONNECTIONS_MAX
            && client.ip() != server.ip()
        {
            list.insert(Connection { port: server.port(), client });
        }
    };
    OpenSocket::at(addresses)?.iter().for_each(|socket| add(socket.local(), socket.remote()));
    if with_containers && let Err(error) = tracked_connections::for_each(add) {
        tracing::debug!(%error, "the connections of containers aren't known");
    }
    Ok(lists)
}

/// Aborts the sockets at an address that has left this host, those of the service and those of local clients.
pub fn abort(ip: IpAddr) -> io::Result<()> {
    let errors = OpenSocket::at(&[ip])?.into_iter().filter_map(|socket| socket.abort().err());
    let mut errors: Vec<_> = errors.filter(|error| error.kind() != io::ErrorKind::NotFound).collect();
    errors.pop().map_or(Ok(()), Err)
}

pub fn tickle(ip: IpAddr, connections: &Connections) -> io::Result<()> {
    let family = if ip.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let socket = net::socket_with(
        family,
        SocketType::RAW,
        SocketFlags::CLOEXEC | SocketFlags::NONBLOCK,
        Some(ipproto::TCP),
    )?;
    net::bind(&socket, &SocketAddr::new(ip, 0))?;
    for (number, connection) in connections.iter().enumerate() {
        let to = SocketAddr::new(connection.client.ip(), 0);
        let _sent_again_later = net::sendto(&socket, &segment(ip, connection), SendFlags::empty(), &to);
        if (number + 1).is_multiple_of(BURST) {
            std::thread::sleep(BETWEEN_BURSTS);
        }
    }
    Ok(())
}

/// A TCP header (RFC 9293) whose sequence numbers are zero.
fn segment(ip: IpAddr, Connection { port, client }: &Connection) -> Vec<u8> {
    let head =
        [&port.to_be_bytes()[..], &client.port().to_be_bytes(), &[0; 8], &BARE_ACKNOWLEDGEMENT].concat();
    let summed = [&octets(ip)[..], &octets(client.ip()), &[0, TCP, 0, SEGMENT_BYTES], &head].concat();
    [&head[..], &checksum(&summed).to_be_bytes(), &[0; 2]].concat()
}
