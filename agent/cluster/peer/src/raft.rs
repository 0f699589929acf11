//! Sends a leader's frequent Raft messages to the other voters, over one stream each. A number matches each answer to
//! its request.
//!
//! A call for each message would cost several times as much, and there are four a second to each voter. Messages that
//! are rare or long are sent with `peer::raft`.

use crate::{
    calls::{PeerError, client},
    raft_message::{RaftMessage, raft_to_wire},
    refused::Refused,
};
use cluster_core::{
    ids::{ClusterId, NodeId},
    time::span_of,
};
use futures::{Stream, StreamExt as _, future::BoxFuture, stream::BoxStream};
use holdfast_common::limits::CONNECT_TIMEOUT;
use holdfast_proto::{internal as pb, internal::raft_stream_response::Answer as Wire};
use holdfast_transport::client::{ChannelId, Peers};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

/// Capacity of a stream's request queue. Further requests fail, and Raft sends them again.
const OUTBOX: usize = 16;
/// Requests of one stream that are handled concurrently. Further ones wait.
const CONCURRENT_REQUESTS: usize = 32;
/// Maximum number of streams. At the limit all are closed, and opened again when they are used.
const STREAMS_MAX: usize = 16;
const TIMEOUTS: Timeouts = Timeouts { silent: Duration::from_secs(2), idle: Duration::from_secs(10) };

#[derive(Clone, Copy)]
struct Timeouts {
    /// A stream is replaced after this time without an answer.
    silent: Duration,
    /// A stream is closed after this time without a request, as another node leads now.
    idle: Duration,
}

type Answer = Result<Vec<u8>, PeerError>;

struct PendingRequest {
    question: RaftMessage,
    answer: oneshot::Sender<Answer>,
}

struct RaftStream {
    address: String,
    questions: mpsc::Sender<PendingRequest>,
    _task: AbortOnDropHandle<()>,
}

type Questions = ReceiverStream<pb::RaftStreamRequest>;
type Answers = BoxStream<'static, Result<pb::RaftStreamResponse, Status>>;

/// Opens streams. The tests connect both ends in memory.
trait StreamOpener: Send + Sync + 'static {
    fn open<'a>(
        &'a self,
        address: &'a str,
        questions: Questions,
    ) -> BoxFuture<'a, Option<(Answers, ChannelId)>>;
    /// Whether the stream's channel is still the current one.
    fn is_current(&self, address: &str, channel_id: ChannelId) -> bool;
    /// Drops the stream's channel, as it delivers nothing. The next stream gets a new one.
    fn forget_channel(&self, address: &str, channel_id: ChannelId);
}

impl StreamOpener for Peers {
    fn open<'a>(
        &'a self,
        address: &'a str,
        questions: Questions,
    ) -> BoxFuture<'a, Option<(Answers, ChannelId)>> {
        Box::pin(async move {
            let (channel, channel_id) = self.channel_with_id(address).ok()?;
            let mut client = client(channel);
            // The same limit as for connecting, so that a slow connection attempt isn't started again.
            let Ok(opened) = tokio::time::timeout(CONNECT_TIMEOUT, client.raft_stream(questions)).await
            else {
                self.forget_channel(address, channel_id);
                return None;
            };
            Some((opened.ok()?.into_inner().boxed(), channel_id))
        })
    }

    fn is_current(&self, address: &str, channel_id: ChannelId) -> bool {
        self.current_id(address) == Some(channel_id)
    }

    fn forget_channel(&self, address: &str, channel_id: ChannelId) {
        self.forget_if_current(address, channel_id);
    }
}

/// The streams to the other voters, one each. Streams to former voters may remain for a while.
pub struct RaftStreams {
    opener: Arc<dyn StreamOpener>,
    timeouts: Timeouts,
    streams: Mutex<BTreeMap<NodeId, RaftStream>>,
}

impl RaftStreams {
    #[must_use]
    pub fn new(peers: Arc<Peers>) -> Self {
        Self::over(peers, TIMEOUTS)
    }

