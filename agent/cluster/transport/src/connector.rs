//! Opens the connections for gRPC: name resolution, TCP and TLS. Records failures and successes in `Reachability`.
//!
//! A connection counts as established once the peer has sent data. Only then is it known that the peer accepts this
//! agent's certificate, and that it doesn't expect TLS on a plain-text connection.

use crate::{
    certificate::ClientCertificate,
    connect_error::ConnectError,
    echo::PREFACE,
    path_mtu,
    path_watch::PathWatch,
    reachability::Reachability,
    resolve::Parts,
    socket::prepare,
    tcp,
    tls::{HTTP2, Tls},
};
use holdfast_common::limits::CONNECT_TIMEOUT;
use hyper_util::rt::TokioIo;
use rustls_pki_types::{CertificateDer, ServerName};
use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf},
    net::TcpStream,
    time::Instant,
};
use tokio_rustls::client::TlsStream;

/// The first bytes of a TLS alert, with which a TLS port answers plain text.
const TLS_ALERT: [u8; 2] = [0x15, 0x03];

/// The address isn't `HOST:PORT`, or TLS can't be set up for it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("can't connect to \"{address}\": {cause}; write the address as HOST:PORT")]
pub struct BadAddress {
    pub address: String,
    pub cause: String,
}

impl BadAddress {
    /// The error for an address that has no host and port.
    pub(crate) fn of(address: &str) -> Self {
        let cause = match address.rsplit_once(':') {
            _ if address.contains("://") => "it is a URL",
            Some((host, _)) if host.contains(':') && !host.starts_with('[') => {
                "an IPv6 address with a port needs brackets, like [fd00::1]:7400"
            }
            Some(_) => "it has no port number after its last colon",
            None => "the port is missing",
        };
        Self { address: address.to_owned(), cause: cause.to_owned() }
    }
}

/// Connects to one address.
#[derive(Clone)]
pub struct Connector {
    address: Arc<str>,
    tls: Option<(Tls, ServerName<'static>)>,
    reachability: Arc<Reachability>,
    shown: Option<Arc<OnceLock<CertificateDer<'static>>>>,
    paths: Option<Arc<PathWatch>>,
}

impl Connector {
    /// `address`: `HOST:PORT`. With TLS, the peer's certificate must name HOST.
    pub fn new(
        address: &str,
        tls: Option<&Tls>,
        reachability: Arc<Reachability>,
    ) -> Result<Self, BadAddress> {
        let bad = |cause: String| BadAddress { address: address.to_owned(), cause };
        let Parts { host, .. } = Parts::of(address).ok_or_else(|| BadAddress::of(address))?;
        let secured = |tls: &Tls| {
            let name = ServerName::try_from(host.to_owned());
            Ok((tls.clone(), name.map_err(|e| bad(e.to_string()))?))
        };
        let tls = tls.map(secured).transpose()?;
        Ok(Self { address: address.into(), tls, reachability, shown: None, paths: None })
    }

    /// Also stores the certificate that the agent shows.
    #[must_use]
    pub fn noting(self, shown: Arc<OnceLock<CertificateDer<'static>>>) -> Self {
        Self { shown: Some(shown), ..self }
    }

    /// Has the packet size measured when a connection hangs.
    pub(crate) fn watched_by(self, paths: Arc<PathWatch>) -> Self {
        Self { paths: Some(paths), ..self }
    }

