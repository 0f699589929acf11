//! The keeper's disk process. Only this process waits if the disk hangs.
//!
//! It holds the keeper's lock, checks that the keeper's directory still exists, writes the keeper's log messages, and
//! extends the deadline pages of guards of release 0.1.0, which are on the disk. The pages of this release are in
//! memory (`page`). `renewer` renews the lease.

use super::state::Lock;
use crate::{
    disk_process,
    keeper::environment::report_error,
    page::{self, DeadlinePage},
};
use cluster_core::{
    ids::{BootId, LeaseEpoch},
    time::{Clocks, Instant},
};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
    net::{RecvFlags, SendFlags, recv, send},
};
use std::{
    cell::Cell,
    fs, io,
    os::fd::{AsRawFd as _, OwnedFd},
    path::{Path, PathBuf},
    time::{self, Duration},
};

/// How often the directory is checked.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// How often it is checked whether a guard still has a page on the disk mapped.
const GUARDS_CHECK_EVERY: Duration = Duration::from_secs(30);
/// The first such check comes this long after the page was opened. Until then the page is extended even if no guard
/// needs it.
const FIRST_CHECK_AFTER: Duration = Duration::from_secs(2);
/// The messages to the keeper. `GONE`: the directory is gone, or belongs to another keeper. `UNUSED`: no guard needs a
/// page on the disk.
const GONE: u8 = b'g';
const UNUSED: u8 = b'u';

/// The keeper's connection to its disk process.
pub struct Disk {
    socket: OwnedFd,
    gone: Cell<bool>,
    /// The last deadline that was passed on; `None`: no guard of release 0.1.0 is left.
    passed_on: Cell<Option<(LeaseEpoch, Clocks)>>,
}

impl Disk {
    /// Starts the disk process. The lock moves to it, and it writes this process's standard error from now on.
    pub fn start(dir: &Path, boot: BootId, lock: Lock) -> io::Result<Self> {
        let (socket, end) = disk_process::packets()?;
        let (stderr_end, stderr) = disk_process::pipe()?;
        let keep = [end.as_raw_fd(), stderr_end.as_raw_fd(), lock.as_raw_fd()];
        let dir = dir.to_owned();
        disk_process::start(&keep, move || {
            Helper {
                dir,
                boot,
                lock,
                socket: end,
                stderr: stderr_end,
                page: None,
                next_check: time::Instant::now(),
            }
            .run();
        })?;
        disk_process::redirect_stderr(&stderr)?;
        Ok(Self {
            socket,
            gone: Cell::new(false),
            passed_on: Cell::new(Some((LeaseEpoch(0), Clocks::default()))),
        })
    }

    /// Whether the directory is gone or belongs to another keeper. Never blocks.
    pub fn is_gone(&self) -> bool {
        let mut message = [0; 1];
        while let Ok((1, _)) = recv(&self.socket, &mut message, RecvFlags::DONTWAIT) {
            match message[0] {
                GONE => self.gone.set(true),
                _ => self.passed_on.set(None),
            }
        }
        self.gone.get()
    }

    /// Also extends the page on the disk, if a guard uses one. The message is dropped if there is no room, because a
    /// later deadline follows.
    pub fn extend(&self, epoch: LeaseEpoch, deadline: Clocks) {
        let Some(before) = self.passed_on.get() else { return };
        if before != (epoch, deadline) {
            self.passed_on.set(Some((epoch, deadline)));
            let numbers = [epoch.0, deadline.boot.as_nanos(), deadline.raw.as_nanos()];
            let _dropped = send(
                &self.socket,
                numbers.map(u64::to_le_bytes).as_flattened(),
                SendFlags::NOSIGNAL | SendFlags::DONTWAIT,
            );
        }
    }
}

struct Helper {
    dir: PathBuf,
    boot: BootId,
    lock: Lock,
    socket: OwnedFd,
    stderr: OwnedFd,
    /// The newest epoch's page on the disk, if there is one.
    page: Option<(LeaseEpoch, Option<DeadlinePage>)>,
    /// When to check next whether a guard still has the page mapped.
    next_check: time::Instant,
}

