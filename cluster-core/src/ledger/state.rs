//! The replicated state: plain data, equal on all agents. The rules are in each subject's folder.

use super::{
    Access, Alert, AlertingConfig, ChannelState, DeathEvidence, Event, Examination, Failure, FailureTotals,
    Interruption, JobLimit, LedgerBackup, LedgerRestore, LinkKey, MaintenanceMode, Message, Method,
    RetiredData, Secrets, Silence, Subject,
    away::state::Away,
    command::{Promise, Reply},
    nodes::agent_process::AgentProcess,
    request_memory::RequestMemory,
    shared::Shared,
    workloads::index::Workloads,
};
use crate::{
    ids::{
        BootId, ClusterId, FailureId, Generation, Incarnation, LeaseEpoch, LogId, NodeId, RequestId,
        SessionId, ViewEpoch,
    },
    profile_change::ProfileChanges,
    text::Text,
    time::WallTime,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The newest version of the ledger's own layout that this build reads. The version is the first field of a snapshot:
/// that of the feature level in force, so that older builds can read it until then.
pub const LEDGER_FORMAT: u16 = 6;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    pub format: u16,
    /// The feature level in force: the highest of all entries applied. 0 counts as 1, and isn't stored.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub level: u16,
    pub cluster: Option<Cluster>,
    /// The last entry applied.
    pub applied: LogId,
    /// Time of the last entry. It doesn't go back by small differences between leaders.
    pub clock: WallTime,
    pub view_epoch: ViewEpoch,
    /// The last generation that was issued.
    pub generation: Generation,
    /// Number of disaster recoveries: the top bits of every generation.
    pub recoveries: u64,
    pub leader: Option<NodeId>,
    pub nodes: BTreeMap<NodeId, Node>,
    /// Agent processes that ran when their node was removed, newest last.
    #[serde(default)]
    pub removed: VecDeque<(NodeId, SessionId)>,
    /// Revoked epochs, until they are safe and nothing refers to them.
    pub revocations: BTreeMap<LeaseEpoch, Revocation>,
    pub workloads: Workloads,
    pub failures: Shared<BTreeMap<FailureId, Failure>>,
    /// By id: the index of the entry that raised it.
    pub alerts: BTreeMap<u64, Alert>,
    pub alerting: AlertingConfig,
    /// When `alerting` was applied.
    #[serde(default)]
    pub alerting_since: WallTime,
    /// The key for links, while `alerting` has an `ack_url`.
    #[serde(default)]
    pub link_key: Option<LinkKey>,
    /// Since when the current routing to a channel is in force. For channels that aren't listed it is `alerting_since`.
    #[serde(default)]
    pub channels_since: BTreeMap<String, WallTime>,
    /// Queued messages, by the index of the entry that queued them. Removed when they are settled.
    #[serde(default)]
    pub messages: BTreeMap<u64, Message>,
    /// By channel.
    #[serde(default)]
    pub paces: BTreeMap<String, ChannelState>,
    /// By the index of the entry that added it.
    #[serde(default)]
    pub silences: BTreeMap<u64, Silence>,
    /// Newest last.
    pub events: VecDeque<Shared<Event>>,
    /// How many events were forgotten. An event's number is this plus its place in `events`, so it never changes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub forgotten_events: u64,
    /// By the name of an export: the number of the next event that the leader sends to it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub exports: BTreeMap<String, u64>,
    /// Replies to earlier requests, with their time. Empty from feature level 3 on.
    pub requests: BTreeMap<RequestId, (WallTime, Reply)>,
    /// The same from feature level 3 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub request_memory: RequestMemory,
    /// Totals by subject of failures that are no longer in `failures`. Availability counts them as well.
    pub folded: BTreeMap<Subject, FailureTotals>,
    /// Added to the index of an entry to get the id of what the entry creates: a failure, an alert, a version. Zero
    /// until a saved ledger is restored. From then on, new ids are higher than all of the saved cluster.
    #[serde(default, skip_serializing_if = "is_default")]
    pub id_offset: u64,
    /// The restore that isn't finished. Until then no workloads can be applied.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restore: Option<Box<LedgerRestore>>,
    /// The regular backups of this ledger, if any were set up.
    #[serde(default, skip_serializing_if = "is_default")]
    pub backup: Option<Box<LedgerBackup>>,
    /// The latest uses of `raft recover`, newest last.
    #[serde(default, skip_serializing_if = "is_default")]
    pub past_recoveries: VecDeque<PastRecovery>,
    /// From feature level 2 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub access: Box<Access>,
    /// Ids under which other snapshots of this cluster's data were written: its own from before a recovery, that of a
    /// restored ledger, and those that an operator took over. Newest last. From feature level 3 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub former_ids: VecDeque<ClusterId>,
    /// Data of removed instances, in case they are applied again. Newest last. From feature level 3 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub retired: VecDeque<RetiredData>,
    /// The nodes with copies of deleted databases, that of the last primary first. Newest last.
    #[serde(default, skip_serializing_if = "is_default")]
    pub retired_copies: VecDeque<(String, Vec<NodeId>)>,
    /// The last election of a leader while a node was lost. From feature level 3 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub elected_during_loss: WallTime,
    /// Instances that may run although no slot has them, by workload. From feature level 3 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub away: BTreeMap<String, Vec<Away>>,
    /// From feature level 4 on, as what follows.
    #[serde(default, skip_serializing_if = "is_default")]
    pub secrets: Secrets,
    #[serde(default, skip_serializing_if = "is_default")]
    pub maintenance: MaintenanceMode,
    /// The last times without a leader. Newest last.
    #[serde(default, skip_serializing_if = "is_default")]
    pub leaderless: VecDeque<super::LeaderlessSpan>,
    /// The volumes that were deleted, given back or replaced. Newest last. From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ended_volumes: VecDeque<super::Lineage>,
    /// Set from `cluster stop` until `cluster start`. From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cluster_stop: Option<super::ClusterStop>,
    /// The instances that should serve and don't, by workload and index. From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub interruptions: BTreeMap<String, BTreeMap<u32, Interruption>>,
    /// From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub profile_changes: ProfileChanges,
    /// From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub groups: super::Groups,
    /// The cluster has had enough hosts for a failover, and no operator has given that up. From feature level 6 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub expects_failover: bool,
    /// Where deleted singletons have left the databases that they were seen to write, by workload. From feature level 6 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub left_databases: BTreeMap<String, super::LeftDatabase>,
}

