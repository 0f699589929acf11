//! Limits the memory of answers that clients haven't read yet, over all connections to a port.
//!
//! HTTP/2 keeps an answer for as long as its client grants no window. Only closing the connection frees that memory.

use crate::admission::Connections;
use http_body::Frame;
use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};
use tokio_util::bytes::Bytes;
use tonic::{Status, body::Body, codegen::http::Response};

/// Above this total, the connections with the oldest unread answers are closed.
pub const UNREAD_BYTES_MAX: usize = 64 << 20;
/// A smaller chunk counts as this size, because it keeps its buffer and the state of its stream in memory.
const CHUNK_BYTES_MIN: usize = 4 << 10;

/// The most that [`Buffered`] counts as, so that an answer of any size can be read.
const BUFFERED_BYTES_MAX: usize = UNREAD_BYTES_MAX / 4;

/// An extension of a response: its stream keeps this many bytes in memory until it ends.
#[derive(Clone, Copy)]
pub struct Buffered(pub usize);

/// The chunks of answers that aren't written to a socket yet.
#[derive(Default)]
pub(crate) struct Unread {
    /// By their ids, so the oldest is first.
    chunks: BTreeMap<u64, Chunk>,
    last_id: u64,
    bytes: usize,
}

struct Chunk {
    connection: u64,
    bytes: usize,
}

impl Unread {
    /// Returns the chunk's id.
    pub fn add(&mut self, connection: u64, bytes: usize) -> u64 {
        let bytes = bytes.max(CHUNK_BYTES_MIN);
        self.last_id += 1;
        self.bytes += bytes;
        self.chunks.insert(self.last_id, Chunk { connection, bytes });
        self.last_id
    }

    pub fn remove(&mut self, id: u64) {
        self.bytes -= self.chunks.remove(&id).map_or(0, |chunk| chunk.bytes);
    }

    /// Above the limit, returns the connection to close, and forgets its chunks.
    pub fn evict(&mut self) -> Option<u64> {
        let oldest = self.chunks.values().next().filter(|_| self.bytes > UNREAD_BYTES_MAX)?.connection;
        self.chunks.retain(|_, chunk| chunk.connection != oldest);
        self.bytes = self.chunks.values().map(|chunk| chunk.bytes).sum();
        Some(oldest)
    }
}

/// The body of a response, whose chunks count as unread until HTTP/2 drops them.
pub(crate) struct CountedBody {
    inner: Body,
    connection: u64,
    connections: Arc<Connections>,
    _buffered: Option<Charge>,
}

impl CountedBody {
    pub fn wrap(response: Response<Body>, connection: u64, connections: Arc<Connections>) -> Response<Body> {
        let charge = |Buffered(bytes)| Charge::new(&connections, connection, bytes.min(BUFFERED_BYTES_MAX));
        let buffered = response.extensions().get().copied().and_then(charge);
        response.map(|inner| Body::new(Self { inner, connection, connections, _buffered: buffered }))
    }

    fn count(&self, data: Bytes) -> Bytes {
        let charge = Charge::new(&self.connections, self.connection, data.len());
        Bytes::from_owner(CountedBytes { data, _charge: charge })
    }
}

impl http_body::Body for CountedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Pin::new(&mut self.inner).poll_frame(cx).map_ok(|frame| frame.map_data(|data| self.count(data)))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }
}

struct CountedBytes {
    data: Bytes,
    _charge: Option<Charge>,
}

impl AsRef<[u8]> for CountedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

/// Counts bytes as unread until it is dropped.
struct Charge {
    id: u64,
    connections: Arc<Connections>,
}

impl Charge {
    fn new(connections: &Arc<Connections>, connection: u64, bytes: usize) -> Option<Self> {
        Some(Self { id: connections.add_unread(connection, bytes)?, connections: connections.clone() })
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.connections.remove_unread(self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{
        io::AsyncWriteExt as _,
        net::{TcpListener, TcpStream},
    };

    #[tokio::test]
    async fn only_the_client_that_doesnt_read_is_disconnected() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connections = Connections::new("test", 9, Box::new(|_| false));
        let connect = async |by_peer| {
            let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let admitted = connections.accept(&listener).await;
            connections.requested(admitted.number, by_peer);
            (admitted, client)
        };
        let (mut peer, _peer) = connect(true).await;
        let (mut reader, _reader) = connect(false).await;
        let (mut stalled, _stalled) = connect(false).await;
        let half = Bytes::from(vec![0; UNREAD_BYTES_MAX / 2]);
        let answer = |connection| {
            CountedBody {
                inner: Body::empty(),
                _buffered: None,
                connection,
                connections: connections.clone(),
            }
            .count(half.clone())
        };
        let _unread = [answer(peer.number), answer(stalled.number)];
        (0..9).for_each(|_| drop(answer(reader.number)));
        assert!(stalled.write_u8(0).await.is_ok(), "answers that were read don't count");
        let _in_flight = [answer(reader.number), answer(reader.number)];
        assert!(stalled.write_u8(0).await.is_err());
        assert!(reader.write_u8(0).await.is_ok() && peer.write_u8(0).await.is_ok());
    }
}
