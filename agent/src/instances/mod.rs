//! Runs the instances that are placed on this node: one slot state machine for each, their guards, and the reports to
//! the ledger.
//!
//! No instance is stopped because of a ledger copy that may be old. The slots receive the desired state only once the
//! ledger shows this session of the agent.

mod addresses;
mod adoption;
mod care;
mod causes;
mod databases;
mod desired;
mod ended;
mod examination;
mod exits;
mod files;
mod guard_events;
mod isolation;
mod maintenance;
mod memory_kills;
pub mod output;
mod ports;
mod primary_pauses;
mod readiness;
mod reporter;
mod reports;
mod serving;
mod starts;
mod stops;
mod stored;
mod tasks;

use cluster_core::{
    ids::{BootId, Generation, InstanceId, LeaseEpoch},
    instance::{Effect, Event, Slot},
    ledger::{self, Body, Feature, LastWords, Restoring, WorkloadSpec},
    text::{Text, catalogue::status},
    time::{Instant, WallTime},
};
use ended::EndedGenerations;
use holdfast_backup::Settings;
use holdfast_logs::Rules;
use holdfast_node::Identity;
use holdfast_observation::{Followed, investigator::Suspect};
use holdfast_peer::recording::Observation;
use holdfast_workload::{
    abilities::Abilities,
    addresses::Addresses,
    backups::Backups,
    exported::Scrapes,
    health_checks::{HealthChecks, Process},
    preparations::Preparations,
    supervisor::{Adopted, Supervisor},
    unsaved_data::UnsavedData,
};
use serde::{Deserialize, Serialize};
use starts::Deferred;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
};
use tokio::sync::{mpsc, watch};

use stored::StoredPlacements;
pub use tasks::{Certificates, start};

/// The most reports that wait for the ledger; further ones are dropped.
pub const REPORTS_QUEUED: usize = 4_096;

type Key = (String, u32);

pub struct Parts {
    pub identity: Identity,
    pub boot: BootId,
    pub supervisor: Arc<Supervisor>,
    pub ended: EndedGenerations,
    pub stored: StoredPlacements,
    /// With `--dev` the instances end with the agent.
    pub dev: bool,
    pub reports: mpsc::Sender<Body>,
    pub checks: HealthChecks,
    pub addresses: Addresses,
    pub databases: holdfast_workload::databases::Databases,
    pub backups: Backups,
    pub preparations: Preparations,
    pub unsaved: UnsavedData,
    /// This program.
    pub exe: PathBuf,
    /// For the servers of volumes.
    pub certificate: Option<holdfast_volume::Certificate>,
    pub abilities: watch::Receiver<Abilities>,
    pub rules: Arc<Rules>,
    pub observed: watch::Receiver<Arc<Observation>>,
    pub followed: watch::Sender<Vec<Followed>>,
    pub scrapes: Scrapes,
    /// Instances whose health check fails are examined.
    pub suspects: mpsc::Sender<Suspect>,
    pub files: files::Files,
    pub findings: watch::Receiver<examination::Findings>,
}

/// How an instance runs. Part of the format of `stored`.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Wanted {
    /// When its workload was created.
    created_at: WallTime,
    spec: WorkloadSpec,
    /// The checks that a change has added since the instance started.
    tried: BTreeSet<String>,
    /// Its environment without secrets, with its ports.
    process: Process,
    ports: BTreeMap<String, u16>,
    /// The snapshot that is restored first.
    restore: Option<Restoring>,
    /// Its data, if it has any, with what the ledger knows about it.
    data: Option<Settings>,
    /// If it is stopped, its successor starts here with the same data.
    stays: bool,
    /// When an operator ordered a snapshot of its data.
    order: Option<WallTime>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    addresses: Vec<addresses::WantedAddress>,
    /// Whether another instance of the workload serves.
    #[serde(skip)]
    others_serve: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    maintenance_until: Option<WallTime>,
    /// Its instance has exited during the maintenance.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    is_halted: bool,
    /// A start waits until the host has examined this version, and has the secrets up to that one.
    #[serde(skip)]
    examined_through: u64,
    #[serde(skip)]
    secrets_through: u64,
    #[serde(skip)]
    reload: Option<Box<files::ReloadOrder>>,
    /// It is stopped together with a workload that starts after it, which still runs.
    #[serde(skip)]
    awaits_successors: bool,
}

