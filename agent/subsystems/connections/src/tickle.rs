//! Sends the packets that make a client test its connection. Blocks for milliseconds.

use cluster_core::address::connections::{Connection, Connections};
use holdfast_guard::address::checksum;
use holdfast_peer::connections::octets;
use rustix::{
    io::Errno,
    net::{self, AddressFamily, Protocol, SendFlags, SocketFlags, SocketType, ipproto},
};
use std::{
    io,
    net::{IpAddr, SocketAddr},
    os::fd::OwnedFd,
    time::Duration,
};

const TCP: u8 = 6;
const SEGMENT_BYTES: u8 = 20;
const HOP_LIMIT: u8 = 64;
/// Every client answers a segment with these flags. But connection tracking rejects it, because it is out of sequence.
const ACK: u8 = 0x10;
/// The connection tracking of Linux lets this one pass as a repetition, and doesn't begin to track a connection for it.
const SYN_ACK: u8 = 0x12;
/// Packets are sent in bursts, so that they don't overflow the interface's queue.
const BURST: usize = 64;
const BETWEEN_BURSTS: Duration = Duration::from_millis(1);

/// For the host that has the address.
pub fn as_owner(ip: IpAddr, connections: &Connections) -> io::Result<()> {
    let bound = || {
        let socket = open(ip, ipproto::TCP)?;
        net::bind(&socket, &SocketAddr::new(ip, 0)).map(|()| socket)
    };
    let refused_with = |flags| send_all(connections, bound, |connection| segment(ip, connection, flags));
    if [refused_with(ACK)?, refused_with(SYN_ACK)?] == [true, true] {
        return Err(io::Error::other(format!(
            "this host's firewall drops the packets: accept TCP from {ip} whatever the state of its connection"
        )));
    }
    Ok(())
}

/// For the host that had the address, and for clients that only this host can reach.
pub fn as_former_owner(ip: IpAddr, connections: &Connections) -> io::Result<()> {
    let packet = |to: &Connection| [ip_header(ip, to.client.ip()), segment(ip, to, SYN_ACK)].concat();
    send_all(connections, || open(ip, ipproto::RAW), packet).map(drop)
}

fn open(ip: IpAddr, protocol: Protocol) -> Result<OwnedFd, Errno> {
    let family = if ip.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    net::socket_with(family, SocketType::RAW, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, Some(protocol))
}

/// Returns whether the host's firewall has refused a packet.
fn send_all(
    connections: &Connections,
    open: impl Fn() -> Result<OwnedFd, Errno>,
    packet: impl Fn(&Connection) -> Vec<u8>,
) -> io::Result<bool> {
    let (mut socket, mut is_refused) = (open()?, false);
    for (number, connection) in connections.iter().enumerate() {
        let to = SocketAddr::new(connection.client.ip(), 0);
        let send = |socket: &OwnedFd| net::sendto(socket, &packet(connection), SendFlags::empty(), &to);
        let mut sent = send(&socket);
        // Packets for dead clients wait for their hardware address, and fill the socket's buffer meanwhile.
        if matches!(sent, Err(Errno::AGAIN | Errno::NOBUFS)) {
            socket = open()?;
            sent = send(&socket);
        }
        is_refused |= sent == Err(Errno::PERM);
        if (number + 1).is_multiple_of(BURST) {
            std::thread::sleep(BETWEEN_BURSTS);
        }
    }
    Ok(is_refused)
}

/// The kernel fills in the length and the checksum of IPv4.
fn ip_header(from: IpAddr, to: IpAddr) -> Vec<u8> {
    let head: &[u8] = match from {
        IpAddr::V4(_) => &[0x45, 0, 0, 0, 0, 0, 0, 0, HOP_LIMIT, TCP, 0, 0],
        IpAddr::V6(_) => &[0x60, 0, 0, 0, 0, SEGMENT_BYTES, TCP, HOP_LIMIT],
    };
    [head, &octets(from), &octets(to)].concat()
}

/// A TCP header (RFC 9293) whose sequence numbers are zero.
fn segment(ip: IpAddr, Connection { port, client }: &Connection, flags: u8) -> Vec<u8> {
    let length_flags_and_window = [0x50, flags, 0x04, 0];
    let head =
        [&port.to_be_bytes()[..], &client.port().to_be_bytes(), &[0; 8], &length_flags_and_window].concat();
    let summed = [&octets(ip)[..], &octets(client.ip()), &[0, TCP, 0, SEGMENT_BYTES], &head].concat();
    [&head[..], &checksum(&summed).to_be_bytes(), &[0; 2]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        cell::Cell,
        io::Write as _,
        net::{TcpListener, TcpStream},
    };

    #[test]
    fn a_full_socket_is_replaced() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = listener.local_addr().unwrap();
        let opened = Cell::new(0);
        // A connected stream ignores the recipient. Nobody reads, so the first one is full.
        let open = || {
            let mut stream = TcpStream::connect(client).unwrap();
            stream.set_nonblocking(true).unwrap();
            net::sockopt::set_socket_send_buffer_size(&stream, 4_096).unwrap();
            let is_first = opened.replace(opened.get() + 1) == 0;
            while is_first && stream.write(&[0; 4_096]).is_ok() {}
            Ok(stream.into())
        };
        let connections = (0..500).map(|port| Connection { port, client }).collect();
        assert!(!send_all(&connections, open, |_| vec![0; 1_024]).unwrap());
        assert!(opened.get() > 1);
    }
}
