//! The handles that the parts of a running agent share. They have no state of the event loop.

use crate::{cluster::follow::FeedStatus, input::Input};
use cluster_core::{
    ids::{BootId, NodeId, RequestId},
    ledger::{Body, Settings},
    text::Text,
    time::WallTime,
    timing::Timing,
};
use holdfast_access::notes::Findings;
use holdfast_config::fencing::Fencing;
use holdfast_consensus::Consensus;
use holdfast_drill::Drills;
use holdfast_export_feed::Exports;
use holdfast_keeper_client::prober::Prober;
use holdfast_node::{
    Identity, membership::ClusterMembership, propose::Proposer, replica::Replica, snapshot::ClusterSnapshot,
};
use holdfast_recording::Archive;
use holdfast_transport::client::Peers;
use holdfast_workload::abilities::Abilities;
use std::{path::PathBuf, sync::Arc};
use tokio::{
    runtime::Handle,
    sync::{mpsc, watch},
};

pub struct LoopContext {
    pub identity: Identity,
    pub boot: BootId,
    pub timing: Timing,
    /// The settings that this agent proposes if it founds the cluster.
    pub settings: Settings,
    /// The cluster that this node belongs to.
    pub membership: ClusterMembership,
    pub consensus: Consensus,
    pub replica: Arc<Replica>,
    pub peers: Arc<Peers>,
    pub proposer: Arc<Proposer>,
    /// Sends datagrams to other nodes' keepers. Answers come back as inputs.
    pub prober: Prober,
    /// The inputs of the event loop, for tasks that report to it.
    pub inputs: mpsc::Sender<Input>,
    /// The newest cluster snapshot.
    pub live: watch::Receiver<Arc<ClusterSnapshot>>,
    /// What the voter reports that feeds this agent, if it has no vote.
    pub feed: watch::Receiver<FeedStatus>,
    /// What this node and those that it observes recorded.
    pub archive: Arc<Archive>,
    /// What this host can run.
    pub abilities: watch::Receiver<Abilities>,
    pub drills: Arc<Drills>,
    /// A sentence while the cluster from before a recovery still runs.
    pub old_cluster: watch::Receiver<Option<Text>>,
    /// A sentence while other agents don't accept this one.
    pub refusal: watch::Receiver<Option<Text>>,
    /// What `[join]` asks for and isn't so.
    pub mismatches: watch::Receiver<Vec<Text>>,
    /// A sentence while this node's certificate can't be renewed.
    pub certificate_trouble: watch::Receiver<Option<Text>>,
    /// A sentence while the certificate of `[web]` can't be used.
    pub web_trouble: Option<watch::Receiver<Option<Text>>>,
    /// How this host switches others off.
    pub fencing: Fencing,
    pub access: Findings,
    /// What this agent sends to log systems.
    pub exports: Arc<Exports>,
    /// This program.
    pub exe: PathBuf,
    /// Runs what may take a while, such as sending notifications.
    pub requests: Handle,
}

impl LoopContext {
    #[must_use]
    pub const fn me(&self) -> NodeId {
        self.identity.node
    }

    /// An encoded command of this node.
    #[must_use]
    pub fn command(&self, at: WallTime, request: RequestId, body: Body) -> Vec<u8> {
        self.replica.command_at(at, format!("node:{}", self.identity.name).into(), request, body)
    }

    /// The leader by consensus, as this voter knows it.
    #[must_use]
    pub fn consensus_leader(&self) -> Option<NodeId> {
        self.consensus.status().leader
    }
}
