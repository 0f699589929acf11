//! Workloads in the replicated state: where their instances are placed. Their specifications are in spec.rs.

use super::{spec::WorkloadSpec, start_waits::StartWaits};
use crate::{
    ids::{FailureId, Generation, InstanceId, LeaseEpoch, NodeId},
    ledger::{
        AddressRoute, AddressStatus, BackupStatus, CheckResult, DataRole, DeathRecord, FileAccess,
        HomeDirectory, LastHolder, LastWords, LeftData, LoadedSecrets, LossAccepted, NewestData, OverdueRun,
        Rehearsals, Reload, Restoring, Roles, Rotation, Run, ServerReport, ServiceStatus, is_default,
    },
    text::Text,
    time::WallTime,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Workload {
    pub spec: WorkloadSpec,
    /// Index of the entry that last changed the specification or the desired state.
    pub version: u64,
    pub stopped: bool,
    /// Removed once none of its instances runs.
    pub deleted: bool,
    pub created_at: WallTime,
    /// By instance index.
    pub slots: BTreeMap<u32, Slot>,
    /// When an operator had stopped it, oldest first. These times don't count as downtime.
    pub pauses: Vec<Pause>,
    /// A rolling restart replaces placements up to this generation, one at a time. Zero: none was asked for.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restart_through: Generation,
    /// The specifications that it had, oldest first. The last entry is the current one. Empty until the workload is
    /// created or changed at feature level 2.
    #[serde(default, skip_serializing_if = "is_default")]
    pub versions: Vec<Version>,
    /// The newest version of which all instances were healthy, before the current one. Zero: there is none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub good_version: u64,
    /// The change that isn't finished yet.
    #[serde(default, skip_serializing_if = "is_default")]
    pub update: Option<Update>,
    /// The change that was taken back, until the next one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rolled_back: Option<RolledBack>,
    /// For a cron workload: runs that were due up to this time are settled.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scheduled_through: WallTime,
    /// The time of the last run that was started. If the clock goes back, that run isn't repeated.
    #[serde(default, skip_serializing_if = "is_default")]
    pub last_run_due: WallTime,
    /// Indexes that have no replica although a higher one has: scaling down removes the least healthy replicas. From
    /// feature level 3 on, as what follows.
    #[serde(default, skip_serializing_if = "is_default")]
    pub gaps: BTreeSet<u32>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub overdue: Option<OverdueRun>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub last_holders: Vec<LastHolder>,
    /// Set for a database.
    #[serde(default, skip_serializing_if = "is_default")]
    pub roles: Option<Box<Roles>>,
    /// From feature level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub start_waits: StartWaits,
    /// Set if a volume has given its files back, and no snapshots can move them. From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub directory: Option<Box<HomeDirectory>>,
    /// It was restored without `copies`, but these hosts have a volume that it got later. From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub newer_images: Vec<String>,
    /// From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rotation: Option<Box<Rotation>>,
    /// For each of its files, what that has replaced on the first host that served with it. `None`: nothing was there.
    /// From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub file_access: BTreeMap<String, Option<FileAccess>>,
    /// From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub address_routes: Vec<AddressRoute>,
    /// When clients waited for one of its addresses to move. From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub address_waits: StartWaits,
    /// From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rehearsals: Option<Box<Rehearsals>>,
    /// The password that its backup repository still has. From feature level 6 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub former_password: Option<Box<crate::ledger::RepositoryPassword>>,
    /// It was last applied below feature level 6, so its specification may have the defaults of 0.4.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_old_defaults: bool,
}

impl Workload {
    /// Whether an ordered restart hasn't reached this instance yet.
    #[must_use]
    pub fn awaits_restart(&self, placement: &Placement) -> bool {
        placement.restart_ordered || placement.generation <= self.restart_through
    }

    /// A workload that was just created, without slots.
    #[must_use]
    pub fn new(spec: WorkloadSpec, version: u64, created_at: WallTime) -> Self {
        Self {
            spec,
            version,
            stopped: false,
            deleted: false,
            created_at,
            slots: BTreeMap::new(),
            pauses: Vec::new(),
            restart_through: Generation::default(),
            versions: Vec::new(),
            good_version: 0,
            update: None,
            rolled_back: None,
            scheduled_through: WallTime::default(),
            last_run_due: WallTime::default(),
            gaps: BTreeSet::new(),
            overdue: None,
            last_holders: Vec::new(),
            roles: None,
            start_waits: StartWaits::default(),
            directory: None,
            newer_images: Vec::new(),
            rotation: None,
            file_access: BTreeMap::new(),
            address_routes: Vec::new(),
            address_waits: StartWaits::default(),
            rehearsals: None,
            former_password: None,
            has_old_defaults: false,
        }
    }
}

/// A specification that a workload has or had.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// The index of the entry that applied it.
    pub version: u64,
    /// `None` for the current one.
    pub spec: Option<Box<WorkloadSpec>>,
    pub applied_at: WallTime,
    pub actor: String,
    /// Why it was applied, unless an operator applied it from a file. Once it has failed, why.
    pub note: Text,
    /// It was taken back, because its instances weren't healthy.
    #[serde(default, skip_serializing_if = "is_default")]
    pub failed: bool,
}

