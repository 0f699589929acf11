//! The stand-in: a fork of the guard that enforces the lease while the guard has no kill timer or may wait for a disk.
//!
//! It runs in the workload's PID namespace, and kills all processes there before the lease expires. In case it is
//! stopped, it has a kill timer, too. Its death closes the *fuse*, a pipe, upon which the kernel kills the guard.

use super::{
    Descriptors, Fd, HandoverError,
    children::{exit_after, is_closed, kill_child},
};
use crate::{
    disk_process,
    guard::{fork, harden, reaper::KILL_EARLIER, watch::Watch},
};
use serde::{Deserialize, Serialize};
use std::{
    io,
    os::fd::{AsRawFd, OwnedFd},
    thread,
    time::Duration,
};

/// How often the stand-in reads the deadline page.
const CHECK_EVERY: Duration = Duration::from_millis(20);
/// Of fcntl(2). The libc crate doesn't have it for all targets.
const F_SETSIG: libc::c_int = 10;

/// The guard's side. If it is dropped without `dismiss`, the stand-in kills the workload.
pub struct StandIn {
    pid: libc::pid_t,
    fuse: OwnedFd,
}

#[derive(Serialize, Deserialize)]
pub struct Saved {
    pid: libc::pid_t,
    fuse: Fd,
}

impl StandIn {
    /// Also returns a pipe that is closed once the stand-in's timer is armed, or the stand-in has exited.
    pub fn start(watch: &mut Watch) -> io::Result<(Self, OwnedFd)> {
        let (fuse, fuse_end) = fork::pipe()?;
        let (ready, ready_end) = fork::pipe()?;
        // SAFETY: this process has one thread; the child never returns.
        match unsafe { libc::fork() } {
            -1 => Err(io::Error::last_os_error()),
            0 => exit_after(|| run(watch, fuse_end, ready_end)),
            pid => Ok((Self { pid, fuse }, ready)),
        }
    }

    /// From now on, the death of the stand-in kills this process.
    pub(super) fn arm_fuse(&self) -> Result<(), HandoverError> {
        self.set(libc::F_SETOWN, std::process::id().cast_signed())?;
        self.set(F_SETSIG, libc::SIGKILL)?;
        self.set(libc::F_SETFL, libc::O_ASYNC)?;
        // An earlier death has sent no signal.
        if is_closed(&self.fuse, Duration::ZERO) { Err(HandoverError::NoStandIn) } else { Ok(()) }
    }

    /// Only while the guard's own timer is armed, and before the guard reaps any other child.
    pub fn dismiss(self) {
        self.set(libc::F_SETFL, 0).expect("the flags of an open pipe can be cleared");
        kill_child(self.pid);
    }

    fn set(&self, setting: libc::c_int, value: libc::c_int) -> io::Result<()> {
        // SAFETY: numbers only.
        let result = unsafe { libc::fcntl(self.fuse.as_raw_fd(), setting, value) };
        if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
    }

    pub fn save(&self, fds: &mut Descriptors) -> Saved {
        Saved { pid: self.pid, fuse: fds.pass(&self.fuse) }
    }

    pub fn restore(saved: Saved) -> Self {
        Self { pid: saved.pid, fuse: saved.fuse.take() }
    }
}

fn run(watch: &mut Watch, fuse: OwnedFd, ready: OwnedFd) {
    let mut keep = vec![fuse.as_raw_fd(), ready.as_raw_fd()];
    keep.extend(watch.volumes.iter().flat_map(|volume| volume.connections()).map(AsRawFd::as_raw_fd));
    disk_process::close_others(&keep);
    let _unnamed = rustix::thread::set_name(c"holdfast-lease");
    let _reported = harden::harden("stand-in");
    // Only a parent outside of the PID namespace has no pid. Anywhere else, the kill below would hit the whole host.
    let is_confined = rustix::process::getppid().is_none();
    if !is_confined || watch.continue_in_child().is_err() || watch.is_over() {
        // Before `ready`, so that the guard finds the fuse closed.
        drop(fuse);
        return;
    }
    drop(ready);
    while !is_closed(&fuse, CHECK_EVERY) && !watch.is_over() && !watch.within_grace(KILL_EARLIER) {}
    // SAFETY: numbers only.
    unsafe { libc::kill(-1, libc::SIGKILL) };
    // The guard dies when its own timer would have fired, so that the lease is recorded as the cause.
    thread::sleep(KILL_EARLIER);
}