    fn over(opener: Arc<dyn StreamOpener>, timeouts: Timeouts) -> Self {
        Self { opener, timeouts, streams: Mutex::default() }
    }

    /// Sends a message and returns the answer. `timeout` includes the time for connecting.
    pub async fn ask(&self, address: &str, question: RaftMessage, timeout: Duration) -> Answer {
        let (answer, answered) = oneshot::channel();
        let sent = self.stream(question.to, address).try_send(PendingRequest { question, answer });
        sent.map_err(|_| PeerError::Unreachable("too many requests are queued".into()))?;
        match tokio::time::timeout(timeout, answered).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) => Err(PeerError::Unreachable("the stream ended, or couldn't be opened".into())),
            Err(_) => Err(PeerError::Unreachable(format!("timed out after {}", span_of(timeout)).into())),
        }
    }

    fn stream(&self, to: NodeId, address: &str) -> mpsc::Sender<PendingRequest> {
        let mut streams = self.streams.lock().expect("no thread panics while it holds this lock");
        if streams.get(&to).is_none_or(|stream| stream.address != address) {
            if streams.len() >= STREAMS_MAX {
                streams.clear();
            }
            let (questions, asked) = mpsc::channel(OUTBOX);
            let task =
                tokio::spawn(run_streams(self.opener.clone(), self.timeouts, address.to_owned(), asked));
            let stream =
                RaftStream { address: address.to_owned(), questions, _task: AbortOnDropHandle::new(task) };
            streams.insert(to, stream);
        }
        streams[&to].questions.clone()
    }
}

/// Opens a stream whenever there is a request. Requests that are queued while it can't be opened fail.
async fn run_streams(
    opener: Arc<dyn StreamOpener>,
    timeouts: Timeouts,
    address: String,
    mut asked: mpsc::Receiver<PendingRequest>,
) {
    let mut next = asked.recv().await;
    while let Some(first) = next {
        next = match run_stream(&*opener, timeouts, &address, first, &mut asked).await {
            Some(left) => Some(left),
            None => {
                while asked.try_recv().is_ok() {}
                asked.recv().await
            }
        };
    }
}

/// Opens a stream for the request `first` and runs it until it ends. Returns a request that needs a new stream.
async fn run_stream(
    opener: &dyn StreamOpener,
    timeouts: Timeouts,
    address: &str,
    first: PendingRequest,
    asked: &mut mpsc::Receiver<PendingRequest>,
) -> Option<PendingRequest> {
    let (into, questions) = mpsc::channel(OUTBOX);
    let mut waiting = BTreeMap::from([(1, first.answer)]);
    into.try_send(question_to_wire(1, first.question)).ok()?;
    let (mut answers, channel_id) = opener.open(address, ReceiverStream::new(questions)).await?;
    let (mut number, mut asked_at) = (1, Instant::now());
    let mut unanswered_since = Some(asked_at);
    loop {
        tokio::select! {
            next = asked.recv() => {
                let next = next?;
                // The caller no longer waits for the answer.
                if next.answer.is_closed() {
                    continue;
                }
                asked_at = Instant::now();
                let silent = asked_at - *unanswered_since.get_or_insert(asked_at);
                if silent > timeouts.silent {
                    opener.forget_channel(address, channel_id);
                }
                if !opener.is_current(address, channel_id) {
                    return Some(next);
                }
                // Forget requests that have timed out. Raft sends them again.
                waiting.retain(|_, answer| !answer.is_closed());
                number += 1;
                let PendingRequest { mut question, answer } = next;
                (question.cluster, question.from, question.to) = (ClusterId(0), NodeId(0), NodeId(0));
                // If the queue is full, this request fails.
                if into.try_send(question_to_wire(number, question)).is_ok() {
                    waiting.insert(number, answer);
                }
            }
            message = answers.next() => {
                let message = message?.ok()?;
                unanswered_since = None;
                if let Some(answer) = waiting.remove(&message.number) {
                    let _timed_out = answer.send(answer_from_wire(message));
                }
            }
            () = tokio::time::sleep_until(asked_at + timeouts.idle) => return None,
        }
    }
}

