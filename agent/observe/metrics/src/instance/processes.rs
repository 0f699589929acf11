//! Adds up what the kernel measures of each process.

use super::{Covered, cgroup::Cgroup};
use crate::{
    Readings, Roots,
    kernel_file::{entries, read_short},
    text::{field, percent},
};
use cluster_core::metrics::Metric;
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// The most processes of an instance that are measured.
const PROCESSES_MAX: usize = 256;
/// How long a list of processes is used to add up what they need.
const LIST_FOR: Duration = Duration::from_secs(5);
/// How often open files are counted, if the cgroups have everything else.
const FILES_EVERY: Duration = Duration::from_secs(15);
/// Before Linux 6.2, open files are counted one by one, up to this number.
const FILES_MAX: usize = 100_000;

/// The parents of all processes on the host, for instances without a cgroup.
pub struct ProcessTable {
    proc: PathBuf,
    read_at: Option<Instant>,
    children: BTreeMap<u32, Vec<u32>>,
}

impl ProcessTable {
    #[must_use]
    pub fn new(roots: &Roots) -> Self {
        Self { proc: roots.proc.clone(), read_at: None, children: BTreeMap::new() }
    }

    /// A process and its descendants, but at most `max`.
    fn tree(&mut self, now: Instant, root: u32, max: usize) -> Vec<u32> {
        if self.read_at.is_none_or(|at| now.saturating_duration_since(at) >= LIST_FOR) {
            self.read_at = Some(now);
            self.children = children(&self.proc);
        }
        let mut found = vec![root];
        let mut next = 0;
        while let Some(process) = found.get(next).copied().filter(|_| found.len() < max) {
            let children = self.children.get(&process).into_iter().flatten();
            found.extend(children.take(max - found.len()));
            next += 1;
        }
        found
    }
}

fn children(proc: &Path) -> BTreeMap<u32, Vec<u32>> {
    let mut children: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
    for process in entries(proc).iter().filter_map(|name| name.parse().ok()) {
        if let Some(stat) = Stat::read(proc, process) {
            children.entry(stat.parent).or_default().push(process);
        }
    }
    children
}

/// The measured processes of an instance.
pub struct Processes {
    proc: PathBuf,
    root: Option<u32>,
    listed_at: Option<Instant>,
    list: Vec<u32>,
    open_files: Option<OpenFiles>,
    threads: Option<u64>,
    /// The last reading of all processes, if the processor time is added up.
    before: Option<(Instant, BTreeMap<u32, Stat>)>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct OpenFiles {
    all: u64,
    /// The share in its limit of the process with the most of them.
    share: Option<f64>,
}

impl Processes {
    pub fn new(roots: &Roots, root: Option<u32>) -> Self {
        Self {
            proc: roots.proc.clone(),
            root,
            listed_at: None,
            list: Vec::new(),
            open_files: None,
            threads: None,
            before: None,
        }
    }

    /// Adds what the cgroups don't cover.
    pub fn read(
        &mut self,
        now: Instant,
        cgroups: &[Cgroup],
        table: &mut ProcessTable,
        covered: Covered,
        out: &mut Readings,
    ) {
        let every = if covered.cpu && covered.memory { FILES_EVERY } else { LIST_FOR };
        if self.listed_at.is_none_or(|at| now.saturating_duration_since(at) >= every) {
            self.listed_at = Some(now);
            self.list = self.find(now, cgroups, table);
            self.open_files = open_files(&self.proc, &self.list);
            if covered.cpu && !covered.threads {
                self.threads = threads(&self.stats());
            }
        }
        if !covered.cpu {
            out.add(Metric::InstanceCpu, self.cpu(now));
        }
        if !covered.memory {
            out.add(Metric::InstanceMemory, memory(&self.proc, &self.list));
        }
        if !covered.threads {
            out.add(Metric::InstanceThreads, self.threads.map(|threads| threads as f64));
        }
        if let Some(files) = self.open_files {
            out.add(Metric::InstanceOpenFiles, files.all as f64);
            out.add(Metric::InstanceOpenFilesShare, files.share);
        }
    }

    fn find(&self, now: Instant, cgroups: &[Cgroup], table: &mut ProcessTable) -> Vec<u32> {
        // All cgroups of an instance have the same processes.
        let mut lists = cgroups.iter().map(|cgroup| cgroup.processes(PROCESSES_MAX));
        let list = lists.find(|list| !list.is_empty());
        list.or_else(|| Some(table.tree(now, self.root?, PROCESSES_MAX))).unwrap_or_default()
    }

    fn stats(&self) -> BTreeMap<u32, Stat> {
        let stats = self.list.iter().map(|process| Some((*process, Stat::read(&self.proc, *process)?)));
        stats.flatten().collect()
    }

