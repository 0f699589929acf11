//! Leaves the cluster permanently: drains the node, waits until nothing is placed on it and another node votes in its
//! place, and writes to the ledger that it has left.

use cluster_core::{
    ids::{NodeId, RequestId},
    ledger::{Body, Ledger, LossScope, NodeState, RejectionReason, Reply, Scheduling, Slot},
    time::WallTime,
};
use holdfast_node::{propose::Proposer, raft::RaftHandle as _, replica::Replica, snapshot::ClusterSnapshot};
use holdfast_workload::units;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::sync::watch;

/// Pause between two attempts to write the last entry.
const TRY_AGAIN: Duration = Duration::from_millis(200);

/// How long another node has to take over this node's vote, before it leaves and after that. Then the others go on
/// without a substitute.
const VOTE_MOVES_WITHIN: Duration = Duration::from_secs(30);

/// Returns once the ledger says that the node has left, and the node has no vote any more. The caller limits the wait.
/// The result has the commands that enable units again, which this host ran for the cluster.
pub async fn leave(
    proposer: &Proposer,
    replica: &Replica,
    live: watch::Receiver<Arc<ClusterSnapshot>>,
    me: NodeId,
    name: &str,
    accept_loss: bool,
) -> Result<Vec<String>, String> {
    let is_alone =
        |ledger: &Ledger| !ledger.nodes.iter().any(|(id, n)| *id != me && n.state == NodeState::Alive);
    if replica.read(is_alone) {
        return Err(format!(
            "{name} is the only living node of its cluster: to end the cluster, stop its workloads and then the agent"
        ));
    }
    let actor = format!("node:{name}");
    let write = |body: Body| proposer.propose(actor.clone().into(), RequestId(rand::random()), body);
    if accept_loss {
        // At an earlier feature level, the ledger doesn't know this entry, and no data keeps a node from leaving.
        match write(Body::LossAccepted(LossScope::Node(me))).await {
            Ok((_, Reply::Rejected(why))) => tracing::info!(%why, "the loss of data isn't written"),
            Ok(_) => {}
            Err(error) => return Err(error.to_string()),
        }
    }
    let (was_eligible, began) = replica.read(|ledger| {
        let node = ledger.nodes.get(&me);
        (node.is_some_and(|node| node.scheduling == Scheduling::Eligible), ledger.clock)
    });
    match write(Body::NodeDraining { node: me }).await {
        // An operator has removed it. Only the agent still has to end.
        Ok((_, Reply::Rejected(why))) if why.reason == RejectionReason::NotFound => {
            return Ok(give_units_back().await);
        }
        Ok((_, Reply::Rejected(why))) => return Err(why.message.into()),
        Ok(_) => {}
        Err(error) => return Err(error.to_string()),
    }
    if replica.read(|ledger| has_substitute(ledger, &live.borrow(), me)) {
        lose_vote(live.clone()).await;
    }
    let mut applied = replica.applied();
    loop {
        if replica.read(|l| l.nodes.get(&me).is_some_and(|n| n.state == NodeState::Left)) {
            return Ok(give_units_back().await);
        }
        if let Some(why) = replica.read(|ledger| unsaved(ledger, me, name, began)) {
            // The node stays, and so do its workloads.
            if was_eligible && let Err(error) = write(Body::NodeUndrained { node: me }).await {
                tracing::warn!(%error, "this node stays drained: see `holdfast node undrain`");
            }
            return Err(why);
        }
        let (placed, epoch) =
            replica.read(|l| (l.instances_on(me), l.nodes.get(&me).map(|n| n.epoch).unwrap_or_default()));
        if placed == 0 {
            match write(Body::NodeLeft { node: me, epoch }).await {
                Ok((_, Reply::Rejected(why))) => tracing::info!(%why, "not left yet"),
                Ok(_) => {
                    // The other voters may need this one to agree that it votes no more.
                    lose_vote(live).await;
                    return Ok(give_units_back().await);
                }
                Err(error) => tracing::info!(%error, "not left yet"),
            }
        }
        let _quiet = tokio::time::timeout(TRY_AGAIN, applied.changed()).await;
    }
}

/// Why this node can't leave: it has the newest data of a workload, and the attempt to save it failed after `began`.
fn unsaved(ledger: &Ledger, me: NodeId, node: &str, began: WallTime) -> Option<String> {
    let failed = |slot: &Slot| {
        let newest = slot.data.as_ref()?;
        let backup = slot.backup.as_ref().filter(|backup| backup.tried_at.is_some_and(|at| at > began))?;
        let counts = newest.node == me && !newest.saved && slot.loss_accepted.is_none();
        backup.error.clone().filter(|_| counts)
    };
    let mut unsaved = ledger.workloads.iter().flat_map(|(name, workload)| {
        workload.slots.values().filter_map(move |slot| Some((name, failed(slot)?)))
    });
    let (name, why) = unsaved.next()?;
    Some(format!(
        "{node} stays in the cluster: the newest data of {name} is only here, and can't be saved: {why}. Once `holdfast \
         backup now {name}` works, leave again; or give up what was written after the newest snapshot with `holdfast \
         leave --accept-loss`"
    ))
}

/// Disables the units that this host ran for the cluster, whose data gets old now, and gives them back to systemd.
async fn give_units_back() -> Vec<String> {
    let disabled = units::disable_all().await;
    units::release_others(&BTreeMap::new()).await;
    disabled
}

/// Whether another node could vote in place of this one.
fn has_substitute(ledger: &Ledger, live: &ClusterSnapshot, me: NodeId) -> bool {
    let could_vote = |(id, node): (&NodeId, &cluster_core::ledger::Node)| {
        *id != me
            && !live.voters.contains_key(id)
            && node.state == NodeState::Alive
            && node.scheduling == Scheduling::Eligible
    };
    live.is_voter && ledger.nodes.iter().any(could_vote)
}

/// Waits until this node has no vote. The leader takes it away.
async fn lose_vote(mut live: watch::Receiver<Arc<ClusterSnapshot>>) {
    let without_vote = live.wait_for(|live| !live.is_voter);
    if tokio::time::timeout(VOTE_MOVES_WITHIN, without_vote).await.is_err() {
        tracing::warn!("this node still has a vote: no other node has taken it over in time");
    }
}
