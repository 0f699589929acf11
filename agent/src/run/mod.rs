//! The composition root of the agent: opens its files, binds its ports, and connects inputs, state machines and tasks.
//!
//! A start that fails leaves nothing on disk that a later start can't continue from, and its error is one sentence.

mod agent_stop;
mod check;
pub mod contacts;
mod context;
mod data_dir;
mod duplicate_identity;
mod ended;
mod event_loop;
mod fault;
mod fencing;
mod follow;
mod gossip_handler;
mod handler;
mod host_stop;
mod identity;
mod input;
mod instances;
mod investigator;
mod join;
mod last_resort;
mod leader;
mod lease;
mod lease_pages;
mod leave;
mod ledger_backups;
mod live;
pub mod node_file;
mod notifier;
pub mod propose;
mod read_index;
mod recovery;
mod rejoin;
mod replica;
mod reporter;
mod rounds;
mod serve;
mod settings;
mod shutdown_turn;
pub mod threads;
mod timekeeper;
mod transport;
mod voter_changes;
mod web;

pub use check::check;
pub use input::Input;
pub use replica::Replica;

use crate::{
    access::{
        self, enrolment::Enrolment, gate::AccessGate, local::LocalRules, notes::Findings,
        secret_files::SecretFiles, signer::Signer, upkeep::Upkeep,
    },
    drill::Drills,
    exports::{self, Exports},
    host_metrics::{Disks, Fullness, HostMonitor},
    http::{
        self, Pulse,
        dashboard::{Web, certificate::Certificate},
    },
    keeper::{
        contacts::Contacts,
        handle::{Keeper, KeeperError, Setup as KeeperSetup},
        prober::Prober,
    },
    observation::{self, Notes, Observation, Sampler, Teller},
    recording::{Archive, Recorder},
    shared::{ClusterSnapshot, Shared},
    start_pause,
    wire::{self, raft::RaftStreams},
    workload::{
        abilities::{self, Abilities},
        backups::Backups,
        exported::{Exported, Scrapes},
        health_checks::{HealthChecks, Latencies},
        preparations::Preparations,
        supervisor::{Supervisor, SupervisorError},
        unsaved_data::UnsavedData,
    },
};
use cluster_core::{
    founding::{Candidate, Founding},
    ids::Incarnation,
    lease::Fact,
    ledger::AccessRole,
};
use event_loop::Ending;
use holdfast_certificates::{authority::AuthorityError, credentials::tls_files};
use holdfast_common::{StorageError, clock, limits};
use holdfast_config::AgentConfig;
use holdfast_consensus::{Consensus, ConsensusError};
use holdfast_guard::keeper::secret::Secret;
use holdfast_transport::{
    client::Peers,
    tls::{Tls, TlsError},
};
use recovery::{Recovery, Restart, left_behind};
use std::{
    path::PathBuf,
    sync::{Arc, Mutex},
};
use threads::Runtimes;
use tokio::{
    runtime::Handle,
    sync::{broadcast, mpsc, watch},
};

/// Events outside the ledger that are kept for slow watchers. A watcher that is further behind misses the older ones.
const LOCAL_EVENTS: usize = 256;

/// Why an agent didn't start, or ended. Each message says what to do.
#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Consensus(#[from] ConsensusError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Authority(#[from] AuthorityError),
    #[error(transparent)]
    Clock(#[from] clock::NoBootId),
    #[error(transparent)]
    Supervisor(#[from] SupervisorError),
    #[error(transparent)]
    Keeper(#[from] KeeperError),
    #[error("no UDP socket can be made to ask other nodes' keepers: {0}; raise the limit of open files")]
    Probing(std::io::Error),
    #[error("can't listen on {key} = \"{address}\": {cause}; stop what uses it, or choose another address")]
    Listen { key: &'static str, address: String, cause: std::io::Error },
    #[error(
        "can't find this program's own file, which guards are started from: {0}; start it by its full path"
    )]
    Executable(std::io::Error),
    #[error("logs.rules: {} can't be used: {why}", path.display())]
    LogRules { path: PathBuf, why: String },
    #[error("{0}")]
    Ended(String),
}

/// How an agent ended that has nothing to complain about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Stopped,
    /// The program must start itself anew with the same arguments, to follow the recovery of its cluster.
    Restart,
}