    pub(crate) fn unwatched(&self) -> Self {
        Self { paths: None, ..self.clone() }
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    pub(crate) const fn has_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Gives up after `CONNECT_TIMEOUT`.
    pub async fn connect(self) -> io::Result<TokioIo<Connection>> {
        self.connect_within(CONNECT_TIMEOUT).await
    }

    /// As [`Connector::connect`], with another time limit.
    pub async fn connect_within(self, limit: Duration) -> io::Result<TokioIo<Connection>> {
        let connected = self.establish(limit).await;
        self.record_failure(connected)
    }

    async fn establish(&self, limit: Duration) -> Result<Connection, ConnectError> {
        let (until, segment) = (Instant::now() + limit, path_mtu::segment_limit(&self.address));
        let opened = tcp::open(&self.address, limit, segment).await;
        let socket = opened.map_err(|failed| failed.explain(&self.address))?;
        prepare(&socket).map_err(|e| ConnectError::from_tcp(&e))?;
        let is_remote = socket.peer_addr().is_ok_and(|peer| !peer.ip().to_canonical().is_loopback());
        match &self.paths {
            // A limit is reported for as long as it is used.
            Some(paths) if segment.is_some() => paths.measure(self),
            // Without TLS, no handshake shows whether large packets pass.
            Some(paths) if is_remote && self.tls.is_none() => paths.measure_once(self),
            _ => {}
        }
        tokio::time::timeout_at(until, self.handshake(socket)).await.unwrap_or_else(|_| {
            self.measure_path();
            Err(ConnectError::NoHandshake(limit))
        })
    }

    fn measure_path(&self) {
        if let Some(paths) = &self.paths {
            paths.measure(self);
        }
    }

    /// As [`Connector::connect`], over a socket that is already connected.
    pub async fn secure(self, socket: TcpStream) -> io::Result<TokioIo<Connection>> {
        let secured = self.handshake(socket).await;
        self.record_failure(secured)
    }

    fn record_failure(&self, connected: Result<Connection, ConnectError>) -> io::Result<TokioIo<Connection>> {
        connected.map(TokioIo::new).map_err(|cause| {
            self.reachability.failed(&self.address, cause.clone());
            io::Error::other(cause)
        })
    }

    /// As [`Connector::secure`], but nothing that happens to the connection is recorded.
    pub(crate) async fn handshake_unrecorded(&self, socket: TcpStream) -> Result<Connection, ConnectError> {
        socket.set_nodelay(true).map_err(|e| ConnectError::from_tcp(&e))?;
        let mut connection = self.unwatched().handshake(socket).await?;
        connection.is_proven = true;
        Ok(connection)
    }

    async fn handshake(&self, socket: TcpStream) -> Result<Connection, ConnectError> {
        let stream = match &self.tls {
            None => Stream::Plain(socket),
            Some((tls, name)) => {
                let connector = tokio_rustls::TlsConnector::from(tls.client());
                let stream = connector.connect(name.clone(), socket).await;
                let stream = stream.map_err(|e| ConnectError::from_tls(&e))?;
                if stream.get_ref().1.alpn_protocol() != Some(HTTP2) {
                    return Err(ConnectError::Tls(
                        "the server there doesn't support HTTP/2, so it isn't a Holdfast agent".into(),
                    ));
                }
                let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
                if let (Some(shown), Some(certificate)) = (&self.shown, certificate) {
                    let _first = shown.set(certificate.clone().into_owned());
                }
                Stream::Tls(Box::new(stream))
            }
        };
        Ok(Connection { stream, connector: self.clone(), opened: Instant::now(), is_proven: false })
    }

    /// Records the result of the first read: data from the peer, or the end of the connection.
    fn record_first_read(&self, read: Result<&[u8], &io::Error>) {
        let cause = match (read, &self.tls) {
            (Ok([]), None) => ConnectError::Closed,
            (Ok([]), Some(_)) => ConnectError::Tls("it closed the connection after the handshake".into()),
            (Ok(bytes), None) if bytes.starts_with(&TLS_ALERT) => ConnectError::TlsExpected,
            (Ok(_), _) => return self.reachability.reached(&self.address),
            (Err(error), Some(_)) => ConnectError::from_tls(error),
            (Err(error), None) if is_disconnect(error) => ConnectError::Closed,
            (Err(error), None) => ConnectError::from_tcp(error),
        };
        self.reachability.failed(&self.address, cause);
    }
}

/// Why the certificate of an agent isn't known.
#[derive(Debug, thiserror::Error)]
pub enum NamesError {
    #[error(transparent)]
    BadAddress(#[from] BadAddress),
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error("it has no TLS")]
    NoTls,
}

/// The names in the certificate that the agent at this address shows.
pub async fn names_of(address: &str, tls: &Tls) -> Result<Vec<String>, NamesError> {
    let connector = Connector::new(address, Some(tls), Arc::default())?;
    let connection = connector.establish(CONNECT_TIMEOUT).await;
    let Stream::Tls(stream) = &connection?.stream else {
        return Err(NamesError::NoTls);
    };
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    Ok(chain.first().map(|der| ClientCertificate::of(der, false).names).unwrap_or_default())
}

/// Whether the agent at this address answers plain text with an alert of TLS.
pub async fn expects_tls(address: &str) -> bool {
    let asking = async {
        let mut socket = tcp::open(address, CONNECT_TIMEOUT, None).await.ok()?;
        socket.write_all(PREFACE).await.ok()?;
        socket.shutdown().await.ok()?;
        socket.read_u16().await.ok()
    };
    let answer = tokio::time::timeout(CONNECT_TIMEOUT, asking).await;
    matches!(answer, Ok(Some(first)) if first.to_be_bytes() == TLS_ALERT)
}

fn is_disconnect(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe)
}

enum Stream {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

/// A connection to an agent, with or without TLS.
pub struct Connection {
    stream: Stream,
    connector: Connector,
    opened: Instant,
    /// Whether the peer has sent data.
    is_proven: bool,
}

/// A writer may drop a refused connection before it reads the peer's reason. The reason is still in the socket's
/// buffer, so it is read here.
impl Drop for Connection {
    fn drop(&mut self) {
        if self.is_proven {
            return;
        }
        let connector = &self.connector;
        let mut bytes = [0; 64];
        let read = match &mut self.stream {
            Stream::Plain(socket) => read_arrived(socket, &mut bytes),
            Stream::Tls(stream) => {
                let (socket, session) = stream.get_mut();
                let read = session.read_tls(&mut Arrived(socket));
                read.and_then(|count| session.process_new_packets().map(|_| count).map_err(io::Error::other))
            }
        };
        match read {
            // The peer has sent nothing: this side closed the connection.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                if self.opened.elapsed() >= CONNECT_TIMEOUT {
                    connector
                        .reachability
                        .failed(&connector.address, ConnectError::NoAnswer(CONNECT_TIMEOUT));
                }
            }
            read => {
                connector.record_first_read(read.as_ref().map(|count| &bytes[..(*count).min(bytes.len())]))
            }
        }
    }
}

