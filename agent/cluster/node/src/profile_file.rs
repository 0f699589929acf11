//! `profile`: the name of the cluster's timing profile. An agent needs it at its start, before it has the ledger.

use cluster_core::timing::Timing;
use holdfast_common::{StorageError, files};
use std::path::Path;

const FILE: &str = "profile";

/// `None` without a readable file: the agent then learns the profile from the ledger again.
#[must_use]
pub fn load(data_dir: &Path) -> Option<Timing> {
    let bytes = files::read_if_there(&data_dir.join(FILE)).ok()??;
    Timing::named(str::from_utf8(&bytes).ok()?.trim())
}

/// Returns after the fsync of the file and of its directory.
pub fn save(data_dir: &Path, timing: &Timing) -> Result<(), StorageError> {
    if load(data_dir).as_ref() == Some(timing) {
        return Ok(());
    }
    files::replace(&data_dir.join(FILE), &[timing.name.as_bytes(), b"\n"])
}
