//! Specifications of workloads in the replicated state: what runs, and by which rules.
//!
//! A new field needs a feature level (`needed_level.rs`), and is left out of the encoding while it has its default value.

use super::{
    recovery_spec::{MoveAfter, RecoverySpec},
    storage::Storage,
};
use crate::{
    lease::{LONG_LEASE, LeaseKind},
    ledger::{
        AddressSpec, BackupSpec, CheckSpec, CloudSpec, DEFAULT_MOVE_TIMEOUT_MS, Driver, Feature, FileSpec,
        ReloadSpec, is_default,
    },
    limits::DRAIN_WAIT_MAX_MS,
};
use core::time::Duration;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// At most one instance at any time.
    Singleton,
    Replicas,
    /// One instance on each node that may run it.
    Daemon,
    /// One run. An attempt that doesn't end with exit code 0 is repeated, as often as `restart_attempts` allows.
    Once,
    /// As `Once`, again and again by its schedule. Never two runs at a time.
    Cron,
}

impl Kind {
    /// As workload files write it.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Singleton => "singleton",
            Self::Replicas => "replicas",
            Self::Daemon => "daemon",
            Self::Once => "once",
            Self::Cron => "cron",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkloadSpec {
    pub name: String,
    pub kind: Kind,
    /// 1 unless the kind is `Replicas`.
    pub replicas: u32,
    /// 0 to 100. Higher priorities are recovered first.
    pub priority: u8,
    /// Ports of the host, by name. No two instances on a node have the same one. 0 is replaced at each placement.
    pub ports: BTreeMap<String, u16>,
    /// For the Docker driver, what runs in the container. Empty for the systemd driver.
    pub exec: ExecSpec,
    pub recovery: RecoverySpec,
    pub checks: Vec<CheckSpec>,
    pub driver: Driver,
    pub resources: Resources,
    pub placement: PlacementSpec,
    /// For `Cron` only.
    pub schedule: Option<CronSchedule>,
    pub update: UpdateSpec,
    pub hooks: Hooks,
    pub storage: Storage,
    pub metrics: Option<MetricsSpec>,
    /// For jobs only: how long a run may take, with all of its attempts. From feature level 3 on.
    pub deadline_ms: Option<u64>,
    /// The addresses that follow its instances. From feature level 3 on, as what follows.
    pub addresses: Vec<AddressSpec>,
    /// How long an instance goes on serving after it has left addresses, names and lists. See `drain_wait`.
    pub drain_wait_ms: Option<u64>,
    /// By their paths on the host. From feature level 4 on, as what follows.
    pub files: BTreeMap<String, FileSpec>,
    /// Without it, a changed file restarts the instance.
    pub reload: Option<Box<ReloadSpec>>,
    /// The workloads that start before it, and stop after it.
    pub after: Vec<String>,
    /// The checks that only raise an alert.
    pub alert_checks: Vec<CheckSpec>,
    /// By the names in `ports`. A port that isn't listed uses TCP.
    pub port_protocols: BTreeMap<String, PortProtocol>,
    /// `data.ignore`: where the service writes files that needn't move with it. From feature level 5 on.
    pub ignored_paths: Vec<String>,
    /// `None`: a failover is rehearsed only on request. From feature level 5 on.
    pub rehearse_every_ms: Option<u64>,
    /// `data = "none"`: nothing that it writes needs to move with it. From feature level 6 on.
    pub no_data: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PortProtocol {
    #[default]
    Tcp,
    Udp,
    TcpAndUdp,
}

impl PortProtocol {
    /// As workload files write it.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::TcpAndUdp => "tcp+udp",
        }
    }
}

/// How long a host must be lost before an instance with data starts elsewhere. Servers take minutes to boot.
pub const MOVE_AFTER: Duration = Duration::from_secs(5 * 60);
/// How long an instance waits frozen for its lease, unless its file says otherwise.
pub const FREEZE_FOR_MS: u64 = 60_000;
/// How long clients take to notice that an instance has left: an answer of DNS is valid for a second, a resolver may have
/// it for another one, and balancers ask once a second.
pub const DRAIN_WAIT_MS: u64 = 3_000;

