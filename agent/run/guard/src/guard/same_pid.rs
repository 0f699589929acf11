//! Forks a workload that has the same pid in its namespace as on the host, so that its PID file is right in both.

use super::{child, fork::run_in_child};
use holdfast_common::kernel::CloneArgs;
use std::{
    fs,
    io::{self, Read as _, Write as _},
    ptr,
    time::{Duration, Instant},
};

/// How long the host's next pid is guessed. After that, the workload starts with two different pids.
const GUESS_FOR: Duration = Duration::from_millis(200);

pub struct SamePid {
    /// A host pid that was just released.
    pub free: libc::pid_t,
    /// The other processes of the namespace get the pids that follow this decimal number.
    pub last_in_namespace: String,
}

impl SamePid {
    /// Returns what fork(2) returns.
    ///
    /// # Safety
    /// This process has one thread.
    pub unsafe fn fork(&self) -> libc::pid_t {
        // SAFETY: the caller guarantees that this process has one thread.
        unsafe {
            self.fork_with_free_pid().or_else(|| self.fork_by_guessing()).unwrap_or_else(|| libc::fork())
        }
    }

    /// Needs Linux 5.5, and root.
    unsafe fn fork_with_free_pid(&self) -> Option<libc::pid_t> {
        let pids = [self.free; 2];
        let arguments = CloneArgs {
            exit_signal: u64::from(libc::SIGCHLD.cast_unsigned()),
            set_tid: pids.as_ptr() as u64,
            set_tid_size: pids.len() as u64,
            ..CloneArgs::default()
        };
        // SAFETY: the structure and the pids live through the call; without flags it is a fork.
        let forked = unsafe { libc::syscall(libc::SYS_clone3, &raw const arguments, size_of::<CloneArgs>()) };
        libc::pid_t::try_from(forked).ok().filter(|pid| *pid >= 0)
    }

    /// Sets the namespace's pid counter to that of the host, and forks. If another process on the host was faster, the
    /// child exits, and the next one is tried. The host's counter is never written.
    unsafe fn fork_by_guessing(&self) -> Option<libc::pid_t> {
        let began = Instant::now();
        while began.elapsed() < GUESS_FOR {
            let Ok((mut verdict, mut accept)) = io::pipe() else { break };
            let Some(last_on_host) = set_counter(own_host_pid) else { break };
            // SAFETY: the caller guarantees that this process has one thread.
            match unsafe { libc::fork() } {
                -1 => break,
                0 => {
                    drop(accept);
                    if verdict.read_exact(&mut [0]).is_err() {
                        exit(0);
                    }
                    return Some(0);
                }
                pid if pid == last_on_host + 1 => {
                    self.restore_counter();
                    accept.write_all(&[1]).expect("the pipe is empty, and both ends are open");
                    return Some(pid);
                }
                pid => {
                    drop(accept);
                    // SAFETY: a null status is allowed.
                    unsafe { libc::waitpid(pid, ptr::null_mut(), 0) };
                }
            }
        }
        self.restore_counter();
        None
    }

    fn restore_counter(&self) {
        set_counter(|| Some(self.last_in_namespace.clone()));
    }
}

/// Only a process in the namespace can set its counter. Returns the host pid of that process, if it has succeeded.
fn set_counter(value: impl FnOnce() -> Option<String>) -> Option<libc::pid_t> {
    let set = || exit(i32::from(!value().is_some_and(|value| child::set_last_pid(&value))));
    let (pid, code) = run_in_child(set).ok()?;
    (code == 0).then_some(pid)
}

/// /proc is still that of the host.
fn own_host_pid() -> Option<String> {
    fs::read_link("/proc/self").ok()?.into_os_string().into_string().ok()
}

fn exit(code: libc::c_int) -> ! {
    // SAFETY: ends a forked child without the exit handlers that it has from its parent.
    unsafe { libc::_exit(code) }
}
