//! Requests that change interfaces and addresses; see rtnetlink(7).

pub mod tcp_sockets;
pub mod tracked_connections;

use netlink_packet_core::{DefaultNla, Emitable as _, NLM_F_ACK, NLM_F_REQUEST, NetlinkHeader};
use rustix::{
    io::Errno,
    net::{self, RecvFlags, SendFlags},
};
use std::os::fd::OwnedFd;

pub use netlink_packet_core::{NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE};

const HEADER_BYTES: usize = 16;

#[must_use]
pub fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let attribute = DefaultNla::new(kind, value.to_vec());
    let mut bytes = vec![0; attribute.buffer_len()];
    attribute.emit(&mut bytes);
    bytes
}

/// Sends a request, and returns its result. The kernel has handled it when `send` returns.
pub fn request(socket: &OwnedFd, kind: u16, flags: u16, body: &[u8]) -> Result<(), Errno> {
    let mut message = [&[0; HEADER_BYTES], body].concat();
    let mut header = NetlinkHeader::default();
    header.length = u32::try_from(message.len()).expect("requests are short");
    header.message_type = kind;
    header.flags = flags | NLM_F_REQUEST | NLM_F_ACK;
    header.emit(&mut message);
    net::send(socket, &message, SendFlags::empty())?;
    let mut answer = [0; HEADER_BYTES + 4];
    net::recv(socket, &mut answer, RecvFlags::DONTWAIT)?;
    match i32::from_ne_bytes(*answer.last_chunk().expect("it ends with the result")) {
        0 => Ok(()),
        negative => Err(Errno::from_raw_os_error(-negative)),
    }
}
