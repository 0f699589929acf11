//! Finds out which user of this host has the other end of a connection.
//!
//! For a Unix socket the kernel tells user and groups, as they were when the client connected. For TCP on loopback it
//! tells the user that made the client's socket (`sock_diag`), and no groups.

use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send, socket_with,
};
use std::{
    io,
    net::{IpAddr, SocketAddr},
    os::fd::AsRawFd as _,
};
use tokio::net::{TcpStream, UnixStream};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalUser {
    /// `None` if the kernel doesn't tell: such a client counts as any other user.
    pub uid: Option<u32>,
    /// Empty for TCP.
    pub groups: Vec<u32>,
}

/// The most groups of a user that are read. Linux allows as many.
const GROUPS_MAX: usize = 65_536;

// From linux/netlink.h, linux/sock_diag.h and linux/inet_diag.h.
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const HEADER_BYTES: usize = 16;
/// The offset of the user's number in `inet_diag_msg`.
const UID_AT: usize = HEADER_BYTES + 64;
const TCP: u8 = 6;

#[must_use]
pub fn of_unix(socket: &UnixStream) -> LocalUser {
    let uid = socket.peer_cred().ok().map(|credentials| credentials.uid());
    LocalUser { uid, groups: groups_of(socket).unwrap_or_default() }
}

/// `None` if the client is on another host.
#[must_use]
pub fn of_tcp(socket: &TcpStream) -> Option<LocalUser> {
    let (client, server) = (socket.peer_addr().ok()?, socket.local_addr().ok()?);
    // A host also reaches itself at its other addresses.
    if !client.ip().to_canonical().is_loopback() && client.ip() != server.ip() {
        return None;
    }
    let uid = ask_kernel(client, server).map_err(|error| {
        tracing::warn!(%error, %client, "the kernel doesn't tell which user connects");
    });
    Some(LocalUser { uid: uid.ok(), groups: Vec::new() })
}

fn groups_of(socket: &UnixStream) -> io::Result<Vec<u32>> {
    let mut groups = vec![0_u32; 64];
    loop {
        let mut bytes =
            libc::socklen_t::try_from(groups.len() * size_of::<u32>()).expect("at most GROUPS_MAX");
        // SAFETY: `groups` has room for `bytes` bytes.
        let rc = unsafe {
            libc::getsockopt(
                socket.as_raw_fd(),
                libc::SOL_SOCKET,
                libc::SO_PEERGROUPS,
                groups.as_mut_ptr().cast(),
                &raw mut bytes,
            )
        };
        let error = io::Error::last_os_error();
        if rc == 0 {
            groups.truncate(usize::try_from(bytes).unwrap_or(0) / size_of::<u32>());
            return Ok(groups);
        }
        if error.raw_os_error() != Some(libc::ERANGE) || groups.len() >= GROUPS_MAX {
            return Err(error);
        }
        groups.resize(groups.len() * 2, 0);
    }
}

/// Asks for the one socket with these two ends, and returns its user. The kernel answers at once.
fn ask_kernel(client: SocketAddr, server: SocketAddr) -> io::Result<u32> {
    let request = request(client, server);
    let socket = socket_with(
        AddressFamily::NETLINK,
        SocketType::DGRAM,
        SocketFlags::CLOEXEC,
        Some(netlink::SOCK_DIAG),
    )?;
    send(&socket, &request, SendFlags::empty())?;
    let mut answer = [0; 512];
    let (_, length) = recv(&socket, &mut answer, RecvFlags::DONTWAIT)?;
    let kind = u16::from_ne_bytes([answer[4], answer[5]]);
    let number = |at: usize| answer[at..at + 4].try_into().expect("four bytes");
    if kind == SOCK_DIAG_BY_FAMILY && length >= UID_AT + 4 {
        return Ok(u32::from_ne_bytes(number(UID_AT)));
    }
    Err(io::Error::from_raw_os_error(-i32::from_ne_bytes(number(HEADER_BYTES))))
}

fn request(client: SocketAddr, server: SocketAddr) -> Vec<u8> {
    // Addresses of IPv4 may come in the form of IPv6.
    let [client, server] = [client, server].map(|end| SocketAddr::new(end.ip().to_canonical(), end.port()));
    let family = if client.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let mut body = vec![u8::try_from(family.as_raw()).expect("a small number"), TCP, 0, 0];
    // Sockets in any state.
    body.extend(u32::MAX.to_ne_bytes());
    body.extend(client.port().to_be_bytes());
    body.extend(server.port().to_be_bytes());
    for end in [client, server] {
        let mut address = [0; 16];
        match end.ip() {
            IpAddr::V4(ip) => address[..4].copy_from_slice(&ip.octets()),
            IpAddr::V6(ip) => address = ip.octets(),
        }
        body.extend(address);
    }
    // Any interface, and no cookie.
    body.extend([0; 4]);
    body.extend([0xff; 8]);
    let length = u32::try_from(HEADER_BYTES + body.len()).expect("some bytes");
    let mut message = length.to_ne_bytes().to_vec();
    message.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    message.extend(NLM_F_REQUEST.to_ne_bytes());
    message.extend([0; 8]);
    message.extend(body);
    message
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn the_kernel_tells_the_user_of_both_kinds_of_sockets() {
        let me = rustix::process::geteuid().as_raw();
        for address in ["127.0.0.1:0", "[::1]:0"] {
            // A host may have no IPv6.
            let Ok(listener) = TcpListener::bind(address).await else { continue };
            let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let (accepted, _) = listener.accept().await.unwrap();
            assert_eq!(of_tcp(&accepted), Some(LocalUser { uid: Some(me), groups: Vec::new() }));
            drop(client);
        }
        let (one, _other) = UnixStream::pair().unwrap();
        let user = of_unix(&one);
        assert_eq!(user.uid, Some(me));
        let mine: Vec<u32> = rustix::process::getgroups().unwrap().iter().map(|g| g.as_raw()).collect();
        assert_eq!(user.groups, mine);
    }
}
