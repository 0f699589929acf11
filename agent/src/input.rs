//! The inputs of the event loop.

use cluster_core::{
    diagnosis::Recording,
    ids::{LeaseEpoch, LogId, NodeId},
    lease::Account,
    ledger::{Reply, SendOutcome},
    membership::{DialOutcome, Opinion},
    time::Instant,
};
use holdfast_guard::keeper::secret::Introduction;
use holdfast_keeper_client::prober::Probed;
use holdfast_observation::host_metrics::HostMetrics;
use holdfast_peer::{
    calls::DiscoveryMessage,
    convert::Beat,
    findings::SentReport,
    gossip::{KeyRequest, StreamEvent},
    recording::Observation,
};
use holdfast_workload::{backups::DataNews, health_checks::Checked};
use std::time::Duration;
use tokio::sync::oneshot;

#[derive(Debug)]
pub enum Input {
    /// A heartbeat of another agent, and when it arrived.
    Beat(Box<Beat>, Instant),
    /// An agent of this cluster that was met: a seed, a joiner, or a probed address.
    Met(Box<DiscoveryMessage>),
    /// The seeds stand for other agents now.
    Seeds(Vec<String>),
    /// This host has another address.
    Moved(Moved),
    /// A quorum confirmed that this agent leads in this term, as its leadership had requested.
    Confirmed { term: u64, request: u64 },
    /// How long acknowledgements of a revoked epoch still count, from now, as a voter promised under this configuration
    /// of voters.
    Promise { voter: NodeId, epoch: LeaseEpoch, config: LogId, remaining: Duration },
    /// The outcome of one attempt to send an alert message.
    Sent { message: u64, attempt: u32, outcome: SendOutcome },
    /// The answer to this agent's own `NodeUp`.
    Joined(Result<Reply, String>),
    /// A gossip stream opened or ended, whichever side dialled it.
    Stream(StreamEvent),
    /// What another observer found, for this voter's cut detector.
    Report(Box<SentReport>),
    /// A neighbour asks for the key of this node's keeper.
    KeyRequest(KeyRequest),
    /// A neighbour sends the key of its own keeper.
    Key(NodeId, Box<Introduction>),
    /// The lease acknowledgements of a voter that has no stream to this leader.
    Account(NodeId, Account),
    /// The health of this host and of this agent's threads.
    HostMetrics(HostMetrics),
    /// What a node finds out about itself. Only the leader uses it.
    Observed(NodeId, Box<Observation>),
    /// What a node recorded until it fell silent, as its observers have it.
    Recorded(NodeId, Recording),
    /// A health check of an instance on this node has another result.
    Checked(Checked),
    /// The data of an instance on this node has a new snapshot, an attempt failed, or an instance started from data.
    DataNews(DataNews),
    /// The server of a database on this node has changed its state.
    ServerNews(Box<holdfast_workload::databases::ServerNews>),
    /// A keeper answered a probe.
    Probed(Probed),
    /// A stream that carried Raft messages from a leader ended, either the current leader or an earlier one.
    RaftStreamEnded,
    /// The outcome of a new connection to a node.
    Dialled(NodeId, DialOutcome),
    /// Another agent wants this one's opinion of a node.
    HelpAsked { by: NodeId, subject: NodeId, answer: oneshot::Sender<Opinion> },
    /// A helper's opinion.
    HelpAnswered { helper: NodeId, subject: NodeId, opinion: Opinion },
    /// The leader asks whether this agent hears a node.
    Polled { by: NodeId, subject: NodeId, answer: oneshot::Sender<bool> },
    /// An observer's answer to this leader.
    PollAnswered { observer: NodeId, subject: NodeId, hears: bool },
    /// An operator asks this agent to leave its cluster permanently, with `accept_loss` even if data can't be saved.
    Leave { answer: oneshot::Sender<Result<Vec<String>, String>>, accept_loss: bool },
    /// The outcome of leaving. `Ok`: everything on this node has ended, and the ledger says that the node has left.
    Left(oneshot::Sender<Result<Vec<String>, String>>, Result<Vec<String>, String>),
    /// This agent is stopping, and what runs on this node can't outlive it. It must be moved or stopped first.
    /// `is_patient`: it may wait for other voters to return.
    HostStops { is_patient: bool },
    /// Stop everything on this node, and answer once it has ended.
    StopAll(oneshot::Sender<()>),
    /// Everything on this node has ended, so the agent can end.
    Stopped,
    /// The agent's files can't be written any more, or consensus stopped. The agent must end.
    Fatal(String),
}

/// What the agent announces from now on. A name stays the same.
#[derive(Debug)]
pub struct Moved {
    pub address: String,
    pub http: String,
}
