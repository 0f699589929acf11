//! Admission of connections to one listening port, so that clients that only connect can't use up the agent's file
//! descriptors.
//!
//! A connection must make its first request, TLS handshake included, within `FIRST_REQUEST_TIMEOUT`. At the port's
//! limit a new connection takes the place of one that has made no request, or none for a while. Connections of other
//! agents are never closed for this, and agents and local clients are admitted a little beyond the limit.
//!
//! This module doesn't serve requests, and doesn't limit how many are served at once.

use crate::{
    certificate::ClientCertificate,
    unread::{UNREAD_BYTES_MAX, Unread},
};
use holdfast_common::limits::{
    CONNECTIONS_MAX, CONNECTIONS_RESERVED, FIRST_REQUEST_TIMEOUT, IDLE_CONNECTION_AFTER,
    REFUSALS_LOGGED_EVERY,
};
use std::{
    collections::BTreeMap,
    future::Future,
    io,
    net::{IpAddr, SocketAddr},
    os::fd::AsFd as _,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard},
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream, UnixListener, UnixStream},
    time::{Instant, Sleep},
};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// Pause after a failed accept, as when the process has no descriptor left.
const ACCEPT_AGAIN: Duration = Duration::from_millis(50);

/// What a connection was used for last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Use {
    /// No request came yet.
    Silent,
    Client,
    /// Another agent.
    Peer,
}

struct Open {
    /// Set once the client has shown one.
    certificate: Option<Arc<ClientCertificate>>,
    used: Use,
    /// When it was accepted, or its last request came.
    since: Instant,
    closing: CancellationToken,
}

/// An open connection with a certificate.
pub struct Certified {
    pub number: u64,
    pub certificate: Arc<ClientCertificate>,
    /// Another agent uses it for the messages between agents.
    pub by_peer: bool,
}

/// Connections that were closed or refused since the last line about them in the log.
#[derive(Default)]
struct Refusals {
    count: u64,
    logged_at: Option<Instant>,
}

#[derive(Default)]
struct State {
    /// By the number of the connection.
    open: BTreeMap<u64, Open>,
    accepted: u64,
    silent: Refusals,
    for_room: Refusals,
    unread: Unread,
    for_memory: Refusals,
}

/// Whether an address belongs to another agent.
type IsPeer = Box<dyn Fn(IpAddr) -> bool + Send + Sync>;

/// All connections to one port.
pub struct Connections {
    /// The port's key in the configuration.
    port: &'static str,
    limit: usize,
    is_peer: IsPeer,
    first_request_within: Duration,
    state: Mutex<State>,
}

/// How many connections a port may have: `share` of the descriptors that this process may open.
#[must_use]
pub fn limit(share: usize) -> usize {
    let descriptors = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    let descriptors = descriptors.and_then(|n| usize::try_from(n).ok()).unwrap_or(usize::MAX);
    (descriptors / share).clamp(CONNECTIONS_RESERVED, CONNECTIONS_MAX)
}

impl Connections {
    #[must_use]
    pub fn new(port: &'static str, limit: usize, is_peer: IsPeer) -> Arc<Self> {
        let first_request_within = FIRST_REQUEST_TIMEOUT;
        Arc::new(Self { port, limit, is_peer, first_request_within, state: Mutex::default() })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder of this lock panics")
    }

