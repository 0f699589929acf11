//! What this host can run. The node publishes it, so that the cluster places no work where it couldn't start.

use crate::{
    units::{self, ADOPTED_WITHIN, Named, Permitted, Place},
    weaknesses,
};
use cluster_core::{
    database::{Database, volume::Volume},
    ids::{NodeId, SessionId},
    ledger::{Ledger, Resources, VOLUME_ABILITY},
    limits::SENTENCE_BYTES,
    recovery::placement::LEASE_ABILITY,
    text::{Text, ToText},
};
use holdfast_docker::{CgroupDriver, Engine};
use holdfast_guard::{cgroup::limits, host::Host, outside};
use holdfast_node::LocalNode;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    time::Duration,
};
use tokio::{sync::watch, task::JoinSet, time::Instant};

/// How often the host is examined again. An engine may be started or installed meanwhile.
const EXAMINE_EVERY: Duration = Duration::from_secs(30);
/// How often the workloads are searched for units that weren't examined yet.
const SEARCH_EVERY: Duration = Duration::from_secs(1);
/// How often the host is examined while a unit runs without a lease or isn't installed: its workload may be waiting.
const UNDECIDED_EVERY: Duration = Duration::from_secs(5);
/// How long the first examination waits for the container engine. A slower one is added when it answers.
const ENGINE_AWAITED_FOR: Duration = Duration::from_millis(1_500);

/// The container engine, or why there is none. `None` until it has answered.
type EngineResult = Option<Result<Engine, Text>>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Abilities {
    pub cpu_millis: u32,
    pub memory_bytes: u64,
    /// As `NodeProfile::lacks`.
    pub lacks: BTreeMap<String, Text>,
    /// The container engine, if one fits.
    pub docker: Option<Engine>,
    /// The control groups of the units that workloads name, as far as they are installed here.
    pub units: BTreeMap<String, String>,
    /// Those of them that run without a lease.
    pub running: BTreeSet<String>,
}

/// Examines the host until the agent ends. `stored`: the units that were last placed here. They may start before the
/// ledger is known.
pub fn start(tasks: &mut JoinSet<()>, local: &LocalNode, stored: Vec<String>) -> watch::Receiver<Abilities> {
    // Known before the node registers, so that it gets no work meanwhile whose lease it couldn't enforce.
    let lacks = weaknesses::lacks(&Host::examined(), local);
    for text in lacks.values() {
        tracing::info!("weaker on this host: {text}");
    }
    let (found, abilities) = watch::channel(Abilities { lacks, ..Abilities::default() });
    let (examined, engine) = watch::channel(None);
    tasks.spawn(examine_engine(examined));
    tasks.spawn(examine(local.clone(), stored, engine, found));
    abilities
}

/// An engine may take many seconds to answer, which must not delay units.
async fn examine_engine(examined: watch::Sender<EngineResult>) {
    loop {
        let engine = Some(holdfast_docker::engine(None).await.map_err(|error| error.to_text()));
        examined.send_if_modified(|known| {
            let changed = *known != engine;
            *known = engine;
            changed
        });
        tokio::time::sleep(EXAMINE_EVERY).await;
    }
}

async fn examine(
    local: LocalNode,
    stored: Vec<String>,
    mut engine: watch::Receiver<EngineResult>,
    found: watch::Sender<Abilities>,
) {
    let _slow = tokio::time::timeout(ENGINE_AWAITED_FOR, engine.changed()).await;
    let (mut units, mut seen) = (BTreeMap::new(), Named::default());
    let mut named = || {
        local.read(|ledger| {
            let me = node_of(ledger, local.identity.session);
            let mut named = seen.update(Instant::now(), ledger, me);
            for unit in stored.iter().filter(|_| me.is_none()) {
                named.entry(unit.clone()).or_insert(Place::Undecided);
            }
            named
        })
    };
    // Only those of an earlier agent: this one may be removed, too.
    let mut disabled = holdfast_systemd::disabled();
    let mut stops_first = false;
    let mut permitted = Permitted::default();
    loop {
        if !disabled.is_empty() && local.read(|ledger| node_of(ledger, local.identity.session)).is_some() {
            units::enable_again(&mut disabled, &units).await;
        }
        let examined = found.borrow().units.keys().cloned().collect();
        let newest = engine.borrow_and_update().clone();
        let mut abilities = measure(&units, &examined, newest).await;
        let host = Host::examined();
        abilities.lacks.extend(weaknesses::lacks(&host, &local));
        let refuses_leases = abilities.lacks.contains_key(LEASE_ABILITY);
        let versions = local.read(database_versions);
        // Opening the devices loads kernel modules, so only clusters with volumes do it.
        if local.read(|ledger| Volume::all(ledger).next().is_some())
            && let Ok(Err(why)) = tokio::task::spawn_blocking(holdfast_volume::available).await
        {
            abilities.lacks.insert(VOLUME_ABILITY.to_owned(), why.to_string().into());
        }
        abilities.lacks.extend(missing_databases().await.into_iter().map(|(what, why)| (what, why.into())));
        let has_slices = abilities.docker.as_ref().is_some_and(|e| e.cgroup_driver == CgroupDriver::Systemd);
        if !stops_first && !abilities.lacks.contains_key("systemd") {
            stops_first = units::stop_agent_first().await;
        }
        let has_all_units =
            units.keys().all(|unit| !abilities.lacks.contains_key(&format!("systemd:{unit}")));
        let pause =
            if abilities.running.is_empty() && has_all_units { EXAMINE_EVERY } else { UNDECIDED_EVERY };
        found.send_if_modified(|known| {
            let changed = *known != abilities;
            *known = abilities;
            changed
        });
        // Otherwise this copy of the ledger may be older than the start of this agent.
        if local.read(|ledger| node_of(ledger, local.identity.session)).is_some() {
            units::release_others(&named()).await;
        }
        if has_slices && let Err(error) = holdfast_systemd::stop_unused_slices().await {
            tracing::debug!(%error, "can't stop the slices of ended containers");
        }
        for _ in 0..pause.as_secs() / SEARCH_EVERY.as_secs() {
            tokio::time::sleep(SEARCH_EVERY).await;
            let now = named();
            permitted.update(&now).await;
            if now != units
                || local.read(database_versions) != versions
                || weaknesses::refuses_leases(&host, &local) != refuses_leases
                || engine.has_changed().unwrap_or(false)
            {
                units = now;
                break;
            }
        }
    }
}

