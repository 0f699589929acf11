//! What a node reports about an instance that is or was placed on it.

use crate::{
    ledger::{AddressStatus, DataLink, Exit, FileAccess, LastWords, ServerReport, ServiceStatus, Snapshot},
    text::Text,
    time::WallTime,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A node's report on one of its instances.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Report {
    Starting,
    Running {
        pid: u32,
        started_at: WallTime,
        unconfined: bool,
    },
    /// The instance ended without being asked to. The node starts it again after `restart_in_ms`.
    Restarting {
        exit: Exit,
        restart_in_ms: u64,
        restarts: u32,
        /// Why it ended, if the exit alone doesn't tell.
        detail: Text,
        /// The guard ended it because the lease of the node was about to run out. Nothing is wrong with the workload.
        #[serde(default)]
        lease_ended: bool,
        /// By the node's clock. The report comes later if there was no leader.
        #[serde(default)]
        ended_at: Option<WallTime>,
    },
    /// The node has used up its restarts. It never starts this generation again, and the process tree is empty.
    GaveUp {
        exit: Exit,
        detail: Text,
    },
    /// The node has recorded durably that the process tree of this generation is empty and never starts again. The next
    /// placement is safe.
    Ended {
        exit: Option<Exit>,
    },
    /// The result of a health check has changed. If it fails now, the node stops the instance and starts it again.
    Checked {
        /// The text of its `Probe`.
        check: String,
        passing: bool,
        output: Text,
        /// It fails, but the instance may still be starting. Only people need to know.
        #[serde(default, skip_serializing_if = "core::ops::Not::not")]
        starting: bool,
        /// How long ago the last probe passed, by the node's monotonic clock. `None` if none has, or for a check that
        /// passes.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        passed_ms_ago: Option<u64>,
    },
    /// The end of the output of an instance that ended without being asked to. Comes before the report of the end.
    LastWords(Box<LastWords>),
    /// The run of a `once` or `cron` workload has ended with exit code 0, and its process tree is empty.
    Completed,
    /// `order`: when an operator ordered this snapshot.
    BackedUp {
        newest: Box<Snapshot>,
        order: Option<WallTime>,
    },
    BackupFailed {
        reason: Text,
        order: Option<WallTime>,
    },
    /// The instance has started from the snapshot of this time. Zero: without data, although there was some. Feature
    /// level 3.
    StartedFrom {
        taken_at: WallTime,
    },
    /// The instance has started with an empty directory, and has never written anything before. Feature level 3.
    StartedEmpty,
    /// The newest snapshot that the store had when the instance or its agent started. Feature level 3.
    SnapshotFound {
        newest: Box<Snapshot>,
    },
    /// The symbolic links that point out of the data directory. Replaces the last such report. Feature level 4.
    DataLinks {
        links: Vec<DataLink>,
    },
    /// The instance was frozen for this long, and goes on under the same lease. Feature level 3.
    Paused {
        ms: u64,
    },
    /// How long the unit or the image lets the instance take to stop. Feature level 3.
    StopTimeout {
        ms: u64,
    },
    /// A planned stop had to kill the instance. Feature level 6.
    KilledAtStop,
    /// The process is being stopped, so that the placement's new version can start. Feature level 6.
    StopsForUpdate,
    /// The kernel has killed processes of the instance for lack of memory, and its main process lives. `count`: since the
    /// last such report. Feature level 3.
    MemoryKills {
        count: u32,
    },
    /// Free ports that replace assigned ones, or the assigned ports with which the instance starts. Feature level 3.
    PortsChosen {
        ports: BTreeMap<String, u16>,
    },
    /// The instance of a service has ended with exit code 0 after a healthy run, and starts again. Feature level 3.
    Finished,
    /// What the host has of the addresses of the workload. Replaces the last such report. Feature level 3.
    Addresses {
        statuses: Vec<AddressStatus>,
    },
    /// What the server of a database says of itself. Replaces the last such report. Feature level 3.
    Server(Box<ServerReport>),
    /// The instance has started with the values of all secrets up to this version. Feature level 4.
    SecretsLoaded {
        through: u64,
    },
    /// The result of `Reload::Ordered`: the same version for the new files, or why the instance keeps its old ones. Feature
    /// level 4.
    Reloaded {
        order: u64,
        result: Result<u64, Text>,
    },
    /// The other result of `Reload::Ordered`: the service reads this changed file only at its start. Feature level 5.
    ReloadNeedsRestart {
        order: u64,
        path: String,
    },
    /// The instance starts with the last good values of its secrets, because the new ones failed a check. Feature level 5.
    SecretsRefused {
        reason: Text,
    },
    /// The instance serves with files that have inherited these owners and modes, by path. Feature level 5.
    FileAccess {
        inherited: BTreeMap<String, Option<FileAccess>>,
    },
    /// What the containers of a Compose project do. Replaces the last such report. Feature level 4.
    Services {
        services: Vec<ServiceStatus>,
    },
    /// The instance of this version has exited during maintenance, and isn't restarted meanwhile. Feature level 4.
    Halted {
        exit: Exit,
        detail: Text,
        version: u64,
    },
}
