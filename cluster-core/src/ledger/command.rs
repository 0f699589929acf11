//! The commands of the ledger. Nothing else changes the replicated state.
//!
//! A command contains everything that `apply` needs, including the time and random values.

use super::{
    AccessChange, AlertingConfig, BackupSpec, Caller, Diagnosis, Examination, LinkKey, Report, SavedContent,
    SavedOrigin, SecretChange, Severity, Silence, Snapshot, Subject, Why, WorkloadSpec,
    rejection::Rejection,
    state::{AgentState, NodeProfile, Settings, VoterSettings},
};
use crate::{
    ids::{
        BootId, ClusterId, FailureId, Generation, Incarnation, InstanceId, LeaseEpoch, NodeId, RequestId,
        SessionId,
    },
    text::Text,
    time::WallTime,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The highest feature level that this build can apply. An entry of a higher level stops the node.
///
/// A level is a set of rules for [`Ledger::apply`](super::Ledger::apply). Level 1 is that of the first release. See
/// `ledger/level.rs` for when a level comes into force, and docs/internals/adr/0012-feature-levels.md for how to add one.
pub const FEATURE_LEVEL: u16 = 6;
/// The level of [`OLDEST_RELEASE`], and the lowest that this build writes. Lower ones occur only in stored logs.
pub const OLDEST_LEVEL: u16 = 5;
/// The oldest release whose agents can run in one cluster with this build.
pub const OLDEST_RELEASE: &str = "0.4";

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// The feature level needed to apply it. The leader sets it.
    pub level: u16,
    /// The proposer: `node:NAME` for agents, the certificate's name or `local` for people.
    pub actor: String,
    /// A repeated request with the same id isn't applied again. Zero if a repetition does no harm. See
    /// `ledger/request_memory.rs` for how long the id counts.
    pub request: RequestId,
    /// The leader's time. The clock of the ledger follows it, but doesn't go back by small differences.
    pub proposed_at: WallTime,
    /// The person or program behind it, for the audit trail. `None` for what agents write by themselves, and before
    /// feature level 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub caller: Option<Box<Caller>>,
    /// Differs between requests that ask for different things, and tells whether an id is used twice. Zero if that isn't
    /// known, and before feature level 3.
    #[serde(default, skip_serializing_if = "is_unknown")]
    pub content: u64,
    pub body: Body,
}

pub(super) fn is_unknown(content: &u64) -> bool {
    *content == 0
}

