//! Whether the instances of a service serve, and how long each other state may last.
//!
//! An instance serves if it runs, its checks pass, its writes complete, and the addresses that it owns lead to it. The
//! ledger records since when it doesn't (`ledger/failures/interruptions.rs`). After the deadline the leader opens a
//! failure record (`recovery/overdue.rs`), and `WorkloadDown` fires. No recovery decision reads that record, so a deadline
//! never stops or moves an instance.
//!
//! An instance that its guard has paused needs no deadline here: its node has lost its lease, which is a failure of its own.

#[cfg(test)]
mod tests;

use crate::text::redaction::check_without_credentials;
use crate::{
    database::{Database, volume::Volume},
    ids::NodeId,
    ledger::{
        AddressSpec, CheckSpec, InstanceState, Ledger, Placement, READY_CHECK, ServiceStatus, Slot,
        TRANSFER_MS, Workload,
    },
    recovery::{
        placement::is_candidate,
        places::is_excluded,
        relations::{awaited_by_start, describe_wait},
        waits_for_data::why_it_waits,
    },
    text::{
        Text,
        catalogue::{addresses, checks, records},
    },
    time::WallTime,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A shorter interruption is routine: it doesn't lower the cluster's health, and no deadline is shorter.
pub const ROUTINE_INTERRUPTION_MS: u64 = 30_000;
/// A standby replaces a stalled primary or a lost standby well within this time.
const WRITES_RESUME_WITHIN_MS: u64 = 45_000;

/// The state of an instance that should run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Serving,
    Interrupted(Stage),
    /// It doesn't serve, and the deadline of another instance or of another alert applies: `Unplaceable` and `SlowStop`
    /// for single replicas, and `DatabaseDown` for a database without a primary.
    Covered,
}

/// Why an instance doesn't serve, in the order in which a move passes through the stages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Stage {
    /// It runs, but the writes to its volume or its database don't complete.
    WritesBlocked,
    Stopping,
    /// It waits for a host, its data, another workload or its restart.
    Waiting,
    /// Its host prepares the start.
    Preparing,
    /// It has been started, but a check doesn't pass, or its unit or container isn't ready. This includes a unit that an
    /// operator or a package stops or restarts.
    NotReady,
    /// It works, but an address that it owns doesn't lead to its host.
    Unreached,
}

impl Stage {
    /// How long this instance may stay in the stage.
    #[must_use]
    pub fn deadline_ms(self, workload: &Workload, index: u32) -> u64 {
        let spec = &workload.spec;
        let start_ms = spec.update.healthy_within_ms.max(ROUTINE_INTERRUPTION_MS);
        // An operator who deploys or restores a service expects to wait for its images and its data.
        let is_new = workload.update.is_some() && workload.good_version == 0;
        let is_restored = workload.slots.get(&index).is_some_and(|slot| slot.restoring.is_some());
        let may_transfer = is_new || is_restored;
        match self {
            Self::WritesBlocked => WRITES_RESUME_WITHIN_MS,
            Self::Stopping => start_ms.max(spec.exits_within_ms()),
            Self::Waiting if may_transfer => start_ms.max(TRANSFER_MS),
            Self::Waiting => start_ms,
            Self::Preparing if may_transfer => start_ms.max(spec.prepares_within_ms()),
            Self::Preparing => start_ms.max(spec.start_hooks_ms()),
            Self::NotReady => spec.checks.iter().map(CheckSpec::slowest_ms).fold(start_ms, u64::max),
            Self::Unreached => {
                spec.addresses.iter().map(AddressSpec::moves_within_ms).fold(start_ms, u64::max)
            }
        }
    }
}

/// The states of the instances that should serve now, by index. Empty for a job, and for the servers of a volume.
///
/// The ledger's rules use this function, so a change of its result needs a feature level.
#[must_use]
pub fn states(ledger: &Ledger, workload: &Workload) -> BTreeMap<u32, State> {
    if !workload.spec.is_service() || workload.spec.is_volume() {
        return BTreeMap::new();
    }
    let slots = workload.slots.iter().filter(|(index, _)| workload.wants(**index));
    if let Some(database) = Database::of(ledger, workload) {
        return slots.map(|(index, slot)| (*index, state_of_server(&database, slot))).collect();
    }

    // If no instance runs or starts, the first one that stops or waits stands for the whole workload.
    let mut is_covered = workload.placed().any(|placement| placement.evicted.is_none());
    let mut states = BTreeMap::new();
    for (index, slot) in slots.filter(|(_, slot)| !lacks_its_node(ledger, workload, slot)) {
        let state = match &slot.placement {
            Some(placement) if placement.evicted.is_none() => state_of_placed(ledger, workload, placement),
            _ if is_covered => State::Covered,
            Some(_) => State::Interrupted(Stage::Stopping),
            None if slot.pinned.is_some() && awaited_by_start(ledger, workload, slot).is_none() => {
                State::Covered
            }
            None => State::Interrupted(Stage::Waiting),
        };
        is_covered |= state != State::Covered;
        states.insert(*index, state);
    }
    states
}

/// Whether the slot belongs to a node that is away, drained or excluded.
fn lacks_its_node(ledger: &Ledger, workload: &Workload, slot: &Slot) -> bool {
    let is_away = slot.pinned.is_some_and(|id| !ledger.nodes.get(&id).is_some_and(is_candidate));
    (slot.placement.is_none() && is_away) || is_excluded(ledger, workload, slot)
}

