//! Reads a consistent snapshot from the running server on this host, with `pg_basebackup`.

mod program;
mod slot;
mod space;

use super::host::Host;
use crate::protocol::Settings;
use holdfast_common::size::size;
use program::Program;
use slot::Slot;
use space::Reserve;
use std::{io, path::PathBuf, thread, time::Duration};

/// Leaves disk bandwidth for commits.
const MAX_RATE: &str = "--max-rate=100M";
const CHECK_EVERY: Duration = Duration::from_millis(50);

#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error(transparent)]
    Host(#[from] super::error::Error),
    #[error("{}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("{program} has failed: {cause}")]
    Program { program: &'static str, cause: String },
    #[error(
        "the disk of {} has {} left, and a snapshot needs {} to leave room for WAL: free some space",
        path.display(), size(*free), size(*needed)
    )]
    NoSpace { path: PathBuf, free: u64, needed: u64 },
}

impl SnapshotError {
    /// For `map_err`.
    fn io(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { path: path.into(), source }
    }
}

/// Runs `STREAM_COMMAND`: prints the database as a tar archive.
pub fn stream(settings: &Settings) -> Result<(), SnapshotError> {
    let host = Host::prepare(settings)?;
    let slot = Slot::create(&host)?;
    let reserve = Reserve::on_disk_of(&host.path.join("pg_wal"), slot.segment_bytes)?;
    let mut command = program::client(&host, "pg_basebackup");
    // The WAL is fetched after the data, so the slot must keep it until then. `pg_basebackup` fails if a segment is missing.
    command.args(["--format=tar", "--pgdata=-", "--wal-method=fetch"]);
    command.args(["--checkpoint=fast", "--no-sync", "--no-manifest", MAX_RATE]);
    let mut backup = Program::start("pg_basebackup", command)?;
    while !backup.has_succeeded()? {
        reserve.check()?;
        thread::sleep(CHECK_EVERY);
    }
    Ok(())
}