/// What an agent reports with `NodeUp` if it kept running while its node was declared dead.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RejoinReport {
    /// How long ago it stopped hearing its peers, for the latest ones that fell silent.
    pub silent_ms: Vec<u64>,
    /// Whether its last `NodeUp` was answered: then it hears the leader, and the leader hears it.
    pub answered: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    /// Founds the cluster.
    Founded {
        cluster: ClusterId,
        name: String,
        settings: Settings,
    },
    /// Sets how many voters the cluster should have at most, and how long a dead one keeps its vote.
    VotersSet {
        voters: VoterSettings,
    },
    /// Records that other nodes vote now. Consensus has changed the voters already.
    VotersChanged {
        joined: Vec<NodeId>,
        left: Vec<NodeId>,
        reason: Text,
    },
    /// A leader's first entry in its term.
    LeaderElected {
        node: NodeId,
    },
    /// The cluster had no leader with a majority in this time. Feature level 4.
    MajorityRestored {
        span: super::LeaderlessSpan,
    },
    /// An operator made this node the only voter, because a majority of the voters was lost for good. No quorum decided
    /// this, and it is never replicated as an entry: it is in the snapshot with which the recovered log begins. Feature
    /// level 2.
    Recovered {
        /// The new id of the cluster.
        cluster: ClusterId,
        node: NodeId,
        /// The nodes that didn't answer, including those that were dead before.
        lost: Vec<Death>,
        /// Those of them that the operator says are switched off or destroyed.
        off: Vec<NodeId>,
        /// The lost voters were no majority, so they have decided nothing. Feature level 3.
        #[serde(default, skip_serializing_if = "core::ops::Not::not")]
        lost_minority: bool,
    },

    /// A node joins, comes back, or has restarted its agent. Issues a lease epoch, which is this entry's index, unless
    /// the node still holds one of the same boot.
    NodeUp {
        node: NodeId,
        profile: NodeProfile,
        boot: BootId,
        session: SessionId,
        incarnation: Incarnation,
        replaces: Option<LeaseEpoch>,
        /// Set if the node is dead. The leader decides by it when the node may return (`recovery::rejoin`); `apply`
        /// ignores it.
        #[serde(default)]
        returning: Option<RejoinReport>,
    },
    /// Declares these nodes dead in one decision. Ends their epochs.
    NodesDead {
        deaths: Vec<Death>,
    },
    /// No majority of voters acknowledged the epoch of a living node for one lease time. Ends the epoch.
    LeaseLost {
        node: NodeId,
        epoch: LeaseEpoch,
        last_seen_at: WallTime,
        evidence: Vec<Text>,
    },
    /// A node without its short lease doesn't renew this long one either. Its instances under it are away. Feature
    /// level 3.
    HostLost {
        node: NodeId,
        epoch: LeaseEpoch,
        last_seen_at: WallTime,
    },
    /// A node without its short lease renews this long one again. Its instances under it are placed again. Feature
    /// level 3.
    HostRenews {
        node: NodeId,
        epoch: LeaseEpoch,
    },
    /// Ends the epoch of a long lease, so that its work can start elsewhere. Feature level 3.
    LongLeaseRevoked {
        node: NodeId,
        epoch: LeaseEpoch,
        evidence: Vec<Text>,
    },
    /// Nothing runs under this revoked epoch any more: enough voters have promised, and the times that they named have
    /// passed.
    EpochSafe {
        epoch: LeaseEpoch,
        promises: Vec<Promise>,
    },
    /// The host of a dead node was switched off or destroyed after the node's death. So nothing runs any more under the
    /// epochs that the node held, and they are safe without the voters' promises. Feature level 2.
    NodeConfirmedOff {
        node: NodeId,
        /// The epoch in the node's death record. Names the death that is meant: the node may have come back and died
        /// again since.
        epoch: LeaseEpoch,
        /// The source of the confirmation, for people to read: an operator, or a fence.
        by: String,
        evidence: Vec<Text>,
    },
    /// The leader couldn't have the host of a node switched off, or found that it couldn't if the node died. Feature
    /// level 2.
    NodeFenceFailed {
        node: NodeId,
        /// As in `NodeConfirmedOff`, and that of the lease if the node is alive.
        epoch: LeaseEpoch,
        /// The program that was to do it, for people to read.
        by: String,
        error: Text,
        /// The device said that the host of a living node was off. So what it says proves nothing.
        is_wrong: bool,
    },
    /// The node has been alive again for longer than a lease, on a host that didn't start anew. So its guards have ended
    /// what ran under older epochs, and the promises of the voters count for these. Feature level 2.
    NodeRanOn {
        node: NodeId,
    },
    /// The device of a living node answers as it should. Ends its `NodeFenceFailed`. Feature level 2.
    NodeFenceWorks {
        node: NodeId,
    },
    NodeDraining {
        node: NodeId,
    },
    /// The drain of the node ends its jobs after this time. `None`: it waits for them. Feature level 3.
    JobsLimited {
        node: NodeId,
        after_ms: Option<u64>,
    },
    NodeUndrained {
        node: NodeId,
    },
    /// The leader places nothing on the node any more, because it was lost too often or reports that it is sick.
    /// `drain`: its instances are moved away as well.
    NodeHeldBack {
        node: NodeId,
        drain: bool,
        evidence: Vec<Text>,
    },
    /// The node was healthy for long enough to be eligible again.
    NodeReleased {
        node: NodeId,
        evidence: Vec<Text>,
    },
    /// Enough observers agree on the state of an agent whose host is alive.
    AgentState {
        node: NodeId,
        /// The incarnation that was observed.
        incarnation: Incarnation,
        state: AgentState,
        /// When the agent was last heard from.
        since: WallTime,
        observers: Vec<NodeId>,
        evidence: Vec<Text>,
    },
    /// The node leaves the cluster for good, after it was drained. Ends the epoch.
    NodeLeft {
        node: NodeId,
        epoch: LeaseEpoch,
    },
    /// An operator removes the node from the list. Ends the epoch.
    NodeRemoved {
        node: NodeId,
        epoch: LeaseEpoch,
    },

    /// The leader removes nodes from the list that died or left a day ago. Those that have come back stay.
    NodesForgotten {
        nodes: Vec<NodeId>,
    },

    /// A failure of a node or of one instance. Its id is this entry's index.
    FailureOpened {
        subject: Subject,
        caused_by: Option<FailureId>,
    },
    FailureAcknowledged {
        failure: FailureId,
    },
    /// Takes an acknowledgement back.
    FailureUnacknowledged {
        failure: FailureId,
    },
    /// The failed instance has run for long enough. It counts as recovered since its start.
    FailureRecovered {
        failure: FailureId,
    },
    /// The instance hasn't served since `since`, and its deadline has passed. Feature level 5.
    InstanceOverdue {
        workload: String,
        index: u32,
        since: WallTime,
        reason: Text,
    },
    /// Recovery is given up for now, and an operator is notified.
    FailureUnrecoverable {
        failure: FailureId,
        reason: Text,
    },

    /// What the leader finds to be the cause of a failure. A later finding replaces it.
    FailureDiagnosed {
        failure: FailureId,
        diagnosis: Box<Diagnosis>,
    },

    /// Changes who may do what. Feature level 2.
    AccessChanged(Box<AccessChange>),
    /// Puts an action into the events and the audit trail that changes nothing else in the ledger. Feature level 3.
    ActionRecorded {
        subject: String,
        summary: Text,
    },

    /// Creates or replaces workloads, all or none. `if_version` is allowed with one workload only: the entry is
    /// rejected if the workload is at another version.
    WorkloadsApplied {
        specs: Vec<WorkloadSpec>,
        if_version: Option<u64>,
    },
    WorkloadStopped {
        name: String,
    },
    WorkloadStarted {
        name: String,
    },
    WorkloadDeleted {
        name: String,
    },
    /// Replaces the instances one at a time. Each is placed again.
    WorkloadRestarted {
        name: String,
    },
    /// Goes back to an earlier version of a workload.
    WorkloadRolledBack {
        name: String,
        /// `None`: the newest one that differs from the current one.
        to: Option<u64>,
        /// Set if the leader takes back a change whose instances aren't healthy.
        failed: Option<FailedUpdate>,
    },
    /// All instances of the current version are healthy.
    UpdateFinished {
        name: String,
        version: u64,
    },
    /// The instance takes on this version without a restart: the change doesn't touch its process, and its node still
    /// fits. Feature level 3.
    InstanceKept {
        workload: String,
        index: u32,
        generation: Generation,
        version: u64,
    },
    /// Moves instances to another node, one at a time.
    WorkloadMoved {
        name: String,
        /// `None`: all of them.
        index: Option<u32>,
        /// `None`: the leader chooses.
        to: Option<NodeId>,
    },
    /// Orders the node of the instance to write a snapshot of its data.
    BackupOrdered {
        name: String,
        index: u32,
    },
    /// Replaces the instance's data by a snapshot.
    RestoreOrdered {
        name: String,
        index: u32,
        /// `None`: the newest one at this moment.
        snapshot: Option<String>,
    },
    /// Withdraws the orders to restore the workload's instances. A database has `RoleChange::RestoreCancelled`.
    RestoreCancelled {
        name: String,
    },
    /// Orders a node to get ready for an instance that is about to move there.
    PreparationOrdered {
        workload: String,
        index: u32,
        version: u64,
        node: NodeId,
    },
    /// The node is ready for the instance, or can't be.
    Prepared {
        workload: String,
        index: u32,
        version: u64,
        node: NodeId,
        error: Option<Text>,
    },
    /// A cron workload is due. `runs` is false if the time was missed, and missed runs aren't made up for.
    RunDue {
        name: String,
        at: WallTime,
        runs: bool,
    },
    /// The run of a job that began at `began_at` has failed: it has no attempt left, or its deadline has passed. Feature
    /// level 3.
    RunFailed {
        name: String,
        began_at: WallTime,
        reason: Text,
    },
    /// Places an instance on this node under this epoch, with the next generation. Rejected if another one may still
    /// run that excludes it. The epoch is zero for an instance without a lease.
    Placed {
        workload: String,
        index: u32,
        version: u64,
        node: NodeId,
        epoch: LeaseEpoch,
        /// Whether the newest snapshot of its data is restored first. Feature level 2.
        #[serde(default, skip_serializing_if = "core::ops::Not::not")]
        restore: bool,
    },
    /// Asks an instance to end, so that it can be placed again. `reason` is for people.
    Evicted {
        workload: String,
        index: u32,
        generation: Generation,
        reason: Text,
        /// The newest data stays where it is, so no last snapshot is written. Feature level 3.
        #[serde(default, skip_serializing_if = "core::ops::Not::not")]
        stays: bool,
    },
    /// Instances may start from older data than the newest. Feature level 3.
    LossAccepted(LossScope),
    /// A node has saved data that no instance uses, or couldn't. Feature level 3.
    DataSaved {
        workload: String,
        index: u32,
        node: NodeId,
        /// The placement that wrote the data.
        generation: Generation,
        snapshot: Option<Box<Snapshot>>,
        /// Why there is no snapshot.
        error: Option<Text>,
    },
    /// Data that was left behind isn't needed any more. Feature level 3.
    DataDiscarded {
        workload: String,
        index: u32,
        generation: Generation,
    },
    /// The store has lost the snapshots of an instance for good, so new ones may be written to it. Feature level 3.
    SnapshotsGone {
        workload: String,
        index: u32,
    },
    /// Snapshots that were written under this id belong to this cluster now. Feature level 3.
    StoreTakenOver {
        cluster: ClusterId,
    },
    /// Feature level 6.
    BackupPasswordChanged {
        of: super::BackupOf,
        change: super::PasswordChange,
    },
    /// Feature level 3.
    RoleChanged {
        name: String,
        change: super::RoleChange,
    },
    /// The host of the node shuts down. Feature level 3.
    NodeStops {
        node: NodeId,
    },
    /// This agent process ends in order, and its host runs on. Feature level 3.
    AgentStops {
        node: NodeId,
        session: SessionId,
    },
    /// A node's report on an instance that is or was placed on it.
    InstanceReported {
        node: NodeId,
        workload: String,
        index: u32,
        generation: Generation,
        instance: InstanceId,
        report: Report,
    },

    /// Feature level 4, as the entries up to `MaintenanceEnded`.
    SecretChanged(SecretChange),
    /// Replaces what this host has reported about the workloads that it may get.
    HostExamined {
        node: NodeId,
        found: Examination,
    },
    /// Replaces this host's list of images and data directories. Feature level 5.
    DataFound {
        node: NodeId,
        inventory: Box<super::Inventory>,
    },
    /// Feature level 5.
    RehearsalChanged {
        name: String,
        change: super::RehearsalChange,
    },
    /// Replaces this host's list of processes that still run replaced files.
    OutdatedFound {
        node: NodeId,
        found: Vec<super::Outdated>,
    },
    /// As `WorkloadRestarted`, for one instance of a service.
    InstanceRestartOrdered {
        name: String,
        generation: Generation,
    },
    /// Has all instances install their files again and reload them, in the order of an update.
    WorkloadReloaded {
        name: String,
    },
    /// It is the turn of this instance to reload, with the files of this version.
    ReloadOrdered {
        workload: String,
        generation: Generation,
        version: u64,
    },
    /// Begins or prolongs the maintenance of a workload, or with `None` of the cluster.
    MaintenanceBegun {
        workload: Option<String>,
        for_ms: u64,
    },
    MaintenanceEnded {
        workload: Option<String>,
        /// Set by the leader: the time at which it has expired. It may have been prolonged meanwhile.
        expired: Option<WallTime>,
    },
    /// Begins to stop all workloads, for a planned power cut.
    ClusterStopOrdered,
    /// Stops the workloads whose turn has come.
    ClusterStopAdvanced,
    ClusterStarted,
    /// Does nothing but bring its feature level into force.
    LevelRaised,
    /// A step in a change of the timing profile. Feature level 5.
    ProfileChanged(crate::profile_change::Step),

    AlertingApplied {
        config: Box<AlertingConfig>,
        /// A new random key. It is kept if `config` has an `ack_url` and there is no key yet.
        #[serde(default)]
        link_key: Option<LinkKey>,
    },
    AlertRaised {
        name: String,
        severity: Severity,
        dedup_key: String,
        failure: Option<FailureId>,
        labels: BTreeMap<String, String>,
        #[serde(serialize_with = "crate::text::with_ids")]
        summary: Text,
        #[serde(serialize_with = "crate::text::with_ids")]
        description: Text,
    },
    AlertEnded {
        dedup_key: String,
        #[serde(serialize_with = "crate::text::with_ids")]
        summary: Text,
    },
    /// Raises an alert that another system evaluates. It ends at `valid_until`, unless that system extends it before.
    /// Its key begins with `POSTED_PREFIX`.
    AlertPosted {
        name: String,
        severity: Severity,
        dedup_key: String,
        labels: BTreeMap<String, String>,
        summary: String,
        description: String,
        valid_until: WallTime,
        /// When it began by the clock of that system, if the post says so.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        began_at: Option<WallTime>,
        /// A link to what to do about it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        runbook: Option<String>,
    },
    /// Sets `valid_until` of posted alerts, by deduplication key. Level 1 never makes it earlier.
    AlertsExtended {
        until: Vec<(String, WallTime)>,
    },
    /// Ends a posted alert. `ended_at` is by the clock of the system that posts it.
    PostedEnded {
        dedup_key: String,
        ended_at: WallTime,
        summary: Text,
    },
    /// Records why these alerts aren't sent to these channels for now. An empty reason removes the record. Channels
    /// that were notified already aren't affected.
    AlertsMuted {
        alerts: Vec<u64>,
        channels: Vec<String>,
        reason: Text,
    },
    SilenceAdded {
        silence: Silence,
    },
    /// Ends a silence now.
    SilenceEnded {
        id: u64,
    },

    /// Begins to restore a saved ledger into this cluster, which must be empty. Replaces an unfinished restore.
    LedgerRestoreBegun {
        /// A random number that the other entries of this restore name.
        restore: u64,
        origin: SavedOrigin,
    },
    /// Adds a part of the saved ledger. Nothing of it is in force yet.
    LedgerRestorePart {
        restore: u64,
        /// Counted from 0. A repeated part is ignored.
        part: u32,
        content: Box<SavedContent>,
    },
    /// Puts the restored content in force.
    LedgerRestoreFinished {
        restore: u64,
        /// How many parts there are.
        parts: u32,
        /// As in `AlertingApplied`.
        link_key: Option<LinkKey>,
    },
    /// Gives up the unfinished restore.
    LedgerRestoreCancelled {
        /// `None`: whichever it is.
        restore: Option<u64>,
    },

    /// Sets up regular backups of the ledger, or ends them.
    LedgerBackupSet {
        backup: Option<BackupSpec>,
    },
    LedgerBackedUp {
        newest: Snapshot,
    },
    LedgerBackupFailed {
        reason: Text,
    },

    /// By the name of an export: the number of the next event that it needs. What comes before was sent to it. Feature
    /// level 2.
    ExportsAdvanced {
        next: BTreeMap<String, u64>,
    },

    /// Queues a message. Its id is this entry's index. Rejected if the channel was notified of the same already, or is
    /// about to be.
    MessageQueued {
        channel: String,
        told: Vec<(u64, Phase)>,
        incident: u64,
        why: Why,
    },
    /// Begins an attempt; committed before anything is sent. The sender gives up `send_within_ms` after it proposed
    /// this entry. A new leader waits as long before it tries again.
    MessageIntended {
        message: u64,
        attempt: u32,
        term: u64,
        send_within_ms: u64,
    },
    MessageDone {
        message: u64,
        attempt: u32,
        by: NodeId,
        outcome: SendOutcome,
    },
}

