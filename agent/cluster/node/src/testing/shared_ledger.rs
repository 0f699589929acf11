//! Nodes for tests, with a ledger that commits at once.

use super::{TestCluster, identity, play_as};
use crate::{
    LocalNode,
    membership::ClusterMembership,
    node_file::StoredIdentity,
    raft::{Actor, ConfirmedRead, ProposeError, RaftHandle, RaftView, ReadError},
    snapshot::ClusterSnapshot,
};
use cluster_core::{
    ids::{LogId, NodeId, RequestId},
    ledger::{Body, Reply},
    timing::LAN,
};
use futures::future::BoxFuture;
use holdfast_common::ledger_lock::LedgerLock;
use holdfast_transport::client::Peers;
use std::{sync::Arc, time::Duration};
use tokio::sync::watch;

/// Commits at once if it leads. Otherwise there is no leader.
struct ImmediateRaft {
    leads: bool,
    ledger: Arc<LedgerLock>,
    applied: Arc<watch::Sender<u64>>,
    fault: LeaderFault,
}

/// What is wrong with a leader.
#[derive(Clone, Default)]
pub enum LeaderFault {
    #[default]
    None,
    /// It is lost after it has written a command, and before it answers.
    Silent,
    /// It has lost the lead: another agent writes its commands, and its own ledger gets them later.
    Behind(Arc<LedgerLock>),
}

fn no_leader() -> ProposeError {
    ProposeError::NoLeader { detail: "this agent doesn't lead".into() }
}

impl RaftHandle for ImmediateRaft {
    fn propose(
        &self,
        actor: Actor,
        request: RequestId,
        body: Body,
    ) -> BoxFuture<'_, Result<(LogId, Reply), ProposeError>> {
        Box::pin(async move {
            if !self.leads {
                return Err(no_leader());
            }
            let written = |ledger: &Arc<LedgerLock>| {
                let mut ledger = ledger.write();
                let now = ledger.clock;
                play_as(&mut ledger, now, actor, request, body)
            };
            if let LeaderFault::Behind(leaders) = &self.fault {
                let done = written(leaders);
                let (from, to, applied) = (leaders.clone(), self.ledger.clone(), self.applied.clone());
                tokio::spawn(async move {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                    let ledger = from.copy();
                    let index = ledger.applied.index;
                    *to.write() = ledger;
                    applied.send_replace(index);
                });
                return Ok(done);
            }
            let done = written(&self.ledger);
            self.applied.send_replace(done.0.index);
            if matches!(self.fault, LeaderFault::Silent) {
                std::future::pending::<()>().await;
            }
            Ok(done)
        })
    }

    fn confirm_read(&self) -> BoxFuture<'_, Result<ConfirmedRead, ReadError>> {
        let leads = self.leads;
        Box::pin(async move {
            if leads {
                Ok(ConfirmedRead::default())
            } else {
                Err(ReadError::NoLeader("this double confirms only for its leader".into()))
            }
        })
    }

    fn view(&self) -> RaftView {
        RaftView { role: if self.leads { "leader" } else { "follower" }, ..RaftView::default() }
    }

    fn take_snapshot(&self) -> BoxFuture<'_, Result<u64, ProposeError>> {
        Box::pin(async { Ok(1) })
    }

    fn transfer_leader(&self, _: NodeId) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(async { Err(no_leader()) })
    }
}

/// A ledger that all test agents share, as if replication took no time.
pub struct SharedLedger {
    pub ledger: Arc<LedgerLock>,
    applied: Arc<watch::Sender<u64>>,
}

impl SharedLedger {
    pub fn of(stage: &TestCluster) -> Self {
        let applied = Arc::new(watch::channel(stage.ledger.applied.index).0);
        Self { ledger: Arc::new(LedgerLock::new(stage.ledger.clone())), applied }
    }

    /// The node with this number, and the sender of its snapshots.
    pub fn node(
        &self,
        id: u64,
        live: ClusterSnapshot,
        fault: LeaderFault,
    ) -> (LocalNode, watch::Sender<Arc<ClusterSnapshot>>) {
        let (identity, peers) = (identity(id), Arc::new(Peers::new(None)));
        let stored = StoredIdentity {
            node: identity.node,
            name: identity.name.clone(),
            cluster: identity.cluster_name.clone(),
            cluster_id: live.cluster,
            pledge: None,
            incarnation: 1,
            has_log: false,
            created_at_ms: 0,
        };
        let (ledger, applied) = (self.ledger.clone(), self.applied.clone());
        let raft = ImmediateRaft { leads: live.is_leader, ledger, applied, fault };
        let (sender, live) = watch::channel(Arc::new(live));
        let node = LocalNode {
            observations: Default::default(),
            identity,
            timing: LAN,
            exe: "/bin/false".into(),
            membership: ClusterMembership::new(stored, None),
            ledger: self.ledger.clone(),
            applied: self.applied.subscribe(),
            live,
            raft: Arc::new(raft),
            client_peers: peers.clone(),
            peers,
        };
        (node, sender)
    }
}
