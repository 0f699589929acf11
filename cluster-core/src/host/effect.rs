//! What a host does.

use super::{AddressOrder, Key};
use crate::{
    database::duty::Orders,
    ids::{InstanceId, LeaseEpoch},
    instance::Placement,
    ledger::{Body, RecoverySpec, WorkloadSpec},
    text::Text,
};
use core::time::Duration;
use std::collections::BTreeMap;

#[derive(Debug)]
pub enum Effect {
    /// `Host::wanted` was read from this step's ledger. Unless the host is stopping, it is stored for the next agent.
    Reviewed,
    /// Find the `StartFacts`. Only these ports can be replaced.
    Examine {
        instance: InstanceId,
        ports: BTreeMap<String, u16>,
    },
    /// Install the files of this specification, and remove those that it no longer has.
    Install {
        instance: InstanceId,
        spec: Box<WorkloadSpec>,
    },
    Launch(Launch),
    /// Have the instance's client report its readiness. Then tell the ledger that the instance isn't ready yet.
    AwaitReadiness {
        instance: InstanceId,
        report: Box<Body>,
    },
    /// Give the running instance the files of this specification.
    Reload {
        instance: InstanceId,
        order: u64,
        spec: Box<WorkloadSpec>,
        /// The version up to which the instance had the secrets at its start.
        started_with: u64,
    },
    /// Tell the guard the time-out for a stop, and perhaps the signal.
    SetStop {
        instance: InstanceId,
        recovery: RecoverySpec,
        sets_signal: bool,
    },
    /// `timeout` applies if the guard has none.
    Stop {
        instance: InstanceId,
        timeout: Option<Duration>,
        last_snapshot: LastSnapshot,
    },
    Kill(InstanceId),
    /// The instance whose state file can't be read belongs to this slot.
    Identify(InstanceId, Key),
    /// Remove the instance's files. Its exit is proven.
    Forget(InstanceId),
    /// `Host::supervised` may have changed.
    Supervise,
    /// Have each check report its result again.
    ResetChecks(InstanceId),
    /// Have the client report its state again.
    ResetClient(InstanceId),
    /// A check fails, so the cause is to be examined.
    Investigate(Key),
    /// All addresses that this host may have.
    Addresses(Vec<AddressOrder>),
    /// The orders for all servers of databases and volumes on this host, from this step's ledger.
    Servers(BTreeMap<InstanceId, Orders>),
    /// Reports keep their order. The end of a generation must be on this host's disk before it is proposed.
    Report(Box<Body>),
    /// For the log.
    Notice {
        key: Option<Key>,
        instance: InstanceId,
        notice: Notice,
    },
}

/// Starts a guard. `Host::wanted_of` has the rest.
#[derive(Clone, Debug)]
pub struct Launch {
    pub instance: InstanceId,
    pub key: Key,
    pub placement: Placement,
    pub lease_ms: u64,
    /// Zero: it is killed when its lease expires.
    pub freeze_for_ms: u64,
    /// A unit that runs already has older files.
    pub has_new_files: bool,
    /// As `Installed::earlier_secrets`.
    pub earlier_secrets: BTreeMap<String, u64>,
}

impl Launch {
    #[must_use]
    pub fn pauses_without(&self) -> Option<LeaseEpoch> {
        (self.freeze_for_ms > 0).then_some(self.placement.epoch)
    }
}

/// What a guard does for the data after a stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastSnapshot {
    /// What it was told at its start.
    AsAtStart,
    /// Nothing, because the successor continues with the same directory.
    Skipped,
    WithPresentSettings,
}

#[derive(Debug)]
pub enum Notice {
    PortsTaken {
        proposed: BTreeMap<String, u16>,
    },
    StartFailed(Text),
    Unhealthy(Text),
    Drains(Duration),
    /// With what may be left.
    ExitUnproven(String),
    MemoryKills(u32),
    RunsAsStored,
}
