//! Forks child processes, and connects them to the guard by pipes.

use cluster_core::instance::Exit;
use std::{
    convert::Infallible,
    io,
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