pub struct Instances {
    identity: Identity,
    boot: BootId,
    supervisor: Arc<Supervisor>,
    ended: EndedGenerations,
    reports: mpsc::Sender<Body>,
    slots: BTreeMap<Key, Slot>,
    of_instance: BTreeMap<InstanceId, Key>,
    restarts: BTreeMap<Key, (Generation, u32)>,
    unconfined: BTreeSet<InstanceId>,
    checks: HealthChecks,
    backups: Backups,
    preparations: Preparations,
    unsaved: UnsavedData,
    exe: PathBuf,
    certificate: Option<holdfast_volume::Certificate>,
    abilities: watch::Receiver<Abilities>,
    stored: StoredPlacements,
    /// What an earlier agent stored, until it is used or the ledger is known.
    earlier: Option<stored::Content>,
    dev: bool,
    /// The feature level in force.
    level: u16,
    leaderless_since: Option<Instant>,
    /// The short epoch of this node, and its slots that were away, at the last `apply_desired`.
    standing: (LeaseEpoch, BTreeSet<Key>),
    /// The instances whose guards freeze them without this lease.
    may_pause: BTreeMap<InstanceId, LeaseEpoch>,
    /// Since when each of them has had no lease.
    paused: BTreeMap<InstanceId, Instant>,
    /// The data directories of the instances that this agent has started.
    data_paths: BTreeMap<InstanceId, String>,
    /// The instances that run and aren't being stopped, with their start: those whose health is checked.
    running: BTreeMap<InstanceId, WallTime>,
    /// Slots that were stopped with the lease and haven't started again since.
    cut_off: BTreeSet<Key>,
    /// Ends that `report_never_ran` has reported, so that it reports each once.
    reported_ends: BTreeSet<(String, u32, Generation)>,
    deferred: Vec<Deferred>,
    /// The end of the output of the instance whose end is being handled.
    last_words: LastWords,
    /// When the instance ended whose event is being handled.
    ended_at: Option<WallTime>,
    /// Rules for well-known messages.
    rules: Arc<Rules>,
    /// What this node finds out about itself.
    observed: watch::Receiver<Arc<Observation>>,
    /// The instances whose output and use of resources are observed.
    followed: watch::Sender<Vec<Followed>>,
    scrapes: Scrapes,
    suspects: mpsc::Sender<Suspect>,
    pids: BTreeMap<InstanceId, u32>,
    /// The health checks that each running instance has passed at least once.
    passed: BTreeMap<InstanceId, BTreeSet<String>>,
    /// The instances that an earlier agent has started. It isn't known what their checks said before.
    adopted: BTreeSet<InstanceId>,
    /// Whether the instance whose end is being handled was killed at the end of its time to stop.
    was_killed_at_stop: bool,
    /// The control groups in which another program runs an instance.
    outside: BTreeMap<InstanceId, Vec<String>>,
    /// The workloads that instances here wait for, as their output names them.
    awaited: BTreeMap<Key, String>,
    /// How the instances that are placed here run, from the ledger.
    wanted: BTreeMap<Key, Wanted>,
    lease_ms: u64,
    /// Instances whose state file can't be read and whose slot isn't known. Each may run in any slot, so nothing starts
    /// here until all have ended or are identified.
    unidentified: BTreeSet<InstanceId>,
    /// Ends that can't be reported yet, because an unidentified instance may be the one that is to end.
    held_ends: BTreeSet<(String, u32, Generation)>,
    /// No instance starts any more, and all are being stopped.
    stopping: bool,
    /// The ledger's position at the last `apply_desired`.
    seen: Option<u64>,
    /// When `apply_desired` looks at everything again, whatever has changed.
    apply_all_at: Instant,
    /// Sentences for `status` about unreadable state files, until the instance has ended.
    unreadable: BTreeMap<InstanceId, Text>,
    /// What is left of instances whose guard has ended, while their end isn't proven.
    unproven: BTreeMap<InstanceId, String>,
    memory_kills: memory_kills::MemoryKills,
    clients: holdfast_workload::readiness::Clients,
    serving: serving::Serving,
    addresses: Addresses,
    reported_addresses: BTreeMap<Key, addresses::Reported>,
    sent_addresses: addresses::Sent,
    servers: databases::Servers,
    files: files::Files,
    findings: watch::Receiver<examination::Findings>,
    /// As the ledger had it at the last `apply_desired`.
    maintenance: ledger::MaintenanceMode,
    /// The instances that have failed a check during maintenance or a reload.
    excused: BTreeSet<InstanceId>,
    /// Units in maintenance, whose checks are suspended.
    unchecked: BTreeSet<InstanceId>,
}

