//! What one slot needs next, computed from the ledger alone. The node restarts an instance by itself. If it gives up,
//! the leader moves the instance, up to `MAX_MOVES` times. Then the leader alerts a person, and tries again after
//! growing pauses.
//!
//! The node for a slot is chosen in `placement`, the order and limits of many placements are in `recovery`, and
//! restarts in `instance`.

use super::{
    jobs, maintenance, obstacles, placement, places,
    planned_stops::{BeforeMove, before_move},
    relations, restores,
};
use crate::{
    database::volume::{Volume, service::Demand, users},
    ids::{FailureId, Generation, LeaseEpoch, NodeId},
    ledger::{
        DataPlace, Failure, FailureState, InstanceState, JobLimit, Kind, Ledger, Lost, Mark, Node, NodeState,
        Placement, Reload, Restore, Role, Slot, Subject, Wait, Workload,
    },
    text::{
        Text,
        catalogue::{self, instances, records, volumes},
    },
    time::WallTime,
};
use core::{cmp::Reverse, time::Duration};
use std::collections::BTreeMap;

/// Moves of one slot before a person is alerted. The ledger resets the count after the slot has served for its restart
/// window.
pub const MAX_MOVES: u32 = 3;
/// The pause before a slot that was given up is tried again. It doubles with each further try, up to `RETRY_MAX`.
pub const RETRY_MIN: Duration = Duration::from_secs(5);
pub const RETRY_MAX: Duration = Duration::from_secs(300);
/// How long a failed instance must run until it counts as recovered. The time doubles with each time that it was given
/// up, up to its restart window, so that a service that keeps failing is one failure with one alert.
pub const RECOVERED_AFTER: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Need {
    Nothing,
    OpenFailure {
        caused_by: Option<FailureId>,
    },
    /// It should run, and only a node must be found.
    Place,
    /// As `Place`, and the newest snapshot of its data is restored first, since restarts didn't help.
    Restore,
    /// Its host was lost at `since`, and has its newest data. After `pause` it may go on with an older snapshot.
    AwaitHost {
        node: NodeId,
        since: WallTime,
        pause: Duration,
    },
    /// It could start, but an instance that is away may still run under this epoch, or without a lease.
    AwaitEnd(LeaseEpoch),
    /// It must stop at once: its host can't start it, the host of its newest data is back before it has started, or a
    /// volume requires that.
    CallBack {
        generation: Generation,
        reason: Text,
    },
    /// It runs where it shouldn't. Ending it can wait for a good moment.
    Evict {
        generation: Generation,
        reason: Text,
    },
    /// It is outdated, but can take on the present version without a restart.
    Keep {
        generation: Generation,
    },
    /// It should take on the present files without a restart.
    Reload {
        generation: Generation,
    },
    /// Its start or its update waits for this workload, because of `after` or `placement.with`.
    AwaitWorkload(String),
    /// Something is due that maintenance forbids.
    AwaitMaintenance,
    /// It is a job on a drained node, and may run to its end, or until `limit`.
    AwaitJob {
        generation: Generation,
        limit: Option<JobLimit>,
        reason: Text,
    },
    /// It is a job whose run has no attempt left.
    FailRun {
        began_at: WallTime,
        reason: Text,
    },
    /// The moves are used up: a person is alerted, and the next try follows after a pause.
    Abandon {
        failure: FailureId,
        reason: Text,
    },
    /// It was given up at `since`, and is placed again after `pause`.
    Retry {
        failure: FailureId,
        since: WallTime,
        pause: Duration,
    },
    /// It has run again since `started_at`, and its failure ends after `wait`.
    Prove {
        failure: FailureId,
        started_at: WallTime,
        wait: Duration,
    },
}

impl Need {
    /// Whether only a node must be found.
    #[must_use]
    pub const fn is_placement(&self) -> bool {
        matches!(self, Self::Place | Self::Restore)
    }
}

