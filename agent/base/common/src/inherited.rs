//! Resets what a child process inherits from the agent: priority, resource limits, open files and signal settings.
//!
//! The agent's systemd unit raises some of these for the agent alone. A workload gets the defaults that a service
//! manager gives a service. The functions only make system calls, so that they can be used between fork and exec.

use crate::service::{Limit, Limits, Resource};
use std::{ffi::CStr, io, mem, ptr};

const UMASK: libc::mode_t = 0o022;
const LAST_SIGNAL: libc::c_int = 64;
/// The `which` argument of ioprio_set(2) for a single process.
const IOPRIO_WHO_PROCESS: libc::c_int = 1;

/// Marks all descriptors except the standard streams as close-on-exec. Otherwise a file that the agent was started
/// with, such as the lock of a start script, would stay open in its children after the agent has ended.
pub fn close_on_exec() -> io::Result<()> {
    crate::kernel::descriptors::close_on_exec_from(3)
}

/// Gives the calling process the settings of an ordinary service. Call it before the process changes its user, because
/// some settings need the agent's privileges. A setting that may not be changed stays as it is.
pub fn reset() {
    reset_to(Limits::USUAL);
}

/// As [`reset`], with other limits.
pub fn reset_to(limits: Limits) {
    let _no_proc = close_on_exec();
    write_file(c"/proc/self/oom_score_adj", b"0");
    // SAFETY: numbers, and structures that live through the calls.
    unsafe {
        let ordinary: libc::sched_param = mem::zeroed();
        libc::sched_setscheduler(0, libc::SCHED_OTHER, &raw const ordinary);
        libc::setpriority(libc::PRIO_PROCESS, 0, 0);
        libc::syscall(libc::SYS_ioprio_set, IOPRIO_WHO_PROCESS, 0, 0);
        libc::umask(UMASK);
        for signal in 1..=LAST_SIGNAL {
            libc::signal(signal, libc::SIG_DFL);
        }
        let mut none: libc::sigset_t = mem::zeroed();
        libc::sigemptyset(&raw mut none);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const none, ptr::null_mut());
    }
    if let Some(limit) = limits.open_files {
        set_limit(libc::RLIMIT_NOFILE, limit);
    }
    set_limit(libc::RLIMIT_MEMLOCK, limits.locked_bytes);
    for (resource, limit) in limits.others.into_iter().flatten() {
        set_limit(resource, limit);
    }
    if let Some(cpus) = limits.cpus {
        // SAFETY: an array of the given size that lives through the call.
        unsafe { libc::syscall(libc::SYS_sched_setaffinity, 0, mem::size_of_val(&cpus), cpus.as_ptr()) };
    }
}

/// Sets both limits. If the hard limit may not be raised, its present value caps both.
fn set_limit(resource: Resource, Limit { soft, hard }: Limit) {
    // SAFETY: structures that live through the calls.
    unsafe {
        let wanted = libc::rlimit { rlim_cur: soft, rlim_max: hard };
        if libc::setrlimit(resource, &raw const wanted) == 0 {
            return;
        }
        let mut now: libc::rlimit = mem::zeroed();
        if libc::getrlimit(resource, &raw mut now) == 0 {
            let hard = hard.min(now.rlim_max);
            let permitted = libc::rlimit { rlim_cur: soft.min(hard), rlim_max: hard };
            libc::setrlimit(resource, &raw const permitted);
        }
    }
}

/// Best effort: there may be no /proc.
fn write_file(path: &CStr, content: &[u8]) {
    // SAFETY: a string and a buffer that live through the calls.
    unsafe {
        let fd = libc::open(path.as_ptr(), libc::O_WRONLY | libc::O_CLOEXEC);
        if fd >= 0 {
            libc::write(fd, content.as_ptr().cast(), content.len());
            libc::close(fd);
        }
    }
}
