//! To which hosts TCP segments have to be sent again, from the kernel's list of connections; see sock_diag(7).
//!
//! A host that retransmits to a single other one is well: that one may be down, or have a bad link itself.

use rustix::net::{AddressFamily, SocketFlags, SocketType, netlink};
use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read as _, Write as _},
    time::{Duration, Instant},
};

/// The list is read each time while this share of the segments is sent again, in percent, and for a while after.
const SUSPECT_FROM: u64 = 3;
const SUSPECT_FOR: Duration = Duration::from_secs(10);
/// A share of fewer segments than this would be chance: for one host, and for all together.
const SEGMENTS_MIN: u32 = 5;
const SEGMENTS_MIN_ALL: u32 = 30;
/// A host with few connections also reads the list now and then while all is well. So it needn't wait for a second
/// reading when segments get lost.
const CALM_EVERY: Duration = Duration::from_secs(4);
const CALM_MAX: usize = 1_000;
/// When a host with more connections is asked again whether it still has them.
const MANY_EVERY: Duration = Duration::from_mins(10);

const BUFFER: usize = 32 * 1024;
const HEADER: usize = 16;
/// `struct inet_diag_msg`, with the other host's address and the number of the connection.
const MESSAGE: usize = 72;
const ADDRESS: core::ops::Range<usize> = 24..40;
const COOKIE: core::ops::Range<usize> = 44..52;
/// `INET_DIAG_INFO`: the attribute with a `struct tcp_info`.
const DIAG_INFO: usize = 2;
/// Its fields.
const AGAIN: usize = 100;
const SENT: usize = 156;

type Address = [u8; 16];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Connection {
    to: Address,
    /// Segments with data, and how many of them were sent again.
    sent: u32,
    again: u32,
}

#[derive(Debug, Default)]
pub struct Connections {
    suspect_at: Option<Instant>,
    before: Option<BTreeMap<u64, Connection>>,
    /// When the list is read next while all is well.
    calm_at: Option<Instant>,
}

impl Connections {
    /// The share of the segments that had to be sent again to the other hosts, in percent: the median of the hosts.
    /// `None` if it isn't known yet. `sent` and `again` are the segments since the last call, `total` is the share over
    /// all hosts, which counts while it is small.
    pub fn share(&mut self, now: Instant, (sent, again): (u64, u64), total: Option<f64>) -> Option<f64> {
        if again >= 2 && again.saturating_mul(100) >= sent.saturating_mul(SUSPECT_FROM) {
            self.suspect_at = Some(now);
        }
        if self.suspect_at.is_none_or(|at| now.saturating_duration_since(at) >= SUSPECT_FOR) {
            self.suspect_at = None;
            if self.calm_at.is_none_or(|at| now >= at) {
                let list = list().ok();
                let is_long = list.as_ref().is_none_or(|list| list.len() > CALM_MAX);
                self.calm_at = Some(now + if is_long { MANY_EVERY } else { CALM_EVERY });
                self.before = list.filter(|_| !is_long);
            }
            return total;
        }
        let Ok(list) = list() else { return total };
        let Some(before) = &self.before else {
            self.before = Some(list);
            return None;
        };
        let share = median_share(before, &list)?;
        self.before = Some(list);
        Some(share)
    }
}

/// `None` if too little was sent, or only to one host.
fn median_share(before: &BTreeMap<u64, Connection>, now: &BTreeMap<u64, Connection>) -> Option<f64> {
    let mut hosts: BTreeMap<Address, (u32, u32)> = BTreeMap::new();
    for (cookie, connection) in now.iter().filter(|(_, connection)| !is_loopback(&connection.to)) {
        let (sent, again) = before.get(cookie).map_or((0, 0), |before| (before.sent, before.again));
        let host = hosts.entry(connection.to).or_default();
        host.0 = host.0.saturating_add(connection.sent.saturating_sub(sent));
        host.1 = host.1.saturating_add(connection.again.saturating_sub(again));
    }
    hosts.retain(|_, (sent, _)| *sent >= SEGMENTS_MIN);
    let all = hosts.values().fold(0, |sum: u32, (sent, _)| sum.saturating_add(*sent));
    if hosts.len() < 2 || all < SEGMENTS_MIN_ALL {
        return None;
    }
    let mut shares: Vec<f64> = hosts
        .values()
        .map(|(sent, again)| (f64::from(*again) * 100.0 / f64::from(*sent)).min(100.0))
        .collect();
    shares.sort_by(f64::total_cmp);
    Some(shares[(shares.len() - 1) / 2])
}

/// Addresses of version 4 are in the first four bytes.
fn is_loopback(address: &Address) -> bool {
    let is_v4 = address[4..].iter().all(|byte| *byte == 0);
    (is_v4 && address[0] == 127) || (address[..15].iter().all(|byte| *byte == 0) && address[15] == 1)
}

