//! Handles what servers of earlier releases have left on this host.

use super::host::Host;
use cluster_core::ledger::DatabaseSpec;
use std::{fs, thread};

/// Release 0.2 copied the database for each snapshot, and left the copy if it was interrupted. The role doesn't wait for
/// the removal.
pub fn remove_copy_for_snapshot(host: &Host) {
    if host.snapshot.exists() {
        let copy = host.snapshot.clone();
        thread::spawn(move || fs::remove_dir_all(copy));
    }
}

/// Release 0.3 has used the allowed networks without a trial, and hasn't saved them with the last good configuration.
pub fn complete_networks(saved: &mut Vec<String>, spec: &DatabaseSpec) {
    if saved.is_empty() {
        saved.clone_from(&spec.allow);
    }
}