/// A change whose new instances aren't all healthy yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    pub version: u64,
    pub since: WallTime,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RolledBack {
    /// The version that was taken back.
    pub version: u64,
    pub at: WallTime,
    pub reason: Text,
}

/// A planned stop. `to` is `None` while it lasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pause {
    pub from: WallTime,
    pub to: Option<WallTime>,
}

/// Where one instance of a workload is placed. The index is 0 for a singleton, 0 to N-1 for replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slot {
    /// The node that may run the instance now. No other node may while this is `Some`.
    pub placement: Option<Placement>,
    /// The revoked epoch that blocks the next placement until it is safe (`Ledger::blocking_epoch`).
    pub waits_for: Option<LeaseEpoch>,
    /// The node on which it failed last. The next placement avoids it if another node is suitable.
    pub avoid: Option<NodeId>,
    /// Its open failure, if any.
    pub failure: Option<FailureId>,
    /// Moves to other nodes since it last ran for a whole restart window. Their number is limited.
    pub moves: u32,
    /// The last known state while it isn't placed.
    pub last: InstanceState,
    /// The placement that ended with its epoch, until the instance runs again. The failure record is made from it.
    pub lost: Option<Lost>,
    /// When an operator's order (apply, start, restart, drain) last made it start. Zero: never, or at feature level 1.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ordered_at: WallTime,
    /// The node whose instance this is, if the workload runs once on each node, or is a database.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pinned: Option<NodeId>,
    /// The node on which it ran last.
    #[serde(default, skip_serializing_if = "is_default")]
    pub home: Option<NodeId>,
    /// The nodes that used up their restarts of it, the latest last. Cleared together with `avoid`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub gave_up_on: Vec<NodeId>,
    /// An operator's order to move it, until it is placed again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub moving: Option<Move>,
    /// It has nothing to do: its run has completed, or its next one isn't due yet.
    #[serde(default, skip_serializing_if = "is_default")]
    pub idle: bool,
    /// Another run is due as soon as the present one has completed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub run_again: bool,
    /// When its last run completed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub completed_at: Option<WallTime>,
    /// Its data was restored during the open failure. That happens once.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restored: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub backup: Option<BackupStatus>,
    /// An operator's order to restore its data, until an instance has started with that data. Before feature level 5,
    /// until it is placed again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restoring: Option<Restoring>,
    /// A node has given up the last such order, so later instances have the data from before it. From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restore_failed: bool,
    /// The end of its output, until the end of the instance is reported.
    #[serde(default, skip_serializing_if = "is_default")]
    pub words: LastWords,
    /// The node that gets ready for the instance, until it is placed again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub preparation: Option<Preparation>,
    /// Where its newest data is. From feature level 3 on, as what follows.
    #[serde(default, skip_serializing_if = "is_default")]
    pub data: Option<NewestData>,
    /// Data that it went on without, oldest first.
    #[serde(default, skip_serializing_if = "is_default")]
    pub left: Vec<LeftData>,
    /// The generations of such data that people gave up lately. Only their snapshots and directories are removed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub discarded: Vec<Generation>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub loss_accepted: Option<LossAccepted>,
    /// The present or the last run of a job.
    #[serde(default, skip_serializing_if = "is_default")]
    pub run: Run,
    /// When a new instance of a change ended with exit code 0 before it had proved to work.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ended_early_at: Option<WallTime>,
    /// Its instances have done so before the change, too. So that is their way to work.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_short_runs: bool,
    /// Its last instance was asked to end, and was killed because it didn't in time.
    #[serde(default, skip_serializing_if = "is_default")]
    pub was_killed: bool,
}

