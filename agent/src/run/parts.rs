//! Hands the handles of the started subsystems to the servers and to the event loop.

use super::startup::Startup;
use crate::{
    base::Base,
    cluster::ClusterLink,
    context::LoopContext,
    event_loop::lease::{self, KeeperLink},
};
use cluster_core::text::Text;
use holdfast_access::AccessControl;
use holdfast_api::{backend::Backend, web::WebState};
use holdfast_config::AgentConfig;
use holdfast_export_feed::{Exports, Positions};
use holdfast_keeper_client::{
    contacts::Contacts,
    handle::{Keeper, KeeperEvent},
    prober::Prober,
};
use holdfast_node::threads::Runtimes;
use holdfast_notify::Tester;
use holdfast_probes::ProbeContext;
use holdfast_recording::Archive;
use holdfast_transport::acceptor::Security;
use holdfast_workload::abilities::Abilities;
use std::sync::Arc;
use tokio::{
    sync::{broadcast, mpsc, watch},
    task::JoinSet,
};

/// Events outside the ledger that are kept for slow watchers. A watcher that is further behind misses the older ones.
const LOCAL_EVENTS: usize = 256;

/// What the gRPC services and the HTTP server work with.
pub fn backend(
    base: &Base,
    config: &AgentConfig,
    startup: &Startup,
    cluster: &ClusterLink,
    access: &AccessControl,
    http: &Security,
) -> Arc<Backend> {
    let (local, live) = (&base.local, base.local.live.clone());
    let web = holdfast_http::settings::of_web(&local.identity, config, http);
    Arc::new(Backend {
        local: local.clone(),
        probes: Arc::new(ProbeContext::new(local.clone(), config, startup.secret_files.clone())),
        archive: Arc::new(Archive::new(local)),
        recovery: cluster.recovery.clone(),
        tester: Arc::new(Tester::new(&local.identity.name, local.ledger.clone(), move || live.borrow().term)),
        guards: base.supervisor.dir().to_owned(),
        drills: Arc::default(),
        signer: startup.signer.clone(),
        vault: base.vault.clone(),
        web: WebState::new(web, access.gate.local.clone()),
        exports: Arc::new(Exports::new(&config.exports)),
        local_events: broadcast::Sender::new(LOCAL_EVENTS),
        answers: Arc::default(),
    })
}

pub fn start_exports(
    tasks: &mut JoinSet<()>,
    base: &Base,
    exports: &Exports,
    runtimes: &Runtimes,
) -> Positions {
    let _run_there = runtimes.requests.enter();
    let parts = holdfast_export_feed::Parts {
        local: base.local.clone(),
        guards: base.supervisor.dir().to_owned(),
        replica: base.replica.clone(),
        consensus: base.consensus.clone(),
    };
    holdfast_export_feed::start(tasks, exports, parts)
}

/// The handles that only the event loop needs.
pub struct Subsystems {
    pub cluster: ClusterLink,
    pub access: AccessControl,
    pub prober: Prober,
    pub abilities: watch::Receiver<Abilities>,
    pub web_trouble: Option<watch::Receiver<Option<Text>>>,
}

pub fn context(
    base: &Base,
    config: &AgentConfig,
    backend: &Backend,
    subsystems: Subsystems,
    runtimes: &Runtimes,
) -> Arc<LoopContext> {
    let (local, Subsystems { cluster, access, prober, abilities, web_trouble }) = (&base.local, subsystems);
    Arc::new(LoopContext {
        identity: local.identity.clone(),
        boot: base.boot,
        timing: local.timing,
        settings: cluster.settings,
        membership: local.membership.clone(),
        consensus: base.consensus.clone(),
        replica: base.replica.clone(),
        peers: local.peers.clone(),
        proposer: base.proposer.clone(),
        prober,
        inputs: base.inputs.clone(),
        live: local.live.clone(),
        feed: cluster.feed,
        archive: backend.archive.clone(),
        abilities,
        drills: backend.drills.clone(),
        fencing: config.fencing.clone(),
        old_cluster: cluster.recovery.old_cluster.subscribe(),
        refusal: cluster.refusal,
        mismatches: cluster.mismatches,
        certificate_trouble: access.certificate_trouble,
        web_trouble,
        access: access.findings,
        exports: backend.exports.clone(),
        exe: local.exe.clone(),
        requests: runtimes.requests.clone(),
    })
}

pub fn lease(
    base: &Base,
    config: &AgentConfig,
    keeper: Keeper,
    keeper_events: mpsc::Receiver<KeeperEvent>,
    contacts: Arc<Contacts>,
) -> KeeperLink {
    KeeperLink::new(lease::Parts {
        me: base.local.identity.node,
        boot: base.boot,
        timing: base.local.timing,
        guards_dir: base.supervisor.dir().to_owned(),
        dev: config.dev,
        replica: base.replica.clone(),
        peers: base.local.peers.clone(),
        keeper,
        keeper_events,
        contacts,
    })
}
