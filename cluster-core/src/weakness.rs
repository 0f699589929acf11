//! What is weaker on a host than on one with a current kernel, cgroup v2 and an agent that runs as root.
//!
//! A node publishes its weaknesses in `NodeProfile::lacks`. No workload needs their keys, so they don't affect placement.

use crate::{
    ledger::{Driver, NodeProfile, Role},
    text::Text,
};

const KEY_PREFIX: &str = "weaker:";

/// Each variant names what is missing or restricted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Weakness {
    Cgroups,
    CgroupKill,
    Pause,
    ContainerPause,
    PidNamespaces,
    MemoryLock,
    Pidfd,
    ChosenPids,
    Pressure,
    IoFlusher,
    SqliteCommits,
}

impl Weakness {
    /// Its name in the ledger and the API, which never changes.
    #[must_use]
    pub const fn code(self) -> &'static str {
        match self {
            Self::Cgroups => "cgroups",
            Self::CgroupKill => "cgroup_kill",
            Self::Pause => "pause",
            Self::ContainerPause => "container_pause",
            Self::PidNamespaces => "pid_namespaces",
            Self::MemoryLock => "memory_lock",
            Self::Pidfd => "pidfd",
            Self::ChosenPids => "chosen_pids",
            Self::Pressure => "pressure",
            Self::IoFlusher => "io_flusher",
            Self::SqliteCommits => "sqlite_commits",
        }
    }

    /// Its key in `NodeProfile::lacks`.
    #[must_use]
    pub fn key(self) -> String {
        format!("{KEY_PREFIX}{}", self.code())
    }
}

impl NodeProfile {
    /// The code and the description of each weakness. A witness runs no workloads, so it has none.
    pub fn weaknesses(&self) -> impl Iterator<Item = (&str, &Text)> {
        let lacks = self.lacks.iter().filter(|_| self.role == Role::Member);
        lacks.filter_map(|(key, text)| Some((key.strip_prefix(KEY_PREFIX)?, text)))
    }

    /// Whether the node reports that it kills such an instance at the end of its lease, instead of pausing it.
    #[must_use]
    pub fn cannot_pause(&self, driver: &Driver) -> bool {
        let has = |weakness: Weakness| self.lacks.contains_key(&weakness.key());
        has(Weakness::Pause) || (driver.capabilities().uses_containers && has(Weakness::ContainerPause))
    }
}
