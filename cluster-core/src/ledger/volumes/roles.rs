//! What the ledger knows about a volume beside the roles of its servers. From feature level 5 on.

use super::state::VolumeUsage;
use crate::{
    ids::{CopyId, Generation, NodeId},
    ledger::{Loss, is_default},
    time::WallTime,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeRoles {
    /// Set until the first primary serves, unless the directory of a running service is adopted.
    #[serde(default, skip_serializing_if = "is_default")]
    pub first_start: Option<FirstStart>,
    /// The host whose files a Compose project copies into the images that it continues with. Set until its first start.
    #[serde(default, skip_serializing_if = "is_default")]
    pub importing_host: Option<NodeId>,
    /// The service runs on the host of its data already, or is a Compose project that copies files in there. So it starts on
    /// that host once, and joins its group afterwards.
    #[serde(default, skip_serializing_if = "is_default")]
    pub starts_at_source: bool,
    /// An operator accepts the best data that is available, until the next promotion.
    #[serde(default, skip_serializing_if = "is_default")]
    pub accepts_loss: bool,
    /// The slot that exists beyond `copies`, for the replacement of a copy that leaves its host.
    #[serde(default, skip_serializing_if = "is_default")]
    pub extra_slot: Option<u32>,
    /// The last one that a primary has reported.
    #[serde(default, skip_serializing_if = "is_default")]
    pub usage: Option<VolumeUsage>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub integrity: Integrity,
    /// The service has run on the volume. From level 6 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_served: bool,
    /// Set until the file system has grown.
    #[serde(default, skip_serializing_if = "is_default")]
    pub remount: Option<Remount>,
}

/// The primary was told to mount the volume again, so that the file system can grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remount {
    pub size_bytes: u64,
    pub ordered_at: WallTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FirstStart {
    /// The hosts are asked what they have, and no server is placed. The id is that of the entry that began the search.
    Searching(u64),
    From(DataSource),
}

/// The data with which a volume begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataSource {
    /// No host has any.
    Empty,
    /// `is_proven`: the service has used this directory, or an operator has named it.
    Directory { node: NodeId, is_proven: bool },
    /// `newest` is the highest generation that the volume is known to have had.
    Image { node: NodeId, system: u64, newest: Generation, loss: Loss },
}

impl DataSource {
    #[must_use]
    pub const fn node(self) -> Option<NodeId> {
        match self {
            Self::Empty => None,
            Self::Directory { node, .. } | Self::Image { node, .. } => Some(node),
        }
    }
}

impl VolumeRoles {
    /// The id of the search for the volume's data, while that lasts.
    #[must_use]
    pub const fn search(&self) -> Option<u64> {
        if let Some(FirstStart::Searching(id)) = self.first_start { Some(id) } else { None }
    }

    #[must_use]
    pub const fn source(&self) -> Option<DataSource> {
        if let Some(FirstStart::From(source)) = self.first_start { Some(source) } else { None }
    }
}

/// What comparisons of the copies, and the kernel, have found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Integrity {
    /// When the last comparison was finished.
    pub compared_at: Option<WallTime>,
    /// Something has happened that the next comparison should clarify without delay.
    pub is_due: bool,
    /// The leader has ordered the present comparison, so it runs at a low rate.
    pub is_routine: bool,
    /// The copies that are known to be damaged. A new copy on the same node isn't.
    pub damaged: BTreeMap<NodeId, Option<CopyId>>,
    /// The blocks in which the copies differ without a majority.
    pub undecided_blocks: u64,
    /// As in `Findings`.
    pub files: Vec<String>,
}
