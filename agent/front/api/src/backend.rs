//! What the gRPC services and the HTTP server work with: the node, and handles of the subsystems.

use crate::{request::read::Answers, web::WebState};
use cluster_core::{
    any_error::AnyError,
    ids::{ClusterId, NodeId},
    ledger::Event,
    text::Text,
    time::WallTime,
};
use futures::future::BoxFuture;
use holdfast_access::signer::Signer;
use holdfast_drill::Drills;
use holdfast_export_feed::Exports;
use holdfast_node::{LocalNode, raft::Actor};
use holdfast_notify::ChannelTester;
use holdfast_probes::ProbeContext;
use holdfast_recording::Archive;
use holdfast_secrets::Vault;
use std::{ops::Deref, path::PathBuf, sync::Arc, time::Duration};
use tokio::sync::broadcast;

/// Dereferences to the node, because most requests need only that.
pub struct Backend {
    pub local: LocalNode,
    pub probes: Arc<ProbeContext>,
    /// What this node and those that it observes recorded.
    pub archive: Arc<Archive>,
    pub recovery: Arc<dyn ClusterRecovery>,
    pub tester: Arc<dyn ChannelTester>,
    /// The directory of the guards, which has the output of the instances on this node.
    pub guards: PathBuf,
    pub drills: Arc<Drills>,
    /// The authority's key, if this node has it.
    pub signer: Arc<Signer>,
    /// The keys for secrets.
    pub vault: Arc<Vault>,
    /// The settings and the sessions of the dashboard.
    pub web: WebState,
    /// What this agent sends to log systems.
    pub exports: Arc<Exports>,
    /// Events outside the ledger (suspicions), for `events -f` on this agent.
    pub local_events: broadcast::Sender<Event>,
    pub answers: Arc<Answers>,
}

impl Deref for Backend {
    type Target = LocalNode;

    fn deref(&self) -> &LocalNode {
        &self.local
    }
}

/// What `holdfast raft recover` would do on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryPreview {
    pub leaderless: Duration,
    /// The newest entry of this node.
    pub last_index: u64,
    pub last_entry_at: WallTime,
    /// This node has no vote, and continues from its copy of the ledger.
    pub from_copy: bool,
    pub members: Vec<RecoveryMember>,
    /// The workloads that must run only once.
    pub singletons: Vec<String>,
    /// The lost voters are no majority, so what runs on the other nodes goes on.
    pub lost_minority: bool,
    pub lost_data: Vec<LostData>,
}

/// An instance whose newest data is on a lost node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostData {
    pub workload: String,
    pub index: u32,
    pub node: String,
    /// The time of its newest snapshot.
    pub saved_at: Option<WallTime>,
    /// It has a volume, whose remaining copies may lack the last writes.
    pub has_copies: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveryMember {
    pub name: String,
    pub votes: bool,
    pub reachable: bool,
    /// The workloads that are placed on it.
    pub workloads: Vec<String>,
}

/// The result of `holdfast raft recover`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveredCluster {
    pub cluster: ClusterId,
    /// The directory of the old log.
    pub kept_in: PathBuf,
    /// The names of the lost nodes that may still run workloads.
    pub unconfirmed: Vec<String>,
}

/// Makes this node the only voter, after a majority of the voters was lost for good. An error is a sentence that says why
/// that isn't done here.
pub trait ClusterRecovery: Send + Sync {
    fn preview(&self) -> BoxFuture<'_, Result<RecoveryPreview, AnyError>>;
    /// `off`: the names of the lost nodes that are switched off or destroyed. The agent starts itself anew afterwards.
    fn recover(&self, actor: Actor, off: Vec<String>) -> BoxFuture<'_, Result<RecoveredCluster, AnyError>>;
    /// A sentence if the agent of this dead node answers, so that its host can't be off.
    fn why_not_off(&self, node: NodeId) -> BoxFuture<'_, Option<Text>>;
}