/// Answers the requests of a stream that another voter opened. Ends at the first invalid message.
pub(super) fn answers<F>(
    questions: impl Stream<Item = Result<pb::RaftStreamRequest, Status>> + Send,
    answer: impl Fn(RaftMessage) -> F + Send + Clone,
) -> impl Stream<Item = Result<pb::RaftStreamResponse, Status>> + Send
where
    F: Future<Output = Result<Vec<u8>, Refused>> + Send,
{
    let header = (ClusterId(0), NodeId(0), NodeId(0));
    let complete = questions.scan(header, |header, message| {
        let read = message.ok().and_then(|message| question_from_wire(message, header));
        std::future::ready(read)
    });
    let answered = complete.map(move |(number, question)| {
        let answered = answer(question);
        async move { Ok(answer_to_wire(number, answered.await)) }
    });
    answered.buffer_unordered(CONCURRENT_REQUESTS)
}

fn question_to_wire(number: u64, question: RaftMessage) -> pb::RaftStreamRequest {
    pb::RaftStreamRequest { number, request: Some(raft_to_wire(question)) }
}

/// Converts a request. Cluster, sender and recipient are sent only in the first request of a stream, and are kept in
/// `header`.
fn question_from_wire(
    message: pb::RaftStreamRequest,
    header: &mut (ClusterId, NodeId, NodeId),
) -> Option<(u64, RaftMessage)> {
    let request = message.request?;
    if request.cluster_id != 0 {
        *header = (ClusterId(request.cluster_id), NodeId(request.from), NodeId(request.to));
    }
    let (cluster, from, to) = *header;
    Some((message.number, RaftMessage { cluster, from, to, kind: request.kind, payload: request.payload }))
}

fn answer_to_wire(number: u64, answer: Result<Vec<u8>, Refused>) -> pb::RaftStreamResponse {
    let answer = match answer {
        Ok(payload) => Wire::Payload(payload),
        Err(Refused::Unavailable(why) | Refused::Busy(why)) => Wire::Unavailable(why.into()),
        Err(refused @ (Refused::No(_) | Refused::Taken(_))) => Wire::Refused(refused.to_string()),
    };
    pb::RaftStreamResponse { number, answer: Some(answer) }
}

