//! Reports the processes of running instances that the kernel has killed for lack of memory.

use super::Instances;
use cluster_core::time::Instant;

#[derive(Default)]
pub(super) struct MemoryKills {}

impl Instances {
    pub(super) fn report_memory_kills(&mut self, _now: Instant) {
        let _ = &self.memory_kills;
    }
}
