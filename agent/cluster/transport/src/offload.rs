//! Has another runtime handle some of the requests that a server gets, so that they don't delay the others.

use std::{
    pin::Pin,
    task::{Context, Poll},
};
use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Status, body::Body, codegen::http};
use tower::{Layer, Service};

type Request = http::Request<Body>;
type Response = http::Response<Body>;

/// Where the requests of one server are handled.
#[derive(Clone, Debug)]
pub struct Offload {
    /// The paths of the methods that the server's own runtime handles.
    pub own: &'static [&'static str],
    /// Handles all others.
    pub others: Handle,
}

#[derive(Clone)]
pub struct OffloadLayer(pub Option<Offload>);

impl<S> Layer<S> for OffloadLayer {
    type Service = Offloading<S>;

    fn layer(&self, inner: S) -> Offloading<S> {
        Offloading { inner, offload: self.0.clone() }
    }
}

#[derive(Clone)]
pub struct Offloading<S> {
    inner: S,
    offload: Option<Offload>,
}

impl<S> Service<Request> for Offloading<S>
where
    S: Service<Request, Response = Response, Error: Send + 'static, Future: Send + 'static>,
{
    type Response = Response;
    type Error = S::Error;
    type Future = Answer<S::Future, S::Error>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request) -> Self::Future {
        let offload = self.offload.as_ref().filter(|offload| !offload.own.contains(&request.uri().path()));
        let answer = self.inner.call(request);
        match offload {
            None => Answer::Here(Box::pin(answer)),
            Some(offload) => Answer::There(AbortOnDropHandle::new(offload.others.spawn(answer))),
        }
    }
}

/// The answer to a request, wherever it is made.
pub enum Answer<F, E> {
    Here(Pin<Box<F>>),
    /// The request is dropped with this, as when the client has gone.
    There(AbortOnDropHandle<Result<Response, E>>),
}

impl<F: Future<Output = Result<Response, E>>, E> Future for Answer<F, E> {
    type Output = Result<Response, E>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match self.get_mut() {
            Self::Here(answer) => answer.as_mut().poll(cx),
            Self::There(task) => Pin::new(task).poll(cx).map(|ended| {
                let stopping = |_| Ok(Status::unavailable("this agent is stopping").into_http());
                ended.unwrap_or_else(stopping)
            }),
        }
    }
}
