//! Volumes in the replicated state: what a file asks for, and what the servers report. From feature level 4 on. The rules
//! are in `crate::database::volume`.

use crate::{
    ids::{Generation, NodeId},
    ledger::{Feature, Ledger, ServerSpec, Storage, Workload, WorkloadSpec, is_default},
    limits::{SENTENCE_BYTES, clip},
    time::WallTime,
};
use core::ops::RangeInclusive;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The name of a volume server's port in `WorkloadSpec::ports`.
pub const VOLUME_PORT: &str = "volume";
/// The key in `NodeProfile::lacks` of a node that can't keep a copy.
pub const VOLUME_ABILITY: &str = "volumes";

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
    /// Further directories of the service that are in the volume. From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub also: Vec<String>,
}

impl VolumeSpec {
    pub const COPIES: RangeInclusive<u32> = 2..=5;
    pub const SIZE_BYTES: RangeInclusive<u64> = 64 << 20..=2 << 40;
    /// The most directories in `also`.
    pub const ALSO_MAX: usize = 32;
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
            also: Vec::new(),
        }
    }
}

/// What the servers of a volume are told. Only the ledger creates it, from the service's specification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeServersSpec {
    pub volume: VolumeSpec,
    /// The node whose directory is adopted. Unlike `volume.from`, it may be the one on which the service last ran.
    pub from: Option<String>,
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
        matches!(self.storage, Storage::Servers(ServerSpec::Volume(_)))
    }

    /// The directory that is replicated or backed up.
    #[must_use]
    pub fn data_directory(&self) -> Option<&str> {
        match &self.storage {
            Storage::Snapshots(data) => Some(&data.path),
            Storage::Volume { volume, .. } => Some(&volume.path),
            Storage::None | Storage::Servers(_) | Storage::Conflicting(_) => None,
        }
    }

    /// `data.also`: the further directories in its volume.
    #[must_use]
    pub fn further_directories(&self) -> &[String] {
        self.storage.volume().map_or(&[], |volume| &volume.also)
    }

    /// Whether both have a volume or both have none, and their further directories are the same in any order.
    #[must_use]
    pub fn has_same_mounts(&self, other: &Self) -> bool {
        self.storage.has_volume() == other.storage.has_volume()
            && BTreeSet::from_iter(self.further_directories())
                == BTreeSet::from_iter(other.further_directories())
    }

    /// All directories that move with it.
    pub fn data_directories(&self) -> impl Iterator<Item = &str> {
        self.data_directory().into_iter().chain(self.further_directories().iter().map(String::as_str))
    }
}

/// What a volume's server reports, beside its role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct VolumeReport {
    pub mount: MountState,
    /// The first pass of an adoption, a give-back or a change of `also` is done, so the service may be stopped for the last one.
    pub is_copied: bool,
    /// The space that its image has allocated. Zero: it has no image.
    pub capacity_bytes: u64,
    pub usage: Option<VolumeUsage>,
    /// What its host has at the service's path. Reported only before the adoption.
    pub directory: Option<DirectorySummary>,
    pub verification: Option<Verification>,
    /// The kernel has read corrupt structures from this copy. This field and the following ones are stored from level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_corrupt: bool,
    /// Processes that still use the original of the adopted directory, such as `nginx (process 812)`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub users_of_original: Vec<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub space_request: Option<SpaceRequest>,
    /// Its image couldn't get the capacity that is wanted now.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cannot_grow: bool,
    /// Roughly the capacity for which its host has space. Zero for a volume with `size`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub capacity_limit_bytes: u64,
    /// `fsfreeze` or a snapshot tool blocks all writes to the mounted file system.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_frozen: bool,
    /// The further directories that are mounted. `None` only in what release 0.3 has stored.
    #[serde(default, skip_serializing_if = "is_default")]
    pub also: Option<Vec<String>>,
    /// When the copy last had the newest writes, by its host's clock. `None` while it has them, and if it never had any.
    #[serde(default, skip_serializing_if = "is_default")]
    pub behind_since: Option<WallTime>,
    /// The image is inconsistent, and can be rolled back to its state of that time, which is of this generation.
    #[serde(default, skip_serializing_if = "is_default")]
    pub undoes_to: Option<Generation>,
}

