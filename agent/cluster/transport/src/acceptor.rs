//! Accepts connections: admits them, makes the TLS handshake, and finds out where they come from, and whether they are
//! for agents or for clients.
//!
//! Handshakes run beside each other, so that a slow client delays no other one.

use crate::{
    admission::{Accept, Admitted, Connections},
    first_request::{self, Methods},
    local_user,
    origin::{Origin, Proof},
    socket,
    tls::{HTTP2, Tls},
};
use futures::{Stream, StreamExt as _, stream};
use holdfast_common::limits::FIRST_REQUEST_TIMEOUT;
use std::{
    io::{self, IoSlice},
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpListener, TcpStream, UnixListener, UnixStream},
    sync::mpsc,
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::bytes::Bytes;
use tonic::transport::server::Connected;

/// The first byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;

/// What a TCP port expects of its clients.
#[derive(Clone)]
pub enum Security {
    PlainText,
    Tls(Tls),
    /// The first byte tells which of the two a client speaks.
    Either(Tls),
}

/// An accepted connection.
pub struct Accepted {
    stream: Box<dyn Transport>,
    /// What was read of the first request, and isn't passed on yet.
    read: Bytes,
    origin: Origin,
}

/// TCP with or without TLS, or a Unix socket.
trait Transport: AsyncRead + AsyncWrite + Send + Unpin {
    /// See [`Accepted::move_here`].
    fn move_here(&mut self) -> io::Result<()>;
}

impl Transport for Admitted<TcpStream> {
    fn move_here(&mut self) -> io::Result<()> {
        Admitted::move_here(self)
    }
}

impl Transport for TlsStream<Admitted<TcpStream>> {
    fn move_here(&mut self) -> io::Result<()> {
        self.get_mut().0.move_here()
    }
}

