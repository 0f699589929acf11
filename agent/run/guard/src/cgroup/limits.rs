//! Limits CPU, memory and tasks of a process tree by cgroups, with whichever version of cgroups has the controller.
//!
//! With version 2, the tree's own cgroup gets the limits. Its parent must pass the controllers on, which Linux refuses
//! while the parent has processes of its own. The caller's cgroup has, so limited cgroups are in `/holdfast` at the
//! root of the hierarchy. With version 1, each controller has a hierarchy of its own, and the tree gets a cgroup in
//! each.

use super::{
    Cgroup, PREFIX, caller_cgroup,
    contents::count,
    hierarchy::{HierarchyError, PASSED_ON, caller_cgroup_v1, create_dir, pass_on, top, words, write},
};
use cluster_core::{
    ids::InstanceId,
    ledger::Resources,
    text::{Text, ToText, catalogue::starts},
};
use serde::{Deserialize, Serialize};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The parent of limited cgroups of version 2, below the root of the hierarchy.
pub(super) const PARENT: &str = "holdfast";
/// The usual period of the CPU limit, in microseconds, and the longest one.
const CPU_PERIOD_US: u64 = 100_000;
const MAX_CPU_PERIOD_US: u64 = 1_000_000;
/// The shortest running time in a period that Linux accepts.
const MIN_CPU_QUOTA_US: u64 = 1_000;
/// Another process may remove the parent while it is empty. So the cgroup is created in several attempts.
const ATTEMPTS: u32 = 5;
const CONTROLLERS: [&str; 3] = ["cpu", "memory", "pids"];

/// Why a limit can't be set.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_text())]
pub struct LimitError {
    /// The key in `resources` of the workload's file.
    pub key: &'static str,
    pub why: HierarchyError,
}

impl ToText for LimitError {
    fn to_text(&self) -> Text {
        starts::CANNOT_LIMIT.with(&[&self.key, &self.why])
    }
}

/// Why instances with limits can't start on this host.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_text())]
pub enum LimitsUnavailable {
    #[error("{0}")]
    Limit(#[from] LimitError),
    Remove(io::Error),
}

impl ToText for LimitsUnavailable {
    fn to_text(&self) -> Text {
        match self {
            Self::Limit(error) => error.to_text(),
            Self::Remove(error) => starts::CANNOT_REMOVE_CGROUP.with(&[error]),
        }
    }
}

/// A value for a file of the cgroup.
struct Setting {
    file: &'static str,
    value: String,
    /// Whether some kernels don't have the file.
    optional: bool,
}

impl Setting {
    fn new(file: &'static str, value: impl ToString) -> Self {
        Self { file, value: value.to_string(), optional: false }
    }

