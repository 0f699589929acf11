//! Ends the messages of a request or of its response once the client has lost its right.

use http_body::{Body as _, Frame};
use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::time::{Instant, Sleep, sleep};
use tokio_util::bytes::Bytes;
use tonic::{Status, body::Body, codegen::http::HeaderMap};

/// How long a stream may go on after its right has ended.
pub const RECHECK_EVERY: Duration = Duration::from_secs(1);

/// Fails once the client may not send this request any more.
pub type Check = Arc<dyn Fn() -> Result<(), Status> + Send + Sync>;

pub struct Rechecked {
    inner: Body,
    check: Check,
    due: Pin<Box<Sleep>>,
    /// Makes the last item from the refusal.
    end: fn(Status) -> Result<Frame<Bytes>, Status>,
    has_ended: bool,
}

impl Rechecked {
    /// The service gets the refusal in place of the next message.
    pub fn request(inner: Body, check: Check) -> Body {
        Self::wrap(inner, check, Err)
    }

    /// The client gets the refusal as the status of its call.
    pub fn response(inner: Body, check: Check) -> Body {
        Self::wrap(inner, check, |status| {
            let mut trailers = HeaderMap::new();
            status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))
        })
    }

    fn wrap(inner: Body, check: Check, end: fn(Status) -> Result<Frame<Bytes>, Status>) -> Body {
        if inner.is_end_stream() {
            return inner;
        }
        Body::new(Self { inner, check, due: Box::pin(sleep(RECHECK_EVERY)), end, has_ended: false })
    }
}

impl http_body::Body for Rechecked {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        while self.due.as_mut().poll(cx).is_ready() {
            if let Err(status) = (self.check)() {
                (self.inner, self.has_ended) = (Body::empty(), true);
                return Poll::Ready(Some((self.end)(status)));
            }
            self.due.as_mut().reset(Instant::now() + RECHECK_EVERY);
        }
        Pin::new(&mut self.inner).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }
}
