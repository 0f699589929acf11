//! Sets and removes addresses in the kernel, and hears when interfaces or other addresses change.

use super::links::Link;
use holdfast_common::interfaces::{WORKLOAD_LABEL, is_workload_renewal};
use rustix::{
    io::Errno,
    net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink::SocketAddrNetlink},
};
use std::{
    io,
    net::IpAddr,
    os::fd::{AsFd, BorrowedFd, OwnedFd},
};

/// `RTMGRP_LINK`, `RTMGRP_IPV4_IFADDR` and `RTMGRP_IPV6_IFADDR`.
const GROUPS: u32 = 0x1 | 0x10 | 0x100;
const HEADER_BYTES: usize = 16;
/// `NLM_F_REQUEST` and `NLM_F_ACK`; `NLM_F_CREATE` and `NLM_F_REPLACE`.
const REQUEST: u16 = 0x1 | 0x4;
const CREATE_OR_REPLACE: u16 = 0x400 | 0x100;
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
        let mut message = address_message(libc::RTM_NEWADDR, REQUEST | CREATE_OR_REPLACE, ip, link);
        let preferred = if ip.is_ipv4() { seconds } else { 0 };
        push_attribute(
            &mut message,
            libc::IFA_CACHEINFO,
            [preferred, seconds, 0, 0].map(u32::to_ne_bytes).as_flattened(),
        );
        if ip.is_ipv4() {
            let name = &link.name[..link.name.floor_char_boundary(LABEL_BYTES - WORKLOAD_LABEL.len())];
            push_attribute(&mut message, libc::IFA_LABEL, format!("{name}{WORKLOAD_LABEL}\0").as_bytes());
        }
        self.request(message)
    }

    pub fn remove(&self, ip: IpAddr, link: &Link) -> io::Result<()> {
        self.request(address_message(libc::RTM_DELADDR, REQUEST, ip, link))
    }

    /// The kernel has handled a request when `send` returns.
    fn request(&self, mut message: Vec<u8>) -> io::Result<()> {
        let length = u32::try_from(message.len()).expect("a message has some dozen bytes");
        message[..4].copy_from_slice(&length.to_ne_bytes());
        net::send(&self.requests, &message, SendFlags::empty())?;
        let mut answer = [0; HEADER_BYTES + 4];
        net::recv(&self.requests, &mut answer, RecvFlags::empty())?;
        match i32::from_ne_bytes(*answer.last_chunk().expect("it ends with the result")) {
            0 => Ok(()),
            negative => Err(io::Error::from_raw_os_error(-negative)),
        }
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

fn address_message(kind: u16, flags: u16, ip: IpAddr, link: &Link) -> Vec<u8> {
    let mut message = vec![0; HEADER_BYTES];
    message[4..6].copy_from_slice(&kind.to_ne_bytes());
    message[6..8].copy_from_slice(&flags.to_ne_bytes());
    // The family, the length of the prefix, flags, and the global scope.
    let (head, octets) = match ip {
        IpAddr::V4(ip) => ([2, 32, 0, 0], ip.octets().to_vec()),
        IpAddr::V6(ip) => ([10, 128, NO_DUPLICATE_CHECK, 0], ip.octets().to_vec()),
    };
    message.extend(head);
    message.extend(link.index.to_ne_bytes());
    push_attribute(&mut message, libc::IFA_LOCAL, &octets);
    push_attribute(&mut message, libc::IFA_ADDRESS, &octets);
    message
}

fn push_attribute(message: &mut Vec<u8>, kind: u16, value: &[u8]) {
    let length = u16::try_from(4 + value.len()).expect("a value has 16 bytes at most");
    message.extend(length.to_ne_bytes());
    message.extend(kind.to_ne_bytes());
    message.extend(value);
    message.resize(message.len().next_multiple_of(4), 0);
}
