//! Failures and events in the replicated state.

use crate::{
    ids::{FailureId, Generation, InstanceId, LeaseEpoch, NodeId},
    ledger::{Diagnosis, Exit, LastWords, is_default},
    text::Text,
    time::WallTime,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What a failure or an availability figure is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Subject {
    Node(NodeId),
    /// A workload's instance.
    Workload(String, u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Method {
    Heartbeat,
    Connection,
    Lease,
    Exit,
    Operator,
    /// From feature level 2 on.
    HealthCheck,
    /// The instance hasn't served within its deadline. From feature level 5 on.
    Deadline,
}

impl Method {
    /// Whether the instance itself failed, and not its node.
    #[must_use]
    pub const fn is_of_instance(self) -> bool {
        matches!(self, Self::Exit | Self::HealthCheck | Self::Deadline)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureState {
    Open,
    Recovering,
    Recovered,
    /// Recovery was given up, and an operator was notified. The leader tries again after a pause.
    Unrecoverable,
    /// It ended without a recovery: the subject was stopped, deleted or removed. From feature level 2 on.
    Closed,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub subject: Subject,
    /// Name of the node or workload.
    pub name: String,
    pub state: FailureState,
    /// The lease epoch that ended with the failure; zero if none did.
    pub epoch: LeaseEpoch,
    pub caused_by: Option<FailureId>,
    pub method: Method,
    pub evidence: Vec<Text>,
    pub last_seen_at: WallTime,
    pub detected_at: WallTime,
    pub declared_at: WallTime,
    pub revoked_at: Option<WallTime>,
    pub safe_at: Option<WallTime>,
    pub started_at: Option<WallTime>,
    pub recovered_at: Option<WallTime>,
    /// When it ended without a recovery.
    #[serde(default, skip_serializing_if = "is_default")]
    pub closed_at: Option<WallTime>,
    pub acknowledged_at: Option<WallTime>,
    pub acknowledged_by: Option<String>,
    pub steps: Vec<Step>,
    /// Not used: `diagnosis` replaces it.
    pub cause: String,
    /// Ids of the alerts about it.
    pub alerts: Vec<u64>,
    /// The nodes that reported the loss of the node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub observers: Vec<NodeId>,
    /// How the instance ended last.
    #[serde(default, skip_serializing_if = "is_default")]
    pub exit: Option<Exit>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub words: LastWords,
    /// Once the node is back: whether its host ran on all the time.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ran_on: Option<bool>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub diagnosis: Option<Box<Diagnosis>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    Restart,
    Migrate,
    Page,
    /// The newest snapshot of its data is restored. From feature level 2 on.
    Restore,
    /// The host was switched off, or is known to be off. From feature level 2 on.
    Fence,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    pub action: Action,
    pub instance: Option<InstanceId>,
    pub from: Option<NodeId>,
    pub to: Option<NodeId>,
    pub generation: Option<Generation>,
    pub started_at: WallTime,
    pub finished_at: Option<WallTime>,
    pub outcome: String,
    pub detail: Text,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventType {
    NodeJoined,
    NodeSuspected,
    NodeDead,
    NodeBack,
    NodeLeft,
    LeaderElected,
    WorkloadApplied,
    InstanceStarted,
    InstanceExited,
    LeaseRevoked,
    SafeToStart,
    /// From feature level 2 on.
    NodeConfirmedOff,
    /// From feature level 2 on.
    NodeFenceFailed,
    FailureOpened,
    FailureRecovered,
    /// From feature level 2 on.
    FailureClosed,
    AlertFiring,
    AlertResolved,
    OperatorAction,
    /// From feature level 2 on.
    VotersChanged,
    /// An instance went on without its newest data, or that data was saved. From feature level 3 on.
    DataLeft,
    /// A host has taken an address of a workload, or reports a problem with it. From feature level 3 on.
    AddressChanged,
    /// From feature level 3 on.
    RoleChanged,
    /// From feature level 4 on.
    MajorityRestored,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Index of the entry; several events of one entry share it.
    pub index: u64,
    pub time: WallTime,
    pub kind: EventType,
    /// A node's or workload's name.
    pub subject: String,
    pub summary: Text,
    pub fields: BTreeMap<String, String>,
}

/// Totals of failures that were folded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureTotals {
    pub failures: u64,
    pub down_ms: u64,
    /// How many of them ended without a recovery, and their part of `down_ms`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub closed: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub closed_down_ms: u64,
}