/// A slot's place in the queue: sorted by priority, then by how long the slot has been down.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Turn {
    priority: Reverse<u8>,
    since: WallTime,
    pub workload: String,
    pub index: u32,
    pub restore: bool,
}

#[must_use]
pub fn turn(ledger: &Ledger, workload: &Workload, index: u32) -> Turn {
    let failure = workload.slots.get(&index).and_then(|slot| failure_of(ledger, slot));
    Turn {
        priority: Reverse(workload.spec.priority),
        since: failure.map_or(workload.created_at, |(_, failure)| failure.declared_at),
        workload: workload.spec.name.clone(),
        index,
        restore: false,
    }
}

/// The workloads of which a slot may need something, by name: those that aren't settled, those with an instance on a
/// node that should run none, and those with a volume or with rules about other workloads.
#[must_use]
pub fn may_need_something(ledger: &Ledger) -> BTreeMap<&str, &Workload> {
    let clears = |node: &Node| node.profile.role == Role::Witness || node.scheduling.is_drained();
    let cleared = ledger.nodes.iter().filter(|(_, node)| clears(node));
    let there = cleared.flat_map(|(id, _)| ledger.placements_on(*id));
    let there = there.filter_map(|(name, ..)| Some((name, ledger.workloads.get(name)?)));
    let with_volume = Volume::all(ledger).filter_map(|volume| Some((volume.service_name, volume.service()?)));
    ledger
        .workloads
        .marked(Mark::Unsettled)
        .chain(there)
        .chain(with_volume)
        .chain(ledger.workloads.marked(Mark::Related))
        .collect()
}

#[must_use]
pub fn need(ledger: &Ledger, workload: &Workload, index: u32) -> Need {
    if ledger.cluster_stop.is_some() {
        return Need::Nothing;
    }
    let Some(slot) = workload.slots.get(&index) else {
        return if workload.wants(index) { Need::Place } else { Need::Nothing };
    };
    let need = match &slot.placement {
        Some(placement) => placed(ledger, workload, index, slot, placement),
        None => match unplaced(ledger, workload, index, slot) {
            need @ (Need::Place | Need::Restore | Need::Retry { .. } | Need::FailRun { .. }) => {
                let blocking = ledger.blocking_away(&workload.spec.name, index);
                blocking.map_or(need, |(_, away)| Need::AwaitEnd(away.placement.epoch))
            }
            need => need,
        },
    };
    let is_in_maintenance = ledger.maintenance.covers(&workload.spec.name);
    let need = if is_in_maintenance { maintenance::restrict(ledger, workload, slot, need) } else { need };
    let awaited = match need {
        Need::Place if !is_in_maintenance => relations::awaited_by_start(ledger, workload, slot),
        Need::Place | Need::Restore | Need::Retry { .. } => users::awaited_by(ledger, workload),
        _ => None,
    };
    let starts = matches!(need, Need::Place | Need::Restore | Need::Retry { .. });
    let awaited = awaited.or_else(|| starts.then(|| restores::awaited_by(ledger, workload))?);
    awaited.map_or(need, |other| Need::AwaitWorkload(other.spec.name.clone()))
}

/// Whether placing the slot repairs a loss, which the circuit breaker holds back, and isn't its first start.
#[must_use]
pub fn is_move(slot: &Slot) -> bool {
    matches!(slot.last, InstanceState::Lost | InstanceState::Failed)
}

/// Whether the instance can't run because its only node is away or drained. That needs no other node and no alert.
fn waits_for_its_node(ledger: &Ledger, workload: &Workload, slot: &Slot) -> bool {
    let pinned = slot.pinned.and_then(|id| ledger.nodes.get(&id));
    let is_needed = || matches!(ledger.data_place(workload, slot), DataPlace::Only(_));
    pinned.is_some_and(|node| {
        !(placement::is_candidate(node) || (node.state == NodeState::Alive && is_needed()))
    })
}