/// The versions of PostgreSQL that workloads name, and `None` for volumes. People install programs shortly before that.
fn database_versions(ledger: &Ledger) -> BTreeSet<Option<u32>> {
    Database::all(ledger).map(|database| Some(database.postgresql()?.version)).collect()
}

async fn missing_databases() -> Vec<(String, String)> {
    tokio::task::spawn_blocking(holdfast_database::postgresql::lacks).await.unwrap_or_default()
}

/// This node, once it has joined with this start of the agent.
fn node_of(ledger: &Ledger, session: SessionId) -> Option<NodeId> {
    ledger.nodes.iter().find(|(_, node)| node.session == session).map(|(id, _)| *id)
}

/// `examined`: the units whose results are known already.
async fn measure(
    units: &BTreeMap<String, Place>,
    examined: &BTreeSet<String>,
    engine: EngineResult,
) -> Abilities {
    let cpus = std::thread::available_parallelism().map_or(0, |cpus| u32::try_from(cpus.get()).unwrap_or(0));
    let memory_bytes = fs::read_to_string("/proc/meminfo").ok().and_then(|text| total_memory(&text));
    let mut abilities = Abilities {
        cpu_millis: cpus.saturating_mul(1_000),
        memory_bytes: memory_bytes.unwrap_or(0),
        ..Abilities::default()
    };
    let mut lack = |what: String, why: Text| drop(abilities.lacks.insert(what, why.clipped(SENTENCE_BYTES)));
    // Files of the kernel, which don't block for long.
    let can_end = outside::available().map_err(|error| Text::from(error.to_string()));
    match engine.map(|engine| engine.and_then(|engine| can_end.clone().map(|()| engine))) {
        Some(Ok(engine)) => abilities.docker = Some(engine),
        Some(Err(why)) => lack("docker".to_owned(), why),
        None => {}
    }
    if let Err(why) = holdfast_systemd::available(None).await.map_err(|error| error.to_text()).and(can_end) {
        lack("systemd".to_owned(), why);
    } else {
        let adopted_by = Instant::now() + ADOPTED_WITHIN;
        for (unit, place) in units {
            // A guard starts only after its unit was examined.
            let is_new = *place == Place::Adopted && !examined.contains(unit);
            let place = if is_new { Place::Undecided } else { *place };
            match units::take_over(unit, place, adopted_by).await {
                Ok(found) => {
                    abilities.units.insert(unit.clone(), found.control_group);
                    if found.runs {
                        abilities.running.insert(unit.clone());
                    }
                }
                Err(why) => lack(format!("systemd:{unit}"), why.to_text()),
            }
        }
    }
    // These start processes or write files.
    let examined = tokio::task::spawn_blocking(|| {
        let cpu = Resources { cpu_millis: 1_000, ..Resources::default() };
        let memory = Resources { memory_bytes: 64 << 20, ..Resources::default() };
        let tasks = Resources { tasks: 64, ..Resources::default() };
        let limits = |resources| limits::available(resources).map_err(|error| error.to_text());
        [
            ("limits:cpu", limits(&cpu)),
            ("limits:memory", limits(&memory)),
            ("limits:tasks", limits(&tasks)),
            ("backup", holdfast_backup::available().map(drop).map_err(|error| error.to_text())),
        ]
    });
    for (what, result) in examined.await.into_iter().flatten() {
        if let Err(why) = result {
            lack(what.to_owned(), why);
        }
    }
    abilities
}

fn total_memory(meminfo: &str) -> Option<u64> {
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    total.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1 << 10)
}
