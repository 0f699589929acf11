//! Opens what this node has on disk of its cluster's log: the log, its vote and the snapshot.
//!
//! The layout of the files is in `storage`.

use super::{
    LogObserver, Machine, error::ConsensusError, log_reporter::LogReporter, log_store::LogStore,
    settings::Store, state_machine::StateMachine,
};
use crate::storage::log::{LogFile, Recovered};
use holdfast_common::{StorageError, files};
use std::{path::Path, sync::Arc};

/// The name of the log in `Store::Directory`.
pub const LOG_FILE: &str = "log.redb";
pub(super) const SNAPSHOT_FILE: &str = "snapshot";

/// Whether this node has a log or a snapshot, or must have one.
pub(super) fn log_exists(store: &Store) -> bool {
    match store {
        Store::Memory => false,
        Store::Directory { path, must_exist } => {
            *must_exist || path.join(LOG_FILE).exists() || path.join(SNAPSHOT_FILE).exists()
        }
    }
}

/// Reads log, vote and snapshot from disk, and reports them to the observer. Blocks.
pub(super) fn open_store(
    store: &Store,
    machine: Box<dyn Machine>,
    observer: Arc<dyn LogObserver>,
) -> Result<(LogStore, Option<LogFile>, StateMachine), ConsensusError> {
    let log_reporter = LogReporter::new(observer);
    let (dir, file, recovered) = match store {
        Store::Memory => (None, None, Recovered::default()),
        Store::Directory { path, must_exist } => {
            files::create_dir(path)?;
            let log_path = path.join(LOG_FILE);
            if !log_path.exists() && path.join(SNAPSHOT_FILE).exists() {
                let because = "there is a snapshot beside it";
                return Err(StorageError::Missing { path: log_path, because }.into());
            }
            let (file, recovered) = LogFile::open(&log_path, *must_exist)?;
            (Some(path), Some(file), recovered)
        }
    };
    let snapshot_path = dir.map(|dir| dir.join(SNAPSHOT_FILE));
    let log_path = dir.map(|dir| dir.join(LOG_FILE)).unwrap_or_default();
    let log = LogStore::new(file.clone(), recovered, &log_path, log_reporter.clone())?;
    let (machine, snapshot) = StateMachine::open(snapshot_path.as_deref(), machine, log_reporter)?;
    if let (Some(purged), Some(path)) = (log.purged(), &snapshot_path)
        && Some(purged) > snapshot
    {
        let path = Path::to_owned(path);
        return Err(StorageError::Missing { path, because: "the log was purged up to it" }.into());
    }
    log.replay(snapshot.as_ref());
    log.replayed();
    Ok((log, file, machine))
}
