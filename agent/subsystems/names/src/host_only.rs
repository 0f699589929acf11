//! Sockets that only this host can reach, on an address that isn't a loopback address.
//!
//! Linux accepts packets for any of its addresses on any interface, so a neighbour needs only a route to reach one.

use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};
use std::{
    io,
    net::{SocketAddr, TcpListener, UdpSocket},
    os::fd::{AsRawFd as _, OwnedFd},
};

/// The same in every network namespace.
const LOOPBACK_INDEX: u32 = 1;
const BACKLOG: i32 = 128;
/// Instructions of classic BPF.
const LOAD_WORD: u16 = 0x20;
const JUMP_IF_EQUAL: u16 = 0x15;
const KEEP_BYTES: u16 = 0x06;

pub fn udp(address: SocketAddr) -> io::Result<UdpSocket> {
    Ok(bound(address, SocketType::DGRAM, LOOPBACK_INDEX)?.into())
}

pub fn tcp(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = bound(address, SocketType::STREAM, LOOPBACK_INDEX)?;
    rustix::net::listen(&socket, BACKLOG)?;
    Ok(socket.into())
}

/// The host needn't have the address yet.
fn bound(address: SocketAddr, kind: SocketType, interface: u32) -> io::Result<OwnedFd> {
    let socket = rustix::net::socket_with(AddressFamily::INET, kind, SocketFlags::CLOEXEC, None)?;
    accept_only_from(&socket, interface)?;
    sockopt::set_ip_freebind(&socket, true)?;
    sockopt::set_socket_reuseaddr(&socket, kind == SocketType::STREAM)?;
    rustix::net::bind(&socket, &address)?;
    Ok(socket)
}

/// Has the kernel drop the packets that arrive on any other interface.
fn accept_only_from(socket: &OwnedFd, interface: u32) -> io::Result<()> {
    let step = |code, k| libc::sock_filter { code, jt: 0, jf: 0, k };
    let mut steps = [
        step(LOAD_WORD, (libc::SKF_AD_OFF + libc::SKF_AD_IFINDEX).cast_unsigned()),
        libc::sock_filter { jf: 1, ..step(JUMP_IF_EQUAL, interface) },
        step(KEEP_BYTES, u32::MAX),
        step(KEEP_BYTES, 0),
    ];
    let program = libc::sock_fprog { len: 4, filter: steps.as_mut_ptr() };
    let size = size_of_val(&program).try_into().expect("it has two words");
    // SAFETY: the program and its four steps live through the call, which copies them.
    let done = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_ATTACH_FILTER,
            (&raw const program).cast(),
            size,
        )
    };
    if done == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn only_packets_of_one_interface_arrive() {
        let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
        let open = udp(any_port).unwrap();
        let closed = UdpSocket::from(bound(any_port, SocketType::DGRAM, LOOPBACK_INDEX + 1).unwrap());
        for to in [&closed, &open] {
            open.send_to(b"?", to.local_addr().unwrap()).unwrap();
        }
        open.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
        assert_eq!(open.recv(&mut [0; 8]).unwrap(), 1);
        closed.set_nonblocking(true).unwrap();
        assert_eq!(closed.recv(&mut [0; 8]).unwrap_err().kind(), io::ErrorKind::WouldBlock);
    }
}
