//! Settings of a single container beside its image, its command and its mounts. From feature level 4 on.

use super::validate_runtime::is_text;
use crate::limits::{COMMAND_BYTES, VOLUMES_MAX};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerOptions {
    /// `None`: that of the image. Empty: none.
    pub entrypoint: Option<Vec<String>>,
    pub cap_add: Vec<String>,
    pub cap_drop: Vec<String>,
    pub shm_bytes: Option<u64>,
    /// By the names in `Ulimit::NAMES`.
    pub ulimits: BTreeMap<String, Ulimit>,
}

/// `None`: unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ulimit {
    pub soft: Option<u64>,
    pub hard: Option<u64>,
}

impl Ulimit {
    pub const NAMES: [&str; 15] = [
        "core",
        "cpu",
        "data",
        "fsize",
        "locks",
        "memlock",
        "msgqueue",
        "nice",
        "nofile",
        "nproc",
        "rss",
        "rtprio",
        "rttime",
        "sigpending",
        "stack",
    ];

    #[must_use]
    pub fn is_ordered(self) -> bool {
        self.soft.unwrap_or(u64::MAX) <= self.hard.unwrap_or(u64::MAX)
    }
}

impl ContainerOptions {
    pub(super) fn are_valid(&self) -> bool {
        let words = || self.entrypoint.iter().flatten();
        let is_ulimit =
            |(name, limit): (&String, &Ulimit)| Ulimit::NAMES.contains(&name.as_str()) && limit.is_ordered();
        let are_capabilities =
            |names: &[String]| names.len() <= VOLUMES_MAX && names.iter().all(|name| is_text(name));
        words().map(|word| word.len() + 1).sum::<usize>() <= COMMAND_BYTES
            && words().all(|word| !word.contains('\0'))
            && are_capabilities(&self.cap_add)
            && are_capabilities(&self.cap_drop)
            && self.ulimits.iter().all(is_ulimit)
    }

    pub(super) fn texts(&self) -> impl Iterator<Item = &String> {
        self.entrypoint.iter().flatten().chain(&self.cap_add).chain(&self.cap_drop).chain(self.ulimits.keys())
    }
}