/// What a slot with a placement needs. The node ends an instance that is no longer wanted by itself.
fn placed(ledger: &Ledger, workload: &Workload, index: u32, slot: &Slot, placement: &Placement) -> Need {
    if placement.evicted.is_some() || !workload.wants(index) {
        return Need::Nothing;
    }
    let generation = placement.generation;
    if relations::loses_volume(ledger, workload, placement) {
        return Need::CallBack { generation, reason: volumes::VOLUME_MOVES.text() };
    }
    if let Some(restored) = restores::restored_beside(ledger, workload) {
        let reason = catalogue::relations::RESTORED_BESIDE.with(&[&restored.spec.name]);
        return Need::CallBack { generation, reason };
    }
    if let Some(reason) = why_it_cannot_start(ledger, workload, placement) {
        return Need::CallBack { generation, reason };
    }
    if ledger.counts_attempts(workload) {
        return jobs::placed(ledger, workload, slot, placement);
    }
    match Volume::of_service(ledger, &workload.spec.name).map(|volume| volume.demand(workload, placement)) {
        Some(Demand::Stop(reason)) => return Need::CallBack { generation: placement.generation, reason },
        Some(Demand::Stay) => return runs_again(ledger, workload, slot),
        Some(Demand::Nothing) | None => {}
    }
    if ledger.has_data_back(slot) {
        let host = slot.data.as_ref().map(|newest| ledger.node_name(newest.node)).unwrap_or_default();
        let reason = instances::DATA_NODE_BACK.with(&[&host]);
        return Need::CallBack { generation: placement.generation, reason };
    }
    let evict = |reason| {
        // While its data keeps it here, its failure must still be able to end.
        let stays = slot.failure.is_some()
            && matches!(
                before_move(ledger, workload, index),
                BeforeMove::Failed(_) | BeforeMove::Returned | BeforeMove::Unmovable
            );
        let recovers =
            stays.then(|| runs_again(ledger, workload, slot)).filter(|need| *need != Need::Nothing);
        recovers.unwrap_or(Need::Evict { generation: placement.generation, reason })
    };
    let Some(node) = ledger.nodes.get(&placement.node) else { return Need::Nothing };
    if node.profile.role == Role::Witness {
        evict(instances::NODE_IS_WITNESS.with(&[&node.profile.name]))
    } else if node.scheduling.is_drained() && node.state == NodeState::Alive {
        evict(instances::NODE_DRAINED.with(&[&node.profile.name]))
    } else if workload.awaits_restart(placement) {
        evict(records::RESTARTED_BY_OPERATOR.text())
    } else if slot.moving.is_some_and(|order| order.from == placement.node) {
        evict(instances::MOVED_BY_OPERATOR.text())
    } else if placement.server.as_ref().is_some_and(|server| server.needs_restart) {
        evict(instances::NEW_SETTING.text())
    } else if let Some(reason) =
        relations::why_misplaced(ledger, workload, placement).filter(|_| slot.failure.is_none())
    {
        evict(reason)
    } else {
        match for_present_version(ledger, workload, placement) {
            Need::Nothing => runs_again(ledger, workload, slot),
            Need::Evict { reason, .. } => evict(reason),
            need => need,
        }
    }
}

/// What the host has reported after it got the instance. The node delays such a start, so that it can be called back.
fn why_it_cannot_start(ledger: &Ledger, workload: &Workload, placement: &Placement) -> Option<Text> {
    let obstacle = obstacles::obstacle(workload, ledger.nodes.get(&placement.node)?)?;
    let is_delayed = placement::is_first_start(placement) && obstacle.version == placement.version;
    obstacles::missing(ledger, workload, placement.node).filter(|_| is_delayed)
}

