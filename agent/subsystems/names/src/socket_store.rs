//! Has systemd keep the UDP sockets open while the agent restarts (`FileDescriptorStoreMax=`). Questions then wait in the
//! kernel for the next agent, instead of being refused.
//!
//! Those of TCP end with the agent. Their clients go on to the next server if they are refused, and tools that find services
//! by their listening sockets would take systemd for one.

use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, SocketAddrUnix};
use std::{
    collections::BTreeMap,
    env,
    io::{self, IoSlice},
    mem::MaybeUninit,
    net::{SocketAddr, UdpSocket},
    os::{
        fd::{BorrowedFd, FromRawFd as _, RawFd},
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

/// The sockets of the previous agent. Only the first call gets them.
pub fn take() -> BTreeMap<SocketAddr, UdpSocket> {
    let is_for_this_process = env::var("LISTEN_PID").is_ok_and(|pid| pid == std::process::id().to_string());
    if !is_for_this_process || IS_TAKEN.swap(true, Ordering::Relaxed) {
        return BTreeMap::new();
    }
    let names = env::var("LISTEN_FDNAMES").unwrap_or_default();
    let own = (FIRST..).zip(names.split(':')).filter(|(_, name)| *name == NAME);
    // SAFETY: systemd has passed these descriptors to this process, and nothing else in it uses them.
    let sockets = own.map(|(descriptor, _)| unsafe { UdpSocket::from_raw_fd(descriptor) });
    sockets.filter_map(|socket| Some((socket.local_addr().ok()?, socket))).collect()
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
