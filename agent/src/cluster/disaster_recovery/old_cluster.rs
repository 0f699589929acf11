//! Finds nodes that were left behind in a recovery and still run: together they may be a majority of the old voters, and
//! go on as the old cluster. Neither side stops the other, because the recovery may have been the mistake.

use super::{QuorumRecovery, left_behind};
use crate::cluster::bootstrap::meeting;
use cluster_core::{
    ids::{Incarnation, NodeId},
    ledger::NodeState,
    text::{
        Text,
        catalogue::{requests, status},
    },
};
use holdfast_peer::{
    calls::{DiscoveryMessage, meet},
    disaster_recovery::ReplacedCluster,
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

const ASK_EVERY: Duration = Duration::from_secs(5);
const ANSWERS_WITHIN: Duration = Duration::from_millis(700);
/// The most nodes that are asked in one round.
const ASKED_MAX: usize = 16;

/// What the agent of a dead node says.
struct Answer {
    name: String,
    /// The leader that it follows, in a cluster that isn't this one.
    other_leader: Option<String>,
    /// Set if that cluster replaced this one.
    replaced: Option<Box<ReplacedCluster>>,
}

impl QuorumRecovery {
    /// Asks the lost nodes whether they still run, as long as this node votes and any of them is missing. Runs until the
    /// agent ends.
    pub async fn watch_lost_nodes(self: Arc<Self>) {
        loop {
            tokio::time::sleep(ASK_EVERY).await;
            let lost: BTreeSet<NodeId> = self.replica.read(|ledger| {
                let dead = |id: &NodeId| ledger.nodes.get(id).is_some_and(|n| n.state == NodeState::Dead);
                let lost = ledger.past_recoveries.iter().flat_map(|recovery| recovery.lost.iter().copied());
                lost.filter(dead).take(ASKED_MAX).collect()
            });
            let (mut running, mut leader, mut newer) = (Vec::new(), None, None);
            if self.live.borrow().is_voter {
                for node in lost {
                    if let Some(Answer { name, other_leader: Some(led_by), replaced }) = self.ask(node).await
                    {
                        running.push(name);
                        (leader, newer) = (Some(led_by), newer.or(replaced));
                    }
                }
            }
            let note = match newer {
                Some(notice) => {
                    Some(status::IN_OLD_CLUSTER.with(&[&left_behind::explain(&self.identity.name, &notice)]))
                }
                None => leader.map(|leader| describe(&running, &leader)),
            };
            self.old_cluster.send_if_modified(|known| {
                let changed = *known != note;
                if let Some(note) = note.as_ref().filter(|_| changed) {
                    tracing::warn!("{note}");
                }
                *known = note;
                changed
            });
        }
    }

    /// Why this dead node can't be off: its agent answers.
    pub(super) async fn answers(&self, node: NodeId) -> Option<Text> {
        let Answer { name, .. } = self.ask(node).await?;
        Some(requests::HOST_NOT_OFF.with(&[&name]))
    }

    /// An agent of the same name, but of another cluster, has called. If that cluster replaced this one before this
    /// process started, this node was left behind, and must not go on. A process that ran then isn't stopped: it may belong
    /// to a majority that works, and the recovery may have been the mistake.
    pub async fn ask_back(&self, address: &str) {
        let Ok(_permit) = self.asks_back.try_acquire() else { return };
        let answer = self.meet(address).await;
        if let Some((cluster, notice)) = answer.and_then(|answer| answer.cluster.zip(answer.replaced))
            && notice.at < self.started_at
        {
            self.replaced(cluster, &notice).await;
        }
    }

    async fn meet(&self, address: &str) -> Option<DiscoveryMessage> {
        let mine = meeting(&self.identity, Incarnation::default(), self.membership.cluster());
        meet(self.peers.channel(address).ok()?, &mine, ANSWERS_WITHIN).await.ok()
    }

    async fn ask(&self, node: NodeId) -> Option<Answer> {
        let address = self.live.borrow().address_of(node, &self.replica.ledger)?;
        let ours = self.membership.cluster();
        let answer = self.meet(&address).await;
        let DiscoveryMessage { sender, cluster, leader, members, replaced, .. } =
            answer.filter(|answer| answer.sender.node == node)?;
        let other_leader = leader.filter(|_| cluster.is_some() && cluster != ours).map(|leader| {
            let known = members.iter().chain([&sender]).find(|member| member.node == leader);
            known.map_or_else(|| leader.to_string(), |member| member.name.clone())
        });
        Some(Answer { name: sender.name, other_leader, replaced })
    }
}

fn describe(running: &[String], leader: &str) -> Text {
    status::OLD_CLUSTER_RUNS.with(&[&Text::names(running), &leader])
}
