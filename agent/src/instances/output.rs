//! The output of the instances on this node: read for clients, and removed after their workloads.

use cluster_core::ledger::Ledger;
use futures::future::BoxFuture;
use holdfast_api::backend::LogReader;
use holdfast_common::limits::DELETED_LOGS_EVERY;
use holdfast_guard::logs::From;
use holdfast_node::replica::Replica;
use holdfast_workload::{deleted_logs, supervisor::Supervisor};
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

/// The output of the instances on this node.
pub struct InstanceLogs {
    supervisor: Arc<Supervisor>,
    replica: Arc<Replica>,
}

impl InstanceLogs {
    pub const fn new(supervisor: Arc<Supervisor>, replica: Arc<Replica>) -> Self {
        Self { supervisor, replica }
    }
}

impl LogReader for InstanceLogs {
    fn tail(
        &self,
        workload: &str,
        index: u32,
        tail_bytes: u64,
    ) -> BoxFuture<'_, Result<(Vec<u8>, u64), String>> {
        let workload = workload.to_owned();
        Box::pin(async move { self.read(&workload, index, From::Tail(tail_bytes)).await })
    }

    fn after(
        &self,
        workload: &str,
        index: u32,
        offset: u64,
    ) -> BoxFuture<'_, Result<(Vec<u8>, u64), String>> {
        let workload = workload.to_owned();
        Box::pin(async move { self.read(&workload, index, From::Offset(offset)).await })
    }
}

impl InstanceLogs {
    async fn read(&self, workload: &str, index: u32, from: From) -> Result<(Vec<u8>, u64), String> {
        // A client that follows the output of a deleted workload gets the rest of it.
        let created_at = |ledger: &Ledger| ledger.workloads.get(workload).map(|known| known.created_at);
        let created_at = self.replica.read(created_at);
        let read = self.supervisor.logs(workload, index, created_at, from, usize::MAX);
        let chunk = read.await.map_err(|error| error.to_string())?;
        let next = chunk.offset + chunk.bytes.len() as u64;
        Ok((chunk.bytes, next))
    }
}
