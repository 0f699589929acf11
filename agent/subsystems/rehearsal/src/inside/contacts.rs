//! Records what the processes of a sandbox try to reach outside it, by IPv4, and refuses each attempt at once. A service that
//! fails after such an attempt may be intact.

use hickory_proto::op::{Message, ResponseCode};
use holdfast_guard::address::checksum;
use rustix::net::{self, AddressFamily, SocketFlags, SocketType, ipproto};
use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, Read as _, Write as _},
    net::{Ipv4Addr, SocketAddrV4},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
};

/// More are ignored.
const RECORDED_MAX: usize = 1_024;
const PACKET_BYTES: usize = 2_048;
const IP_HEADER_BYTES: usize = 20;
const UDP_HEADER_BYTES: usize = 8;
const ICMP: u8 = 1;
const TCP: u8 = 6;
const UDP: u8 = 17;
const DNS_PORT: u16 = 53;
const TCP_FLAGS: usize = 13;
const RESET: u8 = 0x04;

#[derive(Clone, Default)]
pub struct Contacts(Arc<Mutex<BTreeSet<String>>>);

impl Contacts {
    /// `host_ports`: those on which programs of the host listen. The sandbox has none of these programs.
    pub fn watch(tunnel: File, host_ports: BTreeSet<u16>) -> io::Result<Self> {
        let contacts = Self::default();
        let local =
            net::socket_with(AddressFamily::INET, SocketType::RAW, SocketFlags::CLOEXEC, Some(ipproto::TCP))?;
        let (outward, inward) = (contacts.clone(), contacts.clone());
        thread::spawn(move || {
            for_each_packet(&tunnel, |packet| {
                outward.add(packet.target());
                let _sender_waits_longer = (&tunnel).write(&packet.refusal());
            });
        });
        thread::spawn(move || {
            for_each_packet(&File::from(local), |packet| {
                let refused = packet.refusing_port().filter(|refusing| host_ports.contains(&refusing.port()));
                inward.add(refused.map(|refusing| refusing.to_string()));
            });
        });
        Ok(contacts)
    }

    pub fn clear(&self) {
        self.all().clear();
    }

    pub fn without(&self, own_names: &BTreeSet<String>) -> BTreeSet<String> {
        self.all().difference(own_names).cloned().collect()
    }

    fn add(&self, contact: Option<String>) {
        let mut all = self.all();
        if all.len() < RECORDED_MAX {
            all.extend(contact);
        }
    }

