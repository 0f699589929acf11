//! Control groups outside of the guard's process tree, in which another program runs the workload: an engine such as
//! dockerd or systemd.
//!
//! The processes in such a group are children of the engine, so they don't die with the guard. They are killed through
//! the group. A start that is still queued in the engine could come later. So a group that belongs to Holdfast, which
//! is one below `OWN`, is closed before: the engine can no longer create a control group in it, and a process that
//! enters it is frozen. It stays closed until `remove` is called or the host restarts.
//!
//! Groups that belong to the engine can't be closed. They are only killed, so the engine itself must refuse a start
//! without a lease.

use crate::cgroup::{
    EngineGroup,
    freezer::{self, Freezer},
    support::{Hierarchies, sees_processes_of_engines},
};
use cluster_core::time::Instant;
use std::{
    fs, io,
    path::{Component, Path, PathBuf},
    time::Duration,
};

/// Holdfast's own groups at the root of the hierarchy. systemd requires the second name for units in a slice.
const OWN: [&str; 2] = ["holdfast", "holdfast.slice"];
/// How long a group that can't be closed must stay empty. Its engine may just be starting the workload, or start it
/// again after it was killed.
const STAY_EMPTY: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
pub enum OutsideError {
    #[error(
        "this node can't end workloads of another engine: no cgroup hierarchy is mounted; mount the host's on /sys/fs/cgroup"
    )]
    NotMounted,
    #[error(
        "this node can't end workloads of another engine: it can't see their processes, and its kernel has no cgroup.kill; run the agent in the host's PID namespace"
    )]
    NoKill,
    #[error(
        "\"{0}\" isn't a control group: write its path from the root of the hierarchy, such as /holdfast/NAME"
    )]
    Path(String),
    #[error(
        "the control group {0} contains Holdfast itself, so it can't be killed: name the group of the workload only"
    )]
    ContainsCaller(String),
    #[error("the control group {path} was closed when an earlier instance ended: use a new name for each instance", path = .0.display())]
    Closed(PathBuf),
    #[error("cannot {what} {path}: {source}; run the agent as root", path = .path.display())]
    Io { what: &'static str, path: PathBuf, source: io::Error },
}

struct Group {
    cgroup: EngineGroup,
    /// Whether it belongs to Holdfast and can be closed.
    own: bool,
}

impl Group {
    fn end(&self) -> io::Result<bool> {
        let closed = if self.own { self.cgroup.close() } else { Ok(()) };
        let is_empty = self.cgroup.is_empty();
        if !matches!(is_empty, Ok(true)) {
            self.cgroup.kill()?;
        } else if self.own {
            // A queued start could still use a group that the engine had created inside.
            self.cgroup.remove_inner()?;
        }
        if let Some(unified) = self.cgroup.unified().filter(|_| !self.own) {
            freezer::clear_after_kill(&unified);
        }
        closed.and(is_empty)
    }
}

/// The groups of one instance.
pub struct Groups {
    /// The root of the main hierarchy.
    mount: PathBuf,
    groups: Vec<Group>,
}

impl Groups {
    /// Finds the groups with these paths below the root of each hierarchy. They needn't exist.
    pub fn find(paths: &[String]) -> Result<Self, OutsideError> {
        let unreadable = |source| OutsideError::Io { what: "read", path: "/proc/self".into(), source };
        let caller = fs::read_to_string("/proc/self/cgroup").map_err(unreadable)?;
        Self::find_in(paths, &Hierarchies::mounted().map_err(unreadable)?, &caller)
    }

    /// `caller` is the content of /proc/self/cgroup.
    fn find_in(paths: &[String], hierarchies: &Hierarchies, caller: &str) -> Result<Self, OutsideError> {
        let mount = hierarchies.main().ok_or(OutsideError::NotMounted)?.clone();
        let of_caller = || caller.lines().filter_map(|line| line.splitn(3, ':').nth(2)).map(Path::new);
        let groups = paths.iter().map(|path| {
            let inside = relative(path).ok_or_else(|| OutsideError::Path(path.clone()))?;
            if of_caller().any(|own| own.starts_with(path)) {
                return Err(OutsideError::ContainsCaller(path.clone()));
            }
            let own = OWN.iter().any(|own| inside.starts_with(own) && inside != Path::new(own));
            Ok(Group { cgroup: hierarchies.group(path), own })
        });
        Ok(Self { groups: groups.collect::<Result<_, _>>()?, mount })
    }

    /// Creates Holdfast's own groups. Fails if the groups can't be killed here.
    pub fn create(&self) -> Result<(), OutsideError> {
        // Also created if no group is below it, because it shows what the kernel and the user's rights allow.
        let root = self.mount.join(OWN[0]);
        create_dir(&root)?;
        let procs = root.join("cgroup.procs");
        if let Err(source) = fs::OpenOptions::new().write(true).open(&procs) {
            return Err(OutsideError::Io { what: "open", path: procs, source });
        }
        if !root.join("cgroup.kill").exists() && !sees_processes_of_engines() {
            return Err(OutsideError::NoKill);
        }
        for Group { cgroup, .. } in self.groups.iter().filter(|group| group.own) {
            let directory = self.mount.join(cgroup.path());
            create_dir(&directory)?;
            if cgroup.is_closed() {
                return Err(OutsideError::Closed(directory));
            }
        }
        Ok(())
    }

