//! Creates a cgroup for each process tree, if the machine has a writable cgroup2 hierarchy.
//!
//! The cgroup is a second way to kill the tree, beside its PID namespace. Without a namespace it is the only proof that
//! the tree is empty. `limits` limits the resources of a tree by cgroups.

mod contents;
mod engine_group;
pub(crate) mod freezer;
mod hierarchy;
pub mod limits;
mod one_by_one;
pub(crate) mod support;

pub use engine_group::EngineGroup;
pub use hierarchy::{HierarchyError, directory_v1, group_v1};
pub use support::{Layout, Support};

use cluster_core::ids::InstanceId;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// How deep a workload may nest cgroups inside its own. Deeper ones aren't removed with it.
const MAX_DEPTH: u32 = 16;
/// The names of cgroups begin with it, and end with the instance's id.
const PREFIX: &str = "holdfast-";

/// Why a process tree has no cgroup.
#[derive(Debug, thiserror::Error)]
pub enum NoCgroup {
    #[error("no cgroup: no cgroup2 hierarchy is mounted here")]
    NotMounted,
    #[error("no cgroup: cannot create {}: {error}", .dir.display())]
    Create { dir: PathBuf, error: io::Error },
}

#[derive(Clone, serde::Serialize, serde::Deserialize)]
pub struct Cgroup(PathBuf);

impl Cgroup {
    /// Creates a cgroup inside the caller's own.
    pub fn create(instance: InstanceId) -> Result<Self, NoCgroup> {
        let made = Self::of(instance).ok_or(NoCgroup::NotMounted)?;
        fs::create_dir(&made.0).map_err(|error| NoCgroup::Create { dir: made.0.clone(), error })?;
        Ok(made)
    }

    /// The cgroup that `create` makes for this instance, in this process or in another one of the same cgroup, such as
    /// a guard. `None` if no cgroup2 hierarchy is mounted.
    #[must_use]
    pub fn of(instance: InstanceId) -> Option<Self> {
        caller_cgroup().map(|parent| Self(parent.join(format!("{PREFIX}{instance}"))))
    }

    /// All cgroups that the tree of this instance may be in, with and without limits. Some of them don't exist.
    pub fn all_of(instance: InstanceId) -> impl Iterator<Item = Self> {
        let limited = limits::parent().map(|parent| Self(parent.join(format!("{PREFIX}{instance}"))));
        Self::of(instance).into_iter().chain(limited)
    }

    /// The cgroup with this directory, which an earlier process created.
    #[must_use]
    pub fn at(dir: impl Into<PathBuf>) -> Self {
        Self(dir.into())
    }

    /// The cgroup with this path below the root of the whole cgroup2 hierarchy. It needn't exist. `None` if the
    /// hierarchy isn't mounted.
    #[must_use]
    pub fn below_root(path: &str) -> Option<Self> {
        EngineGroup::find(path)?.unified()
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The root of its cgroup2 hierarchy, as far as it is visible here.
    #[must_use]
    pub fn hierarchy_root(&self) -> &Path {
        hierarchy::top(&self.0)
    }

    /// Opens `cgroup.procs`. A process that writes "0" to it moves itself into the cgroup.
    pub fn open_procs(&self) -> io::Result<fs::File> {
        fs::OpenOptions::new().write(true).open(self.0.join("cgroup.procs"))
    }

    /// Sends SIGKILL to every process in the cgroup. Must be repeated until the cgroup is empty.
    pub fn kill(&self) -> io::Result<()> {
        match fs::OpenOptions::new().write(true).open(self.0.join("cgroup.kill")) {
            Err(error) if is_removed(&error) => self.kill_one_by_one().map(drop),
            file => allow_gone(io::Write::write_all(&mut file?, b"1")),
        }
    }

    /// Whether the kernel has the freezer of version 2, which came with Linux 5.2.
    #[must_use]
    pub fn has_freezer(&self) -> bool {
        self.0.join("cgroup.freeze").exists()
    }

    /// Freezes or thaws all processes in the cgroup. Once a freeze has returned, no thread of the cgroup returns to
    /// user code. System calls in progress continue.
    pub fn set_frozen(&self, frozen: bool) -> io::Result<()> {
        let mut file = fs::OpenOptions::new().write(true).open(self.0.join("cgroup.freeze"))?;
        io::Write::write_all(&mut file, if frozen { b"1" } else { b"0" })
    }

    /// Whether every thread of the cgroup has entered the freezer. A thread needs CPU time for that.
    pub fn is_frozen(&self) -> io::Result<bool> {
        Ok(fs::read_to_string(self.0.join("cgroup.events"))?.lines().any(|line| line == "frozen 1"))
    }

    /// Whether the cgroup has no processes. A removed cgroup counts as empty.
    pub fn is_empty(&self) -> io::Result<bool> {
        match fs::read_to_string(self.0.join("cgroup.events")) {
            Ok(events) => Ok(events.lines().any(|line| line == "populated 0")),
            // Version 1 has no such file.
            Err(e) if is_removed(&e) => Ok(self.all_processes()?.is_empty()),
            Err(e) => Err(e),
        }
    }

    /// Removes the cgroup and those that the workload nested inside. None of them may have processes.
    pub fn remove(&self) -> io::Result<()> {
        allow_gone(remove_tree(&self.0, MAX_DEPTH))?;
        if let Some(parent) = self.0.parent().filter(|parent| parent.ends_with(limits::PARENT)) {
            // Fails while other instances use it.
            let _in_use = fs::remove_dir(parent);
        }
        Ok(())
    }
}

/// An open file of a removed cgroup fails with ENODEV.
fn is_removed(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound || error.raw_os_error() == Some(libc::ENODEV)
}

fn allow_gone(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(e) if is_removed(&e) => Ok(()),
        other => other,
    }
}

