//! A gRPC service that is created at its first request. Used for reflection, which is rarely needed, and whose creation
//! parses all descriptors and would delay every start of an agent.

use std::{
    convert::Infallible,
    sync::{Arc, LazyLock},
    task::{Context, Poll},
};
use tonic::{
    body::Body,
    codegen::{Service, http::Request},
    server::NamedService,
};

pub struct Lazy<S, F>(Arc<LazyLock<S, F>>);

impl<S, F: FnOnce() -> S> Lazy<S, F> {
    pub fn new(make: F) -> Self {
        Self(Arc::new(LazyLock::new(make)))
    }
}

impl<S, F> Clone for Lazy<S, F> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<S: NamedService, F> NamedService for Lazy<S, F> {
    const NAME: &'static str = S::NAME;
}

impl<S, F> Service<Request<Body>> for Lazy<S, F>
where
    S: Service<Request<Body>, Error = Infallible> + Clone,
    F: FnOnce() -> S,
{
    type Response = S::Response;
    type Error = Infallible;
    type Future = S::Future;

    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        // Always ready, as all services that tonic generates.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> S::Future {
        S::clone(&self.0).call(request)
    }
}
