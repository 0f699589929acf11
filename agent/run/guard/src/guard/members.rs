//! Finds the processes of a process tree in /proc, and sends them signals.

use crate::sys::ProcessId;
use holdfast_common::proc_stat;
use rustix::process::Signal;
use std::{collections::BTreeSet, fs};

/// The most parents that are followed from a process.
const ANCESTORS_MAX: usize = 256;

/// A process, as /proc showed it.
#[derive(Clone, Copy, Debug)]
pub struct Member {
    pub id: ProcessId,
    pub parent: u32,
    pub group: u32,
    /// It handles no signal until it gets SIGCONT.
    pub is_stopped: bool,
}

impl Member {
    pub fn read(pid: u32) -> Option<Self> {
        let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
        let stat = String::from_utf8_lossy(&stat);
        Some(Self {
            id: ProcessId { pid, start_ticks: proc_stat::field(&stat, 22)? },
            parent: proc_stat::field(&stat, 4)?,
            group: proc_stat::field(&stat, 5)?,
            is_stopped: proc_stat::field(&stat, 3) == Some('T'),
        })
    }

    /// Does nothing if the process has ended, even if another one has its pid by now.
    pub fn signal(&self, signal: libc::c_int) {
        if let (Ok(Some(handle)), Some(signal)) = (self.id.open(), Signal::from_named_raw(signal)) {
            let _gone = handle.signal(signal);
        }
    }
}

/// The processes of the caller's tree, without `init`, the init of its PID namespace. Without a namespace, they are the
/// caller's descendants.
pub fn of_tree(init: Option<u32>) -> Vec<Member> {
    of_tree_except(init, &BTreeSet::new())
}

/// As `of_tree`, but reads nothing about the processes in `skipped`.
pub fn of_tree_except(init: Option<u32>, skipped: &BTreeSet<u32>) -> Vec<Member> {
    let is_descendant = |pid| descends_from(pid, std::process::id()) == Some(true);
    let outer = fs::read_link("/proc/self/ns/pid").ok();
    let inner = fs::read_link("/proc/self/ns/pid_for_children").ok();
    let is_member = |pid: &u32| {
        let Some(init) = init else { return is_descendant(*pid) };
        let theirs = fs::read_link(format!("/proc/{pid}/ns/pid")).ok();
        // The workload may have created namespaces inside its own.
        *pid != init && theirs.is_some() && theirs != outer && (theirs == inner || is_descendant(*pid))
    };
    processes().filter(|pid| !skipped.contains(pid)).filter(is_member).filter_map(Member::read).collect()
}

pub fn children_of(parent: u32) -> impl Iterator<Item = Member> {
    processes().filter_map(Member::read).filter(move |process| process.parent == parent)
}

/// `None` if that can't be found out, because a process between the two has just ended.
pub fn descends_from(pid: u32, ancestor: u32) -> Option<bool> {
    let mut next = pid;
    for _ in 0..ANCESTORS_MAX {
        next = Member::read(next)?.parent;
        if next == ancestor || next <= 1 {
            return Some(next == ancestor);
        }
    }
    None
}

fn processes() -> impl Iterator<Item = u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten();
    entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
}
