//! Puts an agent together: starts its parts in order, runs the event loop, and ends the parts.
//!
//! A start that fails leaves nothing on disk that a later start can't continue from, and its error is one sentence.

mod check;
mod older_processes;
mod parts;
mod programs;
mod serve;
mod settings;
mod startup;

pub use crate::error::AgentError;
pub use check::check;
pub use older_processes::{OlderProcesses, refuse_older_processes};

use crate::{
    cluster::{self, copied_directory::CopyCheck, disaster_recovery::Restart, profile},
    event_loop::{self, Ending, EventLoop, last_resort::LastResort},
    input::Input,
    instances, peer_calls, start_pause, stop,
};
use holdfast_common::limits::LOOP_QUEUE;
use holdfast_config::AgentConfig;
use holdfast_node::{snapshot::ClusterSnapshot, threads::Runtimes};
use holdfast_observation::{ObserverParts, host_metrics};
use holdfast_probes::host_name;
use parts::Subsystems;
use startup::Startup;
use std::sync::Arc;
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
};

/// How an agent ended that has nothing to complain about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Stopped,
    /// The program must start itself anew with the same arguments, for example to follow the recovery of its cluster.
    Restart,
}

/// Runs one agent until SIGTERM or SIGINT, until it has left its cluster, or until it can't go on.
pub async fn agent(mut config: AgentConfig, runtimes: Runtimes) -> Result<End, AgentError> {
    // This node: its files, its ports, its ledger, and what still runs on it.
    let (mut startup, listeners, mut processes) = Startup::open(&mut config, &runtimes).await?;
    let config = &config;
    let mut copy_check = CopyCheck::new(&startup.identity, startup.tls.as_ref());
    if let Some(original) = copy_check.ask_at_start(startup.timing.answer_within).await {
        return Err(startup.give_way(&original, &mut processes).await);
    }
    if startup.was_left_behind(config, &mut copy_check, &mut processes).await? {
        return Ok(End::Restart);
    }
    let (snapshots, live) =
        watch::channel(Arc::new(ClusterSnapshot { is_starting: true, ..ClusterSnapshot::default() }));
    let (inputs, input_queue) = mpsc::channel(LOOP_QUEUE);
    let base = startup.open_ledger(config, &runtimes, live, inputs).await?;
    if let Some(original) = copy_check.ask_by_log(&base, config.names_node).await {
        base.consensus.shutdown().await;
        return Err(startup.give_way(&original, &mut processes).await);
    }
    // Only now: a copy must not get the advice to leave.
    if let Some((found, advice)) = host_name::difference(&config.name).filter(|_| !config.names_node) {
        tracing::warn!("{found} {advice}");
    }
    // A voter's log has the profile, even if no earlier agent has stored it.
    if profile::store_first(&base.local).await? {
        base.consensus.shutdown().await;
        return Ok(End::Restart);
    }
    let adopted = base.supervisor.adopt().await?;
    let inheritance = instances::Inheritance { adopted, may_be_clone: copy_check.may_be_clone(&base) };
    let (local, me, tls) = (&base.local, base.local.identity.node, startup.tls.as_ref());

    programs::prepare(local.exe.clone());

    // The subsystems.
    let tasks = &mut JoinSet::new();
    let (stopping, stop) = watch::channel(false);
    let restart = Restart::new(stopping.clone());
    tasks.spawn(copy_check.watch(local.clone(), restart.clone()));
    let follower =
        profile::Follower { local: local.clone(), supervisor: base.supervisor.clone(), dev: config.dev };
    tasks.spawn(follower.run(restart.clone(), base.inputs.clone()));
    let settings = settings::settings_of(config, &config.profile);
    tasks.spawn(settings::name_unused_settings(
        base.replica.clone(),
        settings.clone(),
        config.proposed.clone(),
    ));
    let cluster =
        cluster::start(tasks, &base, config, &startup.dir, settings, restart.clone(), &runtimes.requests);
    let (contacts, prober, answers) =
        holdfast_keeper_client::start_probing(local).await.map_err(AgentError::Probing)?;
    base.relay(tasks, answers, Input::Probed);
    tasks.spawn(holdfast_secrets::upkeep::run(local.clone(), base.vault.clone()));
    let access = holdfast_access::start(tasks, local, config, tls, &startup.signer);
    let (http_security, web_certificate) = holdfast_http::settings::security(config, tls);
    let backend = parts::backend(&base, config, &startup, &cluster, &access, &http_security);
    let export_positions = parts::start_exports(tasks, &base, &backend.exports, &runtimes);
    let rules = Arc::new(settings::log_rules(config.logs.rules.as_deref())?);
    let observed = ObserverParts {
        guards: base.supervisor.dir().to_owned(),
        recorder: backend.archive.recorder.clone(),
        rules: rules.clone(),
        probes: backend.probes.clone(),
    };
    let observer = holdfast_observation::start(tasks, local, config, observed).map_err(AgentError::Thread)?;
    base.relay(tasks, observer.own, move |observation| Input::Observed(me, observation));
    let measured = host_metrics::start(tasks, local, observer.sampled, tls.cloned());
    base.relay(tasks, measured, Input::HostMetrics);
    let (instances, abilities) = instances::start(
        tasks,
        &base,
        config.dev,
        instances::Certificates {
            of_node: startup.volume_certificate(config),
            of_databases: access.database_certificates.clone(),
        },
        rules,
        observer.instances,
        inheritance,
    )?;

    let supervisor = base.supervisor.clone();
    tasks.spawn(async move {
        supervisor.replace_outdated_guards().await;
    });

    // The event loop.
    let (enrolment, secret) = (access.enrolment.clone(), startup.secret.clone());
    let handler = peer_calls::handler(
        &base,
        &backend,
        &cluster,
        enrolment,
        secret,
        startup.tls_files(config),
        config.dev,
    );
    let web_trouble = web_certificate.as_ref().map(|certificate| certificate.trouble());
    let gate = access.gate.clone();
    let subsystems = Subsystems { cluster, access, prober, abilities, web_trouble };
    let identity = &local.identity;
    let event_loop = EventLoop::new(event_loop::Parts {
        context: parts::context(&base, config, &backend, subsystems, &runtimes),
        record: settings::record_of(identity, config, base.incarnation),
        seeds: config.join.seeds.clone(),
        instances,
        lease: parts::lease(&base, config, processes.keeper, processes.keeper_events, contacts),
        last_resort: LastResort::new(
            config.last_resort.clone(),
            identity.name.clone(),
            identity.cluster_name.clone(),
        ),
        secret: startup.secret.clone(),
        gossip_listener: handler.gossip_handler.clone(),
        live: snapshots,
        local_events: backend.local_events.clone(),
        pulse: handler.pulse.clone(),
        absent: startup.dir.unused_for(),
    });

    // The servers come last: everything that a request needs is there.
    {
        let _run_there = runtimes.requests.enter();
        let (rules, pulse) = (holdfast_http::HttpRules::new(config, tls), handler.pulse.clone());
        holdfast_http::start(
            tasks,
            listeners.http,
            http_security,
            backend.clone(),
            pulse,
            rules,
            stop.clone(),
        );
        if let Some(certificate) = web_certificate {
            tasks.spawn(certificate.follow());
        }
    }
    holdfast_names::start(tasks, local, &config.listen, &runtimes.names);
    let routes = holdfast_api::routes(&backend).add_service(holdfast_peer::server::service(handler));
    let api = serve::GrpcServer { routes, gate, stop: stop.clone(), runtimes };
    serve::local(tasks, config.listen.grpc.port(), &api);
    serve::grpc(tasks, listeners.grpc, tls, &api, local);
    stop::start(tasks, &base, config.dev, stopping);
    tasks.spawn(start_pause::forget());
    tracing::info!(node = %me, name = identity.name, address = identity.address.get(), "the agent runs");

    let ended = event_loop.run(input_queue, processes.guard_events, stop).await;
    drop(observer.sampler);
    tasks.shutdown().await;
    export_positions.save().await;
    base.consensus.shutdown().await;
    if ended == Ok(Ending::Left) || config.dev {
        base.vault.withdraw();
    }
    if ended == Ok(Ending::Left) {
        startup.signer.forget()?;
    }
    ended.map_err(AgentError::Ended)?;
    Ok(if restart.is_wanted() { End::Restart } else { End::Stopped })
}
