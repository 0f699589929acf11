//! Finds out which user of this host has the other end of a connection.
//!
//! For a Unix socket the kernel tells user and groups, as they were when the client connected. For TCP on loopback it
//! tells the user that made the client's socket (`sock_diag`), and no groups.

use holdfast_common::netlink::tcp_sockets;
use std::{io, os::fd::AsRawFd as _};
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
    let uid = tcp_sockets::user_of(client, server).map_err(|error| {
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
