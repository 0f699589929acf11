//! Reads a consistent snapshot from the running server on this host, with `pg_basebackup`.

mod program;
mod slot;
mod space;

use super::host::Host;
use crate::protocol::{COPY_COMMAND, NOT_RESTORED, STREAM_COMMAND, Settings};
use holdfast_common::size::size;
use program::Program;
use slot::Slot;
use space::Reserve;
use std::{
    fs, io,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::Duration,
};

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

/// Runs `STREAM_COMMAND`, `COPY_COMMAND` or `DROP_COMMAND`. Each removes the last copy.
pub fn run(settings: &Settings, command: &str) -> Result<(), SnapshotError> {
    let host = Host::prepare(settings)?;
    remove_copy(&host.snapshot)?;
    match command {
        STREAM_COMMAND => stream(&host),
        COPY_COMMAND => copy(&host),
        _ => Ok(()),
    }
}

/// Another server writes the snapshots now, so no hook will run here. The role doesn't wait for this.
pub fn drop_interrupted(host: &Host) {
    let copy = host.snapshot.clone();
    thread::spawn(move || remove_copy(&copy));
}

/// Prints the database as a tar archive.
fn stream(host: &Host) -> Result<(), SnapshotError> {
    let slot = Slot::create(host)?;
    let reserve = Reserve::on_disk_of(&host.path.join("pg_wal"), slot.sizes.segment_bytes, 0)?;
    let mut command = program::client(host, "pg_basebackup");
    command.args(["--format=tar", "--pgdata=-"]);
    base_backup(command, &slot, &reserve)
}

/// Copies the database into the directory of which the agent writes a snapshot.
fn copy(host: &Host) -> Result<(), SnapshotError> {
    let slot = Slot::create(host)?;
    let reserve = Reserve::on_disk_of(&host.aside, slot.sizes.segment_bytes, slot.sizes.data_bytes)?;
    let mut command = program::client(host, "pg_basebackup");
    command.arg("--pgdata").arg(&host.snapshot);
    base_backup(command, &slot, &reserve)?;
    for file in NOT_RESTORED.map(|name| host.snapshot.join(name)) {
        ignore_missing(fs::remove_file(&file)).map_err(SnapshotError::io(file))?;
    }
    Ok(())
}

/// The WAL is fetched after the data, so the slot must keep it until then. `pg_basebackup` fails if a segment is missing.
fn base_backup(mut command: Command, _slot: &Slot, reserve: &Reserve) -> Result<(), SnapshotError> {
    command.args(["--checkpoint=fast", "--wal-method=fetch", "--no-sync", "--no-manifest", MAX_RATE]);
    let mut backup = Program::start("pg_basebackup", command)?;
    while !backup.has_succeeded()? {
        reserve.check()?;
        thread::sleep(CHECK_EVERY);
    }
    Ok(())
}

fn remove_copy(copy: &Path) -> Result<(), SnapshotError> {
    ignore_missing(fs::remove_dir_all(copy)).map_err(SnapshotError::io(copy))
}

fn ignore_missing(removal: io::Result<()>) -> io::Result<()> {
    match removal {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}
