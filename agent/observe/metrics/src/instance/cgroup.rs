//! What the kernel measures of a cgroup, of version 1 or 2. A file that the version or the kernel doesn't have is left
//! out.

use super::{Covered, add_first};
use crate::{
    Readings,
    counter::{Counter, Recent},
    host::PressureFile,
    kernel_file::KernelFile,
    text::{field, percent},
};
use cluster_core::metrics::Metric;
use std::{fs, path::PathBuf, time::Instant};

/// Version 1 has a limit near the highest number if none is set.
const UNLIMITED: u64 = 1 << 60;
/// The most cgroups, with those nested inside, that are searched for processes.
const CGROUPS_MAX: usize = 32;

pub struct Cgroup {
    directory: PathBuf,
    found: bool,
    cpu_stat: KernelFile,
    cpuacct: KernelFile,
    cpu_used: Counter,
    periods: Counter,
    throttled: Counter,
    memory: [Memory; 2],
    oom_kills: Recent,
    threads: KernelFile,
    pressure: [PressureFile; 3],
}

/// The files of one version.
struct Memory {
    used: KernelFile,
    stat: KernelFile,
    limit: KernelFile,
    events: KernelFile,
    /// The line in `stat` with the part of the file cache that can be freed at once.
    cache: &'static str,
}

impl Cgroup {
    pub fn new(directory: PathBuf) -> Self {
        let file = |name: &str| KernelFile::new(directory.join(name));
        let memory = |[used, limit, events]: [&str; 3], cache| Memory {
            used: file(used),
            stat: file("memory.stat"),
            limit: file(limit),
            events: file(events),
            cache,
        };
        let pressure = |name, metric| PressureFile::new(&directory.join(name), metric, None);
        Self {
            found: false,
            cpu_stat: file("cpu.stat"),
            cpuacct: file("cpuacct.usage"),
            cpu_used: Counter::default(),
            periods: Counter::default(),
            throttled: Counter::default(),
            memory: [
                memory(["memory.current", "memory.max", "memory.events"], "inactive_file "),
                memory(
                    ["memory.usage_in_bytes", "memory.limit_in_bytes", "memory.oom_control"],
                    "total_inactive_file ",
                ),
            ],
            oom_kills: Recent::default(),
            threads: file("pids.current"),
            pressure: [
                pressure("cpu.pressure", Metric::InstanceCpuPressure),
                pressure("memory.pressure", Metric::InstanceMemoryPressure),
                pressure("io.pressure", Metric::InstanceIoPressure),
            ],
            directory,
        }
    }

    pub fn read(&mut self, now: Instant, covered: &mut Covered, out: &mut Readings) {
        // It may be created after this.
        self.found = self.found || self.directory.exists();
        if !self.found {
            return;
        }
        self.read_cpu(now, covered, out);
        self.read_memory(now, covered, out);
        if let Some(threads) = self.threads.number(now) {
            covered.threads = true;
            add_first(out, Metric::InstanceThreads, Some(threads as f64));
        }
        for pressure in &mut self.pressure {
            pressure.read(now, out);
        }
    }

    fn read_cpu(&mut self, now: Instant, covered: &mut Covered, out: &mut Readings) {
        let stat = self.cpu_stat.read(now).unwrap_or_default();
        if let (Some(periods), Some(throttled)) = (field(stat, "nr_periods "), field(stat, "nr_throttled ")) {
            let new = self.periods.read(now, periods).zip(self.throttled.read(now, throttled));
            let share = new.and_then(|(periods, throttled)| percent(throttled.by, periods.by));
            add_first(out, Metric::InstanceThrottled, share.map(|share| share.min(100.0)));
        }
        // In microseconds with version 2, in nanoseconds with version 1.
        let used = field(stat, "usage_usec ").map(|used| (used, 1e6));
        let used = used.or_else(|| Some((self.cpuacct.number(now)?, 1e9)));
        if let Some((used, second)) = used.filter(|_| !covered.cpu) {
            covered.cpu = true;
            let share = self.cpu_used.per_second(now, used).map(|used| used * 100.0 / second);
            add_first(out, Metric::InstanceCpu, share);
        }
    }

    fn read_memory(&mut self, now: Instant, covered: &mut Covered, out: &mut Readings) {
        for files in &mut self.memory {
            let Some(used) = files.used.number(now) else { continue };
            let cache = files.stat.read(now).and_then(|text| field(text, files.cache));
            let used = used.saturating_sub(cache.unwrap_or(0));
            covered.memory = true;
            add_first(out, Metric::InstanceMemory, Some(used as f64));
            let limit = files.limit.number(now).filter(|limit| *limit < UNLIMITED);
            add_first(out, Metric::InstanceMemoryShare, limit.and_then(|limit| percent(used, limit)));
            let kills = files.events.read(now).and_then(|text| field(text, "oom_kill "));
            add_first(out, Metric::InstanceOomKills, kills.map(|total| self.oom_kills.read(now, total)));
        }
    }

    /// The processes in this cgroup and in those inside it, but at most `max`.
    pub fn processes(&self, max: usize) -> Vec<u32> {
        let mut processes = Vec::new();
        let mut cgroups = vec![self.directory.clone()];
        let mut next = 0;
        while let Some(directory) = cgroups.get(next).filter(|_| processes.len() < max) {
            let text = fs::read_to_string(directory.join("cgroup.procs")).unwrap_or_default();
            let room = max - processes.len();
            processes.extend(text.lines().filter_map(|line| line.parse::<u32>().ok()).take(room));
            let inside = fs::read_dir(directory).into_iter().flatten().filter_map(Result::ok);
            let inside = inside.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
            let inside: Vec<_> = inside.map(|entry| entry.path()).take(CGROUPS_MAX - cgroups.len()).collect();
            cgroups.extend(inside);
            next += 1;
        }
        processes
    }
}
