//! Decodes questions and encodes answers.

use crate::zone::Found;
use hickory_proto::{
    op::{Edns, Header, Message, MessageType, Metadata, OpCode, Query, ResponseCode, emit_message_parts},
    rr::DNSClass,
    serialize::binary::{BinDecodable as _, BinEncoder},
};
use std::net::IpAddr;

/// The size of datagrams that pass every network in one piece.
const UNFRAGMENTED_BYTES: u16 = 1_232;
/// The largest datagram. HAProxy accepts this size, and ignores truncated answers.
const DATAGRAM_BYTES: u16 = 8_192;
/// The size of the shortest record, one of type A.
const RECORD_BYTES_MIN: u16 = 16;
/// The flag TC, in the third byte of a message.
const TRUNCATED: u8 = 0x02;

/// How a question has come.
#[derive(Clone, Copy, Debug)]
pub enum Transport {
    Udp { from: IpAddr },
    Tcp,
}

impl Transport {
    /// The size of the longest answer. The sender of a datagram may be forged, so public addresses get no large ones.
    fn limit(self, request: &Message) -> u16 {
        let Self::Udp { from } = self else { return u16::MAX };
        let is_near = match from.to_canonical() {
            IpAddr::V4(ip) => ip.is_loopback() || ip.is_private(),
            IpAddr::V6(ip) => ip.is_loopback() || ip.is_unique_local(),
        };
        request.max_payload().min(if is_near { DATAGRAM_BYTES } else { UNFRAGMENTED_BYTES })
    }
}

pub struct Reply {
    pub bytes: Vec<u8>,
    /// See [`Found::is_incomplete`].
    pub is_incomplete: bool,
}

/// `find` gets the question, and the most records that it needs to make. `None`: the bytes are no request.
pub fn reply(bytes: &[u8], transport: Transport, find: impl FnOnce(&Query, usize) -> Found) -> Option<Reply> {
    let asked = Header::from_bytes(bytes).ok()?.metadata;
    if asked.message_type != MessageType::Query {
        return None;
    }
    let request = Message::from_vec(bytes).unwrap_or_else(|_| Message::response(asked.id, asked.op_code));
    let limit = transport.limit(&request);
    let (query, found) = match &request.queries[..] {
        _ if asked.op_code != OpCode::Query => (None, Found::error(ResponseCode::NotImp)),
        [query] if request.version() > 0 => (Some(query), Found::error(ResponseCode::BADVERS)),
        [query] if matches!(query.query_class, DNSClass::IN | DNSClass::ANY) => {
            (Some(query), find(query, usize::from(limit / RECORD_BYTES_MIN)))
        }
        [query] => (Some(query), Found::error(ResponseCode::Refused)),
        _ => (None, Found::error(ResponseCode::FormErr)),
    };
    let mut metadata = Metadata::response_from_request(&asked);
    metadata.response_code = found.code;
    metadata.authoritative = matches!(found.code, ResponseCode::NoError | ResponseCode::NXDomain);
    // Without this flag, nslookup discards the answer and asks the next server. That is right only for other domains.
    metadata.recursion_available = metadata.authoritative;
    let edns = request.edns.as_ref().map(|theirs| {
        let mut ours = Edns::new();
        ours.set_max_payload(UNFRAGMENTED_BYTES).set_dnssec_ok(theirs.flags().dnssec_ok);
        ours
    });
    let bytes = encode(metadata, query, &found, edns.as_ref(), limit)?;
    Some(Reply { bytes, is_incomplete: found.is_incomplete })
}

/// Writes as many whole records as fit. Some resolvers never ask again by TCP.
fn encode(
    metadata: Metadata,
    query: Option<&Query>,
    found: &Found,
    edns: Option<&Edns>,
    limit: u16,
) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.set_max_size(limit);
    let header = emit_message_parts(
        &metadata,
        &mut query.into_iter(),
        &mut found.answers.iter(),
        &mut found.authority.iter(),
        &mut found.additionals.iter(),
        edns,
        None,
        &mut encoder,
    );
    let length = encoder.offset();
    bytes.truncate(length);
    // An answer that lacks only additional records is complete (RFC 2181, section 9).
    if usize::from(header.ok()?.counts.answers) == found.answers.len() {
        bytes[2] &= !TRUNCATED;
    }
    Some(bytes)
}
