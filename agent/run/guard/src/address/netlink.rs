//! Sets and removes addresses in the kernel, and hears when interfaces or other addresses change.

use super::links::Link;
use holdfast_common::{
    interfaces::{WORKLOAD_LABEL, is_workload_renewal},
    netlink::{NLM_F_CREATE, NLM_F_REPLACE, attribute, request},
};
use rustix::{
    io::Errno,
    net::{self, AddressFamily, RecvFlags, SocketFlags, SocketType, netlink::SocketAddrNetlink},
};
use std::{
    io,
    net::IpAddr,
    os::fd::{AsFd, BorrowedFd, OwnedFd},
};

/// `RTMGRP_LINK`, `RTMGRP_IPV4_IFADDR` and `RTMGRP_IPV6_IFADDR`.
const GROUPS: u32 = 0x1 | 0x10 | 0x100;

/// `IFA_F_NODAD`: the kernel's search for duplicates would delay an IPv6 address by two seconds.
const NO_DUPLICATE_CHECK: u8 = 0x02;
const LABEL_BYTES: usize = 15;

pub struct Netlink {
    requests: OwnedFd,
    notices: OwnedFd,
}

impl Netlink {
    pub fn open() -> io::Result<Self> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket = || net::socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, None);
        let notices = socket()?;
        net::bind(&notices, &SocketAddrNetlink::new(0, GROUPS))?;
        Ok(Self { requests: socket()?, notices })
    }

    pub fn notices(&self) -> BorrowedFd<'_> {
        self.notices.as_fd()
    }

    /// Sets or renews an address. The kernel removes it after `seconds`, or up to 1.5 s later.
    ///
    /// It has no subnet, so that it doesn't vanish with the host's own address. An IPv6 address isn't preferred, so that the
    /// host's connections don't come from it.
    pub fn set(&self, ip: IpAddr, link: &Link, seconds: u32) -> io::Result<()> {
        let mut message = address_message(ip, link);
        let preferred = if ip.is_ipv4() { seconds } else { 0 };
        let lifetimes = [preferred, seconds, 0, 0].map(u32::to_ne_bytes);
        message.extend(attribute(libc::IFA_CACHEINFO, lifetimes.as_flattened()));
        if ip.is_ipv4() {
            let name = &link.name[..link.name.floor_char_boundary(LABEL_BYTES - WORKLOAD_LABEL.len())];
            message.extend(attribute(libc::IFA_LABEL, format!("{name}{WORKLOAD_LABEL}\0").as_bytes()));
        }
        Ok(request(&self.requests, libc::RTM_NEWADDR, NLM_F_CREATE | NLM_F_REPLACE, &message)?)
    }

    pub fn remove(&self, ip: IpAddr, link: &Link) -> io::Result<()> {
        Ok(request(&self.requests, libc::RTM_DELADDR, 0, &address_message(ip, link))?)
    }
}

/// Reads all notices of a netlink socket. Returns whether one is more than the renewal of a workload's address.
pub fn read_notices(socket: impl AsFd) -> bool {
    let (mut notice, mut has_news) = ([0; 256], false);
    loop {
        match net::recv(&socket, &mut notice, RecvFlags::empty()) {
            Ok((length, _)) => has_news |= !is_workload_renewal(&notice[..length]),
            // The kernel reports once that it has dropped notices.
            Err(Errno::NOBUFS) => has_news = true,
            Err(_) => return has_news,
        }
    }
}

fn address_message(ip: IpAddr, link: &Link) -> Vec<u8> {
    // The family, the length of the prefix, flags, and the global scope.
    let (head, octets) = match ip {
        IpAddr::V4(ip) => ([2, 32, 0, 0], ip.octets().to_vec()),
        IpAddr::V6(ip) => ([10, 128, NO_DUPLICATE_CHECK, 0], ip.octets().to_vec()),
    };
    let attributes = [libc::IFA_LOCAL, libc::IFA_ADDRESS].map(|kind| attribute(kind, &octets));
    [&head[..], &link.index.to_ne_bytes(), &attributes.concat()].concat()
}
