//! Makes this agent run by the timing profile of its cluster, whatever its own settings say.
//!
//! All parts get their timing at the start. So an agent that finds another profile in the ledger stores it, and starts
//! itself anew. Until then it takes no lease and starts no instance (`event_loop::registration`).

use super::disaster_recovery::Restart;
use crate::{error::AgentError, input::Input};
use cluster_core::{ledger::Ledger, timing::Timing};
use holdfast_node::{LocalNode, data_dir::DataDir, profile_file};
use std::sync::Arc;
use tokio::sync::mpsc;

/// The profile to start with: the stored one of the node's cluster, or else `configured`.
#[must_use]
pub fn at_start(dir: &DataDir, configured: Timing) -> Timing {
    dir.identity.cluster_id.and_then(|_| profile_file::load(&dir.path)).unwrap_or(configured)
}

/// Whether the cluster is known to have another profile than `timing`.
#[must_use]
pub fn differs(ledger: &Ledger, timing: &Timing) -> bool {
    ledger.cluster.as_ref().is_some_and(|cluster| cluster.settings.profile != timing.name)
}

/// Stores the profile of the ledger, if the ledger has one yet. Returns whether the agent must start anew to use it.
pub async fn store(local: &LocalNode) -> Result<bool, AgentError> {
    let name = local.read(|ledger| ledger.cluster.as_ref().map(|cluster| cluster.settings.profile.clone()));
    let Some(name) = name else { return Ok(false) };
    let timing = Timing::named(&name).ok_or_else(|| {
        AgentError::Ended(format!("this release doesn't know the cluster's profile \"{name}\"; upgrade it"))
    })?;
    let data_dir = local.identity.data_dir.clone();
    let saved = tokio::task::spawn_blocking(move || profile_file::save(&data_dir, &timing));
    let saved = saved.await.expect("saving a file doesn't panic");
    if timing == local.timing {
        if let Err(error) = saved {
            tracing::warn!(%error, "the cluster's profile can't be stored");
        }
        return Ok(false);
    }
    saved?;
    tracing::info!("the cluster has the profile \"{name}\"; the agent starts itself anew to use it");
    Ok(true)
}

/// Waits for the ledger, and restarts the agent if it has another profile.
pub async fn follow(local: LocalNode, restart: Arc<Restart>, inputs: mpsc::Sender<Input>) {
    let mut applied = local.applied.clone();
    while local.read(|ledger| ledger.cluster.is_none()) {
        if applied.changed().await.is_err() {
            return;
        }
    }
    match store(&local).await {
        Ok(true) => restart.now(),
        Ok(false) => {}
        Err(error) => {
            let _stopping = inputs.send(Input::Fatal(error.to_string())).await;
        }
    }
}
