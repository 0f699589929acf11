//! The agent's ports, and the gRPC server on them.

use crate::error::AgentError;
use futures::{StreamExt as _, stream::BoxStream};
use holdfast_access::{gate::AccessGate, local_socket, sweep};
use holdfast_common::{limits::GRPC_DESCRIPTORS_SHARE, listening};
use holdfast_node::{LocalNode, threads::Runtimes};
use holdfast_peer::server::{FOLLOW_METHOD, URGENT_METHODS};
use holdfast_transport::{
    acceptor::{self, Accepted, Security, Sorted},
    admission::Connections,
    first_request::Methods,
    offload::Offload,
    tls::Tls,
};
use std::{io, net::SocketAddr, sync::Arc};
use tokio::{net::TcpListener, runtime::Handle, sync::watch, task::JoinSet};
use tonic::service::Routes;

/// The most connections to the socket for local users.
const LOCAL_CONNECTIONS: usize = 256;
/// Opens a port whose connections `runtime` accepts.
pub async fn bind(
    key: &'static str,
    address: SocketAddr,
    runtime: &Handle,
) -> Result<TcpListener, AgentError> {
    let listener = runtime.spawn(async move { TcpListener::from_std(listening::tcp(address)?) });
    let listener = listener.await.map_err(io::Error::other).flatten();
    listener.map_err(|cause| AgentError::Listen { key, address: address.to_string(), cause })
}

/// The gRPC services, what decides on their requests, and where they run.
pub struct GrpcServer {
    pub routes: Routes,
    pub gate: Arc<AccessGate>,
    pub stop: watch::Receiver<bool>,
    pub runtimes: Runtimes,
}

/// Serves agents and clients on one port. Agents are served by the calling runtime, which also handles the requests that
/// must be answered in time, and clients by another one.
pub fn grpc(
    tasks: &mut JoinSet<()>,
    listener: TcpListener,
    tls: Option<&Tls>,
    api: &GrpcServer,
    local: &LocalNode,
) {
    let connections = local.connections("listen.grpc", GRPC_DESCRIPTORS_SHARE);
    if tls.is_some() {
        tasks.spawn_on(sweep::run(api.gate.clone(), connections.clone()), &api.runtimes.requests);
    }
    let security = tls.map_or(Security::PlainText, |tls| Security::Tls(tls.clone()));
    let (sorted, accepting) = (connections.clone(), api.runtimes.connections.clone());
    let Sorted { sorting, agents, clients } = acceptor::sorted(
        listener,
        sorted,
        security,
        Methods::new(&[URGENT_METHODS, &[FOLLOW_METHOD]].concat()),
    );
    tasks.spawn_on(sorting, &accepting);
    let offload = Offload { own: URGENT_METHODS, others: api.runtimes.requests.clone() };
    tasks.spawn(serve(agents.boxed(), api, connections.clone(), Some(offload)));
    tasks.spawn_on(serve(clients.boxed(), api, connections, None), &api.runtimes.requests);
}

/// Serves the users of this host, who need no certificate here. Without the socket, they use the port.
pub fn local(tasks: &mut JoinSet<()>, port: u16, api: &GrpcServer) {
    let _served_there = api.runtimes.requests.enter();
    let path = local_socket::path(port);
    let listener = match local_socket::listen(&path) {
        Ok(listener) => listener,
        Err(error) => {
            return tracing::debug!(path = %path.display(), %error, "there is no socket for local users");
        }
    };
    let connections = Connections::new("the local socket", LOCAL_CONNECTIONS, Box::new(|_| false));
    let incoming = acceptor::unix(listener, connections.clone());
    tasks.spawn(serve(incoming.boxed(), api, connections, None));
    let mut stop = api.stop.clone();
    tasks.spawn(async move {
        let _stopping = stop.changed().await;
        let _gone = std::fs::remove_file(path);
    });
}

/// The connections are boxed, so that the server's code exists once.
fn serve(
    incoming: BoxStream<'static, Accepted>,
    api: &GrpcServer,
    connections: Arc<Connections>,
    offload: Option<Offload>,
) -> impl Future<Output = ()> + Send + use<> {
    let mut stop = api.stop.clone();
    let stopped = async move {
        let _stopping = stop.changed().await;
    };
    let (routes, gate) = (api.routes.clone(), api.gate.clone());
    async move {
        let serving =
            holdfast_transport::server::serve(incoming, routes, gate, connections, offload, stopped);
        if let Err(error) = serving.await {
            tracing::error!(%error, "a gRPC server ended");
        }
    }
}