    fn write(&self, dir: &Path) -> Result<(), HierarchyError> {
        let path = dir.join(self.file);
        if self.optional && !path.exists() {
            return Ok(());
        }
        write(&path, &self.value)
    }
}

/// One limit, for both versions of cgroups.
struct Limit {
    key: &'static str,
    controller: &'static str,
    v1: Vec<Setting>,
    v2: Vec<Setting>,
}

fn limits(resources: &Resources) -> Vec<Limit> {
    let mut limits = Vec::new();
    if resources.cpu_millis > 0 {
        let millis = u64::from(resources.cpu_millis);
        let (mut period, mut quota) = (CPU_PERIOD_US, millis * CPU_PERIOD_US / 1_000);
        if quota < MIN_CPU_QUOTA_US {
            (period, quota) = (MAX_CPU_PERIOD_US, millis * MAX_CPU_PERIOD_US / 1_000);
        }
        limits.push(Limit {
            key: "cpu",
            controller: "cpu",
            v1: vec![Setting::new("cpu.cfs_period_us", period), Setting::new("cpu.cfs_quota_us", quota)],
            v2: vec![Setting::new("cpu.max", format!("{quota} {period}"))],
        });
    }
    if resources.memory_bytes > 0 {
        let bytes = resources.memory_bytes;
        limits.push(Limit {
            key: "memory",
            controller: "memory",
            // The second setting limits memory and swap together.
            v1: vec![
                Setting::new("memory.limit_in_bytes", bytes),
                Setting { optional: true, ..Setting::new("memory.memsw.limit_in_bytes", bytes) },
            ],
            v2: vec![
                Setting::new("memory.max", bytes),
                Setting { optional: true, ..Setting::new("memory.swap.max", 0) },
            ],
        });
    }
    if resources.tasks > 0 {
        let most = || vec![Setting::new("pids.max", resources.tasks)];
        limits.push(Limit { key: "tasks", controller: "pids", v1: most(), v2: most() });
    }
    limits
}

/// The cgroups that limit one process tree. Part of the record of a handover.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Limits {
    /// The tree's own cgroup, if version 2 has any of the controllers.
    pub tree: Option<Cgroup>,
    /// Those of version 1.
    pub others: Vec<Cgroup>,
    memory: Option<Memory>,
    /// Controllers that this passed on from the root of the hierarchy, and that were off before.
    #[serde(skip)]
    switched_on: Option<(PathBuf, Vec<&'static str>)>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Memory {
    dir: PathBuf,
    limit: u64,
}

impl Limits {
    /// Creates the cgroups for these limits. Without limits there are none. After an error, nothing is left.
    pub fn create(instance: InstanceId, resources: &Resources) -> Result<Self, LimitError> {
        let mut created = Self::default();
        match created.set(instance, resources) {
            Ok(()) => Ok(created),
            Err(e) => {
                // The error is what the user needs to know. An empty cgroup does no harm.
                let _ = created.remove();
                created.switch_off();
                Err(e)
            }
        }
    }

    fn set(&mut self, instance: InstanceId, resources: &Resources) -> Result<(), LimitError> {
        let own = caller_cgroup();
        let available =
            own.as_deref().map(|own| words(&top(own).join("cgroup.controllers"))).unwrap_or_default();
        let limits = limits(resources);
        let (v2, v1): (Vec<_>, Vec<_>) =
            limits.iter().partition(|limit| available.iter().any(|name| name == limit.controller));
        if let (Some(own), Some(first)) = (own, v2.first()) {
            let failed = |why| LimitError { key: first.key, why };
            let controllers: Vec<_> = v2.iter().map(|limit| limit.controller).collect();
            self.tree = Some(self.create_v2(&own, &controllers, instance).map_err(failed)?);
        }
        for limit in v1 {
            let failed = |why| LimitError { key: limit.key, why };
            let own = caller_cgroup_v1(limit.controller)
                .ok_or_else(|| failed(HierarchyError::NoController(limit.controller)))?;
            let dir = own.join(format!("{PREFIX}{instance}"));
            // Some systems mount several controllers together.
            if !self.others.iter().any(|other| other.path() == dir) {
                create_dir(&dir).map_err(failed)?;
                self.others.push(Cgroup(dir));
            }
        }
        for limit in &limits {
            let in_v2 = available.iter().any(|name| name == limit.controller);
            let group = match &self.tree {
                Some(tree) if in_v2 => Some(tree),
                _ => self.others.iter().find(|other| other.path().join(limit.v1[0].file).exists()),
            };
            let Some(group) = group else {
                let why = HierarchyError::NoFile(limit.v1[0].file);
                return Err(LimitError { key: limit.key, why });
            };
            for setting in if in_v2 { &limit.v2 } else { &limit.v1 } {
                setting.write(group.path()).map_err(|why| LimitError { key: limit.key, why })?;
            }
            if limit.key == "memory" {
                let dir = group.path().to_owned();
                self.memory = Some(Memory { dir, limit: resources.memory_bytes });
            }
        }
        Ok(())
    }

