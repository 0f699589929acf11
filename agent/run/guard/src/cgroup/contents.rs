//! Reads what a cgroup and the cgroups inside it contain: processes, and the count of those killed for lack of memory.

use super::{Cgroup, hierarchy};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The most cgroups that are read, with the outer one.
pub(super) const CGROUPS_MAX: usize = 32;

impl Cgroup {
    /// The cgroup with this path in the hierarchy of version 1 that has the memory controller. It needn't exist. `None`
    /// if there is no such hierarchy.
    #[must_use]
    pub fn of_memory_v1(path: &str) -> Option<Self> {
        let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
        hierarchy::directory_v1(&mounts, path, "memory").map(Self)
    }

    /// The ids of its processes. Empty if the cgroup can't be read.
    #[must_use]
    pub fn processes(&self) -> Vec<u32> {
        let lists = self
            .directories()
            .into_iter()
            .filter_map(|dir| fs::read_to_string(dir.join("cgroup.procs")).ok());
        lists
            .flat_map(|list| list.lines().filter_map(|line| line.parse().ok()).collect::<Vec<u32>>())
            .collect()
    }

    /// The ids of its processes, without those of the cgroups inside it.
    pub fn own_processes(&self) -> io::Result<Vec<u32>> {
        let list = fs::read_to_string(self.0.join("cgroup.procs"))?;
        list.lines().map(|line| line.parse().map_err(io::Error::other)).collect()
    }

    /// Whether there are cgroups inside it. `None` if that can't be read.
    #[must_use]
    pub fn has_subgroups(&self) -> Option<bool> {
        count(&self.0, "cgroup.stat", "nr_descendants ").map(|subgroups| subgroups > 0)
    }

    /// How many of its processes the kernel has killed for lack of memory. `None` without the memory controller.
    #[must_use]
    pub fn memory_kills(&self) -> Option<u64> {
        // Version 2 includes the inner cgroups, and version 1 doesn't.
        count(&self.0, "memory.events", "oom_kill ").or_else(|| {
            let of_v1 = |dir: &PathBuf| count(dir, "memory.oom_control", "oom_kill ");
            of_v1(&self.0).map(|_| self.directories().iter().filter_map(of_v1).sum())
        })
    }

    pub(super) fn directories(&self) -> Vec<PathBuf> {
        let mut found = vec![self.0.clone()];
        let mut next = 0;
        while let Some(dir) = found.get(next) {
            let entries = fs::read_dir(dir).into_iter().flatten().flatten();
            let inside = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
            let room = CGROUPS_MAX - found.len();
            found.extend(inside.map(|entry| entry.path()).take(room));
            next += 1;
        }
        found
    }
}

/// The number in the first line of the file that begins with `key`.
pub(super) fn count(dir: &Path, file: &str, key: &str) -> Option<u64> {
    let text = fs::read_to_string(dir.join(file)).ok()?;
    text.lines().find_map(|line| line.strip_prefix(key)?.trim().parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inner_cgroups_count_once() {
        let dir = tempfile::tempdir().unwrap();
        let (group, inner) = (Cgroup::at(dir.path()), dir.path().join("inner"));
        fs::create_dir(&inner).unwrap();
        assert_eq!(group.memory_kills(), None);
        for (dir, pids) in [(dir.path(), "7\n"), (&inner, "8\n9\n")] {
            fs::write(dir.join("cgroup.procs"), pids).unwrap();
            fs::write(dir.join("memory.oom_control"), "oom_kill_disable 0\noom_kill 2\n").unwrap();
        }
        assert_eq!((group.processes(), group.memory_kills()), (vec![7, 8, 9], Some(4)));
        for dir in [dir.path(), &inner] {
            fs::write(dir.join("memory.events"), "oom 9\noom_kill 3\n").unwrap();
        }
        assert_eq!(group.memory_kills(), Some(3));
    }
}