/// Reads only data that has already arrived.
struct Arrived<'a>(&'a TcpStream);

impl io::Read for Arrived<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        read_arrived(self.0, buffer)
    }
}

/// Reads from the socket directly, as tokio may not know yet that it is readable.
fn read_arrived(socket: &TcpStream, buffer: &mut [u8]) -> io::Result<usize> {
    let (_, count) = rustix::net::recv(socket, buffer, rustix::net::RecvFlags::DONTWAIT)?;
    Ok(count)
}

/// Calls the same method on either kind of stream.
macro_rules! with_stream {
    ($connection:expr, $stream:ident => $call:expr) => {
        match &mut $connection.get_mut().stream {
            Stream::Plain(stream) => {
                let $stream = Pin::new(stream);
                $call
            }
            Stream::Tls(stream) => {
                let $stream = Pin::new(&mut **stream);
                $call
            }
        }
    };
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = with_stream!(self.as_mut(), stream => stream.poll_read(cx, buffer));
        if let Poll::Ready(outcome) = &polled {
            if !std::mem::replace(&mut self.is_proven, true) {
                self.connector.record_first_read(outcome.as_ref().map(|()| &buffer.filled()[before..]));
            }
            // Data that was sent got no acknowledgement.
            if outcome.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::TimedOut) {
                self.connector.measure_path();
            }
        }
        polled
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        with_stream!(self, stream => stream.poll_write(cx, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        with_stream!(self, stream => stream.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        with_stream!(self, stream => stream.poll_shutdown(cx))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        with_stream!(self, stream => stream.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        match &self.stream {
            Stream::Plain(stream) => stream.is_write_vectored(),
            Stream::Tls(stream) => stream.is_write_vectored(),
        }
    }
}

#[cfg(test)]
#[path = "connector_tests.rs"]
mod tests;
