//! Serves `GetStatus` with an answer that is made and encoded once for all clients that ask in the same state. In a large
//! cluster it has megabytes. All other methods of the service are served as usual.

use super::ClusterApi;
use futures::future::BoxFuture;
use holdfast_proto::{
    unary::{BytesCodec, EncodedMethod, decode_request},
    v1::cluster_service_server::ClusterServiceServer,
};
use std::{
    convert::Infallible,
    task::{Context, Poll},
};
use tonic::{
    body::Body,
    codegen::{Service, http},
    server::{Grpc, NamedService},
};

const PATH: &str = "/holdfast.v1.ClusterService/GetStatus";

#[derive(Clone)]
pub struct StatusServer {
    pub cluster: ClusterApi,
    pub others: ClusterServiceServer<ClusterApi>,
}

impl NamedService for StatusServer {
    const NAME: &'static str = <ClusterServiceServer<ClusterApi> as NamedService>::NAME;
}

impl Service<http::Request<Body>> for StatusServer {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        // Always ready, as all services that tonic generates.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if request.uri().path() != PATH {
            return self.others.call(request);
        }
        let cluster = self.cluster.clone();
        let method = EncodedMethod(Box::new(move |request| {
            let cluster = cluster.clone();
            Box::pin(async move { cluster.encoded_status(decode_request(request)?).await })
        }));
        Box::pin(async move { Ok(Grpc::new(BytesCodec).unary(method, request).await) })
    }
}
