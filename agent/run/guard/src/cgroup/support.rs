//! Finds out which hierarchies of cgroups this host has, and what they can do.

use super::{Cgroup, engine_group::EngineGroup, hierarchy, is_version_2};
use rustix::fs::{Access, access};
use std::{fs, io, os::unix::fs::MetadataExt as _, path::PathBuf};

/// The inode of the kernel's first PID namespace, in which all processes are visible.
const FIRST_PID_NAMESPACE: u64 = 0xEFFF_FFFC;
/// The hierarchies of version 1 that list the processes of units and containers, beside that of the freezer.
const LISTING: [&str; 2] = ["name=systemd", "pids"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// Only version 2.
    Unified,
    Hybrid,
    /// Only version 1.
    Legacy,
    None,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Support {
    pub layout: Layout,
    /// Whether the kernel kills a whole cgroup. Otherwise its processes are killed one by one.
    pub kills_at_once: bool,
    /// Whether there is the freezer of version 2. Otherwise an instance is killed when its lease expires. So is a
    /// container, unless the layout is `Unified`.
    pub pauses: bool,
}

impl Support {
    #[must_use]
    pub fn probe() -> Self {
        Hierarchies::mounted().unwrap_or_default().support()
    }
}

/// The roots of the hierarchies that are mounted as a whole.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hierarchies {
    pub unified: Option<PathBuf>,
    /// Those of `LISTING`.
    pub listing: Vec<PathBuf>,
    /// The freezer of version 1, if the caller may use it.
    pub freezer: Option<PathBuf>,
    pub all_of_version_1: Vec<PathBuf>,
}

impl Hierarchies {
    pub fn mounted() -> io::Result<Self> {
        Ok(Self::of(&String::from_utf8_lossy(&fs::read("/proc/self/mountinfo")?)))
    }

    fn of(mountinfo: &str) -> Self {
        let roots = |is_it: &dyn Fn(&str) -> bool| -> Vec<PathBuf> {
            // Another file system may be mounted over a hierarchy.
            hierarchy::directories(mountinfo, "/", is_it)
                .filter(|root| root.join("cgroup.procs").exists())
                .collect()
        };
        let with = |controller| roots(&|kind| hierarchy::has_v1(kind, controller)).into_iter().next();
        Self {
            unified: roots(&is_version_2).into_iter().next(),
            listing: LISTING.into_iter().filter_map(with).collect(),
            freezer: with("freezer").filter(|root| access(root, Access::WRITE_OK).is_ok()),
            all_of_version_1: roots(&|kind| kind.starts_with("cgroup ")),
        }
    }

    /// The hierarchy that is mounted, or the preferred one of several.
    pub fn main(&self) -> Option<&PathBuf> {
        self.unified.as_ref().or(self.listing.first())
    }

    pub fn group(&self, path: &str) -> EngineGroup {
        EngineGroup::new(self.clone(), path)
    }

    pub fn support(&self) -> Support {
        let layout = match (self.unified.is_some(), self.listing.is_empty()) {
            (true, true) => Layout::Unified,
            (true, false) => Layout::Hybrid,
            (false, false) => Layout::Legacy,
            (false, true) => Layout::None,
        };
        // The root of the host has neither file, but that of a container has both.
        let mut groups = Vec::from_iter(self.unified.iter().map(Cgroup::at));
        groups.extend(groups.first().and_then(|root| root.subgroups().ok()).unwrap_or_default());
        let has = |file| groups.iter().any(|group| group.path().join(file).exists());
        Support { layout, kills_at_once: has("cgroup.kill"), pauses: has("cgroup.freeze") }
    }
}

/// Whether the caller can send signals to the processes of systemd and of container engines.
pub(crate) fn sees_processes_of_engines() -> bool {
    fs::metadata("/proc/self/ns/pid").is_ok_and(|namespace| namespace.ino() == FIRST_PID_NAMESPACE)
        || fs::read_to_string("/proc/1/comm").is_ok_and(|name| name.trim_end() == "systemd")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_and_visible_hierarchies_count() {
        let dir = tempfile::tempdir().unwrap();
        for file in ["v2/cgroup.procs", "v2/init.scope/cgroup.freeze", "v1/cgroup.procs"] {
            fs::create_dir_all(dir.path().join(file)).unwrap();
        }
        let mount = |root, at, kind| format!("1 1 0:1 {root} {}/{at} rw - {kind}\n", dir.path().display());
        let (v1, v2) = ("cgroup cgroup rw,xattr,name=systemd", "cgroup2 cgroup2 rw");
        for (mounts, layout, pauses) in [
            (mount("/", "v2", v2) + &mount("/", "covered", v1), Layout::Unified, true),
            (mount("/", "v2", v2) + &mount("/", "v1", v1), Layout::Hybrid, true),
            (mount("/", "v1", v1), Layout::Legacy, false),
            (mount("/box", "v2", v2), Layout::None, false),
        ] {
            assert_eq!(Hierarchies::of(&mounts).support(), Support { layout, kills_at_once: false, pauses });
        }
    }
}
