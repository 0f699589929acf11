//! The layout of a lab.

use std::path::PathBuf;

/// Names a directory in memory. There, one lab's writes don't delay the Raft logs of the others.
const TMPFS_VARIABLE: &str = "LAB_TMPFS";

#[derive(Clone, Copy, Debug)]
pub struct Plan {
    pub hosts: usize,
    /// How many agents found the cluster.
    pub expect: usize,
    /// Whether each host has a network namespace. Otherwise all share loopback, and only processes can be made to fail.
    pub namespaces: bool,
    /// Whether the agents have certificates. Otherwise they run with `insecure = true`.
    pub tls: bool,
    needs_disk: bool,
}

impl Plan {
    /// This number of founders, each in a network namespace.
    #[must_use]
    pub const fn in_namespaces(hosts: usize) -> Self {
        Self { hosts, expect: hosts, namespaces: true, tls: true, needs_disk: false }
    }

    /// This number of founders, which need no root.
    #[must_use]
    pub const fn on_loopback(hosts: usize) -> Self {
        Self { namespaces: false, ..Self::in_namespaces(hosts) }
    }

    #[must_use]
    pub const fn with_founders(self, expect: usize) -> Self {
        Self { expect, ..self }
    }

    #[must_use]
    pub const fn without_tls(self) -> Self {
        Self { tls: false, ..self }
    }

    /// For scenarios whose subject is the disk: their files are never put into `LAB_TMPFS`.
    #[must_use]
    pub const fn on_disk(self) -> Self {
        Self { needs_disk: true, ..self }
    }

    /// Where the lab's directory is made.
    #[must_use]
    pub fn parent_directory(self) -> PathBuf {
        match std::env::var_os(TMPFS_VARIABLE) {
            Some(directory) if !self.needs_disk => directory.into(),
            _ => std::env::temp_dir(),
        }
    }
}