impl Transport for Admitted<UnixStream> {
    /// Sockets for local users stay where they are accepted.
    fn move_here(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The connections to a TCP port. `protocol` is offered to clients that speak TLS.
pub fn tcp(
    listener: TcpListener,
    connections: Arc<Connections>,
    security: Security,
    protocol: &'static [u8],
) -> impl Stream<Item = Accepted> + Send {
    let handshakes = connections.most();
    admitted(listener, connections.clone())
        .map(move |admitted| {
            let (security, connections) = (security.clone(), connections.clone());
            async move {
                let shaken = establish(admitted, &security, protocol, &connections);
                // Clients that are refused here get a TLS alert, and log it themselves.
                tokio::time::timeout(FIRST_REQUEST_TIMEOUT, shaken).await.ok()?.ok()
            }
        })
        .buffer_unordered(handshakes)
        .filter_map(std::future::ready)
}

/// The connections to a Unix socket.
pub fn unix(listener: UnixListener, connections: Arc<Connections>) -> impl Stream<Item = Accepted> + Send {
    admitted(listener, connections).map(|admitted| {
        let proof = Proof::User(local_user::of_unix(&admitted.socket));
        let origin = Origin { connection: admitted.number, address: None, proof };
        Accepted { stream: Box::new(admitted), read: Bytes::new(), origin }
    })
}

/// The connections to a gRPC port, by what they are for.
pub struct Sorted<Sorting> {
    /// Accepts the connections. Must run for as long as they are served.
    pub sorting: Sorting,
    /// Those whose first request is one of the methods between agents.
    pub agents: ReceiverStream<Accepted>,
    pub clients: ReceiverStream<Accepted>,
}

/// Sorts the connections to a gRPC port by their first request. `between_agents`: the methods by which other agents are
/// recognised.
pub fn sorted(
    listener: TcpListener,
    connections: Arc<Connections>,
    security: Security,
    between_agents: Methods,
) -> Sorted<impl Future<Output = ()> + Send> {
    // No server that is busy holds up the other one: there is room for every connection.
    let ((to_agents, agents), (to_clients, clients)) =
        (mpsc::channel(connections.most()), mpsc::channel(connections.most()));
    let sorting = async move {
        let (handshakes, methods) = (connections.most(), Arc::new(between_agents));
        let accepted = admitted(listener, connections.clone()).map(move |admitted| {
            let (security, connections, methods) = (security.clone(), connections.clone(), methods.clone());
            async move {
                let sorted = sort(admitted, &security, &connections, &methods);
                tokio::time::timeout(FIRST_REQUEST_TIMEOUT, sorted).await.ok()?.ok()
            }
        });
        let mut sorted = pin!(accepted.buffer_unordered(handshakes).filter_map(std::future::ready));
        while let Some((is_agent, accepted)) = sorted.next().await {
            let server = if is_agent { &to_agents } else { &to_clients };
            let _stopping = server.send(accepted).await;
        }
    };
    Sorted { sorting, agents: ReceiverStream::new(agents), clients: ReceiverStream::new(clients) }
}

async fn sort(
    admitted: Admitted<TcpStream>,
    security: &Security,
    connections: &Connections,
    between_agents: &Methods,
) -> io::Result<(bool, Accepted)> {
    let mut accepted = establish(admitted, security, HTTP2, connections).await?;
    let (asks_as_agent, read) = first_request::read(&mut accepted.stream, between_agents).await?;
    accepted.read = read.into();
    // A member of a cluster with TLS has a certificate.
    let is_agent = asks_as_agent && !matches!(accepted.origin.proof, Proof::Anonymous);
    Ok((is_agent, accepted))
}

fn admitted<L: Accept + Send>(
    listener: L,
    connections: Arc<Connections>,
) -> impl Stream<Item = Admitted<L::Socket>> + Send {
    stream::unfold((listener, connections), |(listener, connections)| async {
        let admitted = connections.accept(&listener).await;
        Some((admitted, (listener, connections)))
    })
}

async fn establish(
    admitted: Admitted<TcpStream>,
    security: &Security,
    protocol: &[u8],
    connections: &Connections,
) -> io::Result<Accepted> {
    if let Err(error) = socket::prepare(&admitted.socket) {
        // The connection is already closed, or works without the options, but less well.
        tracing::debug!(%error, "can't set the options of an accepted socket");
    }
    let (connection, address) = (admitted.number, admitted.remote);
    let tls = match security {
        Security::PlainText => None,
        Security::Tls(tls) => Some(tls),
        Security::Either(tls) => {
            let mut first = [0];
            let length = admitted.socket.peek(&mut first).await?;
            (length == 1 && first[0] == TLS_HANDSHAKE).then_some(tls)
        }
    };
    let Some(tls) = tls else {
        let proof = local_user::of_tcp(&admitted.socket).map_or(Proof::PlainText, Proof::User);
        let origin = Origin { connection, address, proof };
        return Ok(Accepted { stream: Box::new(admitted), read: Bytes::new(), origin });
    };
    // The trusted authorities may change during the handshake.
    let tls = tls.snapshot();
    let stream = TlsAcceptor::from(tls.server(protocol)).accept(admitted).await?;
    let certificate =
        stream.get_ref().1.peer_certificates().and_then(|chain| tls.read_client(chain)).map(Arc::new);
    let proof = match certificate {
        Some(certificate) => {
            connections.identified(connection, certificate.clone());
            Proof::Certificate(certificate)
        }
        None => Proof::Anonymous,
    };
    let origin = Origin { connection, address, proof };
    Ok(Accepted { stream: Box::new(stream), read: Bytes::new(), origin })
}

impl Accepted {
    #[must_use]
    pub const fn origin(&self) -> &Origin {
        &self.origin
    }

    /// Has the calling runtime serve this connection, in place of the one that accepted it.
    pub fn move_here(&mut self) -> io::Result<()> {
        self.stream.move_here()
    }
}

impl Connected for Accepted {
    type ConnectInfo = Origin;

    fn connect_info(&self) -> Origin {
        self.origin.clone()
    }
}

impl AsyncRead for Accepted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.read.is_empty() {
            let length = self.read.len().min(buf.remaining());
            buf.put_slice(&self.read.split_to(length));
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Accepted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
