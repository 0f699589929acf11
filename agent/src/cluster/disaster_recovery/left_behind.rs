//! A node that was lost when its cluster was recovered, and comes back. It may have worked on with other lost nodes, so
//! it doesn't take part in anything until an operator runs `holdfast rejoin` on it. Its agent then ends what still runs
//! here, puts the old log aside, and joins the recovered cluster.

use super::plan::RecoveryPlan;
use crate::error::AgentError;
use cluster_core::{
    ids::{ClusterId, InstanceId},
    text::{Text, catalogue::status},
};
use holdfast_common::disaster_recovery_files;
use holdfast_guard::spec::GuardEvent;
use holdfast_keeper_client::handle::Keeper;
use holdfast_notify::text::rfc3339;
use holdfast_peer::disaster_recovery::ReplacedCluster;
use holdfast_workload::supervisor::{Adopted, Supervisor, SupervisorError};
use std::{collections::BTreeSet, path::Path, time::Duration};
use tokio::sync::mpsc;

/// How long killed instances may take to end.
const END_WITHIN: Duration = Duration::from_secs(30);

/// Why the agent `name` doesn't run, and what its operator can do.
#[must_use]
pub fn explain(name: &str, notice: &ReplacedCluster) -> Text {
    status::LEFT_BEHIND.with(&[&notice.on, &rfc3339(notice.at), &name])
}

/// Called at the start of an agent, before it takes part in consensus. Returns once the next process can follow the
/// recovered cluster.
///
/// # Errors
/// This node was left behind, and no operator has asked it to rejoin.
pub async fn follow(
    name: &str,
    data_dir: &Path,
    cluster: ClusterId,
    notice: &ReplacedCluster,
    supervisor: &Supervisor,
    keeper: &Keeper,
    guards: &mut mpsc::Receiver<GuardEvent>,
) -> Result<(), AgentError> {
    if notice.left_behind {
        if !disaster_recovery_files::is_rejoin_requested(data_dir) {
            return Err(AgentError::Ended(explain(name, notice).into()));
        }
        // Without the keeper nobody renews the lease either, so nothing can start again.
        keeper.retire();
        end_instances(supervisor, guards).await?;
    }
    RecoveryPlan::new(cluster, None).save(data_dir).await?;
    disaster_recovery_files::end_rejoin(data_dir)?;
    Ok(())
}

/// Kills all instances, and returns once it is proven that none of their processes is left.
pub async fn end_instances(
    supervisor: &Supervisor,
    guards: &mut mpsc::Receiver<GuardEvent>,
) -> Result<(), AgentError> {
    end_all(supervisor, guards, Supervisor::kill, END_WITHIN).await
}

/// As [`end_instances`], by the order `end`.
pub async fn end_all(
    supervisor: &Supervisor,
    guards: &mut mpsc::Receiver<GuardEvent>,
    end: fn(&Supervisor, InstanceId) -> Result<(), SupervisorError>,
    within: Duration,
) -> Result<(), AgentError> {
    let mut left: BTreeSet<InstanceId> = BTreeSet::new();
    for adopted in supervisor.adopt().await? {
        let instance = match adopted {
            Adopted::Instance(spec) | Adopted::Surplus(spec) => spec.instance,
            Adopted::Damaged { instance, .. } => instance,
        };
        end(supervisor, instance)?;
        left.insert(instance);
    }
    let ended = async {
        while !left.is_empty() {
            match guards.recv().await {
                Some(GuardEvent::Ended { instance, confirmed: true, .. }) => _ = left.remove(&instance),
                Some(_) => {}
                None => break,
            }
        }
    };
    if tokio::time::timeout(within, ended).await.is_err() {
        let ids: Vec<String> = left.iter().map(ToString::to_string).collect();
        return Err(AgentError::Ended(format!(
            "these instances haven't ended: {}; restart this host, then start the agent",
            ids.join(" ")
        )));
    }
    Ok(())
}
