//! When an instance may be stopped by plan: enough others serve, its next node is ready, and its data is saved.

use super::{
    choices::Choices,
    placement,
    slot_needs::{Need, need},
};
use crate::{
    ids::NodeId,
    ledger::{
        DataRole, DataSpec, InstanceState, Ledger, NodeState, Placement, Readiness, Scheduling, Workload,
    },
    time::WallTime,
};
use core::time::Duration;
use std::collections::BTreeSet;

/// The longest that a node may take to get ready for an instance. After that the instance moves anyway.
const PREPARED_WITHIN: Duration = Duration::from_secs(3_600);
/// The same for a node that only checks whether it can read the snapshots. Then it is asked again.
const LISTED_WITHIN: Duration = Duration::from_secs(90);
/// The pause before another node is asked to get ready, after one that couldn't. People see meanwhile why not.
const PREPARE_NEXT: Duration = Duration::from_secs(10);
/// The pause before a node that couldn't get ready tries it again.
const PREPARE_AGAIN: Duration = Duration::from_secs(60);

/// Whether a planned eviction may happen now. It waits until enough other instances of the workload serve, and until
/// there is a node to move to. If no node can take it, not even later, it doesn't wait, since a person asked for it.
/// `under_way`: other instances that serve, and are about to be evicted. `away`: the instances that don't serve.
#[must_use]
pub fn may_disturb(
    choices: &Choices<'_, '_>,
    workload: &Workload,
    index: u32,
    under_way: usize,
    away: &BTreeSet<u32>,
) -> bool {
    let ledger = choices.view.ledger;
    let Some(slot) = workload.slots.get(&index) else { return false };
    if ledger.maintenance.covers(&workload.spec.name) {
        // Its host shuts down, and it waits for no other one.
        return true;
    }
    let is_away = away.contains(&index);
    let most = usize::try_from(workload.spec.update.max_unavailable).unwrap_or(usize::MAX);
    if under_way + away.len() >= most && !is_away {
        return false;
    }

    let next = choices.next(workload, index);
    let is_outdated = slot.placement.as_ref().is_some_and(|placement| workload.is_outdated(placement));
    let host = slot.placement.as_ref().and_then(|placement| ledger.nodes.get(&placement.node));
    // A change that no node can run stops nothing, unless the instance must leave its node anyway.
    let stays = (is_outdated || next.as_ref().is_err_and(placement::WhyNot::forbids_stop))
        && host.is_some_and(|node| node.state == NodeState::Alive && !node.scheduling.is_drained());
    if slot.pinned.is_some() {
        return next.is_ok() || !stays || choices.ends_here(workload, slot);
    }
    // What must end anyway doesn't wait for the node that an operator wants.
    let order =
        slot.moving.filter(|_| slot.placement.as_ref().is_some_and(|p| is_only_moved(ledger, workload, p)));
    match (next, order) {
        (Ok(node), Some(order)) => order.to.map_or(node != order.from, |to| node == to),
        (Ok(_), None) => true,
        (Err(_), Some(_)) => false,
        (Err(why), None) => !why.may_pass() && !stays,
    }
}

/// Whether an operator's order to move it is the only reason why the instance would end.
fn is_only_moved(ledger: &Ledger, workload: &Workload, placement: &Placement) -> bool {
    ledger.nodes.get(&placement.node).is_some_and(|node| !node.scheduling.is_drained())
        && !workload.awaits_restart(placement)
        && !workload.is_outdated(placement)
}

/// Whether the next node is ready for a singleton that is about to move there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ready {
    Yes,
    /// The instance moves in any case once this has passed since the order.
    YesAfter {
        since: WallTime,
        pause: Duration,
    },
    /// This node must be ordered to get ready.
    Order(NodeId),
    /// The same, once this has passed since the last order.
    OrderAfter {
        node: NodeId,
        since: WallTime,
        pause: Duration,
    },
}

#[must_use]
pub fn next_node(choices: &Choices<'_, '_>, workload: &Workload, index: u32) -> Ready {
    let ledger = choices.view.ledger;
    let slot = workload.slots.get(&index);
    let Some((slot, placement)) = slot.and_then(|slot| Some((slot, slot.placement.as_ref()?))) else {
        return Ready::Yes;
    };
    let only_lists = !workload.spec.driver.capabilities().uses_containers;
    if !workload.spec.needs_preparation() || (only_lists && host_stops(ledger, placement)) {
        return Ready::Yes;
    }
    let stays = |node| node == placement.node && workload.spec_of(placement).driver == workload.spec.driver;
    let Ok(node) = choices.next(workload, index) else { return Ready::Yes };
    if stays(node) {
        return Ready::Yes;
    }
    let order = slot.preparation.as_ref().filter(|order| order.version == workload.version);
    let Some(order) = order else { return Ready::Order(node) };
    let since = order.since;
    let order_after = |pause| Ready::OrderAfter { node, since, pause };
    if order.node != node {
        let failed = matches!(order.state, Readiness::Failed(_));
        return if failed { order_after(PREPARE_NEXT) } else { Ready::Order(node) };
    }
    let drains =
        ledger.nodes.get(&placement.node).is_some_and(|node| node.scheduling != Scheduling::Eligible);
    // Data that the next node can't read stays where it is.
    let must_be_ready = workload.spec.storage.moves_by_snapshots()
        && slot.loss_accepted.is_none()
        && !host_stops(ledger, placement);
    match order.state {
        Readiness::Ready => Ready::Yes,
        // Reading the list of snapshots takes a minute at most.
        Readiness::Waits if must_be_ready && only_lists => order_after(LISTED_WITHIN),
        Readiness::Waits if must_be_ready => order_after(PREPARED_WITHIN),
        Readiness::Waits => Ready::YesAfter { since, pause: PREPARED_WITHIN },
        // The present node goes away, whether or not the next one is ready.
        Readiness::Failed(_) if drains && !must_be_ready => Ready::Yes,
        Readiness::Failed(_) => order_after(PREPARE_AGAIN),
    }
}

