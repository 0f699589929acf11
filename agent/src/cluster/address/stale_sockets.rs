//! Ends this process's TCP connections from an address that the host has lost.
//!
//! The kernel keeps them until they time out, and their users wait meanwhile. Once they have ended, each user connects
//! again at once: gossip, Raft, leases, the feed of the ledger, exports and senders of alerts.

use rustix::net::{Shutdown, SocketType, sockopt};
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    os::fd::{BorrowedFd, RawFd},
};

/// Returns how many connections have ended.
pub fn close(lost: &BTreeSet<IpAddr>) -> usize {
    let entries = std::fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    let descriptors = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<RawFd>().ok());
    descriptors.filter(|descriptor| close_if_stale(*descriptor, lost)).count()
}

fn close_if_stale(descriptor: RawFd, lost: &BTreeSet<IpAddr>) -> bool {
    // SAFETY: another thread may close the descriptor, or open something else under its number. So it is only examined
    // and copied. The copy can't change, and is examined again.
    let borrowed = unsafe { BorrowedFd::borrow_raw(descriptor) };
    if !is_stale(borrowed, lost) {
        return false;
    }
    let Ok(socket) = borrowed.try_clone_to_owned() else { return false };
    is_stale(std::os::fd::AsFd::as_fd(&socket), lost)
        && rustix::net::shutdown(&socket, Shutdown::Both).is_ok()
}

/// A listener stays: it works again if its address comes back.
fn is_stale(socket: BorrowedFd<'_>, lost: &BTreeSet<IpAddr>) -> bool {
    let local = rustix::net::getsockname(socket).ok().and_then(|local| SocketAddr::try_from(local).ok());
    local.is_some_and(|local| lost.contains(&local.ip().to_canonical()))
        && sockopt::socket_type(socket) == Ok(SocketType::STREAM)
        && sockopt::socket_acceptconn(socket) == Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        io::{Read as _, Write as _},
        net::{TcpListener, TcpStream},
    };

    #[test]
    fn only_connections_from_the_lost_address_end() {
        let connect = |listener: &TcpListener| {
            let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            (client, listener.accept().unwrap().0)
        };
        let [lost, kept] = ["127.48.0.1:0", "127.48.0.2:0"].map(|at| TcpListener::bind(at).unwrap());
        let ((_client, mut stale), (mut client, mut working)) = (connect(&lost), connect(&kept));
        assert_eq!(close(&BTreeSet::from([[127, 48, 0, 1].into()])), 1);
        assert_eq!(stale.read(&mut [0]).unwrap(), 0);
        client.write_all(b"x").unwrap();
        assert_eq!(working.read(&mut [0]).unwrap(), 1);
        connect(&lost);
    }
}