/// One use of `raft recover`, for nodes that come back with the cluster id from before it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastRecovery {
    /// The id that the cluster had before.
    pub replaced: ClusterId,
    pub at: WallTime,
    /// The name of the node on which the command ran.
    pub on: String,
    /// The nodes that didn't answer then.
    pub lost: BTreeSet<NodeId>,
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
const fn is_zero(level: &u16) -> bool {
    *level == 0
}

/// For fields that builds of feature level 1 don't know: a ledger of that level is encoded without them.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    pub id: ClusterId,
    pub name: String,
    pub settings: Settings,
    pub founded_at: WallTime,
    /// What an operator set. From feature level 2 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub voters: Option<VoterSettings>,
}

/// How the voters of a running cluster are chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoterSettings {
    /// The most voters: 1, 3, 5 or 7.
    pub count: u32,
    /// How long a dead voter keeps its vote.
    pub timeout_ms: u64,
}

/// Settings that all nodes share. The configuration file gives them when the cluster is founded. From then on the
/// ledger holds them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// `local`, `lan` or `wan`.
    pub profile: String,
    /// The short lease that holders ask for: that of the profile, or a longer one while the profile changes.
    pub lease_ms: u64,
    /// How many voters the cluster should have: the largest odd number up to `expect`, at most 5.
    pub voters: u32,
    /// How long an agent may be gone or stalled on a host that lives before its node counts as dead.
    #[serde(default = "agent_timeout_ms")]
    pub agent_timeout_ms: u64,
    /// Whether instances are moved off a node that reports that it is sick.
    #[serde(default)]
    pub drain_when_sick: bool,
    /// The number of founders. Once the ledger lists so many nodes, `Access::enforced` is set. From feature level 6 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub enforces_roles_at: Option<u32>,
}

