//! Finds the demo's processes by their parents, and kills them.
//!
//! The guards are children of their agent, and workloads are below the guards. A process that loses its parent becomes
//! a child of the demo, which is a subreaper. So only processes that the demo started can be killed.

use holdfast_common::{kernel::ProcessHandle, proc_stat};
use rustix::process::{Signal, WaitOptions, wait};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, thread,
    time::{Duration, Instant},
};

/// How long to try to kill all processes. What is left then can't be killed, and a person must look at it.
const KILL_LIMIT: Duration = Duration::from_secs(5);
const KILL_AGAIN_EVERY: Duration = Duration::from_millis(5);

/// The parent of each process.
fn parents() -> BTreeMap<i32, i32> {
    let Ok(listed) = fs::read_dir("/proc") else { return BTreeMap::new() };
    let pids = listed.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<i32>().ok());
    pids.filter_map(|pid| Some((pid, parent(pid)?))).collect()
}

/// The parent of a process, which may have ended but not been reaped: until its last thread has ended, it keeps its
/// children.
fn parent(pid: i32) -> Option<i32> {
    proc_stat::field(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?, 4)
}

/// All descendants of `root`, without those at or below one of `spared`.
pub fn descendants(root: i32, spared: &BTreeSet<i32>) -> BTreeSet<i32> {
    let parents = parents();
    let mut found = BTreeSet::new();
    let mut pending = vec![root];
    while let Some(parent) = pending.pop() {
        for (&pid, _) in parents.iter().filter(|(pid, p)| **p == parent && !spared.contains(pid)) {
            if found.insert(pid) {
                pending.push(pid);
            }
        }
    }
    found
}

/// A handle of a process below the demo. It is opened before the check, so that a reused process id can't lead to
/// another process.
pub fn handle(pid: i32) -> Option<ProcessHandle> {
    let handle = ProcessHandle::open(pid.try_into().ok()?).ok()??;
    is_below_us(pid).then_some(handle)
}

fn send(pid: i32, signal: Signal) {
    if let Some(handle) = handle(pid) {
        // A process that has ended in the meantime needs no signal.
        let _gone = handle.signal(signal);
    }
}

/// Sends SIGSTOP to the processes, in order.
pub fn stop_all(pids: &[i32]) {
    pids.iter().for_each(|pid| send(*pid, Signal::STOP));
}

fn is_below_us(mut pid: i32) -> bool {
    let me = own();
    // Process trees are shallow. The limit only matters if the tree changes during the search.
    for _ in 0..64 {
        match parent(pid) {
            Some(parent) if parent == me => return true,
            Some(parent) if parent > 1 => pid = parent,
            _ => return false,
        }
    }
    false
}

/// Kills `first` in order, then all processes below the demo except `spared`. Returns those that couldn't be ended.
pub fn end_all(first: &[i32], spared: &BTreeSet<i32>) -> BTreeSet<i32> {
    let give_up = Instant::now() + KILL_LIMIT;
    first.iter().for_each(|pid| send(*pid, Signal::KILL));
    loop {
        let left = descendants(own(), spared);
        left.iter().for_each(|pid| send(*pid, Signal::KILL));
        reap();
        if left.is_empty() || Instant::now() >= give_up {
            return left;
        }
        thread::sleep(KILL_AGAIN_EVERY);
    }
}

/// Reaps all children that have ended, including adopted ones.
pub fn reap() {
    while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
}

/// Whether the process is a child of the demo. A process with a reused id has another parent.
pub fn is_child(pid: i32) -> bool {
    parent(pid) == Some(own())
}

pub fn own() -> i32 {
    rustix::process::getpid().as_raw_nonzero().get()
}