    /// Closes Holdfast's own groups, and kills all processes in all groups. Returns whether there were none. Must be
    /// repeated until then.
    pub fn end(&self) -> io::Result<bool> {
        // All results are collected first, so that an error with one group doesn't keep the others alive.
        let ended: Vec<_> = self.groups.iter().map(Group::end).collect();
        ended.into_iter().try_fold(true, |all, ended| Ok(all & ended?))
    }

    /// Removes Holdfast's own groups, which `end` has closed. Processes that are frozen in them are killed.
    fn remove(&self) -> io::Result<()> {
        for Group { cgroup, .. } in self.groups.iter().filter(|group| group.own) {
            cgroup.kill()?;
            cgroup.remove()?;
        }
        Ok(())
    }

    pub(crate) fn freezers(&self) -> Vec<Freezer> {
        let of = |Group { cgroup, .. }: &Group| {
            let is_known_to_systemd = !cgroup.path().starts_with(OWN[0]);
            Some(Freezer::new(cgroup.unified()?, is_known_to_systemd))
        };
        self.groups.iter().filter_map(of).collect()
    }

    fn all_own(&self) -> bool {
        self.groups.iter().all(|group| group.own)
    }
}

/// Whether this node can end workloads of other engines.
///
/// # Errors
/// The kernel or the user's rights don't allow it.
pub fn available() -> Result<(), OutsideError> {
    Groups::find(&[])?.create()
}

/// Whether this node can close and kill the groups of a container engine that uses cgroup v1.
#[must_use]
pub fn can_end_containers_of_v1() -> bool {
    let suffice = |found: Hierarchies| found.freezer.is_some() && !found.listing.is_empty();
    Hierarchies::mounted().is_ok_and(suffice) && sees_processes_of_engines()
}

/// Kills what a late start has put into the closed groups of an ended instance. The engine waits for such a frozen start.
pub fn kill_late_starts(paths: &[String]) -> io::Result<()> {
    let groups = Groups::find(paths).map_err(io::Error::other)?.groups;
    groups.iter().filter(|group| group.own).try_for_each(|group| group.cgroup.kill())
}

/// Removes the groups of an ended instance. Call it only once the engine has confirmed that it no longer has the
/// workload. Before that, a start that is still queued in the engine would create the group again, and run. Groups that
/// belong to the engine stay. Fails while a process is still ending: then call it again.
pub fn remove(paths: &[String]) -> Result<(), OutsideError> {
    let groups = Groups::find(paths)?;
    groups.remove().map_err(|source| OutsideError::Io {
        what: "remove a control group of",
        path: groups.mount.clone(),
        source,
    })
}

/// Ends the workload in its groups, until it stays ended.
pub struct Ending {
    groups: Groups,
    /// Whether the groups must stay empty for a while.
    must_stay: bool,
    empty_since: Option<Instant>,
}

impl Ending {
    /// `starting`: the engine may be starting the workload right now, unless it confirmed that it didn't.
    #[must_use]
    pub fn new(groups: Groups, starting: bool) -> Self {
        Self { must_stay: starting && !groups.all_own(), groups, empty_since: None }
    }

    pub(crate) fn freezers(&self) -> Vec<Freezer> {
        self.groups.freezers()
    }

    pub(crate) fn can_pause(&self) -> bool {
        self.groups.groups.iter().all(|group| group.cgroup.can_pause())
    }

    /// Closes and kills the groups. Returns whether the workload has ended for good. Must be repeated until then.
    pub fn step(&mut self, now: Instant) -> bool {
        // After an error, nothing is known. The next step tries again.
        if !self.groups.end().unwrap_or(false) {
            self.must_stay |= !self.groups.all_own();
            self.empty_since = None;
            return false;
        }
        let since = *self.empty_since.get_or_insert(now);
        !self.must_stay || now.since(since) >= STAY_EMPTY
    }
}

fn create_dir(path: &Path) -> Result<(), OutsideError> {
    fs::create_dir_all(path).map_err(|source| OutsideError::Io {
        what: "create the control group",
        path: path.to_owned(),
        source,
    })
}

/// The path without its leading slash. `None` if it isn't absolute, if it is the root, or if it contains "..".
fn relative(path: &str) -> Option<&Path> {
    let inside = Path::new(path.strip_prefix('/')?);
    let is_plain = inside.components().all(|part| matches!(part, Component::Normal(_)));
    (is_plain && !inside.as_os_str().is_empty() && !path.contains('\0')).then_some(inside)
}

#[cfg(test)]
#[path = "outside_tests.rs"]
mod tests;
