//! The state that all parts of an agent can read, and the interface by which they write to the ledger.
//!
//! `run` fills it in, and `cluster-core` makes the decisions.

use crate::{
    access::signer::Signer, drill::Drills, exports::Exports, http::dashboard::Web, recording::Archive,
    wire::api::Answers, workload::data::Here,
};
use cluster_core::{
    ids::{ClusterId, Incarnation, LeaseEpoch, LogId, NodeId, RequestId, SessionId, ViewEpoch},
    lease::Groups,
    ledger::{AgentState, Body, Caller, Ledger, Reply, Role},
    time::{WallTime, span_of},
    timing::Timing,
};
use futures::future::BoxFuture;
use holdfast_notify::ChannelTester;
use holdfast_transport::client::Peers;
use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, RwLock},
    time::Duration,
};
use tokio::sync::{broadcast, watch};

/// The identity of this agent, fixed for the life of its process.
#[derive(Clone, Debug)]
pub struct Identity {
    pub node: NodeId,
    pub name: String,
    pub cluster_name: String,
    /// The address at which others reach it: `HOST:PORT`.
    pub address: String,
    /// The URL of its HTTP server, as other hosts reach it. Empty: only this host does.
    pub http: String,
    pub zone: String,
    pub role: Role,
    pub labels: BTreeMap<String, String>,
    pub session: SessionId,
    pub data_dir: PathBuf,
}

impl Identity {
    /// For work on the data of instances.
    #[must_use]
    pub fn here(&self) -> Here<'_> {
        Here { node: self.node, name: &self.name, data_dir: &self.data_dir }
    }
}

/// One member, as gossip on this agent sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveNode {
    pub node: NodeId,
    pub name: String,
    pub address: String,
    pub zone: String,
    pub role: Role,
    pub incarnation: Incarnation,
    pub session: SessionId,
    pub state: LiveState,
    /// The state of the member's agent, apart from its host, as this agent found it. `Up` if this agent doesn't watch
    /// the member.
    pub agent: AgentState,
    pub version: String,
    /// Why the member can't do its work, as it reports itself.
    pub sick: Option<String>,
    /// Whether a stream with it is open.
    pub connected: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LiveState {
    Alive,
    Suspect,
    Dead,
    Left,
}

/// The cluster snapshot: what this agent knows of the present state. Replaced as a whole several times a second.
#[derive(Clone, Debug, Default)]
pub struct ClusterSnapshot {
    pub cluster: Option<ClusterId>,
    /// Shared with the previous snapshot as long as no member changes.
    pub members: Arc<BTreeMap<NodeId, Arc<LiveNode>>>,
    /// How long each member with an open stream had been silent when this snapshot was made.
    pub silences: BTreeMap<NodeId, Duration>,
    /// The newest view that a neighbour has.
    pub newest_view: ViewEpoch,
    /// The leader, when one is known and was heard lately.
    pub leader: Option<NodeId>,
    pub term: u64,
    /// Voters of the newest configuration, with their addresses.
    pub voters: BTreeMap<NodeId, String>,
    /// The same voters. There are two groups while they are being changed, and a majority of each is needed.
    pub voter_groups: Groups,
    pub is_leader: bool,
    pub is_voter: bool,
    /// How long each lease still counts: on the leader by the acknowledgements of all voters, on another voter by its
    /// own.
    pub lease_remaining: BTreeMap<LeaseEpoch, Duration>,
    /// On the leader: how long until the work of each revoked epoch may start elsewhere, once enough voters have
    /// promised.
    pub safe_in: BTreeMap<LeaseEpoch, Duration>,
    /// The agent has just started, and hasn't known a leader since.
    pub is_starting: bool,
    /// Why other agents don't accept this one. Nothing else that it knows counts then.
    pub refusal: Option<String>,
    /// Sentences for `status`: what this agent couldn't do, and what operators should know.
    pub notes: Vec<String>,
    /// Living members that this agent can't reach.
    pub unreached: Vec<Unreached>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreached {
    pub node: NodeId,
    /// A sentence with the cause.
    pub why: String,
    /// Whether the certificate or the clock of one of both hosts is the cause.
    pub by_tls: bool,
}

impl ClusterSnapshot {
    /// The current address of a node: by gossip, else by the ledger, else by the configuration of voters, which has the
    /// addresses from the cluster's founding.
    #[must_use]
    pub fn address_of(&self, node: NodeId, ledger: &RwLock<Ledger>) -> Option<String> {
        let gossiped = self.members.get(&node).map(|member| member.address.clone());
        let listed = || {
            let ledger = ledger.read().expect("no reader or writer of the ledger panics");
            ledger.nodes.get(&node).map(|node| node.profile.address.clone())
        };
        gossiped.or_else(listed).or_else(|| self.voters.get(&node).cloned())
    }

