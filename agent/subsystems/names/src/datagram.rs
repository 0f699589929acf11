//! Sends each answer from the address that was asked. A socket that listens on all addresses would choose one by the
//! routes, and clients drop an answer from another address.

use std::{
    io, mem,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    os::fd::AsRawFd as _,
    ptr,
};
use tokio::{io::Interest, net::UdpSocket};

/// The sender of a datagram, and the address that it was sent to.
#[derive(Clone, Copy)]
pub struct ReturnPath {
    sender: libc::sockaddr_storage,
    sender_bytes: libc::socklen_t,
    /// The kernel's message `IP_PKTINFO` or `IPV6_PKTINFO`, aligned as its header needs.
    control: [u64; 8],
    control_bytes: usize,
}

impl ReturnPath {
    pub fn sender(&self) -> SocketAddr {
        let sender = &raw const self.sender;
        // SAFETY: the storage is initialised, and is large enough and aligned for both types.
        unsafe {
            if i32::from(self.sender.ss_family) == libc::AF_INET {
                let v4 = *sender.cast::<libc::sockaddr_in>();
                (Ipv4Addr::from(u32::from_be(v4.sin_addr.s_addr)), u16::from_be(v4.sin_port)).into()
            } else {
                let v6 = *sender.cast::<libc::sockaddr_in6>();
                (Ipv6Addr::from(v6.sin6_addr.s6_addr), u16::from_be(v6.sin6_port)).into()
            }
        }
    }

    #[allow(clippy::cast_possible_truncation, reason = "the length has 32 bits with musl, and is at most 64")]
    fn header(&mut self, part: &mut libc::iovec) -> libc::msghdr {
        // SAFETY: all fields are numbers or pointers.
        let mut header: libc::msghdr = unsafe { mem::zeroed() };
        (header.msg_name, header.msg_namelen) = ((&raw mut self.sender).cast(), self.sender_bytes);
        (header.msg_iov, header.msg_iovlen) = (part, 1);
        (header.msg_control, header.msg_controllen) =
            (self.control.as_mut_ptr().cast(), self.control_bytes as _);
        header
    }
}

/// Has the kernel tell the destination of each datagram, if the socket has more than one address.
pub fn report_destinations(socket: &UdpSocket) -> io::Result<()> {
    let (level, option) = match socket.local_addr()? {
        address if !address.ip().is_unspecified() => return Ok(()),
        SocketAddr::V4(_) => (libc::IPPROTO_IP, libc::IP_PKTINFO),
        SocketAddr::V6(_) => (libc::IPPROTO_IPV6, libc::IPV6_RECVPKTINFO),
    };
    let on: i32 = 1;
    // SAFETY: the value lives through the call, and has four bytes.
    let done = unsafe { libc::setsockopt(socket.as_raw_fd(), level, option, (&raw const on).cast(), 4) };
    if done == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[allow(clippy::unnecessary_cast, reason = "the length has 32 bits with musl")]
pub async fn receive(socket: &UdpSocket, buffer: &mut [u8]) -> io::Result<(usize, ReturnPath)> {
    let receive = || {
        // SAFETY: all fields are numbers.
        let mut origin: ReturnPath = unsafe { mem::zeroed() };
        origin.sender_bytes = size_of_val(&origin.sender).try_into().expect("it has 128 bytes");
        origin.control_bytes = size_of_val(&origin.control);
        let mut part = libc::iovec { iov_base: buffer.as_mut_ptr().cast(), iov_len: buffer.len() };
        let mut header = origin.header(&mut part);
        // SAFETY: the header points to buffers of the stated sizes, which live through the call.
        let length = unsafe { libc::recvmsg(socket.as_raw_fd(), &raw mut header, 0) };
        let length = usize::try_from(length).map_err(|_| io::Error::last_os_error())?;
        (origin.sender_bytes, origin.control_bytes) = (header.msg_namelen, header.msg_controllen as usize);
        Ok((length, origin))
    };
    socket.async_io(Interest::READABLE, receive).await
}

/// Never waits: an answer that can't be sent is lost, and the client asks again.
pub fn send(socket: &UdpSocket, bytes: &[u8], mut to: ReturnPath) {
    let mut part = libc::iovec { iov_base: bytes.as_ptr().cast_mut().cast(), iov_len: bytes.len() };
    let header = to.header(&mut part);
    // SAFETY: the header points to buffers of the stated sizes, which live through the calls. The control message has
    // the structure that its type says.
    unsafe {
        // The routes choose the interface: the answer may have to leave by another than the question has come by.
        let control = libc::CMSG_FIRSTHDR(&raw const header);
        if !control.is_null() {
            let interface = match (*control).cmsg_level {
                libc::IPPROTO_IP => mem::offset_of!(libc::in_pktinfo, ipi_ifindex),
                _ => mem::offset_of!(libc::in6_pktinfo, ipi6_ifindex),
            };
            ptr::write_bytes(libc::CMSG_DATA(control).add(interface), 0, 4);
        }
        libc::sendmsg(socket.as_raw_fd(), &raw const header, libc::MSG_DONTWAIT);
    }
}
