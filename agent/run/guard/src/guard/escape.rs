//! Checks that no process of a workload escapes the freezer by leaving its cgroup.
//!
//! Once the freeze is ordered, no thread of the cgroup begins a system call. But a call in progress may still move a
//! process to another cgroup, where it isn't frozen. Such a call needs a descriptor, which the caller can't close any
//! more. `docs/internals/adr/0003-leases.md` has the argument.

use super::members;
use crate::cgroup::Cgroup;
use std::{collections::BTreeSet, fs, io, path::Path};

/// The most descriptors that are inspected. More would take too much of the time that is left of the lease.
const DESCRIPTORS_MAX: usize = 10_000;

/// Whether a system call in progress could move a process out of the cgroup. True if that can't be found out. The
/// freeze must have been ordered.
pub fn may_be_in_progress(cgroup: &Cgroup) -> bool {
    let Ok(processes) = cgroup.own_processes() else { return true };
    // The list leaves out the processes of subgroups.
    if cgroup.has_subgroups().unwrap_or(true) {
        return true;
    }
    let mut search = DescriptorSearch { hierarchy: cgroup.hierarchy_root(), left: DESCRIPTORS_MAX };
    processes.into_iter().any(|pid| match search.in_process(pid) {
        Ok(found) => found,
        Err(e) => !crate::sys::is_gone(&e),
    })
}

/// Whether a process of the tree with this init is outside of the cgroup. `su` can move one to a session of systemd.
pub fn has_happened(cgroup: &Cgroup, init: Option<u32>) -> bool {
    let Some(name) = cgroup.path().file_name().and_then(|name| name.to_str()) else { return true };
    // Reading about a process in /proc may wait until that process gets CPU time, so these are skipped.
    let inside: BTreeSet<u32> = cgroup.processes().into_iter().collect();
    members::of_tree_except(init, &inside).into_iter().any(|member| {
        let groups = fs::read_to_string(format!("/proc/{}/cgroup", member.id.pid));
        let is_inside = |line: &str| line.starts_with("0::") && line.split('/').any(|part| part == name);
        // A health check enters the namespace from outside. It is no part of the workload.
        groups.is_ok_and(|groups| !groups.lines().any(is_inside))
            && members::descends_from(member.id.pid, std::process::id()) != Some(false)
    })
}

/// A search for descriptors with which a process can be moved to another cgroup.
struct DescriptorSearch<'a> {
    /// Where the cgroup2 hierarchy is mounted.
    hierarchy: &'a Path,
    /// How many more descriptors may be inspected.
    left: usize,
}

/// What the descriptor table of a thread contains.
enum Table {
    CanMove,
    Harmless,
    /// The thread is exiting, or the table changed while it was read. Another thread may show the whole table.
    Incomplete,
}

impl DescriptorSearch<'_> {
    /// Whether the process has such a descriptor. Its threads share one table, but an exited thread doesn't show it.
    fn in_process(&mut self, pid: u32) -> io::Result<bool> {
        for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
            match self.in_thread(&thread?.path()) {
                Ok(Table::CanMove) => return Ok(true),
                Ok(Table::Harmless) => return Ok(false),
                Ok(Table::Incomplete) => {}
                Err(e) if crate::sys::is_gone(&e) => {}
                Err(e) => return Err(e),
            }
        }
        Ok(false)
    }

    fn in_thread(&mut self, thread: &Path) -> io::Result<Table> {
        let mut last_seen = None;
        for descriptor in fs::read_dir(thread.join("fd"))? {
            self.left = self.left.checked_sub(1).ok_or_else(|| io::Error::other("too many descriptors"))?;
            let link = descriptor?.path();
            match fs::read_link(&link) {
                Ok(target) if self.can_move(&target) => return Ok(Table::CanMove),
                Ok(_) => last_seen = Some(link),
                Err(e) if crate::sys::is_gone(&e) => {}
                Err(e) => return Err(e),
            }
        }
        // If the thread still has its table, the listing wasn't cut short by its exit.
        let is_complete = last_seen.is_some_and(|link| fs::read_link(link).is_ok());
        Ok(if is_complete { Table::Harmless } else { Table::Incomplete })
    }

    /// A write to `cgroup.procs` moves a process, and clone3(2) creates one in the cgroup of a directory.
    fn can_move(&self, target: &Path) -> bool {
        // Only paths in the hierarchy are looked up, because any other might wait for a disk.
        target.ends_with("cgroup.procs") || (target.starts_with(self.hierarchy) && target.is_dir())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::{Command, Stdio};

    /// Searches a process that has this file open. `hierarchy` stands for the cgroup file system.
    fn search(hierarchy: &Path, open: &Path, limit: usize) -> io::Result<bool> {
        let mut command = Command::new("sleep");
        command.arg("1000").stdin(fs::File::open(open).unwrap()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut process = command.spawn().unwrap();
        let found = DescriptorSearch { hierarchy, left: limit }.in_process(process.id());
        process.kill().unwrap();
        process.wait().unwrap();
        found
    }

    #[test]
    fn finds_only_descriptors_that_can_move_a_process() {
        let dir = tempfile::tempdir().unwrap();
        let outside = dir.path().canonicalize().unwrap();
        let hierarchy = outside.join("cgroup");
        fs::create_dir(&hierarchy).unwrap();
        let (procs, limit) = (hierarchy.join("cgroup.procs"), hierarchy.join("cpu.max"));
        fs::write(&procs, "").unwrap();
        fs::write(&limit, "").unwrap();
        for (open, expected) in [(&procs, true), (&hierarchy, true), (&limit, false), (&outside, false)] {
            assert_eq!(search(&hierarchy, open, DESCRIPTORS_MAX).unwrap(), expected, "{}", open.display());
        }
        assert!(search(&hierarchy, &limit, 2).is_err(), "an unfinished search proves nothing");
    }

    #[test]
    fn a_cgroup_that_cant_be_read_or_has_subgroups_proves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let cgroup = Cgroup::at(dir.path());
        assert!(may_be_in_progress(&cgroup));
        fs::write(dir.path().join("cgroup.procs"), "").unwrap();
        assert!(may_be_in_progress(&cgroup));
        fs::write(dir.path().join("cgroup.stat"), "nr_descendants 1\n").unwrap();
        assert!(may_be_in_progress(&cgroup));
        fs::write(dir.path().join("cgroup.stat"), "nr_descendants 0\n").unwrap();
        assert!(!may_be_in_progress(&cgroup));
    }
}