    fn all(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn for_each_packet(mut source: &File, mut handle: impl FnMut(Packet<'_>)) {
    let mut bytes = [0; PACKET_BYTES];
    loop {
        match source.read(&mut bytes) {
            Ok(length) => Packet::parse(&bytes[..length]).into_iter().for_each(&mut handle),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(_) => return,
        }
    }
}

/// A packet of TCP or UDP over IPv4, for a single host.
struct Packet<'p> {
    header: &'p [u8],
    payload: &'p [u8],
    protocol: u8,
    source: SocketAddrV4,
    destination: SocketAddrV4,
}

impl<'p> Packet<'p> {
    fn parse(bytes: &'p [u8]) -> Option<Self> {
        let first = bytes.first().filter(|first| *first >> 4 == 4)?;
        let (header, payload) = bytes.split_at_checked(usize::from(first & 0xf) * 4)?;
        if header.len() < IP_HEADER_BYTES || payload.len() < UDP_HEADER_BYTES {
            return None;
        }
        let end = |ip: usize, port: usize| {
            let ip = Ipv4Addr::new(header[ip], header[ip + 1], header[ip + 2], header[ip + 3]);
            SocketAddrV4::new(ip, u16::from_be_bytes([payload[port], payload[port + 1]]))
        };
        let packet =
            Self { header, payload, protocol: header[9], source: end(12, 0), destination: end(16, 2) };
        let to = packet.destination.ip();
        (matches!(packet.protocol, TCP | UDP) && !to.is_multicast() && !to.is_broadcast()).then_some(packet)
    }

    /// The name in a question, or the address of a connection. No service needs other datagrams, or a reverse lookup.
    fn target(&self) -> Option<String> {
        match (self.protocol, self.destination.port()) {
            (UDP, DNS_PORT) => {
                let name = self.question()?.queries.first()?.name().to_lowercase().to_ascii();
                Some(name.trim_end_matches('.').to_owned()).filter(|name| !name.ends_with(".arpa"))
            }
            (UDP, _) | (_, DNS_PORT) => None,
            _ => Some(self.destination.to_string()),
        }
    }

    /// Where a connection was refused, if this packet says so. The reset of an open connection has a sequence number.
    fn refusing_port(&self) -> Option<SocketAddrV4> {
        let is_reset = self.payload.get(TCP_FLAGS).is_some_and(|flags| flags & RESET != 0);
        (is_reset && self.payload[4..8] == [0; 4]).then_some(self.source)
    }

    /// An answer that makes the sender give up at once.
    fn refusal(&self) -> Vec<u8> {
        let (protocol, payload) =
            self.unknown_name().map_or_else(|| (ICMP, self.prohibition()), |answer| (UDP, answer));
        let [high, low] =
            u16::try_from(IP_HEADER_BYTES + payload.len()).expect("packets are short").to_be_bytes();
        let fields = [0x45, 0, high, low, 0, 0, 0, 0, 64, protocol, 0, 0];
        let header = [&fields[..], &self.destination.ip().octets(), &self.source.ip().octets()].concat();
        [with_checksum(header, 10), payload].concat()
    }

    /// The ICMP message "administratively prohibited".
    fn prohibition(&self) -> Vec<u8> {
        with_checksum(
            [&[3, 13, 0, 0, 0, 0, 0, 0], self.header, &self.payload[..UDP_HEADER_BYTES]].concat(),
            2,
        )
    }

    /// The datagram that says "no such name". Some resolvers ignore ICMP, and would wait.
    fn unknown_name(&self) -> Option<Vec<u8>> {
        let question = self.question()?;
        let mut answer = Message::error_msg(question.id, question.op_code, ResponseCode::NXDomain);
        answer.metadata.recursion_available = true;
        answer.queries = question.queries;
        let answer = answer.to_vec().ok()?;
        let length = u16::try_from(UDP_HEADER_BYTES + answer.len()).ok()?;
        let header = [self.destination.port(), self.source.port(), length, 0].map(u16::to_be_bytes);
        Some([header.as_flattened(), &answer].concat())
    }

    fn question(&self) -> Option<Message> {
        let is_for_dns = self.protocol == UDP && self.destination.port() == DNS_PORT;
        Message::from_vec(&self.payload[UDP_HEADER_BYTES..]).ok().filter(|_| is_for_dns)
    }
}

fn with_checksum(mut bytes: Vec<u8>, at: usize) -> Vec<u8> {
    let sum = checksum(&bytes);
    bytes[at..at + 2].copy_from_slice(&sum.to_be_bytes());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    /// From 10.0.0.1:40000 to this port of 10.0.0.2.
    fn packet(protocol: u8, port: u16, rest: &[u8]) -> Vec<u8> {
        let header = [0x45, 0, 0, 0, 0, 0, 0, 0, 64, protocol, 0, 0, 10, 0, 0, 1, 10, 0, 0, 2];
        [&header[..], &40_000_u16.to_be_bytes(), &port.to_be_bytes(), &[0; 4], rest].concat()
    }

    fn question(name: &[u8]) -> Vec<u8> {
        packet(UDP, DNS_PORT, &[&[0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0], name, &[0, 0, 1, 0, 1]].concat())
    }

    #[test]
    fn connections_and_questions_are_named() {
        let target = |bytes: Vec<u8>| Packet::parse(&bytes)?.target();
        assert_eq!(target(packet(TCP, 5_432, &[])).as_deref(), Some("10.0.0.2:5432"));
        assert_eq!(target(question(b"\x02DB\x07example")).as_deref(), Some("db.example"));
        assert_eq!(target(question(b"\x011\x07in-addr\x04arpa")), None);
        assert_eq!(target(packet(UDP, 8_125, b"orders:1|c")), None);
    }

    #[test]
    fn a_refusal_goes_back_to_the_sender_with_valid_checksums() {
        let sent = packet(TCP, 25, &[0; 12]);
        let refusal = Packet::parse(&sent).unwrap().refusal();
        let (header, message) = refusal.split_at(IP_HEADER_BYTES);
        assert_eq!((checksum(header), checksum(message)), (0, 0));
        assert_eq!((&header[12..], &message[8..]), (&[10, 0, 0, 2, 10, 0, 0, 1][..], &sent[..28]));
    }

    #[test]
    fn each_name_is_unknown() {
        let refusal = Packet::parse(&question(b"\x02db")).unwrap().refusal();
        let answer = Message::from_vec(&refusal[IP_HEADER_BYTES + UDP_HEADER_BYTES..]).unwrap();
        assert_eq!((answer.id, answer.response_code), (7, ResponseCode::NXDomain));
        assert_eq!(Packet::parse(&refusal).unwrap().destination.to_string(), "10.0.0.1:40000");
    }

    #[test]
    fn no_part_of_a_packet_causes_a_panic() {
        let whole = question(b"\x02db");
        for packet in (0..whole.len()).filter_map(|length| Packet::parse(&whole[..length])) {
            assert_eq!((packet.target(), packet.refusing_port()), (None, None));
        }
    }
}