/// The default. Also used for logs that were written before the setting existed.
const fn agent_timeout_ms() -> u64 {
    60_000
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            profile: "lan".to_owned(),
            lease_ms: 2_000,
            voters: 1,
            agent_timeout_ms: agent_timeout_ms(),
            drain_when_sick: false,
            enforces_roles_at: None,
        }
    }
}

/// What a node reports about itself when it joins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeProfile {
    pub name: String,
    pub address: String,
    pub zone: String,
    pub role: Role,
    pub labels: BTreeMap<String, String>,
    pub version: String,
    pub feature_level: u16,
    /// By how much the host's clock is ahead of cluster time; 0 while the difference is small.
    #[serde(default, skip_serializing_if = "is_no_difference")]
    pub clock_ahead_ms: i64,
    /// Thousandths of a CPU that instances may use. 0: the node doesn't say. From feature level 2 on, as what follows.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cpu_millis: u32,
    #[serde(default, skip_serializing_if = "is_default")]
    pub memory_bytes: u64,
    /// What the node can't do, with a sentence that says why: `limits:cpu`, `limits:memory`, `limits:tasks`, `systemd`,
    /// `systemd:UNIT`, `docker`, `backup`, `leases`. It also has the key of each `Weakness`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lacks: BTreeMap<String, Text>,
    /// The installed units of systemd that workloads name, and whether each runs without a lease.
    #[serde(default, skip_serializing_if = "is_default")]
    pub units: BTreeMap<String, bool>,
    /// Whether the host must be off before what excludes a second instance starts elsewhere. Its lease isn't enough,
    /// because the whole machine can be paused.
    #[serde(default, skip_serializing_if = "is_default")]
    pub fence_required: bool,
    /// The URL of its HTTP server, as other hosts reach it: `http://HOST:PORT`. Empty: only its own host does.
    #[serde(default, skip_serializing_if = "is_default")]
    pub http: String,
    /// `IP:PORT` in the other version of IP than `address`, for hosts that have only that version. From feature level 3
    /// on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub second_address: String,
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
const fn is_no_difference(ms: &i64) -> bool {
    *ms == 0
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    #[default]
    Member,
    Witness,
}

/// The committed state of a node. Suspicions aren't committed, they are spread by gossip.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeState {
    Alive,
    Dead,
    Left,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scheduling {
    Eligible,
    Draining,
    Drained,
    /// The leader places nothing on it: see `Node::held_back`.
    Quarantined,
}

impl Scheduling {
    /// Whether an operator wants the node to run nothing.
    #[must_use]
    pub const fn is_drained(self) -> bool {
        matches!(self, Self::Draining | Self::Drained)
    }
}

/// The state of an agent's process, apart from that of its host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AgentState {
    #[default]
    Up,
    /// The process is there, but doesn't answer.
    Stalled,
    /// The process isn't there, but the host answers.
    Gone,
}

/// The state of a node's agent, as enough of its observers found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentStatus {
    pub state: AgentState,
    /// When the agent was last heard from. `None` while it is up.
    pub since: Option<WallTime>,
    pub evidence: Vec<Text>,
    /// What the agent itself has reported. From feature level 3 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub process: AgentProcess,
}

