//! Bidirectional gossip streams between neighbours. The agent that opens a stream sends in the request, the other one
//! in the response.
//!
//! One task per stream reads its messages and passes them to the [`GossipListener`], as well as the stream's start
//! and end. Messages to send go directly into the stream's outbox. They are dropped if it is full, as a late heartbeat
//! is useless.
//!
//! The caller decides which peers to connect to, and which of two streams to a peer to use.

use crate::{
    calls::{client, introduction_from_wire, introduction_to_wire},
    convert::{Beat, beat_from_wire, beat_to_wire},
    findings::{SentReport, report_from_wire, report_to_wire},
    refused::Refused,
    sender::NodeProof,
    sources::Source,
};
use cluster_core::ids::{ClusterId, NodeId};
use futures::{Stream, StreamExt as _, future::BoxFuture};
use holdfast_common::limits::CONNECT_TIMEOUT;
use holdfast_guard::keeper::secret::Introduction;
use holdfast_proto::internal as pb;
use holdfast_transport::client::Peers;
use std::{
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Status, Streaming};

/// Capacity of a stream's outbox. Further messages are dropped.
const OUTBOX: usize = 16;
/// Shortest and longest delay between attempts to open a stream.
const REDIAL: Duration = Duration::from_millis(200);
const REDIAL_MAX: Duration = Duration::from_secs(1);
/// Time limit for opening a stream: normally, and after an attempt that timed out. The second one is longer, as the
/// agents may only be busy.
const OPEN_TIMEOUT: Duration = Duration::from_millis(1_000);
const OPEN_TIMEOUT_MAX: Duration = Duration::from_millis(2_000);
/// Time limit for the first heartbeat on an accepted stream.
const FIRST_HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(2);

/// A message on a gossip stream.
#[derive(Clone, Debug, PartialEq)]
pub enum GossipMessage {
    Beat(Box<Beat>),
    /// A report to a voter that is a neighbour. The same report is also sent by a call.
    Report(SentReport),
    KeyRequest(KeyRequest),
    Key(NodeId, Introduction),
}

/// A request for the key of `to`'s keeper. On an open stream, it needs no connection of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyRequest {
    pub cluster: ClusterId,
    pub from: NodeId,
    pub to: NodeId,
}

impl GossipMessage {
    const fn from(&self) -> NodeId {
        match self {
            Self::Beat(beat) => beat.heartbeat.from,
            Self::Report(sent) => sent.report.observer,
            Self::KeyRequest(KeyRequest { from, .. }) | Self::Key(from, _) => *from,
        }
    }
}

/// Identifies a stream of this process. Ids aren't reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId(u64);

impl StreamId {
    fn next() -> Self {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        Self(COUNT.fetch_add(1, Ordering::Relaxed))
    }
}

/// A stream with `peer` was opened, or has ended.
#[derive(Debug)]
pub enum StreamEvent {
    Opened { peer: NodeId, id: StreamId, outbox: Outbox, dialled: bool },
    Ended { peer: NodeId, id: StreamId, why: String },
}

/// The sending side of a stream. The stream ends in this direction when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Outbox(mpsc::Sender<Outgoing>);

impl Outbox {
    /// Sends a message, or drops it if the outbox is full. The peer has then stopped reading, which failure detection
    /// notices by its missing heartbeats.
    pub fn send(&self, said: GossipMessage) {
        let _full = self.0.try_send(Outgoing::Message(said));
    }

    /// Whether the stream has ended, so that nothing can be sent any more.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}

#[derive(Debug)]
enum Outgoing {
    Message(GossipMessage),
    Refusal(Refused),
}

/// Handles the messages and events of all gossip streams of an agent.
pub trait GossipListener: Send + Sync + 'static {
    /// Checks the sender of each heartbeat. `proof` says for which node it may speak: for any on streams that this agent
    /// opened, as it checked the certificate then. Returns `false` if the heartbeat is to be ignored, as one of the two agents
    /// belongs to no cluster yet.
    fn admit(&self, beat: &Beat, proof: &NodeProof) -> Result<bool, Refused>;
    /// Checks the first heartbeat of a stream that another agent has opened, after `admit`.
    fn admit_stream(&self, _first: &Beat) -> Result<(), Refused> {
        Ok(())
    }
    /// Handles a message. Called in the order of the stream.
    fn on_message(&self, said: GossipMessage) -> BoxFuture<'_, ()>;
    fn stream(&self, event: StreamEvent) -> BoxFuture<'_, ()>;
}

/// Keeps a stream open until it is dropped: opens the stream again whenever it ends.
#[derive(Debug)]
pub struct Dialler {
    pub address: String,
    _task: AbortOnDropHandle<()>,
}