impl Helper {
    /// Runs until the keeper has ended.
    fn run(mut self) {
        let mut stderr_open = true;
        let timeout = Timespec { tv_sec: CHECK_EVERY.as_secs().cast_signed(), tv_nsec: 0 };
        loop {
            let (orders, stderr) = {
                let mut fds =
                    [PollFd::new(&self.socket, PollFlags::IN), PollFd::new(&self.stderr, PollFlags::IN)];
                let count = if stderr_open { 2 } else { 1 };
                // The result is ignored, because the directory is checked in any case.
                let _ready = poll(&mut fds[..count], Some(&timeout));
                (!fds[0].revents().is_empty(), stderr_open && !fds[1].revents().is_empty())
            };
            if stderr {
                stderr_open = disk_process::copy_stderr(&self.stderr);
            }
            if orders && !self.read_deadlines() {
                return;
            }
            if !self.lock.is_in_place(&self.dir) {
                self.notify_keeper(GONE);
            }
        }
    }

    /// Reads the deadlines that the keeper sent, and applies the newest. Returns false once the keeper has ended.
    fn read_deadlines(&mut self) -> bool {
        let mut packet = [0; 24];
        let mut newest = None;
        loop {
            match recv(&self.socket, &mut packet, RecvFlags::DONTWAIT) {
                Ok((24, _)) => newest = Some(packet),
                Err(Errno::WOULDBLOCK) => break,
                Err(Errno::INTR) => {}
                _ => return false,
            }
        }
        if let Some(packet) = newest {
            let number =
                |at: usize| u64::from_le_bytes(*packet[8 * at..].first_chunk().expect("three numbers"));
            let deadline =
                Clocks { boot: Instant::from_nanos(number(1)), raw: Instant::from_nanos(number(2)) };
            self.extend(LeaseEpoch(number(0)), deadline);
        }
        true
    }

    fn extend(&mut self, epoch: LeaseEpoch, deadline: Clocks) {
        if self.page.as_ref().is_none_or(|(of, _)| *of != epoch) {
            self.page = Some((epoch, DeadlinePage::open_on_disk(&self.dir, epoch, self.boot)));
            self.next_check = time::Instant::now() + FIRST_CHECK_AFTER;
        }
        let Some((_, Some(page))) = &self.page else { return self.notify_keeper(UNUSED) };
        page.extend(deadline);
        let now = time::Instant::now();
        if now >= self.next_check {
            self.next_check = now + GUARDS_CHECK_EVERY;
            let path = page::disk_path(&self.dir, epoch);
            if !is_mapped(&path) {
                if let Err(e) = fs::remove_file(&path) {
                    report_error(&format!("cannot remove {}, which no guard needs: {e}", path.display()));
                }
                self.page = Some((epoch, None));
                self.notify_keeper(UNUSED);
            }
        }
    }

    fn notify_keeper(&self, what: u8) {
        let _ignored = send(&self.socket, &[what], SendFlags::NOSIGNAL | SendFlags::DONTWAIT);
    }
}

/// Whether a guard has this file mapped. A guard of this user whose mappings can't be read counts as having it mapped.
/// Those of other users belong to other agents.
fn is_mapped(path: &Path) -> bool {
    let own = std::process::id().to_string();
    let Ok(processes) = fs::read_dir("/proc") else { return true };
    let is_guard = |pid: &str| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        line.split(|byte| *byte == 0).nth(1) == Some(b"guard")
    };
    let pids = processes.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    pids.filter(|pid| *pid != own && pid.bytes().all(|b| b.is_ascii_digit()) && is_guard(pid)).any(|pid| {
        match fs::read(format!("/proc/{pid}/maps")) {
            Ok(maps) => {
                let wanted = path.as_os_str().as_encoded_bytes();
                maps.split(|byte| *byte == b'\n').any(|line| line.ends_with(wanted))
            }
            Err(e) if e.kind() == io::ErrorKind::PermissionDenied => !is_of_other_user(&pid),
            Err(e) => e.kind() != io::ErrorKind::NotFound && e.raw_os_error() != Some(libc::ESRCH),
        }
    })
}

fn is_of_other_user(pid: &str) -> bool {
    rustix::fs::stat(format!("/proc/{pid}"))
        .is_ok_and(|about| about.st_uid != rustix::process::geteuid().as_raw())
}
