//! Finds out what a new gRPC connection is for, from its first request, before a server gets the connection.
//!
//! Agents and clients use one port, and without TLS only their requests tell them apart. Holdfast's own clients send
//! the first request at once. Other ones may wait for the server's settings, so nothing is expected of them.

use crate::echo::PREFACE;
use holdfast_common::limits::{FIRST_REQUEST_BYTES, STREAM_WINDOW_BYTES};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// The length of a frame's header.
const FRAME_HEADER: usize = 9;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const INITIAL_WINDOW_SIZE: u16 = 4;

/// Recognises some methods in the first request of a connection.
#[derive(Clone, Debug)]
pub struct Methods(Vec<Vec<u8>>);

impl Methods {
    /// `paths`: `/package.Service/Method`.
    #[must_use]
    pub fn new(paths: &[&str]) -> Self {
        // As the first request refers to no earlier one, it has the path as a text, compressed or not.
        let length = |bytes: usize| u8::try_from(bytes).expect("paths are short");
        let encoded = paths.iter().flat_map(|path| {
            let compressed = huffman(path);
            let compressed = [vec![0x80 | length(compressed.len())], compressed].concat();
            [compressed, [vec![length(path.len())], path.as_bytes().to_vec()].concat()]
        });
        Self(encoded.collect())
    }

    fn contain_path_of(&self, headers: &[u8]) -> bool {
        self.0.iter().any(|path| headers.windows(path.len()).any(|part| part == path))
    }
}

/// Reads until it is known whether the first request is one of `methods`. Returns that, with all that was read.
pub async fn read(stream: &mut (impl AsyncRead + Unpin), methods: &Methods) -> io::Result<(bool, Vec<u8>)> {
    let mut bytes = Vec::with_capacity(512);
    loop {
        if stream.read_buf(&mut bytes).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some(is_one) = find(&bytes, methods) {
            return Ok((is_one, bytes));
        }
    }
}

/// `None`: more bytes are needed.
fn find(bytes: &[u8], methods: &Methods) -> Option<bool> {
    let (start, rest) = bytes.split_at(bytes.len().min(PREFACE.len()));
    if !PREFACE.starts_with(start) || bytes.len() > FIRST_REQUEST_BYTES {
        return Some(false);
    }
    let mut rest = rest;
    loop {
        let (header, after) = rest.split_at_checked(FRAME_HEADER)?;
        let length = usize::from(header[0]) << 16 | usize::from(header[1]) << 8 | usize::from(header[2]);
        let Some((content, next)) = after.split_at_checked(length) else {
            return (length > FIRST_REQUEST_BYTES).then_some(false);
        };
        match header[3] {
            HEADERS => return Some(methods.contain_path_of(content)),
            SETTINGS if !is_own_client(content) => return Some(false),
            _ => rest = next,
        }
    }
}

/// Whether the settings are those of `client::endpoint`, in any release.
fn is_own_client(settings: &[u8]) -> bool {
    settings.as_chunks::<6>().0.iter().any(|setting| {
        let (name, value) = setting.split_at(2);
        name == INITIAL_WINDOW_SIZE.to_be_bytes() && value == STREAM_WINDOW_BYTES.to_be_bytes()
    })
}

/// Compresses a path as HTTP/2 headers do (RFC 7541, appendix B).
fn huffman(path: &str) -> Vec<u8> {
    let (mut bits, mut count, mut bytes) = (0_u64, 0, Vec::new());
    let mut push = |code: u64, length: u32| {
        (bits, count) = (bits << length | code, count + length);
        while count >= 8 {
            count -= 8;
            bytes.push((bits >> count & 0xff) as u8);
        }
        count
    };
    let mut left = 0;
    for character in path.bytes() {
        let (code, length) = code(character);
        left = push(code, length);
    }
    if left > 0 {
        push((1 << (8 - left)) - 1, 8 - left);
    }
    bytes
}

