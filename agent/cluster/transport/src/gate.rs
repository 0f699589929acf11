//! Checks each gRPC request before a service gets it, and those of clients again for as long as they last.

use crate::{
    admission::Connections,
    origin::Origin,
    recheck::{Check, Rechecked},
    unread::CountedBody,
};
use futures::future::{BoxFuture, Either, FutureExt as _, TryFutureExt as _, ready};
use std::{
    sync::Arc,
    task::{Context, Poll},
};
use tonic::{Status, body::Body, codegen::http};
use tower::{Layer, Service};

type Request = http::Request<Body>;
type Response = http::Response<Body>;

/// Decides on requests. The decision must not block.
pub trait Gate: Send + Sync + 'static {
    /// Adds to the request's extensions what services need to know about the sender, or refuses it.
    fn admit(&self, origin: &Origin, request: &mut Request) -> Result<Requester, Status>;

    /// Decides again on the request of a client that is still under way.
    fn recheck(&self, origin: &Origin, path: &str, headers: &http::HeaderMap) -> Result<(), Status>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requester {
    /// Its streams aren't checked again, so that nothing delays them. They end when their connection is closed.
    Agent,
    Client,
}

/// Puts a [`Gate`] in front of all services.
#[derive(Clone)]
pub struct GateLayer {
    pub gate: Arc<dyn Gate>,
    pub connections: Arc<Connections>,
}

impl<S> Layer<S> for GateLayer {
    type Service = Gated<S>;

    fn layer(&self, inner: S) -> Gated<S> {
        Gated { inner, layer: self.clone() }
    }
}

#[derive(Clone)]
pub struct Gated<S> {
    inner: S,
    layer: GateLayer,
}

impl<S> Service<Request> for Gated<S>
where
    S: Service<Request, Response = Response, Error: Send + 'static, Future: Send + 'static>,
{
    type Response = Response;
    type Error = S::Error;
    type Future = Either<BoxFuture<'static, Result<Response, S::Error>>, S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request) -> Self::Future {
        let Some(origin) = request.extensions().get::<Origin>().cloned() else {
            let status = Status::internal("the connection of this request is unknown");
            return Either::Left(ready(Ok(status.into_http())).boxed());
        };
        let requester = match self.layer.gate.admit(&origin, &mut request) {
            Ok(requester) => requester,
            // A client whose requests are all refused doesn't keep its connection for them.
            Err(status) => return Either::Left(ready(Ok(status.into_http())).boxed()),
        };
        self.layer.connections.requested(origin.connection, requester == Requester::Agent);
        if requester == Requester::Agent {
            return Either::Right(self.inner.call(request));
        }
        let (gate, uri, headers) =
            (self.layer.gate.clone(), request.uri().clone(), request.headers().clone());
        let (connection, connections) = (origin.connection, self.layer.connections.clone());
        let check: Check = Arc::new(move || gate.recheck(&origin, uri.path(), &headers));
        // The service itself isn't interrupted, so a change that has begun gets its true answer.
        let answer = self.inner.call(request.map(|body| Rechecked::request(body, check.clone())));
        let answer = answer.map_ok(|response| response.map(|body| Rechecked::response(body, check)));
        Either::Left(
            answer.map_ok(move |response| CountedBody::wrap(response, connection, connections)).boxed(),
        )
    }
}