/// The death of one node, with its evidence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Death {
    pub node: NodeId,
    /// The epoch that ends; zero if the node held none.
    pub epoch: LeaseEpoch,
    pub incarnation: Incarnation,
    pub last_seen_at: WallTime,
    pub suspected_at: WallTime,
    /// The nodes that reported it.
    pub observers: Vec<NodeId>,
    pub evidence: Vec<Text>,
}

/// A voter's promise: its last acknowledgement of an epoch runs out `remaining_ms` after this answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promise {
    pub voter: NodeId,
    pub remaining_ms: u64,
}

/// The instances of which newer data may be lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LossScope {
    /// `None`: all instances of the workload.
    Workload(String, Option<u32>),
    /// Those that run on this node, or have their newest data there.
    Node(NodeId),
    /// An instance that has waited for its lost host as long as its file says. The leader decides this.
    HostLost(String, u32),
}

/// A change that the leader takes back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedUpdate {
    pub version: u64,
    pub reason: Text,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Phase {
    Firing,
    Resolved,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SendOutcome {
    Sent,
    /// The provider refused the message or couldn't be reached. As far as is known, not all recipients have it.
    /// `retry`: another attempt may succeed.
    Failed {
        reason: Text,
        retry: bool,
        /// How long the provider wants no further attempts on this channel.
        #[serde(default)]
        after_ms: Option<u64>,
        /// Some recipients have the message, or may have it.
        #[serde(default)]
        heard: bool,
    },
    /// The channel has several recipients, and only some of them need another attempt. Feature level 2.
    Partial {
        /// Recipients that need no further attempt, as [`Message::recipients`](super::Message::recipients).
        recipients: BTreeMap<String, String>,
        /// What the other recipients answered.
        reason: Text,
        /// As in `Failed`.
        after_ms: Option<u64>,
    },
    /// Some recipients accepted it, and all others refused it for good: no attempt follows. Feature level 2.
    SentToSome {
        /// How many accepted it, and what the others answered.
        reason: Text,
    },
}

/// The reply of `apply` to the proposer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    Done,
    /// The lease epoch that a `NodeUp` issued or confirmed.
    Epoch(LeaseEpoch),
    Generation(Generation),
    /// The id of the silence that was added.
    Silence(u64),
    /// Names and versions of the workloads, in the order given; unchanged ones keep their version.
    Versions(Vec<(String, u64)>),
    Rejected(Rejection),
}

impl Body {
    /// The epochs that this entry ends. Needs no ledger: a voter stops acknowledging them as soon as the entry is in
    /// its log, committed or not.
    #[must_use]
    pub fn revokes(&self) -> Vec<LeaseEpoch> {
        let epochs: Vec<LeaseEpoch> = match self {
            Self::NodeUp { replaces, .. } => replaces.iter().copied().collect(),
            Self::NodesDead { deaths } | Self::Recovered { lost: deaths, .. } => {
                deaths.iter().map(|d| d.epoch).collect()
            }
            Self::LeaseLost { epoch, .. }
            | Self::LongLeaseRevoked { epoch, .. }
            | Self::NodeLeft { epoch, .. }
            | Self::NodeRemoved { epoch, .. } => vec![*epoch],
            _ => Vec::new(),
        };
        epochs.into_iter().filter(|e| *e != LeaseEpoch(0)).collect()
    }
}
