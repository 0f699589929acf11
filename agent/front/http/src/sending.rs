//! Bounds the memory of answers that clients read slowly.
//!
//! A long answer is sent in pieces that share its bytes. A client that hasn't read it in time is disconnected. When too
//! many are being sent, the client that has been reading for longest is disconnected, so that slow clients keep no other
//! one from getting an answer.

use axum::{
    body::{Body, Bytes, HttpBody},
    response::Response,
};
use holdfast_common::limits::{HTTP_ANSWER_TIMEOUT, HTTP_ANSWERS_SENT};
use holdfast_transport::admission::Connections;
use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, ready},
};
use tokio_util::task::AbortOnDropHandle;

/// Shorter answers fit into the buffers of a connection.
const LONG: u64 = 64 * 1024;

/// The long answers that are being sent.
pub struct SendLimit {
    connections: Arc<Connections>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// By the order in which they began: the number of the connection.
    answers: BTreeMap<u64, u64>,
    begun: u64,
}

impl SendLimit {
    #[must_use]
    pub fn new(connections: Arc<Connections>) -> Arc<Self> {
        Arc::new(Self { connections, state: Mutex::default() })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Disconnects the client if it doesn't read a long answer in time. Streams of unknown length aren't limited.
    pub fn limit(self: &Arc<Self>, connection: u64, answer: Response) -> Response {
        if answer.body().size_hint().exact().is_none_or(|size| size < LONG) {
            return answer;
        }
        let mut state = self.state();
        if state.answers.len() >= HTTP_ANSWERS_SENT
            && let Some((_, longest)) = state.answers.pop_first()
        {
            self.connections.close(longest);
        }
        state.begun += 1;
        let number = state.begun;
        state.answers.insert(number, connection);
        drop(state);
        let connections = Arc::clone(&self.connections);
        let timeout = AbortOnDropHandle::new(tokio::spawn(async move {
            tokio::time::sleep(HTTP_ANSWER_TIMEOUT).await;
            connections.close(connection);
        }));
        let sending = Arc::clone(self);
        answer.map(|body| Body::new(Sent { body, rest: Bytes::new(), sending, number, _timeout: timeout }))
    }
}

/// The body of a long answer.
struct Sent {
    body: Body,
    /// What was taken from `body`, and isn't passed on yet.
    rest: Bytes,
    sending: Arc<SendLimit>,
    number: u64,
    _timeout: AbortOnDropHandle<()>,
}

impl HttpBody for Sent {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<Bytes>, axum::Error>>> {
        if self.rest.is_empty() {
            let frame = match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
                Some(Ok(frame)) => frame,
                end => return Poll::Ready(end),
            };
            match frame.into_data() {
                Ok(data) => self.rest = data,
                Err(frame) => return Poll::Ready(Some(Ok(frame))),
            }
        }
        let length = self.rest.len().min(LONG as usize);
        Poll::Ready(Some(Ok(http_body::Frame::data(self.rest.split_to(length)))))
    }

    fn size_hint(&self) -> http_body::SizeHint {
        let hint = self.body.size_hint().exact().unwrap_or_default();
        http_body::SizeHint::with_exact(hint + self.rest.len() as u64)
    }
}

impl Drop for Sent {
    fn drop(&mut self) {
        self.sending.state().answers.remove(&self.number);
    }
}
