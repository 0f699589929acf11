//! Finds out whether the I/O process is subject to a memory limit of cgroup v1.
//!
//! At such a limit, a process that needs a page waits until dirty pages are written. If those are the volume's, the I/O process
//! would wait for itself. So it must keep all memory that it may need. cgroup v2 slows the writers down instead.

use crate::control::Command;
use holdfast_guard::cgroup::{directory_v1, group_v1};
use std::{
    convert::Infallible,
    fs,
    sync::mpsc::{self, RecvTimeoutError, Sender},
    thread,
    time::Duration,
};

const CONTROLLER: &str = "memory";
/// A limit may be set while the volume runs.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The kernel shows a number near the largest one for a group without a limit.
const NO_LIMIT_FROM: u64 = 1 << 62;

#[derive(Debug, PartialEq, Eq)]
enum Limit {
    /// Memory isn't controlled by cgroup v1.
    Impossible,
    Unset,
    SetOrUnknown,
}

/// Sends `Command::KeepMemory` once there is a limit, unless it is dropped before.
pub struct LimitWatch {
    _running: Sender<Infallible>,
}

impl LimitWatch {
    /// For a limit that exists already, the command is sent before this returns.
    pub fn start(commands: Sender<Command>) -> Self {
        let needs_another_check = move || {
            let limit = own_limit();
            if limit == Limit::SetOrUnknown {
                let _has_exited = commands.send(Command::KeepMemory);
            }
            limit == Limit::Unset
        };
        let (running, dropped) = mpsc::channel();
        if needs_another_check() {
            thread::spawn(move || {
                while dropped.recv_timeout(CHECK_EVERY) == Err(RecvTimeoutError::Timeout)
                    && needs_another_check()
                {}
            });
        }
        Self { _running: running }
    }
}

/// The I/O process is in the groups of its server. Its id is that of the guard's namespace, which /proc doesn't show.
fn own_limit() -> Limit {
    let read = |name| fs::read_to_string(format!("/proc/self/{name}"));
    let Ok(groups) = read("cgroup") else { return Limit::SetOrUnknown };
    limit_of(&groups, || read("mountinfo").unwrap_or_default())
}

/// `groups` is the content of /proc/PID/cgroup, and `mounts` reads /proc/PID/mountinfo.
fn limit_of(groups: &str, mounts: impl FnOnce() -> String) -> Limit {
    let Some(group) = group_v1(groups, CONTROLLER) else { return Limit::Impossible };
    let Some(directory) = directory_v1(&mounts(), group, CONTROLLER) else { return Limit::SetOrUnknown };
    let statistics = fs::read_to_string(directory.join("memory.stat")).unwrap_or_default();
    // It is the lowest limit of the group and of all groups above it.
    let bytes =
        statistics.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit ")?.parse().ok());
    if bytes.is_some_and(|bytes: u64| bytes >= NO_LIMIT_FROM) { Limit::Unset } else { Limit::SetOrUnknown }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_that_cannot_be_read_counts_as_set() {
        let hierarchy = tempfile::tempdir().unwrap();
        for (group, bytes) in [("", 9_223_372_036_854_771_712_u64), ("box", 48 << 20)] {
            let directory = hierarchy.path().join(group);
            fs::create_dir_all(&directory).unwrap();
            fs::write(directory.join("memory.stat"), format!("rss 0\nhierarchical_memory_limit {bytes}\n"))
                .unwrap();
        }
        for (groups, mounted_group, expected) in [
            ("0::/system.slice/memory\n", "/", Limit::Impossible),
            ("5:cpu,cpuacct:/box\n4:memory:/\n0::/box\n", "/", Limit::Unset),
            ("4:memory:/box\n", "/", Limit::SetOrUnknown),
            ("4:cpu,memory:/box\n", "/", Limit::SetOrUnknown),
            ("4:memory:/container\n", "/container", Limit::Unset),
            ("4:memory:/outside\n", "/container", Limit::SetOrUnknown),
            ("4:memory:/removed\n", "/", Limit::SetOrUnknown),
        ] {
            let at = hierarchy.path().display();
            let mounts = || format!("37 32 0:34 {mounted_group} {at} rw - cgroup cgroup rw,memory\n");
            assert_eq!(limit_of(groups, mounts), expected, "{groups}");
        }
    }
}
