//! The directory `recovery` in `data_dir`: what belongs to `holdfast raft recover` and `holdfast rejoin`.

use super::{StorageError, files};
use std::path::{Path, PathBuf};

pub(crate) const DIR: &str = "recovery";
const REJOIN: &str = "rejoin";

#[must_use]
pub fn dir(data_dir: &Path) -> PathBuf {
    data_dir.join(DIR)
}

/// Asks this node's next agent process to join the cluster that was recovered without it. Returns once that is on disk.
pub fn request_rejoin(data_dir: &Path) -> Result<(), StorageError> {
    files::create_dir(&dir(data_dir))?;
    files::replace(&dir(data_dir).join(REJOIN), &[])
}

#[must_use]
pub fn is_rejoin_requested(data_dir: &Path) -> bool {
    dir(data_dir).join(REJOIN).exists()
}

/// Removes the request.
pub fn end_rejoin(data_dir: &Path) -> Result<(), StorageError> {
    let request = dir(data_dir).join(REJOIN);
    if request.exists() { files::remove(&request) } else { Ok(()) }
}
