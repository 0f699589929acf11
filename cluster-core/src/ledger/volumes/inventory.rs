//! What hosts report about the images and data directories that they have. From feature level 5 on. `crate::lineage`
//! draws the conclusions.

use super::state::{DirectorySummary, ImageRank};
use crate::{
    checksum,
    ids::{Generation, NodeId},
    ledger::{Kind, Ledger, Reply, WorkloadSpec, apply::Outcome, is_default, validate::ensure},
    limits::INVENTORY_MAX,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Where the newest data of a volume is, and what has succeeded it.
///
/// Hosts store it beside their images, so that it outlives the ledger. That format is stable. It has the names of nodes,
/// because a restored cluster has other ids.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lineage {
    /// The id in the labels of the volume's images.
    pub system: u64,
    pub service: String,
    pub path: String,
    /// That of the newest primary.
    pub generation: Generation,
    /// `None` if the newest primary has never served.
    pub primary: Option<String>,
    /// The hosts with a copy.
    pub hosts: BTreeSet<String>,
    /// `None`: the volume was in use when this was recorded.
    pub end: Option<VolumeEnd>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub program: Option<ProgramId>,
    /// The further directories. They are only listed: `path` decides which data a service starts with.
    #[serde(default, skip_serializing_if = "is_default")]
    pub also: Vec<String>,
}

/// A checksum of what a singleton runs. It identifies a renamed workload whose file doesn't name the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramId(pub u64);

impl ProgramId {
    #[must_use]
    pub fn of(spec: &WorkloadSpec) -> Option<Self> {
        let words = spec.driver.identity(spec);
        let bytes = words.iter().flat_map(|word| word.bytes().chain([0]));
        (spec.kind == Kind::Singleton && !words.is_empty()).then(|| Self(checksum::of(bytes)))
    }
}

/// In the order in which one end can follow another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum VolumeEnd {
    /// Its workload was deleted, so its images still have the newest data.
    Deleted,
    /// The service has continued with a plain directory on this host.
    GivenBack { host: String },
    /// The service has continued with other data.
    Replaced,
}

impl Lineage {
    #[must_use]
    pub fn is_newer_than(&self, other: &Self) -> bool {
        (self.generation, &self.end) > (other.generation, &other.end)
    }

    /// Whether a workload of any name would use this volume's directory. `path` is empty if the workload names none.
    #[must_use]
    pub fn is_used_by(&self, path: &str, program: Option<ProgramId>) -> bool {
        if path.is_empty() { program.is_some() && program == self.program } else { path == self.path }
    }

    /// Whether other data has succeeded the volume's.
    #[must_use]
    pub const fn is_outdated(&self) -> bool {
        matches!(self.end, Some(VolumeEnd::GivenBack { .. } | VolumeEnd::Replaced))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// For each service, the search for its data that began before the host looked.
    pub searches: BTreeMap<String, u64>,
    /// The volumes by whose beginnings the host tells the new files in its directories from old ones.
    pub baselines: BTreeSet<u64>,
    /// The host's records that the ledger lacked.
    pub lineages: Vec<Lineage>,
    pub images: Vec<FoundImage>,
    /// Only those that aren't empty, or can't be read.
    pub directories: Vec<FoundDirectory>,
    /// Why the host's images or records are unknown.
    #[serde(default, skip_serializing_if = "is_default")]
    pub problem: Option<String>,
}

impl Inventory {
    /// Whether `FoundDirectory::new_files` counts from the beginning of this volume.
    #[must_use]
    pub fn knows(&self, system: Option<u64>) -> bool {
        system.is_some_and(|system| self.baselines.contains(&system))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundImage {
    pub file: String,
    /// The workload that the file is named after.
    pub service: String,
    /// It was set aside as `*.kept-N`, so no server uses it.
    pub is_kept: bool,
    /// Zero if its label can't be read.
    pub system: u64,
    /// `None` while a server uses the image, because this would change all the time.
    pub content: Option<ImageContent>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageContent {
    /// `None` if the image is inconsistent or unreadable.
    pub generation: Option<Generation>,
    pub rank: ImageRank,
    pub bytes: u64,
    /// In seconds since 1970.
    pub modified_s: i64,
}

impl ImageContent {
    /// Whether it was the primary of its generation.
    #[must_use]
    pub fn has_led(&self) -> bool {
        self.rank == ImageRank::Led
    }
}

/// The plain directory at the path of a volume, or an original that an adoption has kept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundDirectory {
    /// As the workload names it.
    pub path: String,
    /// The path of a kept original.
    pub kept_as: Option<String>,
    pub summary: DirectorySummary,
    /// The files that were written since the host first saw the newest volume of this path. All files, if it saw none.
    pub new_files: u64,
    /// The newest of them, relative to the directory.
    pub newest_file: String,
    /// The processes that still use an original of a Compose project.
    #[serde(default, skip_serializing_if = "is_default")]
    pub users: Vec<String>,
    /// Why the directory can't be read.
    #[serde(default, skip_serializing_if = "is_default")]
    pub problem: Option<String>,
}

impl FoundDirectory {
    /// Where it is now.
    #[must_use]
    pub fn location(&self) -> &str {
        self.kept_as.as_deref().unwrap_or(&self.path)
    }
}

impl Ledger {
    pub(in crate::ledger) fn data_found(&mut self, node: NodeId, inventory: &Inventory) -> Outcome {
        self.listed(node)?;
        let Inventory { searches, baselines, lineages, images, directories, problem: _ } = inventory;
        let counts = [searches.len(), baselines.len(), lineages.len(), images.len(), directories.len()];
        ensure(counts.iter().all(|count| *count <= INVENTORY_MAX), || {
            format!("a host reports at most {INVENTORY_MAX} images and directories")
        })?;
        if let Some(node) = self.nodes.get_mut(&node) {
            node.inventory = Some(Box::new(inventory.clone()));
        }
        Ok(Reply::Done)
    }
}
