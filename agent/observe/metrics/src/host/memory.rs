//! Memory and swap space, from `/proc/meminfo` and `/proc/vmstat`.

use super::Source;
use crate::{
    Readings, Roots,
    counter::{Counter, Recent},
    kernel_file::KernelFile,
    text::{field, percent},
};
use cluster_core::metrics::Metric;
use std::time::Instant;

pub struct Memory {
    meminfo: KernelFile,
    vmstat: KernelFile,
    swapped: Counter,
    oom_kills: Recent,
}

impl Memory {
    pub fn new(roots: &Roots) -> Self {
        Self {
            meminfo: KernelFile::new(roots.proc.join("meminfo")),
            vmstat: KernelFile::new(roots.proc.join("vmstat")),
            swapped: Counter::default(),
            oom_kills: Recent::default(),
        }
    }
}

impl Source for Memory {
    fn read(&mut self, now: Instant, out: &mut Readings) {
        if let Some(text) = self.meminfo.read(now) {
            let used = |all: &str, free: &str| {
                let (all, free) = (field(text, all)?, field(text, free)?);
                percent(all.saturating_sub(free), all)
            };
            out.add(Metric::Memory, used("MemTotal:", "MemAvailable:"));
            out.add(Metric::MemoryAvailable, field(text, "MemAvailable:").map(|kb| kb as f64 * 1024.0));
            out.add(Metric::Swap, used("SwapTotal:", "SwapFree:"));
        }
        if let Some(text) = self.vmstat.read(now) {
            if let (Some(read), Some(written)) = (field(text, "pswpin "), field(text, "pswpout ")) {
                let pages = self.swapped.per_second(now, read.saturating_add(written));
                out.add(Metric::Swapping, pages.map(|pages| pages * rustix::param::page_size() as f64));
            }
            // Linux before 4.13 doesn't count them.
            out.add(Metric::OomKills, field(text, "oom_kill ").map(|total| self.oom_kills.read(now, total)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::tests::Fixture;

    #[test]
    fn memory_that_can_be_freed_is_not_in_use() {
        let mut fixture = Fixture::new();
        fixture.write(
            "proc/meminfo",
            "MemTotal:     1000 kB\nMemFree:    1 kB\nMemAvailable:  250 kB\nSwapTotal: 40 kB\nSwapFree: 30 kB\n",
        );
        fixture.write("proc/vmstat", "pswpin 10\npswpout 5\noom_kill 7\n");
        let mut memory = Memory::new(fixture.roots());
        let first = fixture.read(&mut memory);
        assert_eq!(first.value(Metric::Memory), Some(75.0));
        assert_eq!(first.value(Metric::MemoryAvailable), Some(256_000.0));
        assert_eq!(first.value(Metric::Swap), Some(25.0));
        assert_eq!(first.value(Metric::OomKills), Some(0.0));
        assert_eq!(first.value(Metric::Swapping), None);
        fixture.write("proc/vmstat", "pswpin 11\npswpout 6\noom_kill 8\n");
        let second = fixture.read(&mut memory);
        assert_eq!(second.value(Metric::Swapping), Some(2.0 * rustix::param::page_size() as f64));
        assert_eq!(second.value(Metric::OomKills), Some(1.0));
    }

    #[test]
    fn a_host_without_swap_space_has_no_share_of_it() {
        let mut fixture = Fixture::new();
        fixture
            .write("proc/meminfo", "MemTotal: 4 kB\nMemAvailable: 1 kB\nSwapTotal: 0 kB\nSwapFree: 0 kB\n");
        let readings = fixture.read(&mut Memory::new(fixture.roots()));
        assert_eq!(readings.len(), 2, "{readings:?}");
    }
}
