//! What this node knows and can propose: its files, its copy of the ledger, and its way to the leader.
//!
//! Each subsystem of the agent gets a [`LocalNode`].

pub mod contacts;
pub mod data_dir;
pub mod directory;
pub mod host_file;
pub mod membership;
pub mod node_file;
pub mod observations;
pub mod own_address;
pub mod profile_file;
pub mod propose;
pub mod pulse;
pub mod raft;
pub mod read_index;
pub mod rejoin;
pub mod replica;
mod rounds;
pub mod snapshot;
pub mod testing;
pub mod threads;

use cluster_core::{
    ids::{NodeId, SessionId},
    ledger::{Concern, Ledger, Role},
    text::Text,
    timing::Timing,
};
use holdfast_common::ledger_lock::LedgerLock;
use holdfast_transport::{
    admission::{self, Connections},
    client::Peers,
};
use membership::ClusterMembership;
use own_address::OwnAddress;
use raft::RaftHandle;
use snapshot::ClusterSnapshot;
use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
};
use tokio::sync::watch;

/// The identity of this agent. Only its address can change while its process runs.
#[derive(Clone, Debug)]
pub struct Identity {
    pub node: NodeId,
    pub name: String,
    pub cluster_name: String,
    pub address: OwnAddress,
    /// Where programs of this host ask for the cluster's names. `None`: `listen.dns` is off.
    pub dns: Option<SocketAddr>,
    pub zone: String,
    pub role: Role,
    pub labels: BTreeMap<String, String>,
    pub session: SessionId,
    pub data_dir: PathBuf,
}

/// The node that this agent runs. Clones share everything that changes.
#[derive(Clone)]
pub struct LocalNode {
    pub identity: Identity,
    pub timing: Timing,
    /// This program.
    pub exe: PathBuf,
    /// The cluster that this node belongs to.
    pub membership: ClusterMembership,
    /// The committed state as applied here. Held for microseconds at a time; never across an await.
    pub ledger: Arc<LedgerLock>,
    /// The index of each entry, just after it was applied here.
    pub applied: watch::Receiver<u64>,
    pub live: watch::Receiver<Arc<ClusterSnapshot>>,
    pub raft: Arc<dyn RaftHandle>,
    /// Connections to other agents, for the agent's own work.
    pub peers: Arc<Peers>,
    /// The same for what clients ask, so that it doesn't share connections with heartbeats.
    pub client_peers: Arc<Peers>,
    pub observations: observations::Observations,
}

impl LocalNode {
    /// Reads the ledger. The closure must not block.
    pub fn read<R>(&self, f: impl FnOnce(&Ledger) -> R) -> R {
        self.ledger.read(f)
    }

    /// Replaces all that this host says about one concern, also what an earlier agent has said. `found` is by workload.
    pub fn observe_all(&self, concern: Concern, found: BTreeMap<String, Text>) {
        let reported: Vec<String> = self.read(|ledger| {
            let all =
                ledger.nodes.get(&self.identity.node).into_iter().flat_map(|node| node.concerned(concern));
            all.map(|(name, _)| name.to_owned()).collect()
        });
        for name in reported.iter().filter(|name| !found.contains_key(*name)) {
            self.observations.set(name, concern, Vec::new());
        }
        for (name, text) in found {
            self.observations.set(&name, concern, vec![text]);
        }
    }

    /// Limits the connections to a port. Members whose addresses are host names are known as agents only after their first
    /// request as such.
    #[must_use]
    pub fn connections(&self, port: &'static str, share: usize) -> Arc<Connections> {
        let live = self.live.clone();
        let is_peer = move |remote: IpAddr| {
            let at =
                |address: &str| address.parse::<SocketAddr>().is_ok_and(|a| a.ip() == remote.to_canonical());
            live.borrow().members.values().any(|member| at(&member.address))
        };
        Connections::new(port, admission::limit(share), Box::new(is_peer))
    }
}