    /// Accepts connections until one is admitted.
    pub async fn accept<L: Accept>(self: &Arc<Self>, listener: &L) -> Admitted<L::Socket> {
        loop {
            match listener.accept_one().await {
                Ok((socket, remote)) => {
                    if let Some(admitted) = self.admit(socket, remote) {
                        return admitted;
                    }
                }
                // The client was gone before it was accepted.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    self.note_failure(&error);
                    tokio::time::sleep(ACCEPT_AGAIN).await;
                }
            }
        }
    }

    fn note_failure(&self, error: &io::Error) {
        let mut state = self.state();
        make_room(&mut state);
        state.for_room.note(|count| {
            tracing::warn!(port = self.port, %error, count, "connections can't be accepted");
        });
    }

    fn admit<S>(self: &Arc<Self>, socket: S, remote: Option<SocketAddr>) -> Option<Admitted<S>> {
        let mut state = self.state();
        let full = state.open.len() >= self.limit;
        if full {
            let made_room = make_room(&mut state);
            let reserved =
                remote.is_none_or(|remote| remote.ip().is_loopback() || (self.is_peer)(remote.ip()));
            let admitted = made_room || reserved && state.open.len() < self.limit + CONNECTIONS_RESERVED;
            state.for_room.note(|count| {
                tracing::warn!(
                    port = self.port,
                    limit = self.limit,
                    remote = shown(remote),
                    count,
                    "the port is at its limit of connections: silent and idle ones are closed for new ones; \
                     find out which clients connect, or raise the agent's limit of open files"
                );
            });
            if !admitted {
                return None;
            }
        }
        state.accepted += 1;
        let (number, closing) = (state.accepted, CancellationToken::new());
        let open =
            Open { certificate: None, used: Use::Silent, since: Instant::now(), closing: closing.clone() };
        state.open.insert(number, open);
        drop(state);
        Some(Admitted {
            socket,
            remote,
            number,
            connections: Arc::clone(self),
            closed: Box::pin(closing.cancelled_owned()),
            first_request: Some(Box::pin(tokio::time::sleep(self.first_request_within))),
        })
    }

    /// Notes that a request came over this connection.
    pub fn requested(&self, number: u64, by_peer: bool) {
        if let Some(open) = self.state().open.get_mut(&number) {
            open.used = open.used.max(if by_peer { Use::Peer } else { Use::Client });
            open.since = Instant::now();
        }
    }

    /// The most connections at the same time.
    #[must_use]
    pub const fn most(&self) -> usize {
        self.limit + CONNECTIONS_RESERVED
    }

    /// Notes which certificate the client has shown.
    pub fn identified(&self, number: u64, certificate: Arc<ClientCertificate>) {
        if let Some(open) = self.state().open.get_mut(&number) {
            open.certificate = Some(certificate);
        }
    }

    /// The connections whose clients have shown a certificate.
    #[must_use]
    pub fn certified(&self) -> Vec<Certified> {
        let certified = |(number, open): (&u64, &Open)| {
            Some(Certified {
                number: *number,
                certificate: open.certificate.clone()?,
                by_peer: open.used == Use::Peer,
            })
        };
        self.state().open.iter().filter_map(certified).collect()
    }

    /// Closes a connection.
    pub fn close(&self, number: u64) {
        if let Some(open) = self.state().open.get(&number) {
            open.closing.cancel();
        }
    }

    /// Counts a chunk of an answer, and closes connections if too much is unread. Returns the chunk's id, or `None` if
    /// the connection is another agent's or is closing.
    pub(crate) fn add_unread(&self, number: u64, bytes: usize) -> Option<u64> {
        let mut state = self.state();
        state.open.get(&number).filter(|open| open.used != Use::Peer && !open.closing.is_cancelled())?;
        let id = state.unread.add(number, bytes);
        while let Some(evicted) = state.unread.evict() {
            if let Some(open) = state.open.get(&evicted).filter(|open| open.used != Use::Peer) {
                open.closing.cancel();
            }
            state.for_memory.note(|count| {
                tracing::warn!(
                    port = self.port,
                    limit_bytes = UNREAD_BYTES_MAX,
                    count,
                    "closed connections of clients that don't read their answers"
                );
            });
        }
        Some(id)
    }

    pub(crate) fn remove_unread(&self, id: u64) {
        self.state().unread.remove(id);
    }

    fn was_used(&self, number: u64) -> bool {
        self.state().open.get(&number).is_some_and(|open| open.used != Use::Silent)
    }

    fn note_silent(&self, remote: Option<SocketAddr>) {
        self.state().silent.note(|count| {
            tracing::warn!(
                port = self.port,
                remote = shown(remote),
                count,
                "closed connections that made no request within {} s",
                self.first_request_within.as_secs()
            );
        });
    }
}

/// Closes the connection that is needed least: the oldest without a request, or else the one that has been idle for
/// longest. Returns false if all are in use.
fn make_room(state: &mut State) -> bool {
    let now = Instant::now();
    let idle = |open: &Open| match open.used {
        Use::Silent => true,
        Use::Client => now - open.since >= IDLE_CONNECTION_AFTER,
        Use::Peer => false,
    };
    let candidates = state.open.iter().filter(|(_, open)| idle(open));
    let Some(number) = candidates.min_by_key(|(_, open)| (open.used, open.since)).map(|(number, _)| *number)
    else {
        return false;
    };
    state.open.remove(&number).into_iter().for_each(|open| open.closing.cancel());
    true
}

impl Refusals {
    /// Logs the first at once, and then how many there were from time to time.
    fn note(&mut self, log: impl FnOnce(u64)) {
        self.count += 1;
        if self.logged_at.is_none_or(|at| at.elapsed() >= REFUSALS_LOGGED_EVERY) {
            log(self.count);
            *self = Self { count: 0, logged_at: Some(Instant::now()) };
        }
    }
}

/// A port that connections come to: TCP, or a Unix socket.
pub trait Accept: Sync {
    type Socket: Send;
    /// The next connection, and its remote address if it has one.
    fn accept_one(&self) -> impl Future<Output = io::Result<(Self::Socket, Option<SocketAddr>)>> + Send;
}

impl Accept for TcpListener {
    type Socket = TcpStream;

    async fn accept_one(&self) -> io::Result<(TcpStream, Option<SocketAddr>)> {
        let (socket, mut remote) = self.accept().await?;
        // A port for both IP versions has addresses of IPv4 in the form of IPv6.
        remote.set_ip(remote.ip().to_canonical());
        Ok((socket, Some(remote)))
    }
}

