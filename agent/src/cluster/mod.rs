//! This node as a member of its cluster: it joins or founds it, gets its ledger and its time, and recovers it.

mod address;
pub mod bootstrap;
mod connection_check;
pub mod copied_directory;
pub mod disaster_recovery;
pub mod duplicate_identity;
pub mod follow;
pub mod profile;
mod seed_check;
mod seeds;
pub mod timekeeper;
pub mod transport;

use crate::{base::Base, input::Input};
use address::AddressWatcher;
use bootstrap::{ClusterJoiner, SharedFounding};
use cluster_core::{
    founding::{Candidate, Founding},
    ledger::Settings,
    text::Text,
};
use disaster_recovery::{QuorumRecovery, Restart};
use follow::{FeedStatus, Follower};
use holdfast_certificates::credentials::Credentials;
use holdfast_common::clock;
use holdfast_config::AgentConfig;
use holdfast_node::{contacts, data_dir::DataDir};
use holdfast_peer::{connections::ConnectionList, seeds::Seeds};
use seed_check::SeedCheck;
use seeds::SeedResolver;
use std::sync::{Arc, Mutex};
use timekeeper::Timekeeper;
use tokio::{
    runtime::Handle,
    sync::{Semaphore, mpsc, watch},
    task::JoinSet,
};

/// What the other parts of the agent need of the tasks of this module.
pub struct ClusterLink {
    /// Takes other agents' lists of the connections at workloads' addresses.
    pub connections: mpsc::Sender<ConnectionList>,
    /// The settings that this agent proposes if it founds the cluster.
    pub settings: Settings,
    pub founding: SharedFounding,
    pub recovery: Arc<QuorumRecovery>,
    /// What the voter reports that feeds this agent, if it has no vote.
    pub feed: watch::Receiver<FeedStatus>,
    /// A sentence while other agents don't accept this one.
    pub refusal: watch::Receiver<Option<Text>>,
    /// What `[join]` asks for and isn't so.
    pub mismatches: watch::Receiver<Vec<Text>>,
}

pub fn start(
    tasks: &mut JoinSet<()>,
    base: &Base,
    config: &AgentConfig,
    dir: &DataDir,
    settings: Settings,
    restart: Arc<Restart>,
    requests: &Handle,
) -> ClusterLink {
    let Base { local, replica, consensus, .. } = base;
    let (identity, me) = (&local.identity, local.identity.node);
    let recovery = start_recovery(tasks, base, !config.in_memory, restart);
    if !config.in_memory {
        tasks.spawn(contacts::keep(dir.path.clone(), me, local.live.clone()));
    }
    let expect = config.join.expect.filter(|_| !is_enrolled(config));
    let expect = expect.map(|e| usize::try_from(e).unwrap_or(usize::MAX));
    let candidate =
        Candidate { address: identity.address.get(), zone: identity.zone.clone(), role: identity.role };
    let founding = Founding::new(me, candidate, expect, dir.identity.pledge.clone());
    let founding = Arc::new(tokio::sync::Mutex::new(founding));
    let hints = Arc::new(Mutex::default());
    let (refused, refusal) = watch::channel(None);
    let seeds = follow_addresses(tasks, base, config, dir);
    let (found, mismatches) = watch::channel(Vec::new());
    let seed_check = SeedCheck {
        local: local.clone(),
        incarnation: base.incarnation,
        seeds: (!config.join.seeds.is_empty()).then(|| seeds.clone()),
        expect: expect.filter(|_| config.join.names_expect),
        founding: founding.clone(),
        has_met_others: !dir.contacts.is_empty(),
        mismatches: found,
    };
    // Handshakes must not delay heartbeats.
    tasks.spawn_on(seed_check.run(), requests);
    tasks.spawn_on(connection_check::run(local.clone()), requests);
    let joiner = ClusterJoiner {
        identity: identity.clone(),
        incarnation: base.incarnation,
        founds: expect.is_some(),
        proposer: base.proposer.clone(),
        replica: replica.clone(),
        seeds,
        membership: local.membership.clone(),
        founding: founding.clone(),
        consensus: consensus.clone(),
        peers: local.peers.clone(),
        live: local.live.clone(),
        hints: hints.clone(),
        inputs: base.inputs.clone(),
        settings: settings.clone(),
        recovery: recovery.clone(),
        refusal: refused,
    };
    let inputs = base.inputs.clone();
    tasks.spawn(async move {
        let error = joiner.run().await;
        let _stopping = inputs.send(Input::Fatal(error.to_string())).await;
    });
    let (status, feed) = watch::channel(FeedStatus::default());
    let follower = Follower {
        me,
        membership: local.membership.clone(),
        replica: replica.clone(),
        consensus: consensus.clone(),
        peers: local.peers.clone(),
        live: local.live.clone(),
        status,
        hints,
    };
    let inputs = base.inputs.clone();
    tasks.spawn(async move {
        if let Err(error) = follower.run().await {
            let _stopping = inputs.send(Input::Fatal(error)).await;
        }
    });
    let timekeeper = Timekeeper {
        me,
        membership: local.membership.clone(),
        peers: local.peers.clone(),
        live: local.live.clone(),
        replica: replica.clone(),
    };
    tasks.spawn(timekeeper.run());
    let (connections, tracking) = holdfast_connections::start(local.clone());
    tasks.spawn_on(tracking, requests);
    ClusterLink { connections, settings, founding, recovery, feed, refusal, mismatches }
}