/// The code of a character in gRPC paths, and its length in bits.
fn code(character: u8) -> (u64, u32) {
    let in_row =
        |row: &[u8], first: u64| row.iter().position(|c| *c == character).map(|at| first + at as u64);
    let rows: [(&[u8], u64, u32); 4] = [
        (b"012aceiost", 0x0, 5),
        (b"./3456789=A_bdfghlmnpru", 0x17, 6),
        (b"BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz", 0x5d, 7),
        (b"XZ", 0xfc, 8),
    ];
    let found = rows.into_iter().find_map(|(row, first, length)| Some((in_row(row, first)?, length)));
    found.expect("gRPC paths have letters, digits, dots, slashes and underscores")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::{Channel, Peers};
    use holdfast_proto::{
        internal::{PingRequest, peer_service_client::PeerServiceClient},
        v1::{GetStatusRequest, cluster_service_client::ClusterServiceClient},
    };
    use tokio::{io::AsyncWriteExt as _, net::TcpListener};

    const ONE: &str = "/holdfast.internal.v1.PeerService/Ping";
    const OTHER: &str = "/holdfast.v1.ClusterService/GetStatus";

    /// Whether the first request of a real connection, which `call` makes, is found to be `ONE`.
    async fn is_one<T>(call: impl AsyncFnOnce(Channel) -> T) -> bool {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let channel = Peers::new(None).channel(&listener.local_addr().unwrap().to_string()).unwrap();
        let server = async {
            let (mut socket, _) = listener.accept().await.unwrap();
            let (is_one, bytes) = read(&mut socket, &Methods::new(&[ONE])).await.unwrap();
            assert!(bytes.starts_with(PREFACE));
            is_one
        };
        tokio::select! {
            is_one = server => is_one,
            _ = call(channel) => panic!("there is no server"),
        }
    }

    #[tokio::test]
    async fn the_first_request_of_an_agent_is_recognised() {
        let ping = async |channel| PeerServiceClient::new(channel).ping(PingRequest::default()).await;
        assert!(is_one(ping).await);
        let status =
            async |channel| ClusterServiceClient::new(channel).get_status(GetStatusRequest::default()).await;
        assert!(!is_one(status).await);
    }

    #[tokio::test]
    async fn nothing_is_expected_of_other_clients() {
        let settings = [0, 0, 0, SETTINGS, 0, 0, 0, 0, 0];
        for sent in [[PREFACE, &settings].concat(), b"GET / HTTP/1.1\r\n".to_vec()] {
            let (mut client, mut server) = tokio::io::duplex(1024);
            client.write_all(&sent).await.unwrap();
            let found = read(&mut server, &Methods::new(&[ONE])).await.unwrap();
            assert_eq!(found, (false, sent));
        }
    }

    #[test]
    fn a_request_in_pieces_needs_more_bytes_until_it_is_complete() {
        let window = [&INITIAL_WINDOW_SIZE.to_be_bytes()[..], &STREAM_WINDOW_BYTES.to_be_bytes()].concat();
        let settings = [&[0, 0, 6, SETTINGS, 0, 0, 0, 0, 0], &window[..]].concat();
        let path = [&[0x44, ONE.len() as u8], ONE.as_bytes()].concat();
        let headers = [&[0, 0, path.len() as u8, HEADERS, 4, 0, 0, 0, 1], &path[..]].concat();
        let sent = [PREFACE, &settings, &headers].concat();
        let methods = Methods::new(&[ONE]);
        for length in 1..sent.len() {
            assert_eq!(find(&sent[..length], &methods), None, "{length}");
        }
        assert_eq!(find(&sent, &methods), Some(true));
        assert_eq!(find(&sent, &Methods::new(&[OTHER])), Some(false));
        let endless = [PREFACE, &[0xff, 0, 0, HEADERS, 4, 0, 0, 0, 1]].concat();
        assert_eq!(find(&endless, &methods), Some(false));
    }
}
