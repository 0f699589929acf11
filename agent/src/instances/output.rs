//! Removes the output of the instances on this node after their workloads.

use cluster_core::ledger::Ledger;
use holdfast_common::limits::DELETED_LOGS_EVERY;
use holdfast_node::replica::Replica;
use holdfast_workload::deleted_logs;
use std::{collections::BTreeSet, path::PathBuf, sync::Arc};

/// Removes the output of workloads that were deleted a while ago, at intervals.
pub async fn remove_old_logs(guards: PathBuf, replica: Arc<Replica>) {
    loop {
        tokio::time::sleep(DELETED_LOGS_EVERY).await;
        // An agent that doesn't know its cluster's workloads yet can't say what was deleted.
        let names = |ledger: &Ledger| {
            ledger.cluster.is_some().then(|| ledger.workloads.keys().cloned().collect::<BTreeSet<_>>())
        };
        let Some(names) = replica.read(names) else { continue };
        let (guards, now) = (guards.clone(), std::time::SystemTime::now());
        let remove = move || deleted_logs::remove_old(&guards, now, |name| names.contains(name));
        match tokio::task::spawn_blocking(remove).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "the output of deleted workloads can't be removed"),
            Err(_) => return,
        }
    }
}
