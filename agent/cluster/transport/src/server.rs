//! One gRPC server for agents and clients, with limits on every connection.

use crate::{
    acceptor::Accepted,
    admission::Connections,
    gate::{Gate, GateLayer},
    offload::{Offload, OffloadLayer},
};
use futures::{Stream, StreamExt as _};
use holdfast_common::limits::{
    CONNECTION_WINDOW_BYTES, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, STREAM_WINDOW_BYTES,
    STREAMS_PER_CONNECTION,
};
use std::{future::Future, io, sync::Arc};
use tonic::{service::Routes, transport::Server};

/// Why a server ended before it was told to stop.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct ServeError(tonic::transport::Error);

/// Serves on the calling runtime until `stop` completes, except for the requests in `offload`.
pub async fn serve(
    incoming: impl Stream<Item = Accepted> + Send + 'static,
    routes: Routes,
    gate: Arc<dyn Gate>,
    connections: Arc<Connections>,
    offload: Option<Offload>,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(), ServeError> {
    let mut server = Server::builder()
        .layer(GateLayer { gate, connections })
        .layer(OffloadLayer(offload))
        .max_concurrent_streams(STREAMS_PER_CONNECTION)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT));
    let here = incoming.filter_map(|mut accepted| {
        // Fails only if the process has no file descriptor left. The client then connects again.
        std::future::ready(accepted.move_here().is_ok().then_some(accepted))
    });
    let incoming = Box::pin(here.map(Ok::<_, io::Error>));
    server.add_routes(routes).serve_with_incoming_shutdown(incoming, stop).await.map_err(ServeError)
}