/// Starts to keep a stream with `peer` open.
pub fn dial(
    peers: Arc<Peers>,
    gossip_listener: Arc<dyn GossipListener>,
    peer: NodeId,
    address: String,
) -> Dialler {
    let to = address.clone();
    let task = tokio::spawn(async move {
        let (mut pause, mut timeout) = (REDIAL, OPEN_TIMEOUT);
        loop {
            let end = run_stream(&peers, &gossip_listener, peer, &to, timeout).await;
            pause = if end == End::Opened { REDIAL } else { (pause * 2).min(REDIAL_MAX) };
            timeout = if end == End::TimedOut { OPEN_TIMEOUT_MAX } else { OPEN_TIMEOUT };
            tokio::time::sleep(pause).await;
        }
    });
    Dialler { address, _task: AbortOnDropHandle::new(task) }
}

/// The result of one attempt to keep a stream open.
#[derive(PartialEq, Eq)]
enum End {
    /// The stream was open, however briefly.
    Opened,
    Failed,
    TimedOut,
}

/// Opens a stream and reads it until it ends.
async fn run_stream(
    peers: &Peers,
    gossip_listener: &Arc<dyn GossipListener>,
    peer: NodeId,
    address: &str,
    timeout: Duration,
) -> End {
    // A new connection gets additional time. Starting again would put more load on agents that are only busy.
    let timeout = if peers.current_id(address).is_some() { timeout } else { timeout + CONNECT_TIMEOUT };
    let Ok((channel, channel_id)) = peers.channel_with_id(address) else { return End::Failed };
    let (into, queued) = mpsc::channel(OUTBOX);
    let mut writer = Writer::default();
    let outbound = ReceiverStream::new(queued).filter_map(move |outgoing| {
        std::future::ready(match outgoing {
            Outgoing::Message(said) => Some(writer.write(&said)),
            Outgoing::Refusal(_) => None,
        })
    });
    let mut client = client(channel);
    let mut inbound = match tokio::time::timeout(timeout, client.gossip(outbound)).await {
        Ok(Ok(answer)) => answer.into_inner(),
        Ok(Err(_)) => return End::Failed,
        Err(_) => {
            // The network may have dropped the connection without notice.
            peers.forget_if_current(address, channel_id);
            return End::TimedOut;
        }
    };
    let id = StreamId::next();
    gossip_listener.stream(StreamEvent::Opened { peer, id, outbox: Outbox(into), dialled: true }).await;
    // The peer's certificate was checked when the connection was opened.
    let (why, refused) = read_stream(
        &**gossip_listener,
        peer,
        &NodeProof::Any { names: None },
        &mut Reader::default(),
        &mut inbound,
    )
    .await;
    if let Some(Refused::No(why)) = refused {
        peers.reachability().refused(address, why.into());
    }
    gossip_listener.stream(StreamEvent::Ended { peer, id, why }).await;
    End::Opened
}

/// Reads a stream until it ends. Returns the reason, and the refusal if either side refused the stream.
async fn read_stream(
    gossip_listener: &dyn GossipListener,
    peer: NodeId,
    proof: &NodeProof,
    reader: &mut Reader,
    inbound: &mut Streaming<pb::Heartbeat>,
) -> (String, Option<Refused>) {
    loop {
        let message = match inbound.message().await {
            Ok(Some(message)) => message,
            Ok(None) => return ("closed by the peer".into(), None),
            Err(status) => {
                let why = status.message().to_owned();
                let refused = status.code() == Code::FailedPrecondition;
                return (why.clone(), refused.then_some(Refused::No(why.into())));
            }
        };
        let said = reader.read(message).and_then(|said| {
            if said.from() != peer {
                return Err(Refused::No(
                    format!("this stream belongs to node {peer}, not to node {}", said.from()).into(),
                ));
            }
            match &said {
                GossipMessage::Beat(beat) => {
                    gossip_listener.admit(beat, proof).map(|accepted| accepted.then_some(said))
                }
                GossipMessage::Report(_) | GossipMessage::KeyRequest(_) | GossipMessage::Key(..) => {
                    Ok(Some(said))
                }
            }
        });
        match said {
            Ok(None) => {}
            Ok(Some(said)) => gossip_listener.on_message(said).await,
            Err(refused) => return (refused.to_string(), Some(refused)),
        }
    }
}

