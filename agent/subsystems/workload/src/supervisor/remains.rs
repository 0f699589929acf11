//! What is left of an instance whose guard has ended: the processes in its PID namespace or in its cgroup.
//!
//! The init of a PID namespace can't end before each process in it was waited for by its parent. The parent of a
//! workload and of the steps around it was the guard. Once that is dead, the kernel gives them to this agent if it is a
//! subreaper, and otherwise to another process, which may never wait for them.

use cluster_core::instance::Exit;
use holdfast_common::proc_stat;
use holdfast_guard::{
    state::State,
    sys::{self, ProcessId},
};
use std::{
    fmt, fs,
    path::{Path, PathBuf},
};

/// The most processes that are named.
const NAMED_MAX: usize = 5;

/// A process that is left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Remaining {
    pid: u32,
    name: String,
    /// As in /proc/PID/stat.
    state: char,
    parent: u32,
}

impl fmt::Display for Remaining {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { pid, name, state, parent } = self;
        write!(f, "{name} (process {pid}")?;
        match state {
            'Z' => write!(f, ", a zombie that process {parent} must wait for)"),
            'D' => f.write_str(", waits for a disk or a device)"),
            _ => f.write_str(")"),
        }
    }
}

/// Waits for the ended processes in the namespace of `init` that have become children of this agent.
pub(super) fn reap_namespace(init: ProcessId) {
    for process in of_namespace(init) {
        if process.state == 'Z' {
            sys::reap(process.pid);
        }
    }
}

/// How a process ended that still waits for its parent, or for a debugger. `None` if it runs or is gone.
pub(super) fn exit_of_zombie(process: ProcessId) -> Option<Exit> {
    /// The field of /proc/PID/stat with the status that the parent will get.
    const STATUS: usize = 52;
    let stat = fs::read_to_string(format!("/proc/{}/stat", process.pid)).ok()?;
    let is_same = ProcessId::of(process.pid).is_ok_and(|now| now == process);
    let (state, status): (char, i32) = (proc_stat::field(&stat, 3)?, proc_stat::field(&stat, STATUS)?);
    if !is_same || state != 'Z' {
        return None;
    }
    Some(match status & 0x7f {
        0 => Exit::Code(status >> 8),
        signal => Exit::Signal(signal),
    })
}

/// Names what is left of an instance, for people. Empty if nothing is found.
pub(super) fn describe(state: &State) -> String {
    let mut left = state.init.map(of_namespace).unwrap_or_default();
    let cgroup = state.confinement.as_ref().and_then(|confinement| confinement.cgroup.as_deref());
    let members = cgroup.and_then(|path| fs::read_to_string(Path::new(path).join("cgroup.procs")).ok());
    for pid in members.iter().flat_map(|text| text.lines()).filter_map(|line| line.parse().ok()) {
        if !left.iter().any(|known| known.pid == pid) {
            left.extend(read(pid));
        }
    }
    let more = left.len().saturating_sub(NAMED_MAX);
    let mut names: Vec<String> = left.iter().take(NAMED_MAX).map(Remaining::to_string).collect();
    if more > 0 {
        names.push(format!("{more} more"));
    }
    names.join(", ")
}

/// The processes in the PID namespace of `init`, with itself and with zombies. Empty once it has ended.
fn of_namespace(init: ProcessId) -> Vec<Remaining> {
    if !init.is_alive().unwrap_or(true) {
        return Vec::new();
    }
    let own = namespace_of(std::process::id());
    let namespace = namespace_of(init.pid);
    if namespace.is_none() || namespace == own {
        return Vec::new();
    }
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(|pid| namespace_of(*pid) == namespace).filter_map(read).collect()
}

fn namespace_of(pid: u32) -> Option<PathBuf> {
    fs::read_link(format!("/proc/{pid}/ns/pid")).ok()
}

fn read(pid: u32) -> Option<Remaining> {
    let directory = PathBuf::from(format!("/proc/{pid}"));
    let read = |file: &str| fs::read_to_string(Path::join(&directory, file)).ok();
    let stat = read("stat")?;
    let (state, parent) = (proc_stat::field(&stat, 3)?, proc_stat::field(&stat, 4)?);
    Some(Remaining { pid, name: read("comm")?.trim_end().to_owned(), state, parent })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{process::Command, time::Duration};

    #[test]
    fn the_end_of_a_zombie_is_known() {
        for (script, exit) in [("exit 3", Exit::Code(3)), ("kill -9 $$", Exit::Signal(libc::SIGKILL))] {
            let mut child = Command::new("sh").args(["-c", &format!("sleep 0.1; {script}")]).spawn().unwrap();
            let process = ProcessId::of(child.id()).unwrap();
            assert_eq!(exit_of_zombie(process), None, "it runs");
            let found = (0..200).find_map(|_| {
                std::thread::sleep(Duration::from_millis(20));
                exit_of_zombie(process)
            });
            assert_eq!(found, Some(exit));
            child.wait().unwrap();
            assert_eq!(exit_of_zombie(process), None, "it is gone");
        }
    }
}