/// Clients write to the primary, so all servers share its state.
fn state_of_server(database: &Database<'_>, slot: &Slot) -> State {
    let Some((primary, _)) = database.leading() else { return State::Covered };
    let stage = if database.blocks_writes() {
        Stage::WritesBlocked
    } else if is_unreached(database.workload, primary.node) {
        Stage::Unreached
    } else {
        return State::Serving;
    };
    if slot.pinned == Some(primary.node) { State::Interrupted(stage) } else { State::Covered }
}

fn is_unreached(workload: &Workload, node: NodeId) -> bool {
    workload.interrupted_addresses().any(|route| route.owner == node)
}

fn state_of_placed(ledger: &Ledger, workload: &Workload, placement: &Placement) -> State {
    let spec = workload.spec_of(placement);
    // A Compose project keeps its readiness, and so its address, while one of its containers restarts.
    let is_ready =
        placement.serves_since(spec).is_some() && ServiceStatus::why_not_ready(&placement.services).is_none();
    let writes_are_blocked = spec.storage.has_volume()
        && Volume::of_service(ledger, &spec.name).is_some_and(|volume| volume.copies.blocks_writes());
    State::Interrupted(match placement.state {
        InstanceState::Running if !is_ready => Stage::NotReady,
        InstanceState::Running if writes_are_blocked => Stage::WritesBlocked,
        InstanceState::Running if is_unreached(workload, placement.node) => Stage::Unreached,
        InstanceState::Running => return State::Serving,
        InstanceState::Pending | InstanceState::Starting => Stage::Preparing,
        InstanceState::Stopping => Stage::Stopping,
        InstanceState::Stopped | InstanceState::Failed | InstanceState::Lost | InstanceState::Completed => {
            Stage::Waiting
        }
    })
}

/// An interruption that lowers the cluster's health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outage {
    pub index: u32,
    pub stage: Stage,
    pub since: WallTime,
    pub is_overdue: bool,
    /// No other instance serves.
    pub is_total: bool,
}

/// The worst interruption of a workload, if it has passed its deadline, or leaves clients without an answer for longer
/// than is routine.
#[must_use]
pub fn outage(ledger: &Ledger, name: &str, now: WallTime) -> Option<Outage> {
    let interruptions = ledger.interruptions.get(name)?;
    let workload = ledger.workloads.get(name)?;
    let states = states(ledger, workload);
    let is_total = states.values().all(|state| *state != State::Serving);
    let outages = interruptions.iter().filter_map(|(&index, interruption)| {
        let State::Interrupted(stage) = *states.get(&index)? else { return None };
        let since = interruption.since;
        let is_overdue = interruption.is_overdue(workload, index, stage, now);
        let is_long = now.since_ms(since) >= ROUTINE_INTERRUPTION_MS;
        (is_overdue || (is_total && is_long)).then_some(Outage { index, stage, since, is_overdue, is_total })
    });
    outages.max_by_key(|outage| outage.is_overdue)
}

/// Why an instance in this stage doesn't serve, as a clause.
#[must_use]
pub fn explain(ledger: &Ledger, workload: &Workload, index: u32, stage: Stage) -> Text {
    let Some(slot) = workload.slots.get(&index) else { return checks::NOT_STARTED.text() };
    let Some(placement) = &slot.placement else {
        let name = &workload.spec.name;
        if slot.last != InstanceState::Pending && ledger.maintenance.covers(name) {
            return checks::NOT_STARTED.text().with_detail(&ledger.maintenance.describe_wait(name));
        }
        let awaited =
            awaited_by_start(ledger, workload, slot).map(|other| describe_wait(ledger, &other.spec.name));
        let why = why_it_waits(ledger, workload, slot).or(awaited);
        return checks::NOT_STARTED.text().with_detail(&why.unwrap_or_default());
    };
    let node = ledger.node_name(placement.node);
    match stage {
        Stage::WritesBlocked => match Volume::of_service(ledger, &workload.spec.name) {
            Some(volume) if volume.copies.is_frozen(placement.node) => checks::VOLUME_FROZEN.with(&[&node]),
            Some(_) | None => checks::WRITES_BLOCKED.with(&[&node]),
        },
        Stage::Unreached => addresses::NOT_ARRIVED.with(&[&node]),
        Stage::Stopping => checks::STILL_STOPPING.with(&[&node]),
        Stage::Waiting | Stage::Preparing => {
            checks::NOT_STARTED_ON.with(&[&node]).with_detail(&placement.detail)
        }
        Stage::NotReady => {
            checks::NOT_READY.with(&[&node]).with_detail(&why_not_ready(placement).unwrap_or_default())
        }
    }
}

fn why_not_ready(placement: &Placement) -> Option<Text> {
    if let Some(readiness) = placement.checks.get(READY_CHECK).filter(|result| !result.passing) {
        return Some(readiness.output.clone());
    }
    match placement.checks.iter().find(|(_, result)| !result.passing) {
        Some((check, result)) => {
            Some(records::CHECK_FAILED.with(&[&check_without_credentials(check), &result.output]))
        }
        None => ServiceStatus::why_not_ready(&placement.services),
    }
}
