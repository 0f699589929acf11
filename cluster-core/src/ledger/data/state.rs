//! Snapshots of workloads' data in the replicated state. The snapshots themselves are in a repository that the nodes
//! share.

use crate::{
    ids::{Generation, NodeId},
    ledger::{BackupSpec, is_default},
    limits::{SENTENCE_BYTES, clip},
    text::Text,
    time::WallTime,
};
use serde::{Deserialize, Serialize};

/// What is known about the snapshots of one instance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupStatus {
    pub newest: Option<Snapshot>,
    /// Why the last attempt failed, until one succeeds.
    pub error: Option<Text>,
    /// When an operator, or the leader before a move, ordered a snapshot that isn't written yet.
    pub ordered_at: Option<WallTime>,
    /// When the last attempt ended. From feature level 3 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tried_at: Option<WallTime>,
    /// The store that has the newest snapshot, as `BackupSpec::to` names it. Empty if that isn't known.
    #[serde(default, skip_serializing_if = "is_default")]
    pub store: String,
    /// Links to data that no snapshot contains. At most `DATA_LINKS_MAX`. From feature level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub links: Vec<DataLink>,
}

/// A symbolic link that points out of a data directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DataLink {
    pub path: String,
    pub target: String,
}

impl DataLink {
    /// Shortens both paths to what the ledger stores.
    #[must_use]
    pub fn new(path: &str, target: &str) -> Self {
        Self { path: clip(path, SENTENCE_BYTES), target: clip(target, SENTENCE_BYTES) }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    pub id: String,
    pub taken_at: WallTime,
    pub bytes: u64,
    /// Whether the repository was checked after it.
    pub verified: bool,
    /// The name of the node that wrote it.
    pub node: String,
}

/// The regular backups of the ledger itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedgerBackup {
    pub spec: BackupSpec,
    /// When `spec` was set.
    pub since: WallTime,
    pub status: BackupStatus,
    /// The password that the repository still has. From feature level 6 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub former_password: Option<crate::ledger::RepositoryPassword>,
}

/// What happens to an instance's data before its start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Restoring {
    /// The newest snapshot replaces it.
    Newest,
    /// The snapshot with this id replaces it, as an operator wants.
    Snapshot(String),
    /// The unit ran on this node before, so its data is the right one, whatever snapshots there are.
    Keep,
}

/// Where the newest data of an instance is. Known from feature level 3 on, once the instance has run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewestData {
    pub node: NodeId,
    /// The name of the node, which may be removed.
    pub node_name: String,
    /// The directory on that node.
    pub path: String,
    /// The placement that wrote it.
    pub generation: Generation,
    /// When the instance gave its last sign. `None` while it runs.
    pub until: Option<WallTime>,
    /// Whether the newest snapshot has all of it, so that the instance can start anywhere.
    pub saved: bool,
    /// The data that this placement should go on with, until its node says what it started from.
    #[serde(default, skip_serializing_if = "is_default")]
    pub before: Option<Box<NewestData>>,
    /// When it began with an empty directory. `None` if the data is older, or if that isn't known.
    #[serde(default, skip_serializing_if = "is_default")]
    pub empty_since: Option<WallTime>,
}

/// Data that an instance went on without. It is kept until somebody discards it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeftData {
    /// The placement that wrote it. This also identifies it.
    pub generation: Generation,
    pub node: NodeId,
    /// The name of the node, which may be removed.
    pub node_name: String,
    pub path: String,
    /// The time of the snapshot that the instance went on with. `None`: it began without data.
    pub from: Option<WallTime>,
    /// The last sign of the instance that wrote it.
    pub until: WallTime,
    /// The placement that went on without it.
    pub by: Generation,
    /// The snapshot that has it. `None` until its node has written one.
    pub snapshot: Option<Snapshot>,
    /// The store of that snapshot, as `BackupSpec::to` names it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub store: String,
    /// Why the last attempt to save it failed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub error: Option<Text>,
}

/// Why an instance may start from older data than the newest, until it has started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LossAccepted {
    /// The host of the newest data is away. If it returns before the start, the instance goes back to it.
    pub host_is_away: bool,
    /// A person accepts any snapshot, or none, since the newest one can't be had either. Otherwise the instance needs
    /// the newest snapshot.
    pub any_data: bool,
}

/// What was known about data that is in no snapshot, or was left behind, when its instance was removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiredData {
    pub workload: String,
    pub index: u32,
    /// `None` if a snapshot has all of it.
    pub data: Option<NewestData>,
    pub backup: Option<BackupStatus>,
    pub left: Vec<LeftData>,
}

/// What a placement means for the data of its slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataRole {
    /// It has no data, or is from before feature level 3. So it may have written data of which the slot doesn't know.
    #[default]
    Unknown,
    /// Once it runs, the slot knows that its node has the newest data.
    Followed,
    /// The same, and it is back on a drained node, since the next node couldn't start it. The drain doesn't end it again.
    Returned,
}

impl LeftData {
    /// A host that was removed, or whose cluster was restored, has its name again but another id.
    #[must_use]
    pub fn is_unsaved_on(&self, node: NodeId, name: &str) -> bool {
        (self.node == node || self.node_name == name) && self.snapshot.is_none()
    }
}