/// How an instance that may stay on its node gets the present specification and files.
fn for_present_version(ledger: &Ledger, workload: &Workload, placement: &Placement) -> Need {
    let (generation, running) = (placement.generation, workload.spec_of(placement));
    let serves = placement.serves_since(running).is_some();
    if placement.is_reloading() || placement.reload_error().is_some() {
        return Need::Nothing;
    }
    // A process that is starting may not survive a signal. A project only recreates the containers whose files have
    // changed, and may never get ready without that.
    let recreates_containers = placement.state == InstanceState::Running && !placement.services.is_empty();
    if !workload.is_outdated(placement) {
        let is_wanted = placement.reload == Some(Reload::Wanted);
        return if is_wanted && (serves || recreates_containers) {
            Need::Reload { generation }
        } else {
            Need::Nothing
        };
    }
    if let Some(other) = relations::awaited_by_update(ledger, workload) {
        return Need::AwaitWorkload(other.spec.name.clone());
    }
    let keeps_process = may_keep(ledger, workload, placement);
    if keeps_process && running.files == workload.spec.files {
        Need::Keep { generation }
    } else if keeps_process && (serves || (recreates_containers && running.driver.migrates_at_start())) {
        Need::Reload { generation }
    } else if workload.spec.kind == Kind::Cron {
        // A cron run ends as it began. The next one has the new specification.
        Need::Nothing
    } else {
        Need::Evict { generation, reason: records::REPLACED_BY_VERSION.with(&[&workload.version]) }
    }
}

/// Whether the instance is outdated by a change that doesn't touch its process, and its node still fits.
#[must_use]
pub fn may_keep(ledger: &Ledger, workload: &Workload, placement: &Placement) -> bool {
    if !workload.is_outdated(placement) {
        return false;
    }
    let (old, new) = (workload.spec_of(placement), &workload.spec);
    let fits = |node| {
        old.placement.require == new.placement.require || places::fulfils(&new.placement.require, node)
    };
    !old.changes_process(new)
        && ledger.nodes.get(&placement.node).is_some_and(fits)
        && !ledger.has_port_conflict(workload, placement)
}

fn runs_again(ledger: &Ledger, workload: &Workload, slot: &Slot) -> Need {
    let since = slot.failure.and_then(|id| Some((id, ledger.runs_again_since(id)?)));
    let Some((failure, started_at)) = since else { return Need::Nothing };
    let most = Duration::from_millis(workload.spec.restart_window_ms());
    let wait = doubled(RECOVERED_AFTER, slot.moves, most.max(RECOVERED_AFTER));
    Need::Prove { failure, started_at, wait }
}

/// `first`, doubled `times` times, and at most `most`.
fn doubled(first: Duration, times: u32, most: Duration) -> Duration {
    first.saturating_mul(1 << times.min(16)).min(most)
}

/// The pause before a slot that was given up is tried again. The first `MAX_MOVES` moves don't lengthen it.
#[must_use]
pub fn retry_pause(slot: &Slot) -> Duration {
    doubled(RETRY_MIN, slot.moves.saturating_sub(MAX_MOVES), RETRY_MAX)
}

/// When a failure was given up last.
#[must_use]
pub fn given_up_at(failure: &Failure) -> WallTime {
    failure.steps.last().map_or(failure.declared_at, |step| step.finished_at.unwrap_or(step.started_at))
}