    /// The processor time used since the last reading, as a percentage of one processor. That of a process counts from
    /// its second reading on, and what it used after the last one is missing.
    fn cpu(&mut self, now: Instant) -> Option<f64> {
        let stats = self.stats();
        self.threads = threads(&stats);
        let used =
            self.before.as_ref().filter(|(_, before)| !before.is_empty()).and_then(|(then, before)| {
                let ticks = stats.iter().filter_map(|(process, stat)| {
                    let before = before.get(process).filter(|before| before.started == stat.started)?;
                    stat.ticks.checked_sub(before.ticks)
                });
                let ticks = ticks.fold(0, u64::saturating_add);
                let seconds = now.saturating_duration_since(*then).as_secs_f64();
                let ticks_per_second = rustix::param::clock_ticks_per_second() as f64;
                (seconds > 0.0).then_some(ticks as f64 * 100.0 / ticks_per_second / seconds)
            });
        self.before = Some((now, stats));
        used.filter(|_| self.threads.is_some())
    }
}

/// `None` if no process is left.
fn threads(stats: &BTreeMap<u32, Stat>) -> Option<u64> {
    stats.values().map(|stat| stat.threads).reduce(u64::saturating_add)
}

/// Fields of `/proc/PID/stat`; see proc(5).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stat {
    parent: u32,
    /// The processor time used, in clock ticks.
    ticks: u64,
    threads: u64,
    /// Tells processes apart that had the same id.
    started: u64,
}

impl Stat {
    fn read(proc: &Path, process: u32) -> Option<Self> {
        Self::parse(&read_short(&proc.join(process.to_string()).join("stat"))?)
    }

    fn parse(stat: &[u8]) -> Option<Self> {
        // The name before it may contain any character.
        let after_name = stat.iter().rposition(|b| *b == b')')? + 1;
        let text = std::str::from_utf8(&stat[after_name..]).ok()?;
        // The first of these fields is the third one of the file.
        let mut fields = text.split_ascii_whitespace();
        let parent = fields.nth(1)?.parse().ok()?;
        let mut next = |skipped| fields.nth(skipped)?.parse::<u64>().ok();
        let (user, system) = (next(9)?, next(0)?);
        let (threads, started) = (next(4)?, next(1)?);
        Some(Self { parent, ticks: user.saturating_add(system), threads, started })
    }
}

/// The memory of these processes in bytes. What they share counts once, as that of the process with the most of it.
fn memory(proc: &Path, processes: &[u32]) -> Option<f64> {
    let (mut own, mut shared) = (0_u64, 0);
    for process in processes {
        let text = read_short(&proc.join(process.to_string()).join("statm")).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let mut pages = text.split_ascii_whitespace().skip(1).map_while(|field| field.parse::<u64>().ok());
        if let (Some(resident), Some(with_others)) = (pages.next(), pages.next()) {
            own = own.saturating_add(resident.saturating_sub(with_others));
            shared = shared.max(with_others);
        }
    }
    let pages = own.saturating_add(shared);
    (pages > 0).then(|| pages as f64 * rustix::param::page_size() as f64)
}

fn open_files(proc: &Path, processes: &[u32]) -> Option<OpenFiles> {
    let directory = |process: &u32| proc.join(process.to_string());
    let counts =
        processes.iter().filter_map(|process| Some((count(&directory(process).join("fd"))?, process)));
    let counts: Vec<_> = counts.collect();
    let (most, process) = counts.iter().max()?;
    let limits = read_short(&directory(process).join("limits")).unwrap_or_default();
    let limit = field(&String::from_utf8_lossy(&limits), "Max open files ");
    let share = limit.and_then(|limit| percent(*most, limit));
    Some(OpenFiles { all: counts.iter().map(|(count, _)| *count).fold(0, u64::saturating_add), share })
}

/// The number of files in `/proc/PID/fd`, which Linux since 6.2 has as the directory's size.
fn count(directory: &Path) -> Option<u64> {
    let size = fs::metadata(directory).ok()?.len();
    if size > 0 {
        return Some(size);
    }
    u64::try_from(fs::read_dir(directory).ok()?.take(FILES_MAX).count()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_found_after_an_unusual_name() {
        let stat = b"7 (a) b\xff) S 3 7 7 0 -1 0 0 0 0 0 20 5 9 9 20 0 4 0 777 1 1";
        let expected = Stat { parent: 3, ticks: 25, threads: 4, started: 777 };
        assert_eq!(Stat::parse(stat), Some(expected));
        assert_eq!(Stat::parse(b"7 (a) S 3"), None);
        assert_eq!(Stat::parse(b""), None);
    }
}
