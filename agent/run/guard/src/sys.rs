//! Process identities, and the signals that a guard understands.

use holdfast_common::{kernel::ProcessHandle, proc_stat};
use serde::{Deserialize, Serialize};
use std::{fs, io, path::Path};

/// Identifies a process among all processes of the same boot. A pid can be reused, but not with the same start time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessId {
    pub pid: u32,
    /// Field 22 of /proc/PID/stat: clock ticks since boot.
    pub start_ticks: u64,
}

impl ProcessId {
    /// Reads the identity of the process that has this pid now.
    pub fn of(pid: u32) -> io::Result<Self> {
        let (_, start_ticks) = stat(pid)?;
        Ok(Self { pid, start_ticks })
    }

    /// Whether the process still runs. A zombie doesn't count as running. If it was the init of a PID namespace, no
    /// process of the namespace is left either.
    pub fn is_alive(&self) -> io::Result<bool> {
        match stat(self.pid) {
            Ok((state, ticks)) => Ok(ticks == self.start_ticks && !matches!(state, 'Z' | 'X')),
            Err(e) if is_gone(&e) => Ok(false),
            Err(e) => Err(e),
        }
    }

    /// Opens a handle of exactly this process. Returns `None` if it has ended.
    pub fn open(&self) -> io::Result<Option<ProcessHandle>> {
        let Some(handle) = ProcessHandle::open(self.pid)? else { return Ok(None) };
        // The pid may have been reused before the handle was opened.
        Ok(self.is_alive()?.then_some(handle))
    }
}

/// The program of the process that opens this path. Its file may have been replaced by another release.
pub const OWN_PROGRAM: &str = "/proc/self/exe";

/// The file from which to start this program again: its own, or the running process's copy if a package manager removed
/// the file.
#[must_use]
pub fn program(exe: &Path) -> &Path {
    if exe.exists() { exe } else { Path::new(OWN_PROGRAM) }
}

/// Whether an error from a file in /proc means that its process has exited.
pub(crate) fn is_gone(e: &io::Error) -> bool {
    e.kind() == io::ErrorKind::NotFound || e.raw_os_error() == Some(libc::ESRCH)
}

/// Reads the state letter and the start time.
fn stat(pid: u32) -> io::Result<(char, u64)> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    parse_stat(&text).ok_or_else(|| {
        io::Error::new(io::ErrorKind::InvalidData, format!("/proc/{pid}/stat has an unknown form"))
    })
}

fn parse_stat(text: &str) -> Option<(char, u64)> {
    Some((proc_stat::field(text, 3)?, proc_stat::field(text, 22)?))
}

/// The signal by which an agent orders a guard to stop. Its value is the time-out in milliseconds. It is a real-time
/// signal, because those are queued: of two pending SIGTERMs the kernel keeps only the first, and the second order may
/// have the shorter time-out. It is a fixed number, because it is part of the guard's protocol and C libraries differ
/// in where real-time signals begin.
pub const STOP_ORDER: i32 = 40;
/// Replaces `GuardSpec::stop_method` of a guard that runs. Its value is that of `StopMethod::encode`.
pub const SET_STOP_METHOD: i32 = 39;
/// The same for `GuardSpec::stop_timeout_ms`.
pub const SET_STOP_TIMEOUT: i32 = 38;

/// Reaps a child that has ended. Does nothing if the process isn't a child or still runs.
pub fn reap(pid: u32) {
    if let Ok(pid) = i32::try_from(pid) {
        // SAFETY: a null status is allowed.
        unsafe { libc::waitpid(pid, std::ptr::null_mut(), libc::WNOHANG) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_name_may_contain_parentheses_and_spaces() {
        let line =
            "7 (a) R 1 2 (b) S 1 7 7 0 -1 4194560 1 0 0 0 0 0 0 0 20 0 1 0 4242 1 1 18446744073709551615";
        assert_eq!(parse_stat(line), Some(('S', 4242)));
        assert_eq!(parse_stat("7 (x) S 1"), None);
    }

    #[test]
    fn another_start_time_is_another_process() {
        let me = ProcessId::of(std::process::id()).unwrap();
        assert!(me.is_alive().unwrap());
        assert!(me.open().unwrap().is_some());
        let earlier = ProcessId { start_ticks: me.start_ticks - 1, ..me };
        assert!(!earlier.is_alive().unwrap());
        assert!(earlier.open().unwrap().is_none());
    }
}
