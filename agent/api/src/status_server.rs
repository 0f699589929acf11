//! Serves `GetStatus` with an answer that is made and encoded once for all clients that ask in the same state. In a large
//! cluster it has megabytes. All other methods of the service are served as usual.

use crate::cluster::Cluster;
use futures::future::BoxFuture;
use holdfast_proto::v1::{self, cluster_service_server::ClusterServiceServer};
use prost::{
    Message as _,
    bytes::{BufMut as _, Bytes},
};
use std::{
    convert::Infallible,
    task::{Context, Poll},
};
use tonic::{
    Request, Response, Status,
    body::Body,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    codegen::{Service, http},
    server::{Grpc, NamedService, UnaryService},
};

const PATH: &str = "/holdfast.v1.ClusterService/GetStatus";

#[derive(Clone)]
pub struct StatusServer {
    pub cluster: Cluster,
    pub others: ClusterServiceServer<Cluster>,
}

impl NamedService for StatusServer {
    const NAME: &'static str = <ClusterServiceServer<Cluster> as NamedService>::NAME;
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
        let method = GetStatus(self.cluster.clone());
        Box::pin(async move { Ok(Grpc::new(EncodedCodec).unary(method, request).await) })
    }
}

struct GetStatus(Cluster);

impl UnaryService<v1::GetStatusRequest> for GetStatus {
    type Response = Bytes;
    type Future = BoxFuture<'static, Result<Response<Bytes>, Status>>;

    fn call(&mut self, request: Request<v1::GetStatusRequest>) -> Self::Future {
        let cluster = self.0.clone();
        Box::pin(async move { cluster.encoded_status(request).await })
    }
}

/// Sends messages that are encoded already.
struct EncodedCodec;

impl Codec for EncodedCodec {
    type Encode = Bytes;
    type Decode = v1::GetStatusRequest;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for EncodedCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(message);
        Ok(())
    }
}

impl Decoder for EncodedCodec {
    type Item = v1::GetStatusRequest;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Self::Item>, Status> {
        v1::GetStatusRequest::decode(buffer).map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}