/// Serves a stream that another agent opened. `from`: its address, if it is on another host.
pub(super) fn accept(
    gossip_listener: Arc<dyn GossipListener>,
    inbound: Streaming<pb::Heartbeat>,
    proof: NodeProof,
    from: Option<IpAddr>,
) -> impl Stream<Item = Result<pb::Heartbeat, Status>> + Send {
    let (into, queued) = mpsc::channel(OUTBOX);
    // Ends with the stream that it reads, and reports that end, which failure detection uses.
    tokio::spawn(async move {
        if let Some(refused) = serve_stream(&*gossip_listener, inbound, &proof, from, &into).await {
            let _gone = into.send(Outgoing::Refusal(refused)).await;
        }
    });
    let mut writer = Writer::default();
    ReceiverStream::new(queued).map(move |outgoing| match outgoing {
        Outgoing::Message(said) => Ok(writer.write(&said)),
        Outgoing::Refusal(refused) => Err(refused.into()),
    })
}

/// Reads an accepted stream until it ends. Returns the refusal if either side refused the stream.
async fn serve_stream(
    gossip_listener: &dyn GossipListener,
    mut inbound: Streaming<pb::Heartbeat>,
    proof: &NodeProof,
    from: Option<IpAddr>,
    into: &mpsc::Sender<Outgoing>,
) -> Option<Refused> {
    let mut reader = Reader::default();
    let beat =
        match tokio::time::timeout(FIRST_HEARTBEAT_TIMEOUT, first_beat(&mut reader, &mut inbound)).await {
            Ok(Ok(beat)) => beat,
            Ok(Err(refused)) => return Some(refused),
            Err(_) => return Some(Refused::No("no heartbeat arrived in time".into())),
        };
    let admitted = match gossip_listener.admit(&beat, proof) {
        Ok(admitted) => admitted,
        Err(refused) => return Some(refused),
    };
    if let Err(refused) = gossip_listener.admit_stream(&beat) {
        return Some(refused);
    }
    let (peer, id) = (beat.heartbeat.from, StreamId::next());
    let _source = from.map(|ip| Source::new(peer, ip));
    gossip_listener
        .stream(StreamEvent::Opened { peer, id, outbox: Outbox(into.clone()), dialled: false })
        .await;
    if admitted {
        gossip_listener.on_message(GossipMessage::Beat(beat)).await;
    }
    let (why, refused) = read_stream(gossip_listener, peer, proof, &mut reader, &mut inbound).await;
    gossip_listener.stream(StreamEvent::Ended { peer, id, why }).await;
    refused
}

/// Waits for the first heartbeat. Ignores other messages before it, as their sender isn't known yet.
async fn first_beat(
    reader: &mut Reader,
    inbound: &mut Streaming<pb::Heartbeat>,
) -> Result<Box<Beat>, Refused> {
    while let Ok(Some(message)) = inbound.message().await {
        if let GossipMessage::Beat(beat) = reader.read(message)? {
            return Ok(beat);
        }
    }
    Err(Refused::No("the stream ended before the first heartbeat".into()))
}

/// Converts the messages of one stream to wire messages. Omits the fields of a heartbeat that haven't changed since the
/// last one.
#[derive(Default)]
struct Writer {
    cluster: Option<(Option<ClusterId>, String)>,
    session: u64,
    from: u64,
}

impl Writer {
    fn write(&mut self, said: &GossipMessage) -> pb::Heartbeat {
        let beat = match said {
            GossipMessage::Beat(beat) => beat,
            GossipMessage::Report(sent) => {
                return pb::Heartbeat { report: Some(report_to_wire(sent)), ..pb::Heartbeat::default() };
            }
            GossipMessage::KeyRequest(KeyRequest { cluster, from, to }) => {
                let request = pb::IntroduceRequest { cluster_id: cluster.0, node: from.0, to: to.0 };
                return pb::Heartbeat { asks_key: Some(request), ..pb::Heartbeat::default() };
            }
            GossipMessage::Key(from, introduction) => {
                let key = Some(introduction_to_wire(introduction.clone()));
                return pb::Heartbeat { from: from.0, key, ..pb::Heartbeat::default() };
            }
        };
        let mut wire = beat_to_wire(beat);
        if self
            .cluster
            .as_ref()
            .is_some_and(|(cluster, name)| *cluster == beat.cluster && *name == beat.cluster_name)
        {
            wire.cluster_id = 0;
            wire.cluster_name = String::new();
        } else {
            self.cluster = Some((beat.cluster, beat.cluster_name.clone()));
        }
        let (from, session) = (wire.from, wire.session);
        if (from, session) == (self.from, self.session) {
            (wire.from, wire.session) = (0, 0);
        }
        (self.from, self.session) = (from, session);
        wire
    }
}

/// Converts the wire messages of one stream. Restores the fields that the [`Writer`] omitted.
#[derive(Default)]
pub struct Reader {
    cluster_id: u64,
    cluster_name: String,
    from: u64,
    session: u64,
}

