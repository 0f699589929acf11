//! A packet socket for one version of IP: sends probes and announcements, and hears those of other devices.

use super::{
    links::Link,
    packets::{self, ADVERTISEMENT, ARP_REPLY, ICMP_V6, Packet},
};
use cluster_core::ledger::Hardware;
use std::{
    io, mem,
    net::IpAddr,
    os::fd::{AsFd, AsRawFd as _, BorrowedFd, FromRawFd as _, OwnedFd},
};

const ARP: u16 = 0x0806;
const IP_V6: u16 = 0x86dd;
/// The most packets that are read at a time, so that a flood can't delay the end of a lease.
const READ_MAX: usize = 64;
const PACKET_BYTES: usize = 128;
const ADDRESS_BYTES: libc::socklen_t = size_of::<libc::sockaddr_ll>() as libc::socklen_t;

const fn instruction(code: u16, k: u32, if_equal: u8, otherwise: u8) -> libc::sock_filter {
    libc::sock_filter { code, jt: if_equal, jf: otherwise, k }
}

const LOAD_WORD: u16 = 0x20;
const LOAD_BYTE: u16 = 0x30;
const COMPARE: u16 = 0x15;
const REMEMBER: u16 = 0x07;
const COMPARE_WITH_REMEMBERED: u16 = 0x1d;
const KEEP: libc::sock_filter = instruction(0x06, PACKET_BYTES as u32, 0, 0);
const DROP: libc::sock_filter = instruction(0x06, 0, 0, 0);
/// Filters in the kernel, so that neither the probes of other hosts nor ordinary traffic wake the holder.
/// Of ARP they keep replies, and requests whose sender is their target.
const ONLY_CLAIMS: [libc::sock_filter; 8] = [
    instruction(LOAD_BYTE, 7, 0, 0),
    instruction(COMPARE, ARP_REPLY as u32, 4, 0),
    instruction(LOAD_WORD, 14, 0, 0),
    instruction(REMEMBER, 0, 0, 0),
    instruction(LOAD_WORD, 24, 0, 0),
    instruction(COMPARE_WITH_REMEMBERED, 0, 0, 1),
    KEEP,
    DROP,
];
const ONLY_ADVERTISEMENTS: [libc::sock_filter; 6] = [
    instruction(LOAD_BYTE, 6, 0, 0),
    instruction(COMPARE, ICMP_V6 as u32, 0, 3),
    instruction(LOAD_BYTE, 40, 0, 0),
    instruction(COMPARE, ADVERTISEMENT as u32, 0, 1),
    KEEP,
    DROP,
];

/// A device that has an address.
pub struct Heard {
    pub ip: IpAddr,
    pub hardware: Hardware,
    pub link: u32,
}

pub struct Neighbours {
    socket: OwnedFd,
    protocol: u16,
}

impl Neighbours {
    /// For the version of IP that this address has.
    pub fn open(like: IpAddr) -> io::Result<Self> {
        let (protocol, filter) =
            if like.is_ipv4() { (ARP, &ONLY_CLAIMS[..]) } else { (IP_V6, &ONLY_ADVERTISEMENTS[..]) };
        let kind = libc::SOCK_DGRAM | libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK;
        let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_ptr().cast_mut() };
        // SAFETY: the new descriptor has no other owner. The kernel copies the program, and doesn't change it.
        unsafe {
            let descriptor = libc::socket(libc::AF_PACKET, kind, protocol.to_be().into());
            if descriptor < 0 {
                return Err(io::Error::last_os_error());
            }
            let (socket, length) =
                (OwnedFd::from_raw_fd(descriptor), size_of_val(&program) as libc::socklen_t);
            // Without a filter it only wakes more often.
            libc::setsockopt(
                descriptor,
                libc::SOL_SOCKET,
                libc::SO_ATTACH_FILTER,
                (&raw const program).cast(),
                length,
            );
            Ok(Self { socket, protocol })
        }
    }

    /// Sends to one device, or to all. A packet that can't be sent is as one that is lost.
    pub fn send(&self, packet: &Packet, link: &Link, to: Option<Hardware>) {
        let [a, b, c, d, e, f] = to.unwrap_or(packet.group).0;
        let address = libc::sockaddr_ll {
            sll_family: libc::AF_PACKET as u16,
            sll_protocol: self.protocol.to_be(),
            sll_ifindex: link.index.cast_signed(),
            sll_hatype: 0,
            sll_pkttype: 0,
            sll_halen: 6,
            sll_addr: [a, b, c, d, e, f, 0, 0],
        };
        let (bytes, to) = (&packet.bytes, (&raw const address).cast());
        // SAFETY: both pointers are valid for their lengths.
        unsafe {
            libc::sendto(self.socket.as_raw_fd(), bytes.as_ptr().cast(), bytes.len(), 0, to, ADDRESS_BYTES)
        };
    }

    pub fn read(&self, heard: &mut Vec<Heard>) {
        for _ in 0..READ_MAX {
            let (mut bytes, mut length) = ([0_u8; PACKET_BYTES], ADDRESS_BYTES);
            // SAFETY: all zeros are a valid address, and both pointers are valid for their lengths.
            let (read, from) = unsafe {
                let mut from: libc::sockaddr_ll = mem::zeroed();
                let (into, sender) = (bytes.as_mut_ptr().cast(), (&raw mut from).cast());
                (
                    libc::recvfrom(self.socket.as_raw_fd(), into, PACKET_BYTES, 0, sender, &raw mut length),
                    from,
                )
            };
            let Ok(read) = usize::try_from(read) else { return };
            // Such as those of a VLAN that this host isn't in.
            let is_for_others = from.sll_pkttype == libc::PACKET_OTHERHOST;
            if let Some((ip, named)) = packets::claim(&bytes[..read]).filter(|_| !is_for_others) {
                let [a, b, c, d, e, f, ..] = from.sll_addr;
                let hardware = named.unwrap_or(Hardware([a, b, c, d, e, f]));
                heard.push(Heard { ip, hardware, link: from.sll_ifindex.unsigned_abs() });
            }
        }
    }
}

impl AsFd for Neighbours {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}
