//! Removes the files with secrets once their workload is deleted.

use super::{apply, blocking, commit};
use cluster_core::{ledger::Ledger, text::Text};
use holdfast_files::{Store, Transaction};
use holdfast_node::LocalNode;
use std::{collections::BTreeSet, sync::Arc};

/// An error is logged, and the next call tries again.
pub(super) async fn remove_secrets(local: &LocalNode, store: &Arc<Store>) {
    for name in store.workloads() {
        if let Err(error) = remove_secrets_of(local, store, &name).await {
            tracing::warn!(workload = name, %error, "can't remove the files with secrets of a deleted workload");
        }
    }
}

async fn remove_secrets_of(local: &LocalNode, store: &Arc<Store>, name: &str) -> Result<(), Text> {
    let unused = || local.read(|ledger| unused_paths(ledger, local, store, name));
    let paths = unused();
    if paths.is_empty() {
        return Ok(());
    }
    let _locks = store.lock(paths.iter().cloned().chain([name.to_owned()]).collect()).await;
    // The workload may have been applied again.
    if unused() == paths {
        let (store, name) = (store.clone(), name.to_owned());
        commit(apply(blocking(move || Transaction::stage_returns(store, &name, &paths)).await?).await?).await;
    }
    Ok(())
}

fn unused_paths(ledger: &Ledger, local: &LocalNode, store: &Store, name: &str) -> BTreeSet<String> {
    let me = local.identity.node;
    let is_current = ledger.nodes.get(&me).is_some_and(|node| node.session == local.identity.session);
    let workload = ledger.workloads.get(name);
    let is_gone =
        workload.is_none_or(|known| known.deleted && known.placed().all(|placed| placed.node != me));
    if is_current && is_gone { store.secret_paths_of(name, workload.is_some()) } else { BTreeSet::new() }
}