/// Whether the host of the instance shuts down. The instance can't stay then, whatever becomes of its snapshots.
fn host_stops(ledger: &Ledger, placement: &Placement) -> bool {
    ledger.nodes.get(&placement.node).is_some_and(|node| node.stops)
}

/// Whether the successor of this instance starts on the same node with the same data.
#[must_use]
pub fn stays(choices: &Choices<'_, '_>, workload: &Workload, index: u32) -> bool {
    let ledger = choices.view.ledger;
    let Some(placement) = workload.slots.get(&index).and_then(|slot| slot.placement.as_ref()) else {
        return false;
    };
    let path = |data: Option<&DataSpec>| data.map(|data| data.path.clone());
    let is_eligible =
        ledger.nodes.get(&placement.node).is_some_and(|node| !node.scheduling.is_drained() && !node.stops);
    if !is_eligible && !workload.is_outdated(placement) {
        // Its data may keep it here, and a restart on this node wouldn't help the drain.
        return false;
    }
    let next = choices.next(workload, index);
    // An instance without snapshots can't write one, so the first snapshot follows its restart.
    let present = path(workload.spec_of(placement).storage.snapshots());
    (present.is_none() || present == path(workload.spec.storage.snapshots()))
        && next.map_or(is_eligible, |node| node == placement.node)
}

/// What must happen to the data of a running instance before it may be asked to leave its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BeforeMove {
    Nothing,
    /// A snapshot is being written.
    Wait,
    /// The last snapshot is from this time. If it isn't recent, another one is needed while the instance still runs.
    Recent(WallTime),
    /// The last attempt to write one failed at this time. The instance stays until one succeeds.
    Failed(WallTime),
    /// It has left this node before, and didn't start on the next one. It stays until a person moves it.
    Returned,
    /// Only this node has its directory, and there are no snapshots. It stays until a person accepts the loss.
    Unmovable,
}

#[must_use]
pub fn before_move(ledger: &Ledger, workload: &Workload, index: u32) -> BeforeMove {
    let slot = workload.slots.get(&index);
    let Some((slot, placement)) = slot.and_then(|slot| Some((slot, slot.placement.as_ref()?))) else {
        return BeforeMove::Nothing;
    };
    let is_drained = ledger.nodes.get(&placement.node).is_some_and(|node| node.scheduling.is_drained());
    if workload.directory.is_some()
        && is_drained
        && slot.loss_accepted.is_none()
        && !host_stops(ledger, placement)
    {
        return BeforeMove::Unmovable;
    }
    let is_free = slot.loss_accepted.is_some() || placement.state != InstanceState::Running;
    if is_free || host_stops(ledger, placement) || !workload.spec.storage.moves_by_snapshots() {
        return BeforeMove::Nothing;
    }
    if placement.data_role == DataRole::Returned && is_drained && slot.moving.is_none() {
        return BeforeMove::Returned;
    }
    let Some(backup) = &slot.backup else { return BeforeMove::Recent(WallTime::default()) };
    let tried_at = backup.tried_at.unwrap_or_default();
    match (backup.ordered_at, &backup.error) {
        (Some(_), _) => BeforeMove::Wait,
        (None, Some(_)) => BeforeMove::Failed(tried_at),
        (None, None) => BeforeMove::Recent(tried_at),
    }
}

/// The instances that don't serve, although others could wait for them.
#[must_use]
pub fn away(choices: &Choices<'_, '_>, workload: &Workload) -> BTreeSet<u32> {
    workload.indexes().filter(|index| !serves(choices, workload, *index)).collect()
}

/// Whether the instance serves, or can't be waited for.
fn serves(choices: &Choices<'_, '_>, workload: &Workload, index: u32) -> bool {
    let Some(slot) = workload.slots.get(&index) else { return false };
    match &slot.placement {
        Some(p) => p.evicted.is_none() && !placement::is_first_start(p) && !awaits_checks(p, workload),
        // An instance that finds no node isn't waited for.
        None => {
            !need(choices.view.ledger, workload, index).is_placement()
                || finds_no_node(choices, workload, index)
        }
    }
}

/// Whether a change doesn't wait for this instance, which isn't placed: it has nothing to do now, or no node can run
/// it.
#[must_use]
pub fn is_skipped(choices: &Choices<'_, '_>, workload: &Workload, index: u32) -> bool {
    match need(choices.view.ledger, workload, index) {
        Need::Place | Need::Restore => finds_no_node(choices, workload, index),
        Need::Nothing | Need::AwaitEnd(_) | Need::AwaitWorkload(_) => true,
        _ => false,
    }
}

fn finds_no_node(choices: &Choices<'_, '_>, workload: &Workload, index: u32) -> bool {
    choices.next(workload, index).is_err_and(|why| !why.is_busy())
}

/// Whether the instance runs for the first time here, and hasn't passed its health checks yet.
fn awaits_checks(placement: &Placement, workload: &Workload) -> bool {
    placement.state == InstanceState::Running
        && placement.restarts == 0
        && placement.serves_since(workload.spec_of(placement)).is_none()
}