impl Accept for UnixListener {
    type Socket = UnixStream;

    async fn accept_one(&self) -> io::Result<(UnixStream, Option<SocketAddr>)> {
        self.accept().await.map(|(socket, _)| (socket, None))
    }
}

fn shown(remote: Option<SocketAddr>) -> String {
    remote.map_or_else(|| "a local user".to_owned(), |remote| remote.to_string())
}

/// A connection that fails once it is closed for room, or has made no request in time.
pub struct Admitted<S> {
    pub socket: S,
    pub remote: Option<SocketAddr>,
    /// Identifies the connection in [`Connections::requested`].
    pub number: u64,
    connections: Arc<Connections>,
    closed: Pin<Box<WaitForCancellationFutureOwned>>,
    /// The time limit of the first request, until that has arrived.
    first_request: Option<Pin<Box<Sleep>>>,
}

impl Admitted<TcpStream> {
    /// Has the calling runtime watch the socket from now on, in place of the one that accepted it.
    pub fn move_here(&mut self) -> io::Result<()> {
        let socket = std::net::TcpStream::from(self.socket.as_fd().try_clone_to_owned()?);
        self.socket = TcpStream::from_std(socket)?;
        if let Some(timeout) = &mut self.first_request {
            *timeout = Box::pin(tokio::time::sleep_until(timeout.deadline()));
        }
        Ok(())
    }
}

impl<S> Admitted<S> {
    fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if self.closed.as_mut().poll(cx).is_ready() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        let Some(timeout) = &mut self.first_request else { return Ok(()) };
        if timeout.as_mut().poll(cx).is_pending() {
            return Ok(());
        }
        self.first_request = None;
        if self.connections.was_used(self.number) {
            return Ok(());
        }
        self.connections.note_silent(self.remote);
        Err(io::ErrorKind::TimedOut.into())
    }
}

impl<S> Drop for Admitted<S> {
    fn drop(&mut self) {
        self.connections.state().open.remove(&self.number);
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Admitted<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check(cx)?;
        Pin::new(&mut self.socket).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Admitted<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.socket).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.socket).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    async fn port(limit: usize) -> (TcpListener, Arc<Connections>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        (listener, Connections::new("test", limit, Box::new(|_| false)))
    }

    async fn connect(
        listener: &TcpListener,
        connections: &Arc<Connections>,
    ) -> (Admitted<TcpStream>, TcpStream) {
        let (admitted, client) =
            tokio::join!(connections.accept(listener), TcpStream::connect(listener.local_addr().unwrap()));
        (admitted, client.unwrap())
    }

    #[tokio::test]
    async fn a_silent_connection_makes_room_and_a_used_one_stays() {
        let (listener, connections) = port(2).await;
        let (mut used, mut client) = connect(&listener, &connections).await;
        connections.requested(used.number, false);
        let (mut silent, _kept) = connect(&listener, &connections).await;
        let (_newest, _also_kept) = connect(&listener, &connections).await;
        let error = silent.read_u8().await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionAborted);
        client.write_u8(7).await.unwrap();
        assert_eq!(used.read_u8().await.unwrap(), 7);
        assert_eq!(connections.state().open.len(), 2);
    }

    #[tokio::test]
    async fn when_all_are_in_use_local_clients_have_a_reserve() {
        let (listener, connections) = port(1).await;
        let (used, _client) = connect(&listener, &connections).await;
        connections.requested(used.number, true);
        let mut reserved = Vec::new();
        for _ in 0..CONNECTIONS_RESERVED {
            let one = connect(&listener, &connections).await;
            connections.requested(one.0.number, true);
            reserved.push(one);
        }
        let (_beyond, accepted) = tokio::join!(
            TcpStream::connect(listener.local_addr().unwrap()),
            tokio::time::timeout(Duration::from_millis(200), connections.accept(&listener)),
        );
        assert!(accepted.is_err(), "there is no room left");
        drop(reserved.pop());
        connect(&listener, &connections).await;
    }

    #[tokio::test]
    async fn a_connection_without_a_request_in_time_is_closed() {
        let (listener, mut connections) = port(9).await;
        Arc::get_mut(&mut connections).unwrap().first_request_within = Duration::from_millis(100);
        let (mut silent, _client) = connect(&listener, &connections).await;
        let (mut used, mut client) = connect(&listener, &connections).await;
        connections.requested(used.number, false);
        let error = silent.read_u8().await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        // The time limit of the used connection is over, too.
        tokio::time::sleep(Duration::from_millis(150)).await;
        client.write_u8(7).await.unwrap();
        assert_eq!(used.read_u8().await.unwrap(), 7);
        drop((silent, used));
        assert!(connections.state().open.is_empty());
    }
}