/// Runs one agent until SIGTERM or SIGINT, until it has left its cluster, or until it can't go on.
pub async fn agent(mut config: AgentConfig, runtimes: Runtimes) -> Result<End, AgentError> {
    let boot = clock::boot_id()?;
    let exe = std::env::current_exe().map_err(AgentError::Executable)?;
    let timing = config.profile;
    for unused in &config.unused {
        tracing::warn!("{unused}");
    }
    let secret_files = SecretFiles::of(&config);
    for file in secret_files.exposed() {
        tracing::warn!("{} {}", file.found, file.advice);
    }
    let mut dir = data_dir::DataDir::open(&mut config)?;
    let signer = Arc::new(Signer::open(&dir.path, settings::passphrase(&config)?)?);
    let tls = access::start::load(&config, &dir.identity, &signer).await?;
    let tls_files = match &tls {
        Some(tls) if tls.is_managed() => Some(tls_files(&dir.path)),
        _ => config.tls.clone(),
    };
    recovery::plan::carry_out(&mut dir, &config.listen.advertise).await?;
    let grpc = serve::bind("listen.grpc", config.listen.grpc, &runtimes.connections).await?;
    let http = serve::bind("listen.http", config.listen.http, &runtimes.requests).await?;

    let stored = dir.identity.clone();
    let (guard_events, mut guards) = mpsc::channel(holdfast_common::limits::LOOP_QUEUE);
    let supervisor = Arc::new(Supervisor::new(&dir.path.join("guards"), boot, exe.clone(), guard_events)?);
    let secret = Secret::load_or_make(supervisor.dir())?;
    let (keeper_told, keeper_events) = mpsc::channel(holdfast_common::limits::LOOP_QUEUE);
    let keeper_setup = KeeperSetup {
        exe: exe.clone(),
        dir: supervisor.dir().to_owned(),
        node: stored.node,
        boot,
        listen: grpc.local_addr().unwrap_or(config.listen.grpc),
        secret: secret.clone(),
    };
    let keeper = Keeper::start(keeper_setup, keeper_told).await?;
    let identity =
        settings::identity_of(&config, &stored, &dir.path, tls.as_ref().is_some_and(Tls::is_managed));
    let incarnation = Incarnation(stored.incarnation);
    let membership = identity::ClusterMembership::new(stored.clone(), dir.file.clone());
    // Served here even if a request of a client opens them.
    let peers = Arc::new(Peers::new(tls.clone()).on(Handle::current()));
    // What clients send to the leader through this agent doesn't share connections with heartbeats.
    let client_peers = Arc::new(peers.on(runtimes.requests.clone()));
    let replica = replica::Replica::new();
    let first = ClusterSnapshot { is_starting: true, ..ClusterSnapshot::default() };
    let (live_tx, live_rx) = watch::channel(Arc::new(first));
    let (inputs, input_queue) = mpsc::channel(holdfast_common::limits::LOOP_QUEUE);

    if let Some(cluster) = stored.cluster_id {
        let others: Vec<String> = config.join.seeds.iter().chain(&dir.contacts).cloned().collect();
        let asked = duplicate_identity::ensure_unique(
            &identity,
            incarnation,
            cluster,
            &others,
            &peers,
            timing.answer_within,
        );
        if let Some((new, notice)) = asked.await.map_err(AgentError::Ended)? {
            let (name, data_dir) = (&identity.name, &dir.path);
            let followed =
                left_behind::follow(name, data_dir, new, &notice, &supervisor, &keeper, &mut guards);
            return followed.await.map(|()| End::Restart);
        }
    }
    let transport = transport::RaftTransport {
        me: identity.node,
        membership: membership.clone(),
        peers: peers.clone(),
        lines: RaftStreams::new(peers.clone()),
        live: live_rx.clone(),
    };
    let noted = membership.clone();
    let consensus = Consensus::open(
        settings::raft_settings(&config, &stored, &dir.path, &timing),
        Box::new(replica::ReplicaMachine(replica.clone())),
        Arc::new(replica::BookKeeper(replica.clone())),
        Arc::new(transport),
        Box::new(move || Box::pin(async move { noted.has_log().await })),
    )
    .await?;
    // The whole log has been replayed, so this voter now knows which epochs it must refuse.
    replica.acknowledgements().step(clock::raw(), Fact::Opened);

    let adopted = supervisor.adopt().await?;

    let proposer = Arc::new(propose::Proposer::new(
        identity.node,
        membership.clone(),
        consensus.clone(),
        client_peers.clone(),
        live_rx.clone(),
        replica.clone(),
        timing,
    ));
    let expect = config.join.expect.map(|e| usize::try_from(e).unwrap_or(usize::MAX));
    let candidate =
        Candidate { address: identity.address.clone(), zone: identity.zone.clone(), role: identity.role };
    let founding = Founding::new(identity.node, candidate, expect, stored.pledge.clone());
    let founding: join::SharedFounding = Arc::new(tokio::sync::Mutex::new(founding));
    let pulse = Arc::new(Pulse::default());
    let drills = Arc::<Drills>::default();
    let (stop_tx, stop) = watch::channel(false);
    let restart = Restart::new(stop_tx.clone());
    let recovery = Arc::new(Recovery {
        identity: identity.clone(),
        on_disk: !config.in_memory,
        membership: membership.clone(),
        consensus: consensus.clone(),
        replica: replica.clone(),
        peers: peers.clone(),
        live: live_rx.clone(),
        inputs: inputs.clone(),
        restart: restart.clone(),
        state: Mutex::default(),
        old_cluster: watch::Sender::default(),
        started_at: clock::wall(),
        opened_at: replica.read(|ledger| ledger.applied),
        asks_back: tokio::sync::Semaphore::new(1),
    });
    let faults = fault::Faults::new(fault::Parts {
        identity: identity.clone(),
        exe: exe.clone(),
        guards: supervisor.dir().to_owned(),
        tls: tls_files,
        dev: config.dev,
        peers: peers.clone(),
        proposer: proposer.clone(),
        replica: replica.clone(),
        live: live_rx.clone(),
        drills: drills.clone(),
    });
    let sensing = inputs.clone();
    let archive = Arc::new(Archive {
        me: identity.node,
        recorder: Arc::new(Recorder::new(identity.node)),
        peers: peers.clone(),
        live: live_rx.clone(),
        ledger: replica.ledger.clone(),
    });
    let gossip_handler = Arc::new(gossip_handler::GossipHandler {
        identity: identity.clone(),
        membership: membership.clone(),
        live: live_rx.clone(),
        inputs: inputs.clone(),
    });
    let enrolment = Arc::new(Enrolment {
        cluster_name: identity.cluster_name.clone(),
        signer: signer.clone(),
        replica: replica.clone(),
        proposer: proposer.clone(),
        peers: peers.clone(),
        live: live_rx.clone(),
    });
    let handler = Arc::new(handler::Handler {
        identity: identity.clone(),
        incarnation,
        membership: membership.clone(),
        founding: founding.clone(),
        consensus: consensus.clone(),
        proposer: proposer.clone(),
        replica: replica.clone(),
        live: live_rx.clone(),
        inputs: inputs.clone(),
        secret: secret.clone(),
        gossip_handler: gossip_handler.clone(),
        pulse: pulse.clone(),
        recorder: archive.recorder.clone(),
        questions: tokio::sync::Semaphore::new(limits::QUESTIONS_IN_FLIGHT),
        drills: drills.clone(),
        faults,
        recovery: recovery.clone(),
        timing,
        enrolment: enrolment.clone(),
    });
    let exports = Arc::new(Exports::new(&config.exports));
    let (local_events, _) = broadcast::channel(LOCAL_EVENTS);
    let local_rules = Arc::new(LocalRules::new(dir.local_access(&config, tls.is_some())));
    let (http_security, web_certificate) = web::security(&config, tls.as_ref());
    let web_trouble = web_certificate.as_ref().map(Certificate::trouble);
    let web = Web::new(web::settings(identity.node, &config, &http_security), local_rules.clone());
    let shared = Arc::new(Shared {
        identity: identity.clone(),
        timing,
        ledger: replica.ledger.clone(),
        live: live_rx.clone(),
        applied: replica.applied(),
        raft: proposer.clone(),
        peers: client_peers,
        archive: archive.clone(),
        recovery: recovery.clone(),
        tester: Arc::new({
            let live = live_rx.clone();
            holdfast_notify::Tester::new(&identity.name, replica.ledger.clone(), move || live.borrow().term)
        }),
        logs: Arc::new(serve::Logs::new(supervisor.clone(), replica.clone())),
        exe: exe.clone(),
        start_arguments: (!config.dev).then(|| std::env::args_os().skip(1).collect()),
        has_last_resort: config.last_resort.is_set(),
        secret_files,
        seeds: config.join.seeds.clone(),
        drills: drills.clone(),
        signer: signer.clone(),
        web: Arc::new(web),
        exports: exports.clone(),
        local_events: local_events.clone(),
        answers: Arc::default(),
    });

    let mut tasks = tokio::task::JoinSet::new();
    let parts = exports::Parts {
        node: identity.node,
        name: identity.name.clone(),
        cluster_name: identity.cluster_name.clone(),
        data_dir: dir.path.clone(),
        guards: supervisor.dir().to_owned(),
        replica: replica.clone(),
        consensus: consensus.clone(),
    };
    let export_positions = {
        let _run_there = runtimes.requests.enter();
        if !exports.is_empty() {
            tasks.spawn(exports::alerts::watch(shared.clone()));
        }
        exports::start(&mut tasks, &exports, parts)
    };
    tasks.spawn(recovery.clone().watch_leader());
    tasks.spawn(recovery.clone().watch_lost_nodes());
    if !config.in_memory {
        tasks.spawn(contacts::keep(dir.path.clone(), identity.node, live_rx.clone()));
    }
    let old_cluster = recovery.old_cluster.subscribe();
    let settings = settings::settings_of(&config, &timing);
    tasks.spawn(settings::name_unused_settings(replica.clone(), settings.clone(), config.proposed.clone()));
    let hints = Arc::new(Mutex::new(follow::Hints::default()));
    let (feed_status, feed) = watch::channel(follow::FeedStatus::default());
    let (refusal_tx, refusal) = watch::channel(None);
    let (trouble, certificate_trouble) = watch::channel(None);
    let joiner = join::Joiner {
        identity: identity.clone(),
        incarnation,
        founds: config.join.expect.is_some(),
        seeds: if config.join.seeds.is_empty() { dir.contacts.clone() } else { config.join.seeds.clone() },
        membership: membership.clone(),
        founding,
        consensus: consensus.clone(),
        peers: peers.clone(),
        live: live_rx.clone(),
        hints: hints.clone(),
        inputs: inputs.clone(),
        settings: settings.clone(),
        recovery,
        refusal: refusal_tx,
    };
    let fatal = inputs.clone();
    tasks.spawn(async move {
        let error = joiner.run().await;
        let _stopping = fatal.send(input::Input::Fatal(error.to_string())).await;
    });
    let follower = follow::Follower {
        me: identity.node,
        membership: membership.clone(),
        replica: replica.clone(),
        consensus: consensus.clone(),
        peers: peers.clone(),
        live: live_rx.clone(),
        status: feed_status,
        hints,
    };
    let fatal = inputs.clone();
    tasks.spawn(async move {
        if let Err(error) = follower.run().await {
            let _stopping = fatal.send(input::Input::Fatal(error)).await;
        }
    });
    let timekeeper = timekeeper::Timekeeper {
        me: identity.node,
        membership: membership.clone(),
        peers: peers.clone(),
        live: live_rx.clone(),
        replica: replica.clone(),
    };
    tasks.spawn(timekeeper.run());
    let (reports, report_queue) = mpsc::channel(instances::REPORTS_QUEUED);
    let ended = ended::Ended::open(supervisor.dir())?;
    let placed = instances::StoredPlacements::open(supervisor.dir());
    tasks.spawn(serve::remove_old_logs(supervisor.dir().to_owned(), replica.clone()));
    tasks.spawn(reporter::run(
        proposer.clone(),
        identity.name.clone(),
        (ended.clone(), placed.clone()),
        inputs.clone(),
        report_queue,
    ));
    let cluster = membership.clone();
    let contacts = Arc::new(Contacts::new(identity.node, move || cluster.cluster(), peers.clone()));
    let (probed, answers) = mpsc::channel(limits::LOOP_QUEUE);
    let prober = Prober::new(identity.node, contacts.clone(), probed).await.map_err(AgentError::Probing)?;
    tasks.spawn(relay(answers, inputs.clone(), input::Input::Probed));
    let lease = lease::Lease::new(lease::Parts {
        me: identity.node,
        boot,
        timing,
        guards_dir: supervisor.dir().to_owned(),
        dev: config.dev,
        replica: replica.clone(),
        peers: peers.clone(),
        keeper,
        keeper_events,
        contacts,
    });
    let (examined, abilities) = watch::channel(Abilities::default());
    tasks.spawn(abilities::examine(replica.clone(), identity.session, placed.units(), examined));
    let (checked, results) = mpsc::channel(limits::LOOP_QUEUE);
    tasks.spawn(relay(results, inputs.clone(), input::Input::Checked));
    let (data_news, results) = mpsc::channel(limits::LOOP_QUEUE);
    tasks.spawn(relay(results, inputs.clone(), input::Input::DataNews));
    let preparations = Preparations::new(exe.clone(), reports.clone());
    let unsaved = UnsavedData::new(exe.clone(), reports.clone());
    let rules = Arc::new(settings::log_rules(config.logs.rules.as_deref())?);
    let (exported, latencies) = (Exported::default(), Latencies::default());
    let notes = Notes::default();
    let (suspected, suspects) = mpsc::channel(investigator::QUEUED);
    let investigator = investigator::Investigator { shared: shared.clone(), suspects, notes: notes.clone() };
    tasks.spawn(investigator.run());
    let (told, observed) = watch::channel(Arc::new(Observation::default()));
    let (follows, followed) = watch::channel(Vec::new());
    let sampler = Sampler::start(observation::Parts {
        data_dir: dir.path.clone(),
        guards: supervisor.dir().to_owned(),
        recorder: archive.recorder.clone(),
        ledger: replica.ledger.clone(),
        rules: rules.clone(),
        followed,
        told,
        exported: exported.clone(),
        latencies: latencies.clone(),
        files: config.logs.files.clone(),
        notes: notes.clone(),
    });
    let sampler = sampler.map_err(|error| AgentError::Ended(format!("no thread can be started: {error}")))?;
    let cluster = membership.clone();
    let teller = Teller {
        me: identity.node,
        cluster: Box::new(move || cluster.cluster()),
        peers: peers.clone(),
        live: live_rx.clone(),
        observed: observed.clone(),
        inputs: inputs.clone(),
    };
    tasks.spawn(teller.run());
    let parts = instances::Parts {
        identity: identity.clone(),
        boot,
        supervisor,
        ended,
        stored: placed,
        dev: config.dev,
        reports,
        checks: HealthChecks::new(checked, latencies),
        backups: Backups::new(exe.clone(), data_news),
        preparations,
        unsaved,
        exe: exe.clone(),
        abilities: abilities.clone(),
        rules,
        observed,
        followed: follows,
        scrapes: Scrapes::new(exported),
        suspects: suspected,
    };
    let instances = instances::Instances::new(parts, clock::raw(), adopted);
    let context = Arc::new(context::Context {
        identity: identity.clone(),
        boot,
        timing,
        settings,
        membership,
        consensus: consensus.clone(),
        replica: replica.clone(),
        peers,
        proposer: proposer.clone(),
        prober,
        inputs: inputs.clone(),
        live: live_rx,
        feed,
        archive,
        abilities,
        drills,
        fencing: config.fencing.clone(),
        old_cluster,
        refusal,
        certificate_trouble,
        web_trouble,
        access: Findings {
            has_foreign_tls: tls.as_ref().is_some_and(|tls| !tls.is_managed()),
            is_open_to_users: local_rules.others() == Some(AccessRole::Admin)
                && config.local_access.is_none(),
        },
        exports,
        exe,
        requests: runtimes.requests.clone(),
    });
    let event_loop = event_loop::EventLoop::new(event_loop::Parts {
        context,
        record: settings::record_of(&identity, &config, incarnation),
        seeds: config.join.seeds.clone(),
        instances,
        lease,
        last_resort: last_resort::LastResort::new(
            config.last_resort.clone(),
            identity.name.clone(),
            identity.cluster_name.clone(),
        ),
        secret,
        gossip_listener: gossip_handler,
        live: live_tx,
        local_events,
        pulse: pulse.clone(),
    });
    let fullness = Fullness::default();
    tasks.spawn(serve::watch_disks(Disks::new(dir.path.clone(), fullness.clone())));
    let senses = HostMonitor::new(dir.path.clone(), fullness, tls.clone());
    tasks.spawn(serve::host_metrics(senses, sensing));
    let connections = serve::connections("listen.grpc", limits::GRPC_DESCRIPTORS_SHARE, &shared);
    let rules = http::Rules {
        alerts_from_anywhere: config.listen.alerts,
        needs_tls: tls.as_ref().is_some_and(Tls::is_managed),
        plain_metrics: config.listen.plain_http,
        loopback: Some(config.listen.http).filter(|address| address.ip().is_loopback()),
        names: Arc::new(web::host_names(&config)),
    };
    {
        let _run_there = runtimes.requests.enter();
        serve::http(&mut tasks, http, http_security, shared.clone(), pulse, rules, stop.clone());
        if let Some(certificate) = web_certificate {
            tasks.spawn(certificate.follow());
        }
    }
    let api = serve::Api {
        routes: wire::api::routes(&shared).add_service(wire::peer_server::service(handler)),
        gate: Arc::new(AccessGate {
            node: identity.node,
            name: identity.name.clone(),
            ledger: replica.ledger.clone(),
            live: shared.live.clone(),
            local: local_rules,
            is_open: config.insecure && tls.is_none(),
            refusals: Arc::default(),
        }),
        stop: stop.clone(),
        runtimes,
    };
    serve::local(&mut tasks, config.listen.grpc.port(), &api);
    serve::grpc(&mut tasks, grpc, tls.as_ref(), &api, connections.clone());
    if tls.is_some() {
        tasks.spawn_on(access::sweep::run(api.gate.clone(), connections), &api.runtimes.requests);
    }
    if let Some(tls) = tls.filter(Tls::is_managed) {
        let upkeep = Upkeep {
            identity: identity.clone(),
            hosts: access::start::hosts(&config),
            data_dir: dir.path.clone(),
            tls,
            signer: signer.clone(),
            enrolment,
            live: shared.live.clone(),
            trouble,
        };
        tasks.spawn(upkeep.run());
    }
    serve::signals(&mut tasks, stop_tx, config.dev, inputs, proposer.clone(), identity.clone());
    let id = (identity.node, identity.session, identity.name.clone());
    let undrained = host_stop::undrain(proposer, replica, id, dir.path.clone());
    tasks.spawn(async move {
        if let Err(error) = undrained.await {
            tracing::error!(%error, "the drain of the last stop may return; lift it with `holdfast node undrain`");
        }
    });
    serve::orphans(&mut tasks);
    tasks.spawn(start_pause::forget());
    tracing::info!(node = %identity.node, name = identity.name, address = identity.address, "the agent runs");

    let ended = event_loop.run(input_queue, guards, stop).await;
    drop(sampler);
    tasks.shutdown().await;
    export_positions.save().await;
    consensus.shutdown().await;
    if ended == Ok(Ending::Left) {
        signer.forget()?;
    }
    drop(dir);
    ended.map_err(AgentError::Ended)?;
    Ok(if restart.is_wanted() { End::Restart } else { End::Stopped })
}

/// Passes everything from a channel to the event loop.
async fn relay<T>(
    mut received: mpsc::Receiver<T>,
    inputs: mpsc::Sender<input::Input>,
    to_input: fn(T) -> input::Input,
) {
    while let Some(item) = received.recv().await {
        let _stopping = inputs.send(to_input(item)).await;
    }
}