impl Instances {
    /// Adopts the instances that an earlier agent of this node left running.
    pub fn new(parts: Parts, now: Instant, adopted: Vec<Adopted>) -> Self {
        let mut this = Self {
            identity: parts.identity,
            boot: parts.boot,
            supervisor: parts.supervisor,
            ended: parts.ended,
            reports: parts.reports,
            checks: parts.checks,
            backups: parts.backups,
            preparations: parts.preparations,
            unsaved: parts.unsaved,
            exe: parts.exe,
            certificate: parts.certificate,
            abilities: parts.abilities,
            earlier: Some(parts.stored.content()),
            stored: parts.stored,
            dev: parts.dev,
            level: 0,
            leaderless_since: None,
            standing: Default::default(),
            may_pause: BTreeMap::new(),
            paused: BTreeMap::new(),
            data_paths: BTreeMap::new(),
            slots: BTreeMap::new(),
            of_instance: BTreeMap::new(),
            restarts: BTreeMap::new(),
            unconfined: BTreeSet::new(),
            running: BTreeMap::new(),
            cut_off: BTreeSet::new(),
            reported_ends: BTreeSet::new(),
            deferred: Vec::new(),
            last_words: LastWords::default(),
            ended_at: None,
            rules: parts.rules,
            observed: parts.observed,
            followed: parts.followed,
            scrapes: parts.scrapes,
            suspects: parts.suspects,
            pids: BTreeMap::new(),
            passed: BTreeMap::new(),
            adopted: BTreeSet::new(),
            was_killed_at_stop: false,
            outside: BTreeMap::new(),
            awaited: BTreeMap::new(),
            wanted: BTreeMap::new(),
            lease_ms: 0,
            unidentified: BTreeSet::new(),
            held_ends: BTreeSet::new(),
            stopping: false,
            seen: None,
            apply_all_at: now,
            unreadable: BTreeMap::new(),
            unproven: BTreeMap::new(),
            memory_kills: memory_kills::MemoryKills::default(),
            clients: holdfast_workload::readiness::Clients::default(),
            serving: serving::Serving::default(),
            addresses: parts.addresses,
            reported_addresses: BTreeMap::new(),
            sent_addresses: BTreeMap::new(),
            servers: databases::Servers::new(parts.databases),
            files: parts.files,
            findings: parts.findings,
            maintenance: ledger::MaintenanceMode::default(),
            excused: BTreeSet::new(),
            unchecked: BTreeSet::new(),
        };
        for found in adopted {
            this.adopt(now, found);
        }
        this
    }

    /// Whether anything here needs the node's lease.
    #[must_use]
    pub fn need_lease(&self) -> bool {
        !self.slots.is_empty() || !self.unidentified.is_empty()
    }

    /// Whether the ledger follows where the newest data is.
    const fn follows_data(&self) -> bool {
        Feature::NewestData.is_in(self.level)
    }

    /// Sentences for `status`.
    #[must_use]
    pub fn notes(&self) -> Vec<Text> {
        let unproven = self.unproven.iter().map(|(instance, left)| {
            let slot = self
                .of_instance
                .get(instance)
                .map_or_else(|| format!("instance {instance}"), |(name, index)| format!("{name}/{index}"));
            status::EXIT_UNPROVEN.with(&[&slot, &left])
        });
        self.unreadable.values().cloned().chain(unproven).chain(self.isolation_note()).collect()
    }

