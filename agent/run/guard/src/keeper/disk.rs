//! The keeper's disk process. Only this process waits if the disk hangs.
//!
//! It holds the keeper's lock, checks that the keeper's directory still exists, and writes the keeper's log messages.
//! `renewer` renews the lease.

use super::state::Lock;
use crate::disk_process;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    net::{RecvFlags, SendFlags, recv, send},
};
use std::{
    io,
    os::fd::{AsRawFd as _, OwnedFd},
    path::{Path, PathBuf},
    time::Duration,
};

/// How often the directory is checked.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The only message to the keeper: the directory is gone, or belongs to another keeper.
const GONE: u8 = b'g';

/// The keeper's connection to its disk process.
pub struct Disk {
    socket: OwnedFd,
}

impl Disk {
    /// Starts the disk process. The lock moves to it, and it writes this process's standard error from now on.
    pub fn start(dir: &Path, lock: Lock) -> io::Result<Self> {
        let (socket, end) = disk_process::packets()?;
        let (stderr_end, stderr) = disk_process::pipe()?;
        let keep = [end.as_raw_fd(), stderr_end.as_raw_fd(), lock.as_raw_fd()];
        let dir = dir.to_owned();
        disk_process::start(&keep, move || Helper { dir, lock, socket: end, stderr: stderr_end }.run())?;
        disk_process::redirect_stderr(&stderr)?;
        Ok(Self { socket })
    }

    /// Whether the directory is gone or belongs to another keeper. Never blocks.
    pub fn is_gone(&self) -> bool {
        matches!(recv(&self.socket, &mut [0; 1], RecvFlags::DONTWAIT | RecvFlags::PEEK), Ok((1, _)))
    }
}

struct Helper {
    dir: PathBuf,
    lock: Lock,
    socket: OwnedFd,
    stderr: OwnedFd,
}

impl Helper {
    /// Runs until the keeper has exited.
    fn run(self) {
        let mut stderr_open = true;
        let timeout = Timespec { tv_sec: CHECK_EVERY.as_secs().cast_signed(), tv_nsec: 0 };
        loop {
            let mut fds =
                [PollFd::new(&self.socket, PollFlags::IN), PollFd::new(&self.stderr, PollFlags::IN)];
            let count = if stderr_open { 2 } else { 1 };
            // The result is ignored, because the directory is checked in any case.
            let _ready = poll(&mut fds[..count], Some(&timeout));
            if !fds[1].revents().is_empty() {
                stderr_open = disk_process::copy_stderr(&self.stderr);
            }
            // The keeper sends nothing, so the socket is ready only once it is closed.
            if !fds[0].revents().is_empty() {
                return;
            }
            if !self.lock.is_in_place(&self.dir) {
                let _repeated = send(&self.socket, &[GONE], SendFlags::NOSIGNAL | SendFlags::DONTWAIT);
            }
        }
    }
}
