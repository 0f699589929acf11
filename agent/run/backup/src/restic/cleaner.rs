//! Removes the locks of a backup that was killed.
//!
//! An interrupted restic often leaves its lock in the repository. Only this host can tell that the holder is gone, and the
//! next snapshot may be written by another one. So each backup has a second process that outlives it.

use super::Restic;
use crate::{DataError, Settings, backup::hook, directory::Directory, output};
use std::{
    io,
    os::unix::process::CommandExt as _,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

pub(crate) const COMMAND: &str = "clean-up";
/// The cleaner holds the flock of the directory, for which the next backup doesn't wait long.
const OPENS_WITHIN: Duration = Duration::from_secs(10);
/// How long to wait for a later backup of the directory. Afterwards every host regards the locks as stale.
const WAITS_FOR: Duration = Duration::from_secs(30 * 60);

/// The process that acts if this one exits without dropping this value.
pub(crate) struct Cleaner(Child);

impl Cleaner {
    /// The settings are in the inherited environment. A backup continues without a cleaner.
    pub fn start() -> Option<Self> {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("holdfast").args(["data", COMMAND]).process_group(0);
        let started = command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        started
            .inspect_err(|error| output::print(&format!("an interruption may leave a lock: {error}")))
            .ok()
            .map(Self)
    }
}

impl Drop for Cleaner {
    fn drop(&mut self) {
        let _exited = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// The cleaner's process. Its input is closed when the backup exits.
pub(crate) fn run(settings: &Settings) -> Result<(), DataError> {
    io::copy(&mut io::stdin(), &mut io::sink()).map_err(DataError::io("wait for", "the backup"))?;
    let mut restic = Restic::new(settings)?;
    restic.opens_within = OPENS_WITHIN;
    let directory = Directory::find(settings)?;
    // The `after` hook may unlock the service, so it must not wait for the flock. This host's next backup removes the locks.
    if hook::is_interrupted(&directory) {
        return Ok(());
    }
    let deadline = Instant::now() + WAITS_FOR;
    // restic has inherited the flock, so it has exited once the flock is free.
    let work = loop {
        match directory.lock() {
            Err(DataError::Busy { .. }) if Instant::now() < deadline => {}
            other => break other?,
        }
    };
    restic.hold(&directory, &work)?.remove_own_locks()
}
