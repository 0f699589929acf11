//! What the model writes to the ledger, and the real entries for it.

use super::shared::Shared;
use crate::{database::NAME, sim::genesis};
use cluster_core::{
    ids::{Generation, Incarnation, InstanceId, LogId, NodeId, RequestId},
    ledger::{Body, Command, Death, FEATURE_LEVEL, Ledger, Reply, Report, RoleChange, ServerReport},
    time::WallTime,
};

/// The time of all entries.
const NOW: WallTime = WallTime(1_700_000_000_000);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Entry {
    /// The node is alive, its server is placed, and this instance runs.
    Running {
        node: NodeId,
        instance: InstanceId,
    },
    Status {
        node: NodeId,
        instance: InstanceId,
        status: Box<ServerReport>,
    },
    Change(Shared<RoleChange>),
    Dead(NodeId),
    /// The revoked leases of this node have expired.
    Safe(NodeId),
}

impl Entry {
    pub const fn reporter(&self) -> Option<NodeId> {
        match self {
            Self::Running { node, .. } | Self::Status { node, .. } => Some(*node),
            Self::Change(_) | Self::Dead(_) | Self::Safe(_) => None,
        }
    }

    /// The ledger may reject a status or a change, because these can be outdated.
    pub fn apply_to(&self, ledger: &mut Ledger) {
        match self {
            Self::Running { node, instance } => {
                let generation = placed_generation(ledger, *node).unwrap_or_else(|| place(ledger, *node));
                let running = Report::Running { pid: 1, started_at: NOW, unconfined: false };
                commit(ledger, reported(*node, generation, *instance, running));
            }
            Self::Status { node, instance, status } => {
                let generation = placed_generation(ledger, *node).unwrap_or_default();
                let report = Report::Server(status.clone());
                propose(ledger, reported(*node, generation, *instance, report));
            }
            Self::Change(change) => {
                propose(
                    ledger,
                    Body::RoleChanged { name: NAME.to_owned(), change: RoleChange::clone(change) },
                );
            }
            Self::Dead(node) => declare_dead(ledger, *node),
            Self::Safe(node) => {
                for (epoch, revocation) in ledger.revocations.clone() {
                    if revocation.node == *node && revocation.safe_at.is_none() {
                        commit(ledger, Body::EpochSafe { epoch, promises: Vec::new() });
                    }
                }
            }
        }
    }
}

fn declare_dead(ledger: &mut Ledger, node: NodeId) {
    let death = Death {
        node,
        epoch: ledger.nodes[&node].epoch,
        incarnation: Incarnation(0),
        last_seen_at: NOW,
        suspected_at: NOW,
        observers: Vec::new(),
        evidence: Vec::new(),
    };
    if ledger.is_back(node) {
        commit(ledger, Body::NodesDead { deaths: vec![death] });
    }
}

/// Brings a dead node back, and gives its server a placement.
fn place(ledger: &mut Ledger, node: NodeId) -> Generation {
    if !ledger.is_back(node) {
        commit(ledger, genesis::node_up(node));
    }
    if placed_generation(ledger, node).is_none() {
        let placed = Body::Placed {
            workload: NAME.to_owned(),
            index: slot_of(node),
            version: ledger.workloads[NAME].version,
            node,
            epoch: ledger.nodes[&node].epoch,
            restore: false,
        };
        commit(ledger, placed);
    }
    placed_generation(ledger, node).expect("it was just placed")
}

const fn slot_of(node: NodeId) -> u32 {
    node.0 as u32 - 1
}

fn placed_generation(ledger: &Ledger, node: NodeId) -> Option<Generation> {
    Some(ledger.slot(NAME, slot_of(node))?.placement.as_ref()?.generation)
}

fn reported(node: NodeId, generation: Generation, instance: InstanceId, report: Report) -> Body {
    Body::InstanceReported {
        node,
        workload: NAME.to_owned(),
        index: slot_of(node),
        generation,
        instance,
        report,
    }
}

/// Applies an entry that the ledger must accept.
pub fn commit(ledger: &mut Ledger, body: Body) {
    let reply = propose(ledger, body);
    assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
}

fn propose(ledger: &mut Ledger, body: Body) -> Reply {
    let command = Command {
        level: FEATURE_LEVEL,
        actor: "local".to_owned(),
        request: RequestId(0),
        proposed_at: NOW,
        caller: None,
        content: 0,
        body,
    };
    ledger
        .apply(LogId { term: 1, index: ledger.applied.index + 1 }, &command)
        .expect("the level of this build")
}