/// Done by the next node, before the present instance is asked to end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preparation {
    pub node: NodeId,
    /// The version of the workload that it is for.
    pub version: u64,
    pub since: WallTime,
    pub state: Readiness,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Readiness {
    Waits,
    Ready,
    /// Why the node can't run the instance.
    Failed(Text),
}

/// An order to move an instance to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    pub from: NodeId,
    /// `None`: the leader chooses.
    pub to: Option<NodeId>,
}

/// A placement that ended with its epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lost {
    pub node: NodeId,
    pub generation: Generation,
    pub instance: InstanceId,
    /// The death record of the node: why the epoch ended.
    pub death: DeathRecord,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    pub node: NodeId,
    /// The lease that its guard watches, whatever the specification says since. Zero: none.
    pub epoch: LeaseEpoch,
    pub generation: Generation,
    /// The version of the workload that the instance should run: the one it was placed with, or a later one. A later
    /// version makes the node restart the instance in place.
    pub version: u64,
    pub placed_at: WallTime,
    /// Why the instance was asked to end. The node stops it and confirms the end.
    pub evicted: Option<Text>,
    pub instance: InstanceId,
    pub state: InstanceState,
    pub pid: u32,
    pub started_at: Option<WallTime>,
    pub restarts: u32,
    pub unconfined: bool,
    pub detail: Text,
    /// The last results of its health checks, by the text of the check. Empty after each start.
    #[serde(default, skip_serializing_if = "is_default")]
    pub checks: BTreeMap<String, CheckResult>,
    /// The ports of the host that it has, by name, including those that were assigned. Empty at feature level 1.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ports: BTreeMap<String, u16>,
    /// What happens to its data before it starts, if that isn't decided by its age.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restore: Option<Restoring>,
    /// It was asked to end, and its successor starts where the newest data is. So it needs no last snapshot.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stays: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub data_role: DataRole,
    /// How long its unit or its image lets it take to stop, as its node has reported.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stop_timeout_ms: Option<u64>,
    /// A later version than `version` that the instance has taken on without a restart. Zero: none. From feature level 3
    /// on, as what follows.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kept_through: u64,
    /// When it last ended with exit code 0 after a healthy run, and was started again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub finished_at: Option<WallTime>,
    /// What its host has reported about the addresses of the workload.
    #[serde(default, skip_serializing_if = "is_default")]
    pub addresses: Vec<AddressStatus>,
    /// What the server of a database has reported since its start.
    #[serde(default, skip_serializing_if = "is_default")]
    pub server: Option<Box<ServerReport>>,
    /// As `checks`, for those that only raise an alert. From feature level 4 on, as what follows.
    #[serde(default, skip_serializing_if = "is_default")]
    pub alert_checks: BTreeMap<String, CheckResult>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub reload: Option<Reload>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub secrets: LoadedSecrets,
    /// The value of `version` with which the instance has exited during maintenance, until it starts again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub halted_version: Option<u64>,
    /// This instance alone is to be restarted, by an operator's order or for a new secret or file.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restart_ordered: bool,
    /// The containers of a Compose project, as its node has last reported them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub services: Vec<ServiceStatus>,
    /// The other workloads whose volumes it may use, and which were mounted when it was placed. From feature level 5 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub used_volumes: BTreeSet<String>,
    /// It restarts in place, and the process of the former version hasn't exited yet. From feature level 6 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub former_is_stopping: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum InstanceState {
    #[default]
    Pending,
    Starting,
    Running,
    Stopping,
    Stopped,
    Failed,
    Lost,
    /// Its run has ended with exit code 0. From feature level 2 on.
    Completed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Exit {
    Code(i32),
    Signal(i32),
    /// It couldn't be started at all.
    NeverRan,
}
