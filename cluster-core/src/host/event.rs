//! What a host learns.

use super::{Key, Process};
use crate::{
    diagnosis::Sign,
    ids::{InstanceId, LeaseEpoch},
    instance::{Outcome, Placement},
    ledger::{AddressStatus, LastWords, Ledger, Report, ServerReport},
    text::Text,
    time::WallTime,
};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
pub enum Event<'l> {
    /// An earlier agent has left this instance. These events come first.
    Found(InstanceId, Found),
    /// The ledger has changed, and shows this session of the agent.
    Ledger(&'l Ledger),
    /// With such a ledger, whenever `Host::servers_are_due`.
    ServersDue(&'l Ledger),
    /// Those of `Host::epochs` under which an instance may start now.
    Leases(BTreeSet<LeaseEpoch>),
    /// Comes regularly, whether or not it has changed.
    Leaderless(bool),
    Observed(Observed),
    /// Answers `Effect::Examine` at once.
    Examined(InstanceId, StartFacts),
    /// Answers `Effect::Install`.
    Installed(InstanceId, Result<Installed, Text>),
    /// `Effect::Launch` has started no guard.
    LaunchFailed(InstanceId, Text),
    Started(InstanceId, Process),
    /// Comes a second time once an exit is proven that wasn't at first.
    Exited(InstanceId, Box<Exited>),
    Checked(InstanceId, CheckResult),
    Client(InstanceId, ClientNews),
    Server(InstanceId, Box<ServerReport>),
    /// How many of its processes the kernel has killed for lack of memory, in all.
    MemoryKills(InstanceId, u32),
    /// Answers `Effect::Reload`.
    Reloaded {
        order: u64,
        result: Result<Reloaded, Text>,
    },
    /// Something that only the ledger needs to know, such as a new snapshot.
    News(InstanceId, Report),
    /// The instance hasn't written anything yet, so that it needs no snapshot.
    NothingToSave(InstanceId),
    /// The agent is about to exit, and the instances stop with it.
    StopAll,
    /// This node was removed from its cluster.
    Removed,
    Tick,
}

#[derive(Debug)]
pub enum Found {
    InSlot {
        key: Key,
        placement: Placement,
        /// Its guard freezes it without this lease.
        pauses_without: Option<LeaseEpoch>,
        /// It is of another boot, and this host may be a clone of the one on which it still runs.
        may_run_elsewhere: bool,
    },
    /// Its slot has another instance.
    Surplus,
    /// Its state file can't be read.
    Unreadable {
        /// For `status`.
        note: Text,
        /// No guard runs for it, and this host may be a clone of the one on which it still runs.
        may_run_elsewhere: bool,
    },
}

#[derive(Debug)]
pub enum Observed {
    Findings(Findings),
    /// The version of each secret that this host has decrypted.
    Secrets(BTreeMap<String, u64>),
    /// What the address holder has, by workload.
    Addresses(BTreeMap<String, Vec<AddressStatus>>),
}

/// What this host has found out about the workloads that it may get.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// All workloads up to this version are examined.
    pub through: u64,
    /// Those for which this host lacks something.
    pub blocked: BTreeSet<String>,
}

#[derive(Clone, Debug, Default)]
pub struct StartFacts {
    /// It is known whether this host has the unit or the engine.
    pub is_driver_examined: bool,
    pub is_volume_mounted: bool,
    /// The names of the ports that another program has, each with a free port if one was found.
    pub taken_ports: BTreeMap<String, Option<u16>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Installed {
    pub has_changed_files: bool,
    /// The highest version of the secrets that the instance gets.
    pub secrets_through: u64,
    /// The versions of the secrets of which the instance gets the last good value.
    pub earlier_secrets: BTreeMap<String, u64>,
    /// Why the newest values failed their check, if they were tried.
    pub refusal: Option<Text>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reloaded {
    /// With the highest version of the secrets in the files.
    Done { secrets_through: u64 },
    /// The new files have passed their check, but the service reads this one only at its start.
    NeedsRestart { path: String },
}

/// Its texts have no secrets.
#[derive(Debug)]
pub struct Exited {
    pub outcome: Outcome,
    /// What may be left of its processes. `None`: it is proven that nothing is.
    pub left: Option<String>,
    pub at: Option<WallTime>,
    pub last_words: LastWords,
    /// What is wrong with this host.
    pub signs: Vec<Sign>,
}

impl Exited {
    /// A proven exit of which nothing else is known.
    #[must_use]
    pub fn with(outcome: Outcome) -> Self {
        Self { outcome, left: None, at: None, last_words: LastWords::default(), signs: Vec::new() }
    }
}

/// A result of a health check that has changed.
#[derive(Debug)]
pub struct CheckResult {
    /// The text of the check's `Probe`.
    pub check: String,
    pub passing: bool,
    /// Without secrets.
    pub output: Text,
    /// It fails, but the instance may still be starting.
    pub starting: bool,
    /// For a check that fails.
    pub passed_ms_ago: Option<u64>,
}

/// What the client process of a unit or a container has found.
#[derive(Debug)]
pub enum ClientNews {
    /// The start is over. `excused`: a check of the workload's file has failed meanwhile.
    Started {
        excused: bool,
    },
    Readiness(CheckResult),
}
