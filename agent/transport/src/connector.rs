//! Opens the connections for gRPC: name resolution, TCP and TLS. Records failures and successes in `Reachability`.
//!
//! A connection counts as established once the peer has sent data. Only then is it known that the peer accepts this
//! agent's certificate, and that it doesn't expect TLS on a plain-text connection.

use super::{connect_error::ConnectError, reachability::Reachability, socket::prepare};
use crate::{
    certificate::ClientCertificate,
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

/// Connects to one address.
#[derive(Clone)]
pub struct Connector {
    address: Arc<str>,
    tls: Option<(Tls, ServerName<'static>)>,
    reachability: Arc<Reachability>,
    shown: Option<Arc<OnceLock<CertificateDer<'static>>>>,
}

impl Connector {
    /// `address`: `HOST:PORT`. With TLS, the peer's certificate must name HOST.
    pub fn new(
        address: &str,
        tls: Option<&Tls>,
        reachability: Arc<Reachability>,
    ) -> Result<Self, BadAddress> {
        let bad = |cause: String| BadAddress { address: address.to_owned(), cause };
        let (host, _port) = address.rsplit_once(':').ok_or_else(|| bad("the port is missing".into()))?;
        let secured = |tls: &Tls| {
            let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
            Ok((tls.clone(), name.map_err(|e| bad(e.to_string()))?))
        };
        Ok(Self { address: address.into(), tls: tls.map(secured).transpose()?, reachability, shown: None })
    }

    /// Also stores the certificate that the agent shows.
    #[must_use]
    pub fn noting(self, shown: Arc<OnceLock<CertificateDer<'static>>>) -> Self {
        Self { shown: Some(shown), ..self }
    }

    /// Gives up after `CONNECT_TIMEOUT`.
    pub async fn connect(self) -> io::Result<TokioIo<Connection>> {
        let until = Instant::now() + CONNECT_TIMEOUT;
        let connected = tokio::time::timeout_at(until, async {
            let socket = self.open().await?;
            prepare(&socket).map_err(|e| ConnectError::from_tcp(&e))?;
            self.handshake(socket).await
        });
        let connected = connected.await.unwrap_or(Err(ConnectError::TimedOut(CONNECT_TIMEOUT)));
        self.record_failure(connected)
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

    async fn open(&self) -> Result<TcpStream, ConnectError> {
        let found = tokio::net::lookup_host(&*self.address).await;
        let found = found.map_err(|e| ConnectError::Unresolved(e.to_string()))?;
        let mut failed = ConnectError::Unresolved("it has no address".into());
        for address in found {
            match TcpStream::connect(address).await {
                Ok(socket) => return Ok(socket),
                Err(error) => failed = ConnectError::from_tcp(&error),
            }
        }
        Err(failed)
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
        Ok(Connection { stream, unproven: Some(self.clone()) })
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
    let shown = tokio::time::timeout(CONNECT_TIMEOUT, async {
        let socket = connector.open().await?;
        connector.handshake(socket).await
    });
    let connection = shown.await.unwrap_or(Err(ConnectError::TimedOut(CONNECT_TIMEOUT)));
    let Stream::Tls(stream) = &connection?.stream else {
        return Err(NamesError::NoTls);
    };
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    Ok(chain.first().map(|der| ClientCertificate::of(der, false).names).unwrap_or_default())
}

/// Whether the agent at this address answers plain text with an alert of TLS.
pub async fn expects_tls(address: &str) -> bool {
    let asking = async {
        let mut socket = TcpStream::connect(address).await?;
        socket.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await?;
        socket.shutdown().await?;
        socket.read_u16().await
    };
    let answer = tokio::time::timeout(CONNECT_TIMEOUT, asking).await;
    matches!(answer, Ok(Ok(first)) if first.to_be_bytes() == TLS_ALERT)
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
    /// Set until the peer has sent data.
    unproven: Option<Connector>,
}

/// A writer may drop a refused connection before it reads the peer's reason. The reason is still in the socket's
/// buffer, so it is read here.
impl Drop for Connection {
    fn drop(&mut self) {
        let Some(connector) = self.unproven.take() else { return };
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
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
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
        if let Poll::Ready(outcome) = &polled
            && let Some(connector) = self.unproven.take()
        {
            connector.record_first_read(outcome.as_ref().map(|()| &buffer.filled()[before..]));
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
