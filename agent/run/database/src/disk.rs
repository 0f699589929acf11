//! The disk of a server: its space, and whether writes to it complete.

use crate::background::{Streak, Task};
use std::{
    fs::File,
    io::{self, Write as _},
    path::{Path, PathBuf},
    time::Duration,
};

const PROBE_EVERY: Duration = Duration::from_secs(2);
const SLOW_AFTER: Duration = Duration::from_secs(1);
const STALLED_AFTER: Duration = Duration::from_secs(6);
/// Copies and trials leave this much for the server and for other users of the disk.
pub const RESERVE_BYTES: u64 = 64 << 20;
/// With less than this, tables and the WAL may fail to grow at any moment.
const FULL_BELOW_BYTES: u64 = 16 << 20;

pub struct Space {
    pub total: u64,
    pub free: u64,
}

pub fn space(path: &Path) -> io::Result<Space> {
    let disk = rustix::fs::statvfs(path)?;
    Ok(Space {
        total: disk.f_blocks.saturating_mul(disk.f_frsize),
        free: disk.f_bavail.saturating_mul(disk.f_frsize),
    })
}

/// A disk stalls if a write waits while the server's flushed position stands still. A disk that is only busy doesn't.
pub struct StallWatch {
    /// It is written regularly, so that a server without work knows of a stall, too.
    probe_file: PathBuf,
    probe: Task<io::Result<()>>,
    failure: Option<io::Error>,
    flushed: u64,
    server_waits: bool,
    stall: Streak,
}

impl StallWatch {
    pub fn new(probe_file: PathBuf) -> Self {
        Self {
            probe_file,
            probe: Task::default(),
            failure: None,
            flushed: 0,
            server_waits: false,
            stall: Streak::default(),
        }
    }

    pub fn note_flushed(&mut self, position: u64) {
        if std::mem::replace(&mut self.flushed, position) != position {
            self.stall.observe(false);
        }
    }

    /// The server says that one of its own writes waits. That is valid until the next step.
    pub const fn note_waiting_write(&mut self) {
        self.server_waits = true;
    }

    pub fn step(&mut self) {
        let file = self.probe_file.clone();
        if let Some(outcome) = self.probe.repeat(PROBE_EVERY, move || probe(&file)) {
            self.failure = outcome.err();
        }
        let server_waits = std::mem::take(&mut self.server_waits);
        self.stall.observe(server_waits || self.probe.is_running());
    }

    /// Why writes fail or are about to. That isn't a stall.
    pub const fn failure(&self) -> Option<&io::Error> {
        self.failure.as_ref()
    }

    /// Whether an access to the disk is likely to block.
    pub fn is_slow(&self) -> bool {
        self.stall.length() >= SLOW_AFTER
    }

    pub fn is_stalled(&self) -> bool {
        self.stall.length() >= STALLED_AFTER
    }
}

fn probe(path: &Path) -> io::Result<()> {
    let mut file = File::options().create(true).write(true).truncate(false).open(path)?;
    file.write_all(b"Holdfast tests the disk with this file.\n")?;
    file.sync_data()?;
    // Some file systems don't say how large they are.
    if space(path).is_ok_and(|space| space.total > 0 && space.free < FULL_BELOW_BYTES) {
        return Err(io::Error::new(io::ErrorKind::StorageFull, "it is full"));
    }
    Ok(())
}