/// How long downloading an image, or saving or restoring data, usually takes at most.
pub const TRANSFER_MS: u64 = 60 * 60 * 1_000;

fn timeout_ms(hook: &Option<Hook>) -> u64 {
    hook.as_ref().map_or(0, |hook| hook.timeout_ms)
}

impl WorkloadSpec {
    /// A workload with this command, and with the defaults for everything else.
    #[must_use]
    pub fn new(name: &str, kind: Kind, command: &[&str]) -> Self {
        let command = command.iter().map(|word| (*word).to_owned()).collect();
        Self {
            name: name.to_owned(),
            kind,
            replicas: 1,
            priority: 50,
            ports: BTreeMap::new(),
            exec: ExecSpec { command, ..ExecSpec::default() },
            recovery: RecoverySpec::default_for(kind),
            checks: Vec::new(),
            driver: Driver::default(),
            resources: Resources::default(),
            placement: PlacementSpec::default(),
            schedule: None,
            update: UpdateSpec::default(),
            hooks: Hooks::default(),
            storage: Storage::None,
            metrics: None,
            deadline_ms: None,
            addresses: Vec::new(),
            drain_wait_ms: None,
            files: BTreeMap::new(),
            reload: None,
            after: Vec::new(),
            alert_checks: Vec::new(),
            port_protocols: BTreeMap::new(),
            ignored_paths: Vec::new(),
            rehearse_every_ms: None,
            no_data: false,
        }
    }

    /// Whether the port of this name uses `protocol`, alone or beside the other one.
    #[must_use]
    pub fn port_uses(&self, name: &str, protocol: PortProtocol) -> bool {
        let declared = self.port_protocols.get(name).copied().unwrap_or_default();
        declared == protocol || declared == PortProtocol::TcpAndUdp
    }

    /// The checks that restart an instance, and then those that only raise an alert.
    pub fn all_checks(&self) -> impl Iterator<Item = &CheckSpec> {
        self.checks.iter().chain(&self.alert_checks)
    }

    /// Whether it has a single instance, which must never run twice.
    #[must_use]
    pub const fn runs_once(&self) -> bool {
        matches!(self.kind, Kind::Singleton | Kind::Once | Kind::Cron)
    }

    /// Whether two instances with the same index must not run at the same time. Two copies of the same data would both
    /// take writes.
    #[must_use]
    pub fn is_exclusive(&self) -> bool {
        self.runs_once()
            || !self.recovery.keep_on_isolation
            || (self.kind == Kind::Replicas && self.storage.has_snapshots())
    }

    /// How long a host must be lost before its instance starts elsewhere. `None`: until the host is known to be off.
    #[must_use]
    pub const fn move_after(&self) -> Option<Duration> {
        match self.recovery.move_after {
            MoveAfter::ConfirmedOff => None,
            MoveAfter::Lost(ms) => Some(Duration::from_millis(ms)),
            MoveAfter::Usual if self.storage.moves_by_snapshots() => Some(MOVE_AFTER),
            MoveAfter::Usual if self.is_service() => Some(Duration::ZERO),
            MoveAfter::Usual => Some(LONG_LEASE),
        }
    }

    /// The lease that its instances need, from feature level 3 on.
    #[must_use]
    pub fn lease(&self) -> LeaseKind {
        let stops_when_isolated = !self.runs_once() && !self.recovery.keep_on_isolation;
        match self.move_after() {
            _ if stops_when_isolated => LeaseKind::Short,
            _ if !self.is_exclusive() => LeaseKind::None,
            None => LeaseKind::None,
            Some(after) if after >= LONG_LEASE => LeaseKind::Long,
            Some(_) => LeaseKind::Short,
        }
    }

    /// How long an instance under the short lease may wait frozen for it. Zero: it is killed at the deadline. So is one
    /// that asks for SIGTERM before.
    #[must_use]
    pub fn freeze_for_ms(&self) -> u64 {
        let recovery = &self.recovery;
        let may_freeze = recovery.isolation_grace_ms == 0;
        let stops_when_isolated = !self.runs_once() && !recovery.keep_on_isolation;
        if may_freeze && !stops_when_isolated { recovery.freeze_for_ms.unwrap_or(FREEZE_FOR_MS) } else { 0 }
    }