/// Whether a running cluster has made this node's certificate for a token. Such a node must not found a second one, even
/// with the settings of the host that founded the first.
fn is_enrolled(config: &AgentConfig) -> bool {
    let credentials = Credentials::load(&config.data_dir).ok().flatten();
    config.tls.is_none() && credentials.is_some_and(|credentials| !credentials.token.is_empty())
}

/// Follows the addresses of the seeds, and those of this host. Returns the former.
fn follow_addresses(
    tasks: &mut JoinSet<()>,
    base: &Base,
    config: &AgentConfig,
    dir: &DataDir,
) -> watch::Receiver<Seeds> {
    let seeds = if config.join.seeds.is_empty() { dir.contacts.clone() } else { config.join.seeds.clone() };
    let (resolved, receiver) = watch::channel(Seeds::default());
    let (local, inputs) = (&base.local, &base.inputs);
    if !seeds.is_empty() {
        let (listens, live) = (config.listen.grpc, local.live.clone());
        let inputs = (!config.join.seeds.is_empty()).then(|| inputs.clone());
        tasks.spawn(
            SeedResolver { identity: local.identity.clone(), seeds, listens, resolved, live, inputs }.run(),
        );
    }
    if address::can_change(&config.listen) {
        let watcher =
            AddressWatcher::new(local.clone(), config.listen.clone(), receiver.clone(), inputs.clone());
        tasks.spawn(watcher.run());
    }
    receiver
}

fn start_recovery(
    tasks: &mut JoinSet<()>,
    base: &Base,
    on_disk: bool,
    restart: Arc<Restart>,
) -> Arc<QuorumRecovery> {
    let local = &base.local;
    let recovery = Arc::new(QuorumRecovery {
        identity: local.identity.clone(),
        on_disk,
        membership: local.membership.clone(),
        consensus: base.consensus.clone(),
        replica: base.replica.clone(),
        peers: local.peers.clone(),
        live: local.live.clone(),
        inputs: base.inputs.clone(),
        restart,
        state: Mutex::default(),
        old_cluster: watch::Sender::default(),
        started_at: clock::wall(),
        opened_at: local.read(|ledger| ledger.applied),
        asks_back: Semaphore::new(1),
    });
    tasks.spawn(recovery.clone().watch_leader());
    tasks.spawn(recovery.clone().watch_lost_nodes());
    recovery
}
pub mod versions;
