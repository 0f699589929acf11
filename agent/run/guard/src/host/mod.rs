//! Finds out what guards can do on this host, and what is therefore weaker here.

mod trial;

use crate::cgroup::{Cgroup, Layout, Support};
use cluster_core::{
    ids::InstanceId,
    text::{Text, catalogue::abilities},
    weakness::Weakness,
};
use holdfast_common::kernel::Features;
use std::{collections::BTreeMap, io, sync::OnceLock};
use trial::Trial;

#[derive(Clone, Copy, Debug)]
pub struct Host {
    cgroups: Support,
    /// Whether a guard can create a cgroup of version 2 for its instance.
    creates_cgroups: bool,
    pid_namespace: Trial,
    memory_lock: Trial,
    kernel: Features,
}

impl Host {
    /// Examines the host, which takes a few milliseconds. A complete result is kept until the process exits.
    #[must_use]
    pub fn examined() -> Self {
        static KNOWN: OnceLock<Host> = OnceLock::new();
        if let Some(known) = KNOWN.get() {
            return *known;
        }
        let found = Self {
            cgroups: Support::probe(),
            creates_cgroups: Cgroup::create(InstanceId(rand::random()))
                .is_ok_and(|made| made.remove().is_ok()),
            pid_namespace: trial::pid_namespace(),
            memory_lock: trial::memory_lock(),
            kernel: Features::probe(),
        };
        if found.is_complete() { *KNOWN.get_or_init(|| found) } else { found }
    }

    /// False if something couldn't be tried. That doesn't count as a weakness.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        ![self.pid_namespace, self.memory_lock].contains(&Trial::Unknown)
    }

    #[must_use]
    pub const fn lacks_pid_namespaces(&self) -> bool {
        matches!(self.pid_namespace, Trial::Refused { .. })
    }

    /// Each weakness, with its cause and its consequence.
    #[must_use]
    pub fn weaknesses(&self) -> BTreeMap<Weakness, Text> {
        let Support { layout, kills_at_once, pauses } = self.cgroups;
        let is_lock_refused = matches!(self.memory_lock, Trial::Refused { .. });
        let conditions = [
            (layout == Layout::None, Weakness::Cgroups, abilities::NO_CGROUPS),
            (layout == Layout::Legacy, Weakness::Cgroups, abilities::CGROUP_V1),
            (!self.creates_cgroups, Weakness::Cgroups, abilities::CGROUPS_DENIED),
            (!kills_at_once && self.knows_cgroups(), Weakness::CgroupKill, abilities::KILLS_ONE_BY_ONE),
            (!pauses && self.knows_cgroups(), Weakness::Pause, abilities::NO_FREEZER),
            (!self.creates_cgroups, Weakness::Pause, abilities::NO_PAUSE_WITHOUT_CGROUP),
            (self.lacks_pid_namespaces(), Weakness::Pause, abilities::NO_PAUSE_WITHOUT_NAMESPACE),
            (layout == Layout::Hybrid, Weakness::ContainerPause, abilities::NO_CONTAINER_PAUSE),
            (is_lock_refused, Weakness::MemoryLock, abilities::MEMORY_LOCK_LIMITED),
            (!self.kernel.pidfd, Weakness::Pidfd, abilities::NO_PIDFD),
            (!self.kernel.chosen_pids, Weakness::ChosenPids, abilities::NO_CHOSEN_PIDS),
            (!self.kernel.pressure, Weakness::Pressure, abilities::NO_PRESSURE),
            (!self.kernel.io_flusher, Weakness::IoFlusher, abilities::NO_IO_FLUSHER),
            (!self.kernel.names_of_new_files, Weakness::SqliteCommits, abilities::NO_NAMES_OF_NEW_FILES),
        ];
        let mut found = BTreeMap::new();
        for (_, weakness, cause) in conditions.into_iter().filter(|(applies, ..)| *applies) {
            // Of several causes, the first one is named.
            found.entry(weakness).or_insert_with(|| cause.text());
        }
        if let Trial::Refused { errno } = self.pid_namespace {
            let error = io::Error::from_raw_os_error(errno).to_string();
            found.insert(Weakness::PidNamespaces, abilities::NO_PID_NAMESPACE.with(&[&error]));
        }
        found
    }

    /// An agent that can't create a cgroup of version 2 may not see which files the kernel would give it.
    fn knows_cgroups(&self) -> bool {
        self.creates_cgroups || self.cgroups.layout == Layout::Legacy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CURRENT: Host = Host {
        cgroups: Support { layout: Layout::Unified, kills_at_once: true, pauses: true },
        creates_cgroups: true,
        pid_namespace: Trial::Works,
        memory_lock: Trial::Works,
        kernel: Features {
            pidfd: true,
            chosen_pids: true,
            pressure: true,
            io_flusher: true,
            names_of_new_files: true,
        },
    };

    fn codes(host: Host) -> String {
        host.weaknesses().into_keys().map(Weakness::code).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn each_older_system_has_its_own_weaknesses() {
        assert_eq!(codes(CURRENT), "");
        let older =
            |layout, pauses| Host { cgroups: Support { layout, kills_at_once: false, pauses }, ..CURRENT };
        assert_eq!(codes(older(Layout::Unified, true)), "cgroup_kill");
        assert_eq!(codes(older(Layout::Unified, false)), "cgroup_kill pause");
        assert_eq!(codes(older(Layout::Hybrid, true)), "cgroup_kill container_pause");
        let kernel = Features {
            pidfd: false,
            chosen_pids: false,
            pressure: false,
            io_flusher: false,
            names_of_new_files: false,
        };
        let oldest = Host { kernel, creates_cgroups: false, ..older(Layout::Legacy, false) };
        assert_eq!(
            codes(oldest),
            "cgroups cgroup_kill pause pidfd chosen_pids pressure io_flusher sqlite_commits"
        );
        assert!(oldest.weaknesses()[&Weakness::Cgroups].has(abilities::CGROUP_V1));
    }

    #[test]
    fn a_missing_right_is_a_weakness_and_a_failed_trial_is_not() {
        let tried = |result| Host { pid_namespace: result, memory_lock: result, ..CURRENT };
        assert_eq!(codes(tried(Trial::Refused { errno: libc::EPERM })), "pause pid_namespaces memory_lock");
        assert_eq!(codes(Host { creates_cgroups: false, ..CURRENT }), "cgroups pause");
        assert_eq!(codes(tried(Trial::Unknown)), "");
        assert!(!tried(Trial::Unknown).is_complete());
    }
}