fn answer_from_wire(message: pb::RaftStreamResponse) -> Answer {
    match message.answer {
        Some(Wire::Payload(payload)) => Ok(payload),
        Some(Wire::Unavailable(why)) => Err(PeerError::Unreachable(why.into())),
        Some(Wire::Refused(why)) => Err(PeerError::Refused(why.into())),
        None => Err(PeerError::Refused("its answer is empty".into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU64, Ordering};

    const SOON: Duration = Duration::from_secs(5);

    /// Connects both ends in memory. `kind` selects the answer, which takes 1 ms for each byte of payload.
    #[derive(Default)]
    struct Loopback {
        opened: AtomicU64,
        connection: AtomicU64,
        refuses: bool,
    }

    impl StreamOpener for Loopback {
        fn open<'a>(
            &'a self,
            _: &'a str,
            questions: Questions,
        ) -> BoxFuture<'a, Option<(Answers, ChannelId)>> {
            self.opened.fetch_add(1, Ordering::Relaxed);
            let answers = answers(questions.map(Ok), |question: RaftMessage| async move {
                tokio::time::sleep(Duration::from_millis(question.payload.len() as u64)).await;
                match question.kind {
                    1 => Ok([question.from.0, question.to.0].map(u64::to_le_bytes).concat()),
                    2 => Err(Refused::Unavailable("not yet".into())),
                    3 => std::future::pending().await,
                    _ => Err(Refused::No("never".into())),
                }
            });
            let opened = (answers.boxed(), ChannelId(self.connection.load(Ordering::Relaxed)));
            Box::pin(std::future::ready((!self.refuses).then_some(opened)))
        }

        fn is_current(&self, _: &str, channel_id: ChannelId) -> bool {
            channel_id == ChannelId(self.connection.load(Ordering::Relaxed))
        }

        fn forget_channel(&self, _: &str, _: ChannelId) {
            self.connection.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn question(kind: u32, payload_bytes: usize) -> RaftMessage {
        let (cluster, from, to) = (ClusterId(7), NodeId(1), NodeId(2));
        RaftMessage { cluster, from, to, kind, payload: vec![0; payload_bytes] }
    }

    #[tokio::test]
    async fn answers_are_matched_to_their_requests() {
        let opener = Arc::new(Loopback::default());
        let streams = RaftStreams::over(opener.clone(), TIMEOUTS);
        let sender_and_recipient = [1_u64, 2].map(u64::to_le_bytes).concat();
        let pending = streams.ask("h2:7400", question(3, 0), SOON);
        let asked = [(1, 40), (2, 20), (9, 10), (1, 0)]
            .map(|(kind, bytes)| streams.ask("h2:7400", question(kind, bytes), SOON));
        let answered = tokio::select! {
            biased;
            never = pending => panic!("{never:?}"),
            answered = futures::future::join_all(asked) => answered,
        };
        assert_eq!(
            answered[0],
            Ok(sender_and_recipient.clone()),
            "later requests keep the sender and recipient of the first"
        );
        assert_eq!(answered[1], Err(PeerError::Unreachable("not yet".into())));
        assert_eq!(answered[2], Err(PeerError::Refused("never".into())));
        assert_eq!(answered[3], Ok(sender_and_recipient));
        assert_eq!(opener.opened.load(Ordering::Relaxed), 1);
        opener.connection.store(1, Ordering::Relaxed);
        assert!(streams.ask("h2:7400", question(1, 0), SOON).await.is_ok(), "over the new connection");
        assert_eq!(opener.opened.load(Ordering::Relaxed), 2);
    }

    fn streams(opener: &Arc<Loopback>) -> RaftStreams {
        let timeouts = Timeouts { silent: Duration::from_millis(200), idle: Duration::from_millis(200) };
        RaftStreams::over(opener.clone(), timeouts)
    }

    #[tokio::test]
    async fn unresponsive_stream_is_replaced() {
        let opener = Arc::new(Loopback::default());
        let streams = streams(&opener);
        let (began, brief) = (Instant::now(), Duration::from_millis(20));
        while opener.opened.load(Ordering::Relaxed) < 2 {
            let silent = streams.ask("h2:7400", question(3, 0), brief).await;
            assert!(matches!(silent, Err(PeerError::Unreachable(_))));
        }
        assert!(began.elapsed() >= streams.timeouts.silent);
        assert!(streams.ask("h2:7400", question(1, 0), SOON).await.is_ok());
    }

    #[tokio::test]
    async fn failed_open_fails_the_request_and_idle_stream_is_closed() {
        let refuses = streams(&Arc::new(Loopback { refuses: true, ..Loopback::default() }));
        let began = Instant::now();
        let asked = refuses.ask("h2:7400", question(1, 0), SOON).await;
        assert!(matches!(asked, Err(PeerError::Unreachable(_))));
        assert!(began.elapsed() < SOON);
        let opener = Arc::new(Loopback::default());
        let streams = streams(&opener);
        assert!(streams.ask("h2:7400", question(1, 0), SOON).await.is_ok());
        assert_eq!(opener.opened.load(Ordering::Relaxed), 1);
        // After a stall of the machine, a request may come just when the idle stream closes, and fail.
        for _ in 0..10 {
            tokio::time::sleep(streams.timeouts.idle * 2).await;
            let answered = streams.ask("h2:7400", question(1, 0), SOON).await.is_ok();
            if answered && opener.opened.load(Ordering::Relaxed) > 1 {
                return;
            }
        }
        panic!("the idle stream stays open");
    }
}
