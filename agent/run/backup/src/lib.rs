//! Snapshots of a workload's data directory, and their restore on other nodes.
//!
//! The format is that of restic, and the host's `restic` reads and writes it. So people can use restic by hand on the
//! same repository. Everything here blocks, and may be killed at any moment.

mod backup;
mod command;
mod directory;
mod error;
mod output;
mod restic;
mod restore;
mod settings;
mod snapshot;
mod start;

pub use backup::{backup, finish_interrupted, last_backup, save_left};
pub use command::{VARIABLE, main};
pub use directory::{
    links::links_out_of,
    record::{DataState, StartSnapshot},
};
pub use error::DataError;
pub use restic::{ResticUnavailable, available, password::change_password, repository::without_credentials};
pub use restore::{Restored, keep, keep_volume, restore, restore_once};
pub use settings::{DatabaseFiles, Known, KnownSnapshot, LEDGER_FILE, Settings};
pub use snapshot::Snapshot;
pub use start::restore_if_needed;

/// The snapshots of this instance. The newest is the first.
///
/// # Errors
/// The repository can't be used. One that doesn't exist yet has no snapshots.
pub fn list(settings: &Settings) -> Result<Vec<Snapshot>, DataError> {
    restic::Restic::new(settings)?.own_snapshots()
}

/// What the record of the data directory says. Never contacts the store.
///
/// # Errors
/// The directory can't be used.
pub fn state(settings: &Settings) -> Result<DataState, DataError> {
    settings.check()?;
    let record = directory::Directory::find(settings)?.record();
    Ok(record.map_or_else(DataState::default, DataState::from))
}
