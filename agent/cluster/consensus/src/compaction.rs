//! Takes snapshots by the size of the log. openraft takes a snapshot after a number of entries, whatever their size.
//! The whole log is kept in memory, so a large file of workloads that is applied again and again would fill it.

use super::{log_store::LogStore, state_machine::StateMachine, types::Types};
use openraft::{Raft, async_runtime::watch::WatchReceiver};

/// A snapshot is taken after this many bytes of new entries.
const SNAPSHOT_AFTER_BYTES: u64 = 64 << 20;
/// Entries that the snapshot covers are kept for followers that lag a little, but no more than this many bytes.
const KEPT_BYTES: u64 = 16 << 20;

/// Runs for as long as consensus does.
pub(crate) async fn compact_by_size(raft: Raft<Types, StateMachine>, log: LogStore) {
    let mut metrics = raft.metrics();
    let (mut bytes_at_snapshot, mut last_snapshot) = (0, None);
    while metrics.changed().await.is_ok() {
        let snapshot = metrics.borrow_watched().snapshot;
        if snapshot != last_snapshot {
            last_snapshot = snapshot;
            let purged = match (snapshot, log.index_before_last(KEPT_BYTES)) {
                (Some(snapshot), Some(index)) => raft.trigger().purge_log(index.min(snapshot.index())).await,
                _ => Ok(()),
            };
            if purged.is_err() {
                return;
            }
        }
        let bytes = log.appended_bytes();
        if bytes - bytes_at_snapshot > SNAPSHOT_AFTER_BYTES {
            bytes_at_snapshot = bytes;
            if raft.trigger().snapshot().await.is_err() {
                return;
            }
        }
    }
}