/// The established connections, by their number.
fn list() -> io::Result<BTreeMap<u64, Connection>> {
    let mut socket = File::from(rustix::net::socket_with(
        AddressFamily::NETLINK,
        SocketType::RAW,
        SocketFlags::CLOEXEC,
        Some(netlink::SOCK_DIAG),
    )?);
    let (mut found, mut buffer) = (BTreeMap::new(), vec![0; BUFFER]);
    for family in [libc::AF_INET, libc::AF_INET6] {
        socket.write_all(&request(family as u8))?;
        loop {
            let length = socket.read(&mut buffer)?;
            if length == 0 || parse(&buffer[..length], &mut found) {
                break;
            }
        }
    }
    Ok(found)
}

/// Asks for all established TCP connections, with their `tcp_info`.
fn request(family: u8) -> [u8; 72] {
    const ESTABLISHED: u32 = 1 << 1;
    const INFO: u8 = 1 << (DIAG_INFO - 1);
    let mut request = [0; 72];
    request[..4].copy_from_slice(&72_u32.to_ne_bytes());
    request[4..6].copy_from_slice(&20_u16.to_ne_bytes()); // SOCK_DIAG_BY_FAMILY
    let flags = (libc::NLM_F_REQUEST | libc::NLM_F_DUMP) as u16;
    request[6..8].copy_from_slice(&flags.to_ne_bytes());
    request[HEADER..HEADER + 3].copy_from_slice(&[family, libc::IPPROTO_TCP as u8, INFO]);
    request[HEADER + 4..HEADER + 8].copy_from_slice(&ESTABLISHED.to_ne_bytes());
    request
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(bytes.get(at..at + 4)?.try_into().ok()?))
}

fn u16_at(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u16::from_ne_bytes(bytes.get(at..at + 2)?.try_into().ok()?).into())
}

/// Adds the connections in a part of the answer. Returns whether it is the last part.
fn parse(mut part: &[u8], found: &mut BTreeMap<u64, Connection>) -> bool {
    while let (Some(length), Some(kind)) = (u32_at(part, 0), u16_at(part, 4)) {
        let Some(message) = part.get(HEADER..length as usize) else { return true };
        if kind != 20 {
            return true; // The end, or an error.
        }
        if let Some((cookie, connection)) = connection(message) {
            found.insert(cookie, connection);
        }
        part = part.get((length as usize).next_multiple_of(4)..).unwrap_or_default();
    }
    false
}

fn connection(message: &[u8]) -> Option<(u64, Connection)> {
    let cookie = u64::from_ne_bytes(message.get(COOKIE)?.try_into().ok()?);
    let to = message.get(ADDRESS)?.try_into().ok()?;
    let mut attributes = message.get(MESSAGE..)?;
    loop {
        let (length, kind) = (u16_at(attributes, 0)?, u16_at(attributes, 2)?);
        let value = attributes.get(4..length)?;
        if kind == DIAG_INFO {
            return Some((
                cookie,
                Connection { to, sent: u32_at(value, SENT)?, again: u32_at(value, AGAIN)? },
            ));
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};

    #[test]
    #[ignore = "needs a kernel with inet_diag: run `.ci/run`, or add `-- --ignored`"]
    fn the_kernel_lists_connections() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        stream.write_all(b"a").unwrap();
        let found = list().expect("this test needs a kernel with inet_diag");
        let is_it = |c: &&Connection| is_loopback(&c.to) && c.sent == 1 && c.again == 0;
        assert!(found.values().any(|connection| is_it(&connection)), "{found:?}");
    }

    /// The segments to each of some hosts, and those sent again.
    fn share(hosts: &[(u32, u32)]) -> Option<f64> {
        let connection = |(i, (sent, again)): (usize, &(u32, u32))| {
            let mut to = [0; 16];
            to[..4].copy_from_slice(&[10, 0, 0, i as u8 + 1]);
            (i as u64, Connection { to, sent: *sent, again: *again })
        };
        median_share(&BTreeMap::new(), &hosts.iter().enumerate().map(connection).collect())
    }

    #[test]
    fn a_single_host_that_is_gone_is_no_loss() {
        assert_eq!(share(&[(20, 0), (20, 0), (20, 18), (20, 0)]), Some(0.0));
        assert_eq!(share(&[(20, 5), (20, 4), (20, 8), (20, 0)]), Some(20.0), "most hosts");
        assert_eq!(share(&[(90, 50)]), None, "nobody knows whose fault it is");
        assert_eq!(share(&[(9, 5), (9, 5)]), None, "too few");
    }

    #[test]
    fn broken_answers_are_skipped() {
        let mut found = BTreeMap::new();
        for length in 0..100_u32 {
            let mut part = vec![20; 100];
            part[..4].copy_from_slice(&length.to_ne_bytes());
            part[4..6].copy_from_slice(&20_u16.to_ne_bytes());
            parse(&part, &mut found);
        }
        assert!(found.is_empty());
    }
}
