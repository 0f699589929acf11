//! Waits for the temporary children of a handover, and kills them.

use super::POLL_EVERY;
use crate::guard::fork;
use cluster_core::instance::Exit;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::{
    os::fd::OwnedFd,
    panic::{AssertUnwindSafe, catch_unwind},
    thread,
    time::{Duration, Instant},
};

/// How long the guard waits for a child that it has killed. Its loop reaps a slower one.
const EXITS_WITHIN: Duration = Duration::from_millis(100);

/// Whether the other end of a pipe is closed within this time.
pub fn is_closed(pipe: &OwnedFd, within: Duration) -> bool {
    let timeout = Timespec::try_from(within).unwrap_or_default();
    poll(&mut [PollFd::new(pipe, PollFlags::empty())], Some(&timeout)) == Ok(1)
}

/// For a forked child, which must never run the guard's destructors: they kill the workload.
pub fn exit_after(work: impl FnOnce()) -> ! {
    let _panic = catch_unwind(AssertUnwindSafe(work));
    // SAFETY: exits without the handlers of the parent.
    unsafe { libc::_exit(1) }
}

/// Reaps this child if it has exited.
pub fn try_reap(child: libc::pid_t) -> Option<Exit> {
    let mut status = 0;
    // SAFETY: a valid pointer to the status.
    (unsafe { libc::waitpid(child, &raw mut status, libc::WNOHANG) } == child).then(|| fork::exit(status))
}

/// Kills a child that isn't reaped yet. Returns how it exited, unless that takes long.
pub fn kill_child(child: libc::pid_t) -> Option<Exit> {
    // SAFETY: numbers only. The pid of such a child can't have been reused.
    unsafe { libc::kill(child, libc::SIGKILL) };
    let give_up = Instant::now() + EXITS_WITHIN;
    loop {
        let exit = try_reap(child);
        if exit.is_some() || Instant::now() >= give_up {
            return exit;
        }
        thread::sleep(POLL_EVERY);
    }
}
