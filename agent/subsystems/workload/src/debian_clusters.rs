//! Keeps Debian's tools for PostgreSQL away from the databases on this host.
//!
//! The agent does it, because a server doesn't run as root.

use holdfast_database::postgresql::update_listing;
use std::{path::PathBuf, time::Duration};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

/// A standby gets the data of a new version only some time after the upgrade.
const REVIEW_EVERY: Duration = Duration::from_secs(2);

#[derive(Default)]
pub struct DebianClusters {
    paths: watch::Sender<Vec<PathBuf>>,
    task: Option<AbortOnDropHandle<()>>,
}

impl DebianClusters {
    /// Without a database on this host, the clusters are reviewed only once.
    pub fn watch(&mut self, paths: Vec<PathBuf>) {
        self.paths.send_if_modified(|known| std::mem::replace(known, paths) != *known);
        self.task.get_or_insert_with(|| AbortOnDropHandle::new(tokio::spawn(review(self.paths.subscribe()))));
    }
}

async fn review(mut paths: watch::Receiver<Vec<PathBuf>>) {
    let mut known = Vec::new();
    loop {
        let present = paths.borrow_and_update().clone();
        let pause = if present.is_empty() { Duration::MAX } else { REVIEW_EVERY };
        let errors = tokio::task::spawn_blocking(move || update_listing(&present)).await.unwrap_or_default();
        for error in errors.iter().filter(|error| !known.contains(*error)) {
            tracing::warn!(%error, "can't change whether Debian's tools list a cluster of PostgreSQL");
        }
        known = errors;
        if let Ok(Err(_)) = tokio::time::timeout(pause, paths.changed()).await {
            return;
        }
    }
}