    /// Creates a cgroup to which these controllers are passed on.
    fn create_v2(
        &mut self,
        own: &Path,
        controllers: &[&'static str],
        instance: InstanceId,
    ) -> Result<Cgroup, HierarchyError> {
        let has_all = |on: &[String]| controllers.iter().all(|name| on.iter().any(|on| on == name));
        let name = format!("{PREFIX}{instance}");
        if has_all(&words(&own.join(PASSED_ON))) {
            let dir = own.join(name);
            return create_dir(&dir).map(|()| Cgroup(dir));
        }
        let root = top(own);
        let parent = root.join(PARENT);
        let dir = parent.join(name);
        let mut attempt = 1;
        loop {
            let created = self
                .switch_on(root, controllers)
                .and_then(|()| if parent.exists() { Ok(()) } else { create_dir(&parent) })
                .and_then(|()| pass_on(&parent, controllers, '+'))
                .and_then(|()| create_dir(&dir));
            match created {
                Ok(()) => return Ok(Cgroup(dir)),
                Err(_) if attempt < ATTEMPTS => attempt += 1,
                Err(why) => {
                    // Fails while other instances use it.
                    let _in_use = fs::remove_dir(&parent);
                    return Err(why);
                }
            }
        }
    }

    /// Passes controllers on from the root of the hierarchy, and remembers which of them were off.
    fn switch_on(&mut self, root: &Path, controllers: &[&'static str]) -> Result<(), HierarchyError> {
        let before = words(&root.join(PASSED_ON));
        pass_on(root, controllers, '+')?;
        let off = controllers.iter().copied().filter(|name| !before.iter().any(|on| on == name));
        self.switched_on.get_or_insert((root.to_owned(), off.collect()));
        Ok(())
    }

    /// Reverts `switch_on`, unless a cgroup uses the controllers by now.
    fn switch_off(&self) {
        if let Some((root, controllers)) = &self.switched_on {
            let _in_use = pass_on(root, controllers, '-');
        }
    }

    /// The limit in bytes, if the kernel killed a process because the tree needed more memory.
    #[must_use]
    pub fn exceeded_memory(&self) -> Option<u64> {
        let Memory { dir, limit } = self.memory.as_ref()?;
        // A process may also be killed because the host has no memory left. Then the limit wasn't reached. Version 1
        // has no count of this, but knows the highest use.
        let near = limit - limit / 16;
        let reached = count(dir, "memory.events", "oom ") > Some(0)
            || count(dir, "memory.max_usage_in_bytes", "") >= Some(near);
        (reached && self.memory_kills() > 0).then_some(*limit)
    }

    /// How many processes the kernel has killed for lack of memory. 0 without a limit of memory.
    #[must_use]
    pub fn memory_kills(&self) -> u64 {
        self.memory.as_ref().and_then(|memory| Cgroup::at(&memory.dir).memory_kills()).unwrap_or(0)
    }

    /// Removes the cgroups that are left. They must have no processes.
    pub fn remove(&self) -> io::Result<()> {
        self.tree.iter().chain(&self.others).try_for_each(Cgroup::remove)
    }
}

/// A limit of memory as in a workload's file, such as `256 MiB`.
#[must_use]
pub fn memory(bytes: u64) -> String {
    let units = [(30, "GiB"), (20, "MiB"), (10, "KiB")];
    let fits = |(shift, _): &&(u32, &str)| bytes.trailing_zeros() >= *shift;
    match units.iter().find(fits) {
        Some((shift, unit)) if bytes > 0 => format!("{} {unit}", bytes >> shift),
        _ => format!("{bytes} bytes"),
    }
}

/// The parent of limited cgroups of version 2. It exists only while it is used.
pub(super) fn parent() -> Option<PathBuf> {
    caller_cgroup().map(|own| top(&own).join(PARENT))
}

/// The cgroups of version 1 that `Limits::create` makes for this instance, in this process or in another one of the
/// same cgroups.
pub fn v1_groups_of(instance: InstanceId) -> impl Iterator<Item = Cgroup> {
    let parents = CONTROLLERS.into_iter().filter_map(caller_cgroup_v1);
    parents.map(move |parent| Cgroup(parent.join(format!("{PREFIX}{instance}"))))
}

/// Whether an instance with these limits could start here. The error says why not. Creates the cgroups of such an
/// instance, and removes them again.
pub fn available(resources: &Resources) -> Result<(), LimitsUnavailable> {
    try_limits(InstanceId(rand::random()), resources)
}

fn try_limits(instance: InstanceId, resources: &Resources) -> Result<(), LimitsUnavailable> {
    let limits = Limits::create(instance, resources)?;
    let removed = limits.remove();
    limits.switch_off();
    removed.map_err(LimitsUnavailable::Remove)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_each_limit_as_the_kernel_reads_it() {
        let all = Resources { cpu_millis: 500, memory_bytes: 1 << 20, tasks: 9, open_files: 7 };
        let texts = |resources: &Resources, v2: bool| {
            let settings =
                limits(resources).into_iter().flat_map(|limit| if v2 { limit.v2 } else { limit.v1 });
            settings.map(|set| format!("{} {}", set.file, set.value)).collect::<Vec<_>>()
        };
        assert_eq!(
            texts(&all, true),
            ["cpu.max 50000 100000", "memory.max 1048576", "memory.swap.max 0", "pids.max 9"]
        );
        assert_eq!(
            texts(&all, false),
            [
                "cpu.cfs_period_us 100000",
                "cpu.cfs_quota_us 50000",
                "memory.limit_in_bytes 1048576",
                "memory.memsw.limit_in_bytes 1048576",
                "pids.max 9"
            ]
        );
        let tiny = Resources { cpu_millis: 1, ..Resources::default() };
        assert_eq!(texts(&tiny, true), ["cpu.max 1000 1000000"]);
        assert!(texts(&Resources { open_files: 7, ..Resources::default() }, true).is_empty());
    }

    #[test]
    fn names_a_memory_limit_as_it_was_written() {
        let texts = [256 << 20, 3 << 30, 1_536 << 20, 5_000, 0].map(memory);
        assert_eq!(texts, ["256 MiB", "3 GiB", "1536 MiB", "5000 bytes", "0 bytes"]);
    }

    fn assert_nothing_left(instance: InstanceId) {
        for group in v1_groups_of(instance).chain(Cgroup::all_of(instance)) {
            assert!(!group.path().exists(), "{}", group.path().display());
        }
    }

    #[test]
    fn the_check_leaves_nothing_behind_whatever_its_result() {
        let instance = InstanceId(rand::random());
        if let Err(why) = try_limits(instance, &Resources { tasks: 64, ..Resources::default() }) {
            let why = why.to_string();
            assert!(
                why.starts_with("resources.") && why.contains("can't be limited on this node: "),
                "{why}"
            );
        }
        assert_nothing_left(instance);
    }

    #[test]
    #[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
    fn the_check_passes_for_root_and_leaves_nothing_behind() {
        let instance = InstanceId(rand::random());
        try_limits(instance, &Resources { tasks: 64, ..Resources::default() })
            .expect("this test needs root and writable cgroups");
        assert_nothing_left(instance);
    }

    #[test]
    #[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
    fn tells_whether_a_process_needed_too_much_memory() {
        let instance = InstanceId(rand::random());
        let resources = Resources { cpu_millis: 900, memory_bytes: 32 << 20, tasks: 9, open_files: 0 };
        let limits = Limits::create(instance, &resources).expect("this test needs root and writable cgroups");
        let run_inside = |script: &str| {
            let groups = limits.tree.iter().chain(&limits.others);
            let enter = groups.map(|group| format!("echo 0 >{}/cgroup.procs && ", group.path().display()));
            let script = format!("{}{script}", enter.collect::<String>());
            std::process::Command::new("/bin/sh").args(["-c", &script]).status().unwrap()
        };
        assert!(run_inside("true").success());
        assert_eq!(limits.exceeded_memory(), None);
        // tail keeps its input in memory until it finds the end of a line.
        assert!(!run_inside("exec tail -n 1 /dev/zero").success());
        assert_eq!(limits.exceeded_memory(), Some(32 << 20));
        limits.remove().unwrap();
        assert_nothing_left(instance);
    }
}
