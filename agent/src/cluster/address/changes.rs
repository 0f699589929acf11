//! The kernel's notices that an address of this host has come or gone.

use holdfast_guard::address::read_notices;
use rustix::net::{AddressFamily, SocketFlags, SocketType, netlink::SocketAddrNetlink};
use std::{io, os::fd::OwnedFd, time::Duration};
use tokio::io::{Interest, unix::AsyncFd};

/// `RTMGRP_IPV4_IFADDR` and `RTMGRP_IPV6_IFADDR`.
const GROUPS: u32 = 0x10 | 0x100;
/// Notices come in bursts, and routes follow their address.
const BURST: Duration = Duration::from_millis(30);

pub struct AddressChanges(AsyncFd<OwnedFd>);

impl AddressChanges {
    pub fn open() -> io::Result<Self> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, None)?;
        rustix::net::bind(&socket, &SocketAddrNetlink::new(0, GROUPS))?;
        // SAFETY: an `OwnedFd` keeps its descriptor open and unchanged for as long as it lives.
        Ok(Self(unsafe { AsyncFd::register_with_interest(socket, Interest::READABLE) }?))
    }

    /// Waits for a notice that isn't about the renewal of a workload's address, and discards all that have come. The caller
    /// reads the addresses itself.
    pub async fn next(&self) {
        while let Ok(mut ready) = self.0.readable().await {
            ready.clear_ready();
            if read_notices(self.0.get_ref()) {
                break;
            }
        }
        tokio::time::sleep(BURST).await;
        read_notices(self.0.get_ref());
    }
}