impl Reader {
    pub fn read(&mut self, mut wire: pb::Heartbeat) -> Result<GossipMessage, Refused> {
        if let Some(report) = wire.report.take() {
            return report_from_wire(report)
                .map(GossipMessage::Report)
                .map_err(|e| Refused::No(e.to_string().into()));
        }
        if let Some(asked) = wire.asks_key {
            let (cluster, from, to) = (ClusterId(asked.cluster_id), NodeId(asked.node), NodeId(asked.to));
            return Ok(GossipMessage::KeyRequest(KeyRequest { cluster, from, to }));
        }
        if let Some(key) = wire.key.take() {
            let introduction = introduction_from_wire(key);
            let introduction =
                introduction.ok_or_else(|| Refused::No("the key has a wrong length".into()))?;
            return Ok(GossipMessage::Key(NodeId(wire.from), introduction));
        }
        if wire.cluster_name.is_empty() && wire.cluster_id == 0 {
            wire.cluster_id = self.cluster_id;
            wire.cluster_name.clone_from(&self.cluster_name);
        } else {
            self.cluster_id = wire.cluster_id;
            self.cluster_name.clone_from(&wire.cluster_name);
        }
        if wire.from == 0 && wire.session == 0 {
            (wire.from, wire.session) = (self.from, self.session);
        } else {
            (self.from, self.session) = (wire.from, wire.session);
        }
        beat_from_wire(wire)
            .map(|beat| GossipMessage::Beat(Box::new(beat)))
            .map_err(|e| Refused::No(e.to_string().into()))
    }
}

/// Streams without a connection.
pub mod testing {
    use super::*;

    /// Keeps an [`Outbox`] open.
    pub struct Line(#[expect(dead_code)] mpsc::Receiver<Outgoing>);

    pub fn line() -> (StreamId, Outbox, Line) {
        let (into, queued) = mpsc::channel(OUTBOX);
        (StreamId::next(), Outbox(into), Line(queued))
    }

    pub fn silent_dialler() -> Dialler {
        let task = tokio::spawn(std::future::pending());
        Dialler { address: "nowhere:1".into(), _task: AbortOnDropHandle::new(task) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{convert::tests::beat, findings::tests::sent};
    use cluster_core::ids::SessionId;
    use holdfast_guard::keeper::secret::{Key, KeyId};
    use prost::Message as _;

    #[test]
    fn omitted_fields_are_restored() {
        let (mut writer, mut reader) = (Writer::default(), Reader::default());
        let founded = beat();
        let waiting = Beat { cluster: None, ..founded.clone() };
        let mut reborn = founded.clone();
        reborn.heartbeat.session = SessionId(99);
        for said in [&waiting, &waiting, &founded, &founded, &reborn, &founded]
            .map(|b| GossipMessage::Beat(Box::new(b.clone())))
        {
            let wire = writer.write(&said);
            assert_eq!(reader.read(wire), Ok(said));
        }
        let introduction = Introduction { key: Key([1; 32]), key_id: KeyId([2; 8]), udp_address: None };
        let from = founded.heartbeat.from;
        for said in [
            GossipMessage::Report(sent()),
            GossipMessage::KeyRequest(KeyRequest { cluster: ClusterId(1), from, to: NodeId(9) }),
            GossipMessage::Key(from, introduction),
            GossipMessage::Beat(Box::new(founded)),
        ] {
            assert_eq!(reader.read(writer.write(&said)), Ok(said));
        }
    }

    #[test]
    fn a_key_of_a_wrong_length_is_refused() {
        let key = pb::IntroduceResponse { key: vec![1; 31], key_id: vec![2; 8], udp_address: String::new() };
        let wire = pb::Heartbeat { from: 1, key: Some(key), ..pb::Heartbeat::default() };
        assert!(matches!(Reader::default().read(wire), Err(Refused::No(_))));
    }

    #[test]
    fn heartbeat_without_changes_is_small() {
        let mut quiet = beat();
        (quiet.cluster, quiet.heartbeat.from) = (Some(ClusterId(u64::MAX)), NodeId(u64::MAX));
        (quiet.heartbeat.session, quiet.heartbeat.seq) = (SessionId(u64::MAX), 1_000_000);
        quiet.heartbeat.deltas.clear();
        quiet.heartbeat.vitals.clear();
        quiet.account = None;
        quiet.recording.clear();
        let mut writer = Writer::default();
        let sizes =
            [(); 2].map(|()| writer.write(&GossipMessage::Beat(Box::new(quiet.clone()))).encoded_len());
        assert!(sizes[0] > 30 && sizes[1] < 16, "{sizes:?}");
    }
}