    /// Whether it is a singleton whose file doesn't say what happens to the files that it writes.
    #[must_use]
    pub fn has_undeclared_data(&self) -> bool {
        self.kind == Kind::Singleton && self.storage == Storage::None && !self.no_data
    }

    /// Whether exit code 0 ends an instance for good.
    #[must_use]
    pub const fn completes(&self) -> bool {
        !self.is_service() || self.recovery.restart_on_failure_only
    }

    /// Whether the next node gets ready before a planned move ends the present instance. Other replicas serve
    /// meanwhile.
    #[must_use]
    pub fn needs_preparation(&self) -> bool {
        matches!(self.kind, Kind::Singleton)
            && (self.storage.has_snapshots() || self.driver.capabilities().uses_containers)
    }

    /// Whether its instances should run all the time, and not just to an end.
    #[must_use]
    pub const fn is_service(&self) -> bool {
        matches!(self.kind, Kind::Singleton | Kind::Replicas | Kind::Daemon)
    }

    /// How long a planned stop waits before it ends an instance that has served. By default it waits only if clients may
    /// know the instance, and have another one to go to.
    #[must_use]
    pub fn drain_wait(&self, others_serve: bool) -> Duration {
        let is_listed = !self.ports.is_empty() || !self.addresses.is_empty();
        let usual = if others_serve && is_listed && !self.runs_once() && !self.storage.has_servers() {
            DRAIN_WAIT_MS
        } else {
            0
        };
        Duration::from_millis(self.drain_wait_ms.unwrap_or(usual))
    }

    /// The clouds that move its addresses.
    pub fn clouds(&self) -> impl Iterator<Item = &CloudSpec> {
        self.addresses.iter().filter_map(|address| address.cloud.as_ref())
    }

    /// Whether each of its instances can serve at its addresses.
    #[must_use]
    pub fn shares_addresses(&self) -> bool {
        !self.runs_once() && !self.storage.has_servers()
    }

    /// How long a planned stop may wait, beyond `drain_wait`, until clients arrive at the next owner of its addresses.
    #[must_use]
    pub fn hands_over_within_ms(&self) -> u64 {
        let awaited =
            self.addresses.iter().filter(|address| self.shares_addresses() && address.is_handed_over());
        let longest = awaited.map(AddressSpec::moves_within_ms).max();
        longest.map_or(0, |ms| ms.clamp(DEFAULT_MOVE_TIMEOUT_MS, DRAIN_WAIT_MAX_MS))
    }

    /// The time between the stop signal and SIGKILL in a planned stop. A unit or an image may have a time of its own.
    #[must_use]
    pub fn planned_stop_ms(&self) -> u64 {
        if self.driver.capabilities().runs_host_command {
            self.recovery.planned_stop_of_process_ms()
        } else {
            self.recovery.stop_timeout_ms
        }
    }

    /// How long an instance may take to end after the order, with the steps around its end.
    #[must_use]
    pub fn stops_within_ms(&self) -> u64 {
        let data = if self.storage.has_snapshots() { TRANSFER_MS } else { 0 };
        self.exits_within_ms() + data
    }

    /// As [`WorkloadSpec::stops_within_ms`], but without the final snapshot.
    #[must_use]
    pub fn exits_within_ms(&self) -> u64 {
        let Hooks { pre_stop, post_stop, .. } = &self.hooks;
        let drain = u64::try_from(self.drain_wait(true).as_millis()).unwrap_or_default();
        drain
            + self.hands_over_within_ms()
            + self.planned_stop_ms()
            + timeout_ms(pre_stop)
            + timeout_ms(post_stop)
    }

    /// How long the steps around the start of an instance may take.
    #[must_use]
    pub fn prepares_within_ms(&self) -> u64 {
        let transfers =
            u64::from(self.storage.has_snapshots()) + u64::from(self.driver.capabilities().uses_containers);
        self.start_hooks_ms() + transfers * TRANSFER_MS
    }

    /// How long the hooks around the start of an instance may take.
    #[must_use]
    pub fn start_hooks_ms(&self) -> u64 {
        timeout_ms(&self.hooks.pre_start) + timeout_ms(&self.hooks.post_start)
    }

