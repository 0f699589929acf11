//! Has systemd keep the sockets open while the agent restarts (`FileDescriptorStoreMax=`). Questions then wait in the
//! kernel for the next agent, instead of being refused.

use crate::ports::Port;
use rustix::net::{
    SendAncillaryBuffer, SendAncillaryMessage, SendFlags, SocketAddrUnix, SocketType, sockopt::socket_type,
};
use std::{
    collections::BTreeMap,
    env,
    io::{self, IoSlice},
    mem::MaybeUninit,
    net::{SocketAddr, TcpListener, UdpSocket},
    os::{
        fd::{BorrowedFd, FromRawFd as _, OwnedFd, RawFd},
        unix::net::UnixDatagram,
    },
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

/// The name of the sockets in the store.
const NAME: &str = "holdfast-dns";
/// The first descriptor that systemd passes.
const FIRST: RawFd = 3;
const SEND_WITHIN: Duration = Duration::from_secs(1);

static IS_TAKEN: AtomicBool = AtomicBool::new(false);

/// The ports of the previous agent. Only the first call gets them.
pub fn take() -> BTreeMap<SocketAddr, Port> {
    let is_for_this_process = env::var("LISTEN_PID").is_ok_and(|pid| pid == std::process::id().to_string());
    if !is_for_this_process || IS_TAKEN.swap(true, Ordering::Relaxed) {
        return BTreeMap::new();
    }
    let (mut datagrams, mut listeners) = (BTreeMap::new(), Vec::new());
    let names = env::var("LISTEN_FDNAMES").unwrap_or_default();
    for (descriptor, _) in (FIRST..).zip(names.split(':')).filter(|(_, name)| *name == NAME) {
        // SAFETY: systemd has passed this descriptor to this process, and nothing else in it uses the descriptor.
        let socket = unsafe { OwnedFd::from_raw_fd(descriptor) };
        if socket_type(&socket) == Ok(SocketType::DGRAM) {
            let udp = UdpSocket::from(socket);
            datagrams.extend(udp.local_addr().map(|address| (address, udp)));
        } else {
            listeners.push(TcpListener::from(socket));
        }
    }
    let pair = |tcp: TcpListener| {
        let (address, udp) = datagrams.remove_entry(&tcp.local_addr().ok()?)?;
        Some((address, Port { udp, tcp }))
    };
    listeners.into_iter().filter_map(pair).collect()
}

/// Makes these the only sockets in the store. Does nothing without systemd.
pub fn replace(sockets: &[BorrowedFd<'_>]) {
    let Ok(manager) = env::var("NOTIFY_SOCKET") else { return };
    let mut sent = notify(&manager, &format!("FDSTOREREMOVE=1\nFDNAME={NAME}"), &[]);
    if !sockets.is_empty() {
        sent = sent.and_then(|()| notify(&manager, &format!("FDSTORE=1\nFDNAME={NAME}"), sockets));
    }
    if let Err(error) = sent {
        tracing::debug!(%error, "systemd doesn't keep the sockets of DNS");
    }
}

fn notify(manager: &str, text: &str, sockets: &[BorrowedFd<'_>]) -> io::Result<()> {
    let address = match manager.strip_prefix('@') {
        Some(name) => SocketAddrUnix::new_abstract_name(name.as_bytes())?,
        None => SocketAddrUnix::new(manager)?,
    };
    let mut space = vec![MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(sockets.len()))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !sockets.is_empty() {
        control.push(SendAncillaryMessage::ScmRights(sockets));
    }
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(SEND_WITHIN))?;
    let parts = [IoSlice::new(text.as_bytes())];
    rustix::net::sendmsg_addr(&socket, &address, &parts, &mut control, SendFlags::empty())?;
    Ok(())
}