    /// As this agent sees the cluster, with what the leader has reported.
    #[must_use]
    pub fn with_report(&self, report: &LeaderReport) -> Self {
        Self {
            leader: Some(report.leader),
            term: report.term,
            lease_remaining: report.lease_remaining.clone(),
            safe_in: report.safe_in.clone(),
            notes: report.notes.clone(),
            unreached: report.unreached.clone(),
            ..self.clone()
        }
    }

    /// The voters with their current addresses.
    #[must_use]
    pub fn voter_addresses(&self, ledger: &RwLock<Ledger>) -> BTreeMap<NodeId, String> {
        self.voters.keys().filter_map(|voter| Some((*voter, self.address_of(*voter, ledger)?))).collect()
    }
}

/// The state of consensus on this agent, for operators.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftView {
    /// `leader`, `follower`, `candidate`, or `observer` for an agent without a vote.
    pub role: &'static str,
    pub term: u64,
    pub last_log: u64,
    pub committed: u64,
    pub applied: u64,
    pub snapshot: u64,
    pub log_entries: u64,
    /// Nodes that get the log without a vote, with their addresses.
    pub learners: Vec<(NodeId, String)>,
    /// Whether the voters are being changed.
    pub changing: bool,
}

/// Why a command got no answer from the ledger.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Nothing was written.
    #[error("there is no leader now: {detail}; try again, and see `holdfast status`")]
    NoLeader { detail: String },
    /// The leader is known and could not be reached. The command may or may not have been written; its request id
    /// makes a repetition harmless.
    #[error("the leader {leader} at {address} can't be reached: {detail}; try again")]
    Unreachable { leader: NodeId, address: String, detail: String },
    /// Too many commands wait already; nothing was written.
    #[error("this agent already waits for {limit} commands; try again in a moment")]
    Overloaded { limit: usize },
    #[error("no answer within {}; the change may still be made", span_of(*.0))]
    Timeout(Duration),
    #[error("the agent is stopping; ask another one")]
    Stopping,
    /// Nothing was written.
    #[error(
        "this change has {size_bytes} bytes, and {limit_bytes} may be written at once; apply it in several parts, or \
         make it shorter"
    )]
    TooLarge { size_bytes: usize, limit_bytes: usize },
    /// The command won't be carried out, however often it is tried. The sentence says why, and what can be done.
    #[error("{detail}")]
    Refused { detail: String },
    /// An agent of the cluster couldn't apply the command; nothing was written.
    #[error("{detail}")]
    Unwritable { detail: String },
}

/// What came with the confirmation that this agent's ledger is current.
#[derive(Clone, Debug, Default)]
pub struct ConfirmedRead {
    /// `None` on the leader itself.
    pub report: Option<Arc<LeaderReport>>,
    /// The remaining time of a drill that is under way, if the leader says so.
    pub drill: Option<Duration>,
}

/// What only the leader knows besides the ledger, as in its [`ClusterSnapshot`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderReport {
    /// Random. Another report has another number.
    pub number: u64,
    pub leader: NodeId,
    pub term: u64,
    pub lease_remaining: BTreeMap<LeaseEpoch, Duration>,
    pub safe_in: BTreeMap<LeaseEpoch, Duration>,
    pub notes: Vec<String>,
    pub unreached: Vec<Unreached>,
}

/// Why an agent can't tell whether its ledger is current.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("there is no leader now: {0}; try again, and see `holdfast status`")]
    NoLeader(String),
    #[error("the leader {leader} at {address} can't be reached: {why}; try again, or ask it directly")]
    Unreachable { leader: NodeId, address: String, why: String },
    #[error("the leader refuses this agent: {0}")]
    Refused(String),
    /// The leader must answer itself.
    #[error("the leader runs an older version of holdfast; upgrade it")]
    OlderLeader,
}

/// The author of a command, and what they asked for.
#[derive(Clone, Debug, Default)]
pub struct Actor {
    pub name: String,
    /// Set for people and programs. It puts the command into the audit trail.
    pub caller: Option<Box<Caller>>,
    /// As in [`Command`](cluster_core::ledger::Command).
    pub content: u64,
}

impl From<String> for Actor {
    fn from(name: String) -> Self {
        Self { name, caller: None, content: 0 }
    }
}

/// The part of consensus that the API uses, so that neither depends on the other.
pub trait Raft: Send + Sync {
    /// Writes a command through the current leader, and forwards it as needed. Returns once it is committed and applied
    /// there.
    fn propose(
        &self,
        actor: Actor,
        request: RequestId,
        body: Body,
    ) -> BoxFuture<'_, Result<(LogId, Reply), ProposeError>>;
    /// Returns once everything that was committed before this call is applied here. Works on any agent.
    fn confirm_read(&self) -> BoxFuture<'_, Result<ConfirmedRead, ReadError>>;
    fn view(&self) -> RaftView;
    fn take_snapshot(&self) -> BoxFuture<'_, Result<u64, ProposeError>>;
    /// On the leader: makes another voter the leader. Returns once it leads.
    fn transfer_leader(&self, to: NodeId) -> BoxFuture<'_, Result<(), ProposeError>>;
}