fn remove_tree(dir: &Path, depth: u32) -> io::Result<()> {
    if depth > 0 {
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                allow_gone(remove_tree(&entry.path(), depth - 1))?;
            }
        }
    }
    fs::remove_dir(dir)
}

/// The directory of the caller's own cgroup.
fn caller_cgroup() -> Option<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    let cgroup = fs::read_to_string("/proc/self/cgroup").ok()?;
    locate(&mounts, &cgroup)
}

/// The directory of the cgroup that `cgroup` names, which is the content of a /proc/PID/cgroup.
fn locate(mountinfo: &str, cgroup: &str) -> Option<PathBuf> {
    let path = cgroup.lines().find_map(|line| line.strip_prefix("0::"))?;
    hierarchy::directories(mountinfo, path, is_version_2).next()
}

fn is_version_2(kind: &str) -> bool {
    kind.starts_with("cgroup2 ")
}

/// The slices of systemd from the root to this one, without ".slice": the dashes in the name are its place in the tree.
pub fn slices(name: &str) -> impl Iterator<Item = &str> {
    name.match_indices('-').map(|(at, _)| at).chain([name.len()]).map(|end| &name[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_unified_hierarchy_wherever_it_is_mounted() {
        let mounts = "24 1 0:22 / /sys/fs/cgroup rw - tmpfs tmpfs rw\n\
                      30 24 0:26 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n\
                      31 24 0:27 /box /sys/fs/cgroup/unified rw,relatime - cgroup2 cgroup2 rw\n";
        let found = locate(mounts, "3:cpu:/\n0::/box/a.service\n").unwrap();
        assert_eq!(found, Path::new("/sys/fs/cgroup/unified/a.service"));
        assert_eq!(locate(mounts, "0::/elsewhere\n"), None);
        assert_eq!(locate(mounts, "3:cpu:/\n"), None);
    }

    #[test]
    fn only_a_mount_of_the_whole_hierarchy_has_its_root() {
        let mounts = "30 24 0:26 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n\
                      31 24 0:27 /box /elsewhere rw - cgroup2 cgroup2 rw\n\
                      32 24 0:27 / /sys/fs/cgroup rw shared:1 - cgroup2 cgroup2 rw\n";
        let roots = |mounts| hierarchy::directories(mounts, "/", is_version_2).collect::<Vec<_>>();
        assert_eq!(roots(mounts), [Path::new("/sys/fs/cgroup")]);
        assert!(roots("").is_empty());
    }

    #[test]
    fn a_removed_cgroup_is_empty() {
        let dir = tempfile::tempdir().unwrap();
        let group = Cgroup::at(dir.path().join("17"));
        assert!(group.is_empty().unwrap());
        fs::create_dir(group.path()).unwrap();
        fs::write(group.path().join("cgroup.events"), "populated 1\nfrozen 0\n").unwrap();
        assert!(!group.is_empty().unwrap());
        fs::write(group.path().join("cgroup.events"), "populated 0\nfrozen 0\n").unwrap();
        assert!(group.is_empty().unwrap());
    }
}
