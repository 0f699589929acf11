//! Keeps Debian's tools for PostgreSQL away from the databases on this host.
//!
//! The agent does it, because a server doesn't run as root.

use holdfast_database::postgresql::update_listing;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

/// A standby gets the data of a new version only some time after the upgrade.
const REVIEW_EVERY: Duration = Duration::from_secs(2);

#[derive(Default)]
pub struct DebianClusters {
    has_databases: watch::Sender<bool>,
    task: Option<AbortOnDropHandle<()>>,
}

impl DebianClusters {
    /// Without a database on this host, the clusters are reviewed only once.
    pub fn watch(&mut self, has_databases: bool) {
        self.has_databases.send_if_modified(|known| std::mem::replace(known, has_databases) != has_databases);
        self.task.get_or_insert_with(|| {
            AbortOnDropHandle::new(tokio::spawn(review(self.has_databases.subscribe())))
        });
    }
}

async fn review(mut has_databases: watch::Receiver<bool>) {
    let mut known = Vec::new();
    loop {
        let pause = if *has_databases.borrow_and_update() { REVIEW_EVERY } else { Duration::MAX };
        let errors = tokio::task::spawn_blocking(update_listing).await.unwrap_or_default();
        for error in errors.iter().filter(|error| !known.contains(*error)) {
            tracing::warn!(%error, "can't change whether Debian's tools list a cluster of PostgreSQL");
        }
        known = errors;
        if let Ok(Err(_)) = tokio::time::timeout(pause, has_databases.changed()).await {
            return;
        }
    }
}
