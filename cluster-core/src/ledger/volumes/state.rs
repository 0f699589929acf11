//! Volumes in the replicated state: what a file asks for, and what the servers report. From feature level 4 on. The rules
//! are in `crate::database::volume`.

use crate::{
    ids::NodeId,
    ledger::{Ledger, Workload, WorkloadSpec, is_default},
};
use core::ops::RangeInclusive;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The name of a volume server's port in `WorkloadSpec::ports`.
pub const VOLUME_PORT: &str = "volume";
/// The key in `NodeProfile::lacks` of a node that can't keep a copy.
pub const VOLUME_ABILITY: &str = "volumes";
/// Users can't choose a name with a dot.
const NAME_SUFFIX: &str = ".data";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeSpec {
    /// Where the service finds its files.
    pub path: String,
    pub copies: u32,
    /// `None`: the volume grows automatically.
    pub size_bytes: Option<u64>,
    pub sync: SyncMode,
    /// Flushes wait while no copy confirms them.
    pub strict: bool,
    /// The node whose directory is adopted.
    pub from: Option<String>,
    /// 0: each server gets a free port.
    pub port: u16,
    /// What the service will copy into the new volume. Without `size_bytes`, the volume begins with room for that.
    #[serde(default, skip_serializing_if = "is_default")]
    pub expected_bytes: u64,
}

impl VolumeSpec {
    pub const COPIES: RangeInclusive<u32> = 2..=5;
    pub const SIZE_BYTES: RangeInclusive<u64> = 64 << 20..=2 << 40;
    /// Sizes are rounded up to a multiple of this.
    pub const SIZE_STEP: u64 = 16 << 20;
    pub const SYNC_MS: RangeInclusive<u64> = 100..=60_000;

    #[must_use]
    pub fn new(path: &str, copies: u32) -> Self {
        Self {
            path: path.to_owned(),
            copies,
            size_bytes: None,
            sync: SyncMode::DEFAULT,
            strict: false,
            from: None,
            port: 0,
            expected_bytes: 0,
        }
    }
}

/// When writes become durable that the service doesn't sync itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SyncMode {
    EveryMs(u64),
    Always,
}

impl SyncMode {
    pub const DEFAULT: Self = Self::EveryMs(1_000);
}

/// The name of the workload that runs the servers of this service's volume.
#[must_use]
pub fn volume_name(service: &str) -> String {
    format!("{service}{NAME_SUFFIX}")
}

/// The inverse of [`volume_name`].
#[must_use]
pub fn service_of_volume(name: &str) -> Option<&str> {
    name.strip_suffix(NAME_SUFFIX)
}

impl Ledger {
    /// The workloads that users have applied. They see a volume as a part of its service.
    pub fn listed_workloads(&self) -> impl Iterator<Item = (&String, &Workload)> {
        self.workloads.iter().filter(|(_, workload)| !workload.spec.is_volume())
    }
}

impl WorkloadSpec {
    /// Whether its replicas are the servers of a volume.
    #[must_use]
    pub fn is_volume(&self) -> bool {
        self.database.as_ref().is_some_and(|database| database.volume.is_some())
    }

    /// The directory that is replicated or backed up.
    #[must_use]
    pub fn data_directory(&self) -> Option<&str> {
        let replicated = self.volume.as_ref().map(|volume| volume.path.as_str());
        replicated.or_else(|| Some(&self.data.as_ref()?.path))
    }
}

/// What a volume's server reports, beside its role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeReport {
    pub mount: MountState,
    /// The first pass of an adoption or a give-back is done, so the service may be stopped for the last one.
    pub is_copied: bool,
    /// The space that its image has allocated. Zero: it has no image.
    pub capacity_bytes: u64,
    pub usage: Option<VolumeUsage>,
    /// What its host has at the service's path. Reported only before the adoption.
    pub directory: Option<DirectorySummary>,
    pub verification: Option<Verification>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MountState {
    #[default]
    Unmounted,
    Mounted,
    /// The path is a plain directory again, with the content of the volume.
    GivenBack,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeUsage {
    /// Of the file system, which may not have grown to the image's capacity yet.
    pub size_bytes: u64,
    /// Of its blocks or of its inodes, whichever is higher.
    pub used_percent: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DirectorySummary {
    /// Files, directories and links.
    pub entries: u64,
    /// The length of the files, without holes.
    pub bytes: u64,
    /// The last change, in seconds since 1970.
    pub modified_s: i64,
}

/// A comparison of all blocks of the standbys with those of the primary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verification {
    pub order: u64,
    /// 100 once it is finished.
    pub percent: u32,
    /// Has each standby that has been connected throughout.
    pub differing_blocks: BTreeMap<NodeId, u64>,
}

/// A volume has no log positions. The server reports this as the position of its image, so that the best one is promoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImageRank {
    HadIoError = 0,
    Followed = 1,
    /// It was the primary of its generation.
    Led = 2,
}