fn unplaced(ledger: &Ledger, workload: &Workload, index: u32, slot: &Slot) -> Need {
    let is_unwanted = slot.idle || places::is_excluded(ledger, workload, slot);
    if !workload.wants(index) || is_unwanted || waits_for_its_node(ledger, workload, slot) {
        return Need::Nothing;
    }
    if ledger.counts_attempts(workload) {
        return match (&slot.lost, slot.failure, slot.waits_for) {
            (Some(lost), None, _) => open_failure(ledger, lost),
            (_, _, Some(_)) => Need::Nothing,
            // This also waits for a lost host, as long as `move_after` says.
            _ => unless_data_is_away(ledger, workload, slot, jobs::next_attempt(workload, slot)),
        };
    }
    match failure_of(ledger, slot) {
        Some((id, failure)) if failure.state == FailureState::Unrecoverable => {
            if slot.waits_for.is_some() {
                return Need::Nothing;
            }
            let retry = Need::Retry { failure: id, since: given_up_at(failure), pause: retry_pause(slot) };
            return unless_data_is_away(ledger, workload, slot, retry);
        }
        Some((id, _)) if slot.last == InstanceState::Failed => {
            if workload.restores_first(slot) && slot.waits_for.is_none() {
                return unless_data_is_away(ledger, workload, slot, Need::Restore);
            }
            if let Some(reason) = slot.avoid.and_then(|from| why_not_moved(ledger, workload, slot, from)) {
                let may_restore =
                    workload.spec.storage.has_snapshots() && !slot.restored && slot.waits_for.is_none();
                return match may_restore && workload.spec.recovery.restore == Restore::AfterMigrate {
                    true => unless_data_is_away(ledger, workload, slot, Need::Restore),
                    false => Need::Abandon { failure: id, reason },
                };
            }
        }
        Some(_) => {}
        None => {
            if let Some(lost) = &slot.lost {
                return open_failure(ledger, lost);
            }
        }
    }
    match slot.waits_for {
        None => unless_data_is_away(ledger, workload, slot, Need::Place),
        Some(_) => Need::Nothing,
    }
}

/// `need`, if the instance can start without losing data, or if no data is newer than the snapshot.
fn unless_data_is_away(ledger: &Ledger, workload: &Workload, slot: &Slot, need: Need) -> Need {
    match ledger.data_place(workload, slot) {
        DataPlace::Anywhere | DataPlace::Only(_) => need,
        DataPlace::AfterLoss { node, wait: Wait::For { since, pause }, .. } => {
            Need::AwaitHost { node, since, pause }
        }
        DataPlace::AfterSave(_) | DataPlace::AfterLoss { .. } | DataPlace::AwaitVolume => Need::Nothing,
    }
}

/// If a slot was lost with its node, the node's failure is its cause, and must be opened first.
fn open_failure(ledger: &Ledger, lost: &Lost) -> Need {
    let node = ledger.nodes.get(&lost.node);
    if node.is_some_and(|node| node.failure.is_none() && node.death.is_some()) {
        return Need::Nothing;
    }
    let caused_by = node.and_then(|node| node.failure).or_else(|| {
        // The node is back already. Its failure is the one that ended this epoch.
        let mut newest_first = ledger.failures.iter().rev();
        newest_first
            .find(|(_, f)| f.subject == Subject::Node(lost.node) && f.epoch == lost.death.epoch)
            .map(|(id, _)| *id)
    });
    Need::OpenFailure { caused_by }
}

/// Why a slot that `from` gave up isn't moved to another node. `None` if it is moved.
fn why_not_moved(ledger: &Ledger, workload: &Workload, slot: &Slot, from: NodeId) -> Option<Text> {
    let name = |id: NodeId| ledger.nodes.get(&id).map_or("its node", |node: &Node| &node.profile.name);
    if !workload.spec.recovery.migrate {
        return Some(instances::MIGRATION_DISABLED.with(&[&name(from)]));
    }
    if slot.moves > MAX_MOVES {
        return Some(instances::TOO_MANY_MOVES.with(&[&name(from), &MAX_MOVES]));
    }
    if slot.pinned.is_some() {
        return Some(instances::PINNED.with(&[&name(from)]));
    }
    if !ledger.nodes.iter().any(|(id, node)| *id != from && placement::is_candidate(node)) {
        return Some(instances::NO_NODE_LEFT.with(&[&name(from)]));
    }
    None
}

/// The open (or given up) failure of a slot.
#[must_use]
pub fn failure_of<'l>(ledger: &'l Ledger, slot: &Slot) -> Option<(FailureId, &'l Failure)> {
    slot.failure.and_then(|id| ledger.failures.get(&id).map(|failure| (id, failure)))
}
