//! Remembers when the kernel last killed a process of the tree for lack of memory. A main process often fails because it
//! has lost a worker.

use super::tree::Tree;
use cluster_core::time::Instant;
use holdfast_common::clock;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// How often the kernel's count is read.
const READ_EVERY: Duration = Duration::from_secs(1);
/// How long a kill explains a failure of the workload.
const EXPLAINS_FOR: Duration = Duration::from_secs(60);

/// Part of the record of a handover.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct MemoryKills {
    count: u64,
    last_at: Option<Instant>,
    read_at: Option<Instant>,
}

impl MemoryKills {
    pub fn update(&mut self, tree: &Tree) {
        let now = clock::now().boot;
        if self.read_at.is_some_and(|at| now.since(at) < READ_EVERY) {
            return;
        }
        self.read_at = Some(now);
        let count = tree.memory_kills();
        if count > self.count {
            (self.count, self.last_at) = (count, Some(now));
        }
    }

    pub fn is_recent(&self, tree: &Tree) -> bool {
        tree.memory_kills() > self.count
            || self.last_at.is_some_and(|at| clock::now().boot.since(at) < EXPLAINS_FOR)
    }
}
