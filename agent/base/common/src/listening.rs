//! Opens the ports of agents. `[::]` stands for all addresses of both versions of IP, whatever the host's default is.

use rustix::{
    io::Errno,
    net::{AddressFamily, SocketFlags, SocketType, sockopt},
};
use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket},
    os::fd::OwnedFd,
};

/// The connections that may wait to be accepted.
const BACKLOG: i32 = 1_024;

/// All addresses of this host: those of IPv4, if its kernel has no IPv6.
#[must_use]
pub fn everywhere(port: u16) -> SocketAddr {
    match socket(AddressFamily::INET6, SocketType::DGRAM) {
        Ok(_) => (Ipv6Addr::UNSPECIFIED, port).into(),
        Err(_) => (Ipv4Addr::UNSPECIFIED, port).into(),
    }
}

/// A listener that doesn't block.
pub fn tcp(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = bound(address, SocketType::STREAM)?;
    rustix::net::listen(&socket, BACKLOG)?;
    let listener = TcpListener::from(socket);
    listener.set_nonblocking(true)?;
    Ok(listener)
}

pub fn udp(address: SocketAddr) -> io::Result<UdpSocket> {
    Ok(bound(address, SocketType::DGRAM)?.into())
}

/// A socket that has the address, and doesn't listen yet.
pub fn bound(address: SocketAddr, kind: SocketType) -> Result<OwnedFd, Errno> {
    let socket = socket(if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 }, kind)?;
    if address.is_ipv6() {
        sockopt::set_ipv6_v6only(&socket, false)?;
    }
    if kind == SocketType::STREAM {
        sockopt::set_socket_reuseaddr(&socket, true)?;
    }
    rustix::net::bind(&socket, &address)?;
    Ok(socket)
}

fn socket(family: AddressFamily, kind: SocketType) -> Result<OwnedFd, Errno> {
    rustix::net::socket_with(family, kind, SocketFlags::CLOEXEC, None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpStream;

    #[test]
    fn all_addresses_include_those_of_ipv4() {
        let listener = tcp(everywhere(0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
    }

    #[test]
    #[ignore = "needs IPv6 on loopback: run `.ci/run`, or add `-- --ignored`"]
    fn all_addresses_include_those_of_ipv6() {
        UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).expect("this test needs the address ::1");
        let listener = tcp(everywhere(0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        TcpStream::connect((Ipv6Addr::LOCALHOST, port)).unwrap();
    }
}