/// A restore or an import waits for free space in the volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SpaceRequest {
    pub free_bytes: u64,
    /// The primary's host can't grow a file system that is mounted.
    pub needs_remount: bool,
}

impl VolumeReport {
    /// The most files or processes that a report names.
    pub const NAMES_MAX: usize = 8;

    /// Reduces the report to what a ledger of this feature level stores.
    pub(in crate::ledger) fn limit(&mut self, level: u16) {
        if !Feature::DamagedCopies.is_in(level) {
            self.is_corrupt = false;
            self.users_of_original.clear();
            self.verification.iter_mut().for_each(|verification| verification.findings = None);
        }
        if !Feature::ServingDeadlines.is_in(level) {
            self.is_frozen = false;
        }
        if !Feature::RequestedGrowth.is_in(level) {
            self.space_request = None;
            self.cannot_grow = false;
            self.capacity_limit_bytes = 0;
        }
        if !Feature::UndoLogs.is_in(level) {
            self.behind_since = None;
            self.undoes_to = None;
        }
        self.also.take_if(|_| !Feature::Groups.is_in(level));
        if let Some(also) = &mut self.also {
            also.retain(|path| VolumeSpec::is_further_path(path));
            also.truncate(VolumeSpec::ALSO_MAX);
        }
        let findings = self.verification.as_mut().and_then(|verification| verification.findings.as_mut());
        for names in
            findings.map(|findings| &mut findings.files).into_iter().chain([&mut self.users_of_original])
        {
            names.truncate(Self::NAMES_MAX);
            names.iter_mut().for_each(|name| *name = clip(name, SENTENCE_BYTES));
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MountState {
    #[default]
    Unmounted,
    Mounted,
    /// The path is a plain directory again, with the content of the volume.
    GivenBack,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct VolumeUsage {
    /// Of the file system, which may not have grown to the image's capacity yet.
    pub size_bytes: u64,
    /// Of its blocks or of its inodes, whichever is higher.
    pub used_percent: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DirectorySummary {
    /// Files, directories and links.
    pub entries: u64,
    /// The length of the files, without holes.
    pub bytes: u64,
    /// The last change, in seconds since 1970.
    pub modified_s: i64,
}

impl DirectorySummary {
    /// Whether both could be the files of one package. Those differ a little, for example by the name of their host.
    #[must_use]
    pub const fn is_like(&self, other: &Self) -> bool {
        const WITHIN_BYTES: u64 = 8;
        self.entries == other.entries && self.bytes.abs_diff(other.bytes) <= WITHIN_BYTES
    }
}

/// A comparison of all blocks of the standbys with those of the primary.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Verification {
    pub order: u64,
    /// 100 once it is finished.
    pub percent: u32,
    /// Has each standby that has been connected throughout.
    pub differing_blocks: BTreeMap<NodeId, u64>,
    /// Set once it is finished. Release 0.3 has stored none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub findings: Option<Findings>,
}

/// The result of a comparison in which the majority of the copies decides about each block.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Findings {
    /// For each compared copy, including the primary, the blocks in which it differs from the majority.
    pub damaged_blocks: BTreeMap<NodeId, u64>,
    /// The blocks in which the copies differ without a majority.
    pub undecided_blocks: u64,
    /// Some of the files that have such blocks, relative to the service's directory.
    pub files: Vec<String>,
}

/// Orders the images of one generation, so that the best one is promoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ImageRank {
    HadIoError = 0,
    Followed = 1,
    /// It was the primary of its generation.
    Led = 2,
}

impl ImageRank {
    /// A volume has no log positions, and the stored report of a server has the rank in their field.
    #[must_use]
    pub const fn to_position(self) -> u64 {
        self as u64
    }

    #[must_use]
    pub fn from_position(position: u64) -> Option<Self> {
        [Self::HadIoError, Self::Followed, Self::Led].into_iter().find(|rank| rank.to_position() == position)
    }
}