/// Why the leader places nothing on a node. Ends when the node was healthy for a while, or when an operator drains or
/// undrains it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldBack {
    pub since: WallTime,
    pub evidence: Vec<Text>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    pub profile: NodeProfile,
    pub state: NodeState,
    pub scheduling: Scheduling,
    pub incarnation: Incarnation,
    pub boot: BootId,
    pub session: SessionId,
    /// Zero if the last epoch was revoked and no new one was issued.
    pub epoch: LeaseEpoch,
    /// The same for the long lease, which the node keeps while it is dead. From feature level 3 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub long_epoch: LeaseEpoch,
    pub joined_at: WallTime,
    /// When `state` last changed.
    pub changed_at: WallTime,
    /// The open failure of the node, if any.
    pub failure: Option<FailureId>,
    /// Why the node was declared dead or lost its lease, until it is back. The failure record is made from it.
    pub death: Option<DeathRecord>,
    #[serde(default)]
    pub agent: AgentStatus,
    /// When the node was recently declared dead or lost its lease, oldest first. Cleared when an operator undrains the
    /// node. Before feature level 3 also when the leader releases it.
    #[serde(default)]
    pub deaths: Vec<WallTime>,
    #[serde(default)]
    pub held_back: Option<HeldBack>,
    /// Set while the node is dead and its host is known to be off.
    #[serde(default, skip_serializing_if = "is_default")]
    pub off: Option<ConfirmedOff>,
    /// Why the host couldn't be switched off, if that was tried or tested.
    #[serde(default, skip_serializing_if = "is_default")]
    pub fence_failure: Option<FenceFailure>,
    /// The host shuts down: nothing can start there until its next agent has joined. From feature level 3 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stops: bool,
    /// How long its drain waits for jobs. `None`: until they end. From feature level 3 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub job_limit: Option<JobLimit>,
    /// `None` until the host has examined the workloads. From feature level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub examination: Option<Examination>,
    /// Its processes that still run replaced files. From feature level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub outdated: Vec<super::Outdated>,
    /// The images and data directories on its host. From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub inventory: Option<Box<super::Inventory>>,
}

/// The latest failed attempt to have the host of a node switched off, or to ask the device for its power state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceFailure {
    /// When the first attempt failed.
    pub since: WallTime,
    /// The program that was to do it.
    pub by: String,
    pub error: Text,
    /// The device said that the host was off while the node was alive. So what it says proves nothing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_wrong: bool,
}

/// The confirmation that the host of a dead node is off.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfirmedOff {
    pub at: WallTime,
    /// For people to read.
    pub by: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeathRecord {
    pub method: Method,
    pub epoch: LeaseEpoch,
    pub last_seen_at: WallTime,
    pub suspected_at: WallTime,
    pub declared_at: WallTime,
    pub evidence: DeathEvidence,
    /// The nodes that reported it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub observers: Vec<NodeId>,
}

impl DeathRecord {
    /// A loss that is noticed and declared at the same moment.
    pub(super) fn now(now: WallTime, method: Method, epoch: LeaseEpoch, evidence: Vec<Text>) -> Self {
        Self {
            method,
            epoch,
            last_seen_at: now,
            suspected_at: now,
            declared_at: now,
            evidence: evidence.into(),
            observers: Vec::new(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revocation {
    pub node: NodeId,
    /// The entry that revoked the epoch. Requests for promises name it.
    pub at: LogId,
    pub revoked_at: WallTime,
    pub safe_at: Option<WallTime>,
    pub promises: Vec<Promise>,
    /// Instances that were placed under the epoch when it was revoked, and whose end isn't confirmed. Until the epoch
    /// is safe, they block new placements (`Ledger::blocking_epoch`), even if the workload was deleted and applied
    /// again meanwhile.
    pub held: Vec<HeldInstance>,
    /// Nodes that `raft recover` left behind. They may still run `held` under another quorum, so promises of the present
    /// voters prove nothing until each of these nodes is confirmed to be off.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unconfirmed: BTreeSet<NodeId>,
    /// The host must be off first, or started anew: `NodeProfile::fence_required`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub needs_fence: bool,
}

impl Revocation {
    /// A revocation by the entry at this position and time.
    pub(super) const fn new(
        node: NodeId,
        (at, revoked_at): (LogId, WallTime),
        held: Vec<HeldInstance>,
    ) -> Self {
        Self {
            node,
            at,
            revoked_at,
            safe_at: None,
            promises: Vec::new(),
            held,
            unconfirmed: BTreeSet::new(),
            needs_fence: false,
        }
    }
}

/// An instance that may still run under a revoked epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldInstance {
    pub workload: String,
    pub index: u32,
    pub generation: Generation,
    /// `WorkloadSpec::is_exclusive` of the version that it runs by. Feature level 3.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_exclusive: bool,
}