    /// Whether an instance waits for its start or its stop.
    #[must_use]
    pub fn wait(&self) -> bool {
        self.slots.values().any(Slot::waits) || !self.deferred.is_empty() || self.serving.is_draining()
    }

    /// The instances that were paused or ended with the lease and don't run again yet: the workload's name, or
    /// `NAME/INDEX` if it has several.
    #[must_use]
    pub fn cut_off(&self) -> BTreeSet<String> {
        let has_several = |key: &Key| {
            let kind = self.wanted.get(key).map(|wanted| wanted.spec.kind);
            kind.is_none_or(|kind| matches!(kind, ledger::Kind::Replicas | ledger::Kind::Daemon))
        };
        let named = |key: &Key| match has_several(key) {
            true => format!("{}/{}", key.0, key.1),
            false => key.0.clone(),
        };
        let paused = self.paused.keys().filter_map(|instance| self.of_instance.get(instance));
        self.cut_off.iter().chain(paused).map(named).collect()
    }

    /// Stops all instances gracefully and starts no more: this agent is about to end, and they end with it.
    pub fn stop_all(&mut self, now: Instant) {
        (self.stopping, self.seen) = (true, None);
        let keys: Vec<Key> = self.slots.keys().cloned().collect();
        for key in keys {
            self.step(now, key, Event::Desired(None));
        }
        for instance in &self.unidentified {
            if let Err(error) = self.supervisor.stop_with_default_timeout(*instance) {
                tracing::error!(%instance, %error, "can't stop an instance");
            }
        }
        self.update_care();
    }

    /// Whether all instances have ended.
    #[must_use]
    pub fn have_ended(&self) -> bool {
        self.unidentified.is_empty() && !self.slots.values().any(Slot::is_guarded)
    }

    /// Restarts the instances whose back-off is over.
    pub fn tick(&mut self, now: Instant) {
        self.advance_reloads(now);
        self.follow_maintenance(now);
        self.start_deferred(now);
        self.stop_drained(now);
        self.release_addresses_of_former_primaries(now);
        self.report_addresses(now);
        self.report_memory_kills(now);
        self.report_readiness(now);
        let due = |slot: &Slot| slot.wake_at().is_some_and(|at| at <= now);
        let keys: Vec<Key> = self.slots.iter().filter(|(_, s)| due(s)).map(|(k, _)| k.clone()).collect();
        for key in keys {
            self.step(now, key, Event::Tick);
        }
    }

    fn step(&mut self, now: Instant, key: Key, event: Event) {
        let mut effects = Vec::new();
        let in_maintenance = self.is_in_maintenance(&key);
        let is_halted = self.wanted.get(&key).is_some_and(|wanted| wanted.is_halted);
        let ended = &self.ended;
        let is_new = !self.slots.contains_key(&key);
        let slot = self.slots.entry(key.clone()).or_insert_with(|| Slot::after(ended.of(&key.0, key.1)));
        if is_new {
            slot.step(
                now,
                Event::Leaderless(self.leaderless_since.is_some()),
                InstanceId::default(),
                &mut effects,
            );
        }
        let halted = if let Event::Desired(Some(placement)) = event
            && is_halted
        {
            Some(Event::Halted(placement))
        } else {
            None
        };
        // Maintenance begins before the event and ends after it, so that nothing starts that the event would forbid.
        let begins = (in_maintenance && !slot.is_in_maintenance()).then_some(Event::Maintenance(true));
        let ends = (!in_maintenance && slot.is_in_maintenance()).then_some(Event::Maintenance(false));
        for event in [begins, halted, Some(event), ends].into_iter().flatten() {
            slot.step(now, event, InstanceId(rand::random()), &mut effects);
        }
        for effect in effects {
            self.apply_effect(now, &key, effect);
        }
    }

    fn apply_effect(&mut self, now: Instant, key: &Key, effect: Effect) {
        match effect {
            Effect::Start { instance, placement } => self.start(now, key, instance, placement),
            Effect::Stop { instance } => self.drain_and_stop(now, key, instance),
            Effect::Forget { instance } => self.forget(instance),
            Effect::Report(report) => self.handle_report(now, key, report),
        }
    }
}

#[cfg(test)]
mod tests;
