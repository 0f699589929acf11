//! The control group of a unit or a container: one path in each hierarchy that its engine may use.
//! `docs/internals/adr/0003-leases.md` explains why none of them is enough on every host.

use super::{Cgroup, MAX_DEPTH, allow_gone, contents::count, freezer, remove_tree, support::Hierarchies};
use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

/// The file and its value that close a group of version 2.
const CLOSED_V2: (&str, &str) = ("cgroup.max.descendants", "0");
/// The same for the freezer of version 1, and where it shows that it was ordered.
const FREEZE_V1: (&str, &str) = ("freezer.state", "FROZEN");
const CLOSED_V1: (&str, &str) = ("freezer.self_freezing", "1");

pub struct EngineGroup {
    hierarchies: Hierarchies,
    /// Relative to the root of each hierarchy.
    path: PathBuf,
}

impl EngineGroup {
    /// The group with this absolute path. It needn't exist. `None` if no hierarchy is mounted.
    #[must_use]
    pub fn find(path: &str) -> Option<Self> {
        Some(Self::new(Hierarchies::mounted().ok().filter(|found| found.main().is_some())?, path))
    }

    pub(super) fn new(hierarchies: Hierarchies, path: &str) -> Self {
        Self { hierarchies, path: path.trim_start_matches('/').into() }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    fn below(&self, root: &Path) -> Cgroup {
        Cgroup::at(root.join(&self.path))
    }

    pub(crate) fn unified(&self) -> Option<Cgroup> {
        self.hierarchies.unified.as_ref().map(|root| self.below(root))
    }

    fn listing(&self) -> impl Iterator<Item = Cgroup> {
        self.hierarchies.listing.iter().map(|root| self.below(root))
    }

    fn freezer_v1(&self) -> Option<Cgroup> {
        self.hierarchies.freezer.as_ref().map(|root| self.below(root))
    }

    fn cgroups(&self) -> impl Iterator<Item = Cgroup> {
        self.unified().into_iter().chain(self.listing()).chain(self.freezer_v1())
    }

    /// The cgroup whose use of resources is measured.
    #[must_use]
    pub fn measured(&self) -> Option<Cgroup> {
        self.cgroups().find(may_have_processes).or_else(|| self.cgroups().next())
    }

    /// The ids of its processes, as far as they can be read.
    #[must_use]
    pub fn processes(&self) -> Vec<u32> {
        Vec::from_iter(self.cgroups().flat_map(|cgroup| cgroup.processes()).collect::<BTreeSet<_>>())
    }

    #[must_use]
    pub fn is_removed(&self) -> bool {
        self.cgroups().all(|cgroup| matches!(cgroup.path().try_exists(), Ok(false)))
    }

    /// Only for a caller that sees the engine's processes.
    pub(crate) fn is_empty(&self) -> io::Result<bool> {
        self.cgroups().try_fold(true, |all, cgroup| Ok(all && cgroup.is_empty()?))
    }

    /// Whether the group is known to have no processes. Works in any PID namespace, such as that of a client.
    #[must_use]
    pub fn has_no_tasks(&self) -> bool {
        let unified = self.unified().filter(|cgroup| cgroup.path().exists());
        let tasks = self.listing().find_map(|cgroup| count(cgroup.path(), "pids.current", ""));
        if unified.is_none() && tasks.is_none() {
            return self.is_removed();
        }
        !unified.as_ref().is_some_and(may_have_processes) && tasks.unwrap_or(0) == 0
    }

    /// Whether the freezer of version 2 reaches all processes. A container runtime that uses version 1 may leave some
    /// out.
    pub(crate) fn can_pause(&self) -> bool {
        let Some(unified) = self.unified() else { return false };
        !self.freezer_v1().as_ref().is_some_and(may_have_processes)
            && (may_have_processes(&unified) || !self.listing().any(|cgroup| may_have_processes(&cgroup)))
    }

    /// Sends SIGKILL to all processes. May leave the group frozen.
    pub(crate) fn kill(&self) -> io::Result<()> {
        if let Some(unified) = self.unified().filter(|cgroup| !cgroup.path().join("cgroup.kill").exists()) {
            let _no_freezer = unified.set_frozen(true);
        }
        // All results are collected first, so that an error in one hierarchy doesn't keep processes alive.
        let killed =
            Vec::from_iter(self.unified().into_iter().chain(self.listing()).map(|cgroup| cgroup.kill()));
        if let Some(root) = &self.hierarchies.freezer {
            // They die only once they are thawed, and the group must stay frozen.
            freezer::move_into(&Cgroup::at(root), self.below(root).kill_one_by_one()?)?;
        }
        killed.into_iter().collect()
    }

    /// Lets no further container start in the group. Creates it if it's missing, because the engine would create an open
    /// one.
    pub(crate) fn close(&self) -> io::Result<()> {
        let set = |cgroup: &Cgroup, (file, value): (&str, &str)| {
            fs::create_dir_all(cgroup.path())?;
            fs::write(cgroup.path().join(file), value)
        };
        let closed_v1 = self.freezer_v1().map_or(Ok(()), |cgroup| set(&cgroup, FREEZE_V1));
        if let Some(unified) = self.unified() {
            set(&unified, CLOSED_V2)?;
            // Linux before 5.2 lacks this freezer.
            allow_gone(unified.set_frozen(true))?;
        }
        closed_v1
    }

    pub(crate) fn is_closed(&self) -> bool {
        let has = |cgroup: Option<Cgroup>, (file, value): (&str, &str)| {
            let text = cgroup.and_then(|cgroup| fs::read_to_string(cgroup.path().join(file)).ok());
            text.is_some_and(|text| text.trim_end() == value)
        };
        has(self.unified(), CLOSED_V2) || has(self.freezer_v1(), CLOSED_V1)
    }

    /// Removes the empty groups of version 2 inside it, to which the limit of `close` doesn't apply.
    pub(crate) fn remove_inner(&self) -> io::Result<()> {
        self.unified().map_or(Ok(()), |unified| unified.subgroups()?.iter().try_for_each(Cgroup::remove))
    }

    /// Removes the empty group from all hierarchies. An engine leaves one behind for each controller of version 1.
    pub(crate) fn remove(&self) -> io::Result<()> {
        for root in &self.hierarchies.all_of_version_1 {
            // The parent stays, because the engine may just be creating another group in it.
            allow_gone(remove_tree(&root.join(&self.path), MAX_DEPTH))?;
        }
        self.unified().map_or(Ok(()), |unified| unified.remove())
    }
}

fn may_have_processes(cgroup: &Cgroup) -> bool {
    !cgroup.is_empty().unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A group on a hybrid host, of which only these files exist.
    fn with_files<T>(files: &[(&str, &str, &str)], ask: fn(&EngineGroup) -> T) -> T {
        let dir = tempfile::tempdir().unwrap();
        let root = |name: &str| dir.path().join(name);
        for (hierarchy, file, text) in files {
            fs::create_dir_all(root(hierarchy).join("a")).unwrap();
            fs::write(root(hierarchy).join("a").join(file), text).unwrap();
        }
        let hierarchies = Hierarchies {
            unified: Some(root("v2")),
            listing: vec![root("systemd"), root("pids")],
            freezer: Some(root("freezer")),
            all_of_version_1: Vec::new(),
        };
        ask(&hierarchies.group("/a"))
    }

    #[test]
    fn a_service_that_only_version_1_lists_still_runs_and_isnt_paused() {
        let (empty, populated) =
            (("v2", "cgroup.events", "populated 0"), ("v2", "cgroup.events", "populated 1"));
        let listed = ("systemd", "cgroup.procs", "7");
        assert!(!with_files(&[empty, listed], EngineGroup::is_empty).unwrap());
        assert!(!with_files(&[empty, listed], EngineGroup::can_pause));
        assert!(with_files(&[populated, listed], EngineGroup::can_pause));
        assert!(!with_files(&[populated, ("freezer", "cgroup.procs", "7")], EngineGroup::can_pause));
    }

    #[test]
    fn a_client_doesnt_trust_an_empty_list() {
        let unlisted = ("systemd", "cgroup.procs", "");
        assert!(!with_files(&[unlisted], EngineGroup::has_no_tasks));
        assert!(!with_files(&[unlisted, ("pids", "pids.current", "2")], EngineGroup::has_no_tasks));
        assert!(with_files(&[unlisted, ("pids", "pids.current", "0")], EngineGroup::has_no_tasks));
        assert!(with_files(&[], EngineGroup::has_no_tasks));
    }
}