/// What `holdfast raft recover` would do on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryPreview {
    pub leaderless: Duration,
    /// The newest entry of this node.
    pub last_index: u64,
    pub last_entry_at: WallTime,
    /// This node has no vote, and continues from its copy of the ledger.
    pub from_copy: bool,
    pub members: Vec<RecoveryMember>,
    /// The workloads that must run only once.
    pub singletons: Vec<String>,
    /// The lost voters are no majority, so what runs on the other nodes goes on.
    pub lost_minority: bool,
    pub lost_data: Vec<LostData>,
}

/// An instance whose newest data is on a lost node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostData {
    pub workload: String,
    pub index: u32,
    pub node: String,
    /// The time of its newest snapshot.
    pub saved_at: Option<WallTime>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryMember {
    pub name: String,
    pub votes: bool,
    pub reachable: bool,
    /// The workloads that are placed on it.
    pub workloads: Vec<String>,
}

/// The result of `holdfast raft recover`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveredCluster {
    pub cluster: ClusterId,
    /// The directory of the old log.
    pub kept_in: PathBuf,
    /// The names of the lost nodes that may still run workloads.
    pub unconfirmed: Vec<String>,
}

/// Makes this node the only voter, after a majority of the voters was lost for good. An error is a sentence that says why
/// that isn't done here.
pub trait ClusterRecovery: Send + Sync {
    fn preview(&self) -> BoxFuture<'_, Result<RecoveryPreview, String>>;
    /// `off`: the names of the lost nodes that are switched off or destroyed. The agent starts itself anew afterwards.
    fn recover(&self, actor: Actor, off: Vec<String>) -> BoxFuture<'_, Result<RecoveredCluster, String>>;
    /// A sentence if the agent of this dead node answers, so that its host can't be off.
    fn why_not_off(&self, node: NodeId) -> BoxFuture<'_, Option<String>>;
}

/// Reads the output of instances on this node.
pub trait LogReader: Send + Sync {
    /// The newest `tail_bytes` of an instance's output, and the offset just after them.
    fn tail(
        &self,
        workload: &str,
        index: u32,
        tail_bytes: u64,
    ) -> BoxFuture<'_, Result<(Vec<u8>, u64), String>>;
    /// What was written after `offset`, and the new offset; empty when nothing is new.
    fn after(&self, workload: &str, index: u32, offset: u64)
    -> BoxFuture<'_, Result<(Vec<u8>, u64), String>>;
}

/// The state that the parts of one agent share.
pub struct Shared {
    pub identity: Identity,
    pub timing: Timing,
    /// The committed state as applied here. Held for microseconds at a time; never across an await.
    pub ledger: Arc<RwLock<Ledger>>,
    pub live: watch::Receiver<Arc<ClusterSnapshot>>,
    /// The index of each entry, just after it was applied here.
    pub applied: watch::Receiver<u64>,
    pub raft: Arc<dyn Raft>,
    pub peers: Arc<Peers>,
    /// What this node and those that it observes recorded.
    pub archive: Arc<Archive>,
    pub recovery: Arc<dyn ClusterRecovery>,
    pub tester: Arc<dyn ChannelTester>,
    pub logs: Arc<dyn LogReader>,
    /// This program.
    pub exe: PathBuf,
    /// The arguments of this process. `None` with `--dev`: such an agent isn't started again.
    pub start_arguments: Option<Vec<std::ffi::OsString>>,
    /// Whether `[last_resort]` is set.
    pub has_last_resort: bool,
    pub secret_files: crate::access::secret_files::SecretFiles,
    /// `join.seeds`.
    pub seeds: Vec<String>,
    pub drills: Arc<Drills>,
    /// The authority's key, if this node has it.
    pub signer: Arc<Signer>,
    /// The dashboard.
    pub web: Arc<Web>,
    /// What this agent sends to log systems.
    pub exports: Arc<Exports>,
    /// Events outside the ledger (suspicions), for `events -f` on this agent.
    pub local_events: broadcast::Sender<cluster_core::ledger::Event>,
    pub answers: Arc<Answers>,
}

impl Shared {
    /// Reads the ledger. The closure must not block.
    pub fn read<R>(&self, f: impl FnOnce(&Ledger) -> R) -> R {
        f(&self.ledger.read().expect("no reader or writer of the ledger panics"))
    }
}
