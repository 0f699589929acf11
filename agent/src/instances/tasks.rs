//! Starts the tasks around the instances of this node: reports, health checks, backups and cleaning up.

use super::{
    Instances, REPORTS_QUEUED, StoredPlacements,
    data::DataCare,
    ended::EndedGenerations,
    examination::Examiner,
    files::Files,
    guards::{self, Guards},
    output, reporter,
    servers::Servers,
    supervision::Supervision,
};
use crate::{base::Base, error::AgentError, input::Input};
use cluster_core::host::{Findings, Host, Setup};
use holdfast_common::{children, clock, limits::LOOP_QUEUE};
use holdfast_files::Store;
use holdfast_logs::Rules;
use holdfast_observation::InstanceLinks;
use holdfast_workload::{
    abilities::{self, Abilities},
    addresses::{self, Addresses},
    backups::Backups,
    databases::Databases,
    exported::Scrapes,
    health_checks::HealthChecks,
    preparations::Preparations,
    readiness::Clients,
    supervisor::Adopted,
    unsaved_data::UnsavedData,
};
use std::{collections::BTreeMap, sync::Arc};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::{mpsc, watch},
    task::JoinSet,
};

/// What the servers of volumes and databases show to each other.
pub struct Certificates {
    pub of_node: Option<holdfast_volume::Certificate>,
    pub of_databases: watch::Receiver<holdfast_access::database_certificates::Certificates>,
}

/// What earlier agents have left in the data directory.
pub struct Inheritance {
    pub adopted: Vec<Adopted>,
    /// Whether the directory may be a copy from a host that still runs.
    pub may_be_clone: bool,
}

/// Returns the component of the event loop, and what this host can run.
pub fn start(
    tasks: &mut JoinSet<()>,
    base: &Base,
    dev: bool,
    certificates: Certificates,
    rules: Arc<Rules>,
    observer: InstanceLinks,
    Inheritance { adopted, may_be_clone }: Inheritance,
) -> Result<(Instances, watch::Receiver<Abilities>), AgentError> {
    let (local, guards) = (&base.local, base.supervisor.dir());
    let (ended, stored) = (EndedGenerations::open(guards)?, StoredPlacements::open(guards));
    let (reports, queued) = mpsc::channel(REPORTS_QUEUED);
    let (name, files) = (local.identity.name.clone(), (ended.clone(), stored.clone()));
    tasks.spawn(reporter::run(base.proposer.clone(), name, files, base.inputs.clone(), queued));
    tasks.spawn(output::remove_old_logs(guards.to_owned(), base.replica.clone()));
    reap_orphans(tasks);
    let abilities = abilities::start(tasks, local, stored.units());
    let (checked, check_results) = mpsc::channel(LOOP_QUEUE);
    let (data_news, results) = mpsc::channel(LOOP_QUEUE);
    base.relay(tasks, results, Input::DataNews);
    let (server_news, results) = mpsc::channel(LOOP_QUEUE);
    base.relay(tasks, results, |news| Input::ServerNews(Box::new(news)));
    let (addresses, task) = Addresses::new(addresses::Setup {
        local: local.clone(),
        guards: guards.to_owned(),
        requests: base.requests.clone(),
    });
    tasks.spawn(task);
    tasks.spawn_on(addresses::permissions::watch(local.clone()), &base.requests);
    let store = Arc::new(Store::open(&local.identity.data_dir));
    let (found, findings) = watch::channel(Findings::default());
    // A download must not delay heartbeats.
    tasks.spawn_on(
        Examiner::new(local.clone(), store.clone(), base.vault.values(), found).run(),
        &base.requests,
    );
    tasks.spawn_on(
        holdfast_workload::files::watch::run(local.clone(), store.clone(), base.vault.values()),
        &base.requests,
    );
    let standby = holdfast_standby::Checker::new(local.clone(), base.setups.clone(), base.vault.values());
    tasks.spawn_on(standby.run(), &base.requests);
    tasks.spawn_on(holdfast_rehearsal::take_turns(local.clone(), base.vault.values()), &base.requests);
    tasks.spawn_on(holdfast_probes::outdated::watch(local.clone()), &base.requests);
    tasks.spawn_on(holdfast_probes::unreplicated::watch(local.clone()), &base.requests);
    tasks.spawn_on(holdfast_probes::inventory::watch(local.clone()), &base.requests);
    let launches = holdfast_probes::data::migrations::Launches::default();
    tasks.spawn_on(holdfast_probes::data::migrations::watch(local.clone(), launches.clone()), &base.requests);
    tasks.spawn_on(holdfast_workload::timer_runs::watch(local.clone()), &base.requests);
    let setup = Setup {
        node: local.identity.node,
        seed: rand::random(),
        ends: ended.all(),
        stored: stored.for_host(base.boot),
    };
    let mut instances = Instances {
        host: Host::new(setup),
        guards: Guards {
            identity: local.identity.clone(),
            boot: base.boot,
            supervisor: base.supervisor.clone(),
            exe: local.exe.clone(),
            certificate: certificates.of_node,
            abilities: abilities.clone(),
            dev,
        },
        files: Files::new(store, base.vault.values()),
        data: DataCare {
            settings: stored.data_settings(),
            backups: Backups::new(local.exe.clone(), data_news),
            preparations: Preparations::new(local.exe.clone(), reports.clone()),
            unsaved: UnsavedData::new(local.exe.clone(), reports.clone()),
        },
        supervision: Supervision {
            checks: HealthChecks::new(checked, observer.latencies),
            clients: Clients::default(),
            scrapes: Scrapes::new(observer.exported),
            followed: observer.followed,
            suspects: observer.suspects,
            kills: BTreeMap::new(),
        },
        servers: Servers::new(Databases::new(local.exe.clone(), server_news, certificates.of_databases)),
        addresses,
        stored,
        launches,
        reports,
        findings,
        rules,
        observed: observer.observed,
    };
    for found in adopted {
        instances.step(clock::raw(), guards::found(found, base.boot, may_be_clone));
    }
    let starting = instances.supervision.clients.starting();
    base.relay(tasks, check_results, move |checked| Input::Checked(starting.excuse(checked)));
    Ok((instances, abilities))
}

/// Waits for orphans that have ended, such as the processes of killed guards. The kernel makes them children of this
/// process.
fn reap_orphans(tasks: &mut JoinSet<()>) {
    tasks.spawn(async move {
        let Ok(mut ended) = signal(SignalKind::child()) else { return };
        // An agent that replaced itself has the children of the one before.
        children::reap_orphans();
        while ended.recv().await.is_some() {
            children::reap_orphans();
        }
    });
}