    /// How long the failures of an instance are remembered. With health checks a start may take long to fail, and the
    /// attempts must still be used up one day.
    #[must_use]
    pub fn restart_window_ms(&self) -> u64 {
        let recovery = &self.recovery;
        let Some(slowest) = self.checks.iter().map(CheckSpec::slowest_ms).max() else {
            return recovery.restart_window_ms;
        };
        let attempt =
            slowest.saturating_add(recovery.stop_timeout_ms).saturating_add(recovery.backoff_max_ms);
        let all = attempt.saturating_mul(u64::from(recovery.restart_attempts) + 1);
        recovery.restart_window_ms.max(all)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecSpec {
    pub command: Vec<String>,
    pub user: Option<String>,
    pub working_dir: Option<String>,
    pub env: BTreeMap<String, String>,
    /// Variables whose values the node reads when it starts the instance. They are never in the ledger.
    #[serde(default, skip_serializing_if = "is_default")]
    pub secrets: BTreeMap<String, Secret>,
    /// `None`: the primary group of the user. From feature level 3 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub group: Option<String>,
}

/// Where a node finds a value that must not be in the ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Secret {
    /// The content of this file, without white space at its end.
    File(String),
    /// A variable in the agent's environment.
    Env(String),
    /// The secret of this name that the cluster stores. From feature level 4 on.
    Cluster(String),
}

/// What an instance may use. 0: no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resources {
    /// Thousandths of a processor. The instance is only placed where they are free.
    pub cpu_millis: u32,
    /// As `cpu_millis`.
    pub memory_bytes: u64,
    /// Processes and threads.
    pub tasks: u32,
    pub open_files: u32,
}

/// On which nodes the instances run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementSpec {
    /// A CEL condition over the node's `labels`, `zone` and `name`. Empty: every node.
    pub require: String,
    pub spread: Spread,
    /// The workload on whose host it runs. From feature level 4 on, as what follows.
    #[serde(default, skip_serializing_if = "is_default")]
    pub with: Option<String>,
    /// The workloads with which it shares no host.
    #[serde(default, skip_serializing_if = "is_default")]
    pub apart: Vec<String>,
    /// A condition like `require`, for the nodes whose copies get no role by themselves. Empty: none. From level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub reserve: String,
}

/// What several instances are spread over first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Spread {
    #[default]
    Node,
    Zone,
}

/// When a cron workload runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CronSchedule {
    /// Five fields: minute, hour, day of the month, month, day of the week.
    pub cron: String,
    /// An IANA time zone.
    pub timezone: String,
    /// Whether a run that was missed is made up for.
    pub run_missed: bool,
}

/// How the instances are replaced when the specification changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateSpec {
    /// How many instances may be missing at a time.
    pub max_unavailable: u32,
    /// How long a new instance may take to be healthy.
    pub healthy_within_ms: u64,
    /// Whether the last good version comes back if a new instance isn't healthy in time.
    pub rollback: bool,
}

impl Default for UpdateSpec {
    fn default() -> Self {
        Self { max_unavailable: 1, healthy_within_ms: 120_000, rollback: true }
    }
}

/// Commands that the node runs around an instance, as its user and with its environment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hooks {
    /// If it fails, the instance isn't started.
    pub pre_start: Option<Hook>,
    pub post_start: Option<Hook>,
    /// Before the instance is asked to end.
    pub pre_stop: Option<Hook>,
    pub post_stop: Option<Hook>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hook {
    pub command: Vec<String>,
    pub timeout_ms: u64,
}

/// Where an instance exports metrics, in the text format of Prometheus or in that of OpenMetrics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetricsSpec {
    /// As its own node reaches it.
    pub url: String,
}

/// A directory that moves with the instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataSpec {
    pub path: String,
    pub backup: BackupSpec,
    /// The longest span of writes that may be lost without a person's consent. `None`: the default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub may_lose_ms: Option<u64>,
}

impl DataSpec {
    #[must_use]
    pub fn may_lose_ms(&self, level: u16) -> u64 {
        let usual =
            if Feature::SafeDefaults.is_in(level) { 0 } else { self.backup.every_ms.saturating_mul(2) };
        self.may_lose_ms.unwrap_or(usual)
    }
}
