//! Settings of a single container beside its image, its command and its mounts. From feature level 4 on.

use super::validate_runtime::is_text;
use crate::limits::{COMMAND_BYTES, VOLUMES_MAX};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The capabilities of Linux, without the prefix `CAP_`.
const CAPABILITIES: [&str; 41] = [
    "AUDIT_CONTROL",
    "AUDIT_READ",
    "AUDIT_WRITE",
    "BLOCK_SUSPEND",
    "BPF",
    "CHECKPOINT_RESTORE",
    "CHOWN",
    "DAC_OVERRIDE",
    "DAC_READ_SEARCH",
    "FOWNER",
    "FSETID",
    "IPC_LOCK",
    "IPC_OWNER",
    "KILL",
    "LEASE",
    "LINUX_IMMUTABLE",
    "MAC_ADMIN",
    "MAC_OVERRIDE",
    "MKNOD",
    "NET_ADMIN",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_RAW",
    "PERFMON",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYSLOG",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_CHROOT",
    "SYS_MODULE",
    "SYS_NICE",
    "SYS_PACCT",
    "SYS_PTRACE",
    "SYS_RAWIO",
    "SYS_RESOURCE",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "WAKE_ALARM",
];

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
    /// Whether engines accept this in `cap_add` and `cap_drop`. It is no rule of the ledger, so the list may grow.
    #[must_use]
    pub fn is_capability(name: &str) -> bool {
        let name = name.to_ascii_uppercase();
        name == "ALL" || CAPABILITIES.contains(&name.strip_prefix("CAP_").unwrap_or(&name))
    }

    pub(crate) fn are_valid(&self) -> bool {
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

    pub(crate) fn texts(&self) -> impl Iterator<Item = &String> {
        self.entrypoint.iter().flatten().chain(&self.cap_add).chain(&self.cap_drop).chain(self.ulimits.keys())
    }
}
