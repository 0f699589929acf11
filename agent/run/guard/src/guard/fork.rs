//! Forks child processes, and connects them to the guard by pipes.

use cluster_core::instance::Exit;
use std::{
    convert::Infallible,
    io, mem,
    os::fd::{FromRawFd, OwnedFd},
};

/// What a status of waitpid(2) means.
pub fn exit(status: libc::c_int) -> Exit {
    if libc::WIFEXITED(status) {
        Exit::Code(libc::WEXITSTATUS(status))
    } else {
        Exit::Signal(libc::WTERMSIG(status))
    }
}

/// A pipe: the reading end and the writing end. Both are closed on exec.
pub fn pipe() -> io::Result<(OwnedFd, OwnedFd)> {
    let mut ends = [0; 2];
    // SAFETY: `ends` has room for two descriptors, and nothing else owns them.
    unsafe {
        if libc::pipe2(ends.as_mut_ptr(), libc::O_CLOEXEC) != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok((OwnedFd::from_raw_fd(ends[0]), OwnedFd::from_raw_fd(ends[1])))
    }
}

/// Forks. If the host pid `wanted` is free, the child gets it on the host and in its namespace. Then a PID file that
/// the workload writes is also right on the host.
///
/// # Safety
/// As for fork(2): this process has one thread.
pub unsafe fn fork_as(wanted: Option<libc::pid_t>) -> libc::pid_t {
    /// `struct clone_args` of clone3(2).
    #[repr(C)]
    #[derive(Default)]
    struct CloneArgs {
        flags: u64,
        pidfd: u64,
        child_tid: u64,
        parent_tid: u64,
        exit_signal: u64,
        stack: u64,
        stack_size: u64,
        tls: u64,
        set_tid: u64,
        set_tid_size: u64,
    }
    if let Some(pid) = wanted {
        let pids = [pid, pid];
        let arguments = CloneArgs {
            exit_signal: u64::from(libc::SIGCHLD.cast_unsigned()),
            set_tid: pids.as_ptr() as u64,
            set_tid_size: pids.len() as u64,
            ..CloneArgs::default()
        };
        // SAFETY: the structure and the pids live through the call; without flags it is a fork.
        let forked =
            unsafe { libc::syscall(libc::SYS_clone3, &raw const arguments, mem::size_of::<CloneArgs>()) };
        if let Ok(pid @ 0..) = libc::pid_t::try_from(forked) {
            return pid;
        }
    }
    // SAFETY: the caller guarantees that this process has one thread.
    unsafe { libc::fork() }
}

/// Runs `child` in a forked process. Returns its pid, which is free again, and its exit code.
pub fn run_in_child(child: impl FnOnce() -> Infallible) -> io::Result<(libc::pid_t, i32)> {
    // SAFETY: this process has one thread; the child never returns, and the status is a valid pointer.
    unsafe {
        let pid = libc::fork();
        if pid == 0 {
            child();
        }
        let mut status = 0;
        while pid > 0 && libc::waitpid(pid, &raw mut status, 0) != pid {
            if io::Error::last_os_error().raw_os_error() != Some(libc::EINTR) {
                return Err(io::Error::last_os_error());
            }
        }
        match exit(status) {
            _ if pid < 0 => Err(io::Error::last_os_error()),
            Exit::Code(code) => Ok((pid, code)),
            Exit::Signal(signal) => Err(io::Error::other(format!("a child died of signal {signal}"))),
        }
    }
}
