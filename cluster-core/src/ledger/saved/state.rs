//! A saved ledger that is restored into an empty cluster. content.rs chooses what is taken from it, and
//! restore.rs puts that in force.

use crate::{
    ids::{ClusterId, FailureId},
    ledger::{
        AccessRight, Alert, AlertingConfig, BackupSpec, Event, Failure, FailureTotals, Silence, StoredSecret,
        Subject, Version, Workload, is_default,
    },
    time::WallTime,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Where a restored ledger comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedOrigin {
    /// The name of the saved cluster.
    pub cluster: String,
    pub saved_at: WallTime,
    /// The highest id that the saved cluster may have given. New ids are higher.
    pub last_id: u64,
    /// `Ledger::recoveries` of the saved cluster.
    pub recoveries: u64,
    /// The ids under which snapshots of its data were written. From feature level 3 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ids: Vec<ClusterId>,
}

/// What a new cluster takes from a saved ledger, or a part of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedContent {
    /// Their earlier specifications are in `earlier`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub workloads: BTreeMap<String, Workload>,
    /// Earlier specifications, each with the name of its workload. They are separate because all specifications of a
    /// workload together may be too large for one entry.
    #[serde(default, skip_serializing_if = "is_default")]
    pub earlier: Vec<(String, Version)>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub failures: BTreeMap<FailureId, Failure>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub folded: BTreeMap<Subject, FailureTotals>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub alerts: BTreeMap<u64, Alert>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub silences: BTreeMap<u64, Silence>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub events: Vec<Event>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub alerting: Option<Box<AlertingConfig>>,
    /// The regular backups of the ledger.
    #[serde(default, skip_serializing_if = "is_default")]
    pub backup: Option<Box<BackupSpec>>,
    /// From feature level 3 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub access: Option<Box<SavedAccess>>,
    /// From feature level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub secrets: BTreeMap<String, StoredSecret>,
}

/// What a saved cluster refused to certificates. See `Access::restore`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedAccess {
    /// `Access::enforced`.
    pub enforced: bool,
    /// It had an authority of its own, and accepted no other certificates.
    pub had_authority: bool,
    /// `Access::grants`.
    pub grants: BTreeMap<String, AccessRight>,
    /// `Access::revoked_names`.
    pub revoked_names: BTreeMap<String, WallTime>,
}

/// A restore that isn't finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedgerRestore {
    /// The random number by which its entries name it.
    pub id: u64,
    pub origin: SavedOrigin,
    /// How many parts have arrived.
    pub parts: u32,
    pub content: SavedContent,
}
