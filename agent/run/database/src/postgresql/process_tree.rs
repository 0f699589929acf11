//! The processes of a server, as the kernel shows them. This is for a server that can't be asked.

use holdfast_common::proc_stat::field;
use std::{fs, io};

/// The numbers of fields in `/proc/PID/stat`.
const STATE: usize = 3;
const PARENT: usize = 4;
const USER_TICKS: usize = 14;
const SYSTEM_TICKS: usize = 15;

pub fn signal(pid: i32, signal: libc::c_int) {
    // SAFETY: numbers only.
    unsafe { libc::kill(pid, signal) };
}

fn read(pid: i32, file: &str) -> Option<String> {
    fs::read(format!("/proc/{pid}/{file}")).ok().map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

fn children(parent: i32) -> io::Result<Vec<i32>> {
    if fs::read_link("/proc/self")?.to_string_lossy() != std::process::id().to_string() {
        return Err(io::Error::other("/proc shows another PID namespace"));
    }
    let all = fs::read_dir("/proc")?.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    Ok(all.filter(|pid| read(*pid, "stat").and_then(|stat| field(&stat, PARENT)) == Some(parent)).collect())
}

/// Sends SIGKILL to a server and to its children, each of which leads a process group.
pub fn kill(postmaster: i32) -> io::Result<()> {
    // A stopped server starts no further child, and reaps none, so that no id is reused.
    signal(postmaster, libc::SIGSTOP);
    // The second pass finds a child whose start was under way.
    for _ in 0..2 {
        for child in children(postmaster).inspect_err(|_| signal(postmaster, libc::SIGCONT))? {
            signal(child, libc::SIGKILL);
            signal(-child, libc::SIGKILL);
        }
    }
    signal(postmaster, libc::SIGKILL);
    Ok(())
}

/// The CPU time of the process that replays the WAL, if that process sleeps. Waiting for a disk isn't sleeping.
///
/// Only for a server that admits no clients, because their names appear in the titles of processes, too.
pub fn ticks_of_sleeping_replay(postmaster: i32) -> Option<u64> {
    let is_replay = |pid: &i32| {
        read(*pid, "cmdline").is_some_and(|title| title.split([' ', '\0']).any(|word| word == "startup"))
    };
    let stat = read(children(postmaster).ok()?.into_iter().find(is_replay)?, "stat")?;
    let ticks = field::<u64>(&stat, USER_TICKS)? + field::<u64>(&stat, SYSTEM_TICKS)?;
    (field(&stat, STATE) == Some('S')).then_some(ticks)
}
