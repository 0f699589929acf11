//! Keeps `after`, `placement.with` and `placement.apart`. A rule about a workload that was deleted has no effect.

use super::{obstacles, placement::needs, places::fulfils};
use crate::{
    database::{
        Database,
        volume::{Volume, users},
    },
    group::Group,
    ids::NodeId,
    ledger::{InstanceState, Kind, Ledger, Mark, Node, Placement, Slot, Workload},
    text::{
        Text,
        catalogue::{general, relations},
    },
};

fn existing<'l>(ledger: &'l Ledger, name: &str) -> Option<&'l Workload> {
    ledger.workloads.get(name).filter(|workload| !workload.deleted)
}

/// The workload that `placement.with` names, or else the leader of its group.
#[must_use]
pub fn partner<'l>(ledger: &'l Ledger, workload: &Workload) -> Option<&'l Workload> {
    let name = &workload.spec.name;
    let leader = || Group::of(ledger, name).filter(|group| !group.is_led_by(name)).map(|group| group.leader);
    ledger.named_partner(workload).or_else(leader)
}

/// The workload that decides where a follower runs.
#[derive(Clone, Copy, Debug)]
pub struct Lead<'l> {
    pub partner: &'l Workload,
    /// `None` while it has no host.
    pub host: Option<NodeId>,
}

/// `None` if the workload may run on any host.
#[must_use]
pub fn lead<'l>(ledger: &'l Ledger, workload: &Workload) -> Option<Lead<'l>> {
    let partner = partner(ledger, workload)?;
    if !workload.spec.storage.has_volume() {
        return Some(Lead { partner, host: host_of(ledger, partner) });
    }
    let group = Volume::of_service(ledger, &workload.spec.name)?.followed_group()?;
    Some(Lead { partner: group.leader, host: group.host() })
}

/// The host of a singleton, or that of a database's primary.
#[must_use]
pub fn host_of(ledger: &Ledger, partner: &Workload) -> Option<NodeId> {
    match Database::of(ledger, partner) {
        Some(database) => database.primary().map(|primary| primary.node),
        None => {
            partner.placed().find(|placement| placement.evicted.is_none()).map(|placement| placement.node)
        }
    }
}

/// The workload for which the start of this slot waits. `after` never delays a recovery or a move.
#[must_use]
pub fn awaited_by_start<'l>(ledger: &'l Ledger, workload: &'l Workload, slot: &Slot) -> Option<&'l Workload> {
    let is_ordered = slot.last == InstanceState::Pending && slot.failure.is_none() && slot.lost.is_none();
    let mut earlier = workload.spec.after.iter().filter_map(|name| existing(ledger, name));
    let unready = earlier.find(|other| is_ordered && !is_ready(ledger, other));
    let without_host = || lead(ledger, workload).filter(|lead| lead.host.is_none()).map(|lead| lead.partner);
    unready.or_else(without_host).or_else(|| users::awaited_by(ledger, workload))
}

/// Says that an instance waits for the workload `awaited`, and whether that is in maintenance.
#[must_use]
pub fn describe_wait(ledger: &Ledger, awaited: &str) -> Text {
    let wait = relations::WAITS_FOR.with(&[&awaited]);
    if ledger.maintenance.covers(awaited) {
        general::ADVISED.with(&[&wait, &ledger.maintenance.describe(awaited)])
    } else {
        wait
    }
}

/// The workload whose own change must be finished before this one's instances are replaced.
#[must_use]
pub fn awaited_by_update<'l>(ledger: &'l Ledger, workload: &Workload) -> Option<&'l Workload> {
    // An automatic rollback has no update, and must not wait.
    workload.update?;
    let mut earlier = workload.spec.after.iter().filter_map(|name| existing(ledger, name));
    earlier.find(|other| {
        !other.stopped
            && (other.update.is_some() || (other.spec.kind == Kind::Once && !is_ready(ledger, other)))
    })
}

fn is_ready(ledger: &Ledger, workload: &Workload) -> bool {
    let has_completed = |slot: &Slot| slot.idle && slot.completed_at.is_some() && !slot.run.has_failed;
    workload.slots.values().any(has_completed)
        || (workload.spec.is_service() && !ledger.serving(workload).is_empty())
}

/// The workloads that start after this one, and stop before it.
pub fn successors<'l>(ledger: &'l Ledger, name: &'l str) -> impl Iterator<Item = &'l Workload> {
    let related = ledger.workloads.marked(Mark::Related).map(|(_, other)| other);
    related.filter(move |other| other.spec.after.iter().any(|earlier| earlier == name))
}

/// The rule that this instance breaks where it runs.
#[must_use]
pub fn why_misplaced(ledger: &Ledger, workload: &Workload, placement: &Placement) -> Option<Text> {
    if let Some(Lead { partner, host: Some(host) }) = lead(ledger, workload)
        && host != placement.node
    {
        return Some(relations::MUST_BE_WITH.with(&[&partner.spec.name]));
    }
    let is_in_the_way = |other: &&Workload| {
        // If both name each other, only the later one leaves.
        let is_mutual = other.spec.placement.apart.contains(&workload.spec.name);
        let mut beside =
            other.placed().filter(|theirs| theirs.node == placement.node && theirs.evicted.is_none());
        beside.any(|theirs| !is_mutual || theirs.generation < placement.generation)
    };
    let other =
        workload.spec.placement.apart.iter().filter_map(|name| existing(ledger, name)).find(is_in_the_way)?;
    Some(relations::MUST_BE_APART.with(&[&other.spec.name]))
}

/// Whether the volume of its partner is being unmounted. The instance may use it, so it stops with the partner.
pub(super) fn loses_volume(ledger: &Ledger, workload: &Workload, placement: &Placement) -> bool {
    if users::must_stop(ledger, workload, placement) {
        return true;
    }
    // A follower with a volume keeps running on another host until its own data can move.
    let partner = ledger.named_partner(workload).filter(|_| !workload.spec.storage.has_volume());
    let volume = partner.and_then(|partner| Volume::of_service(ledger, &partner.spec.name));
    volume.is_some_and(|volume| volume.is_adopted() && !volume.stays_mounted_for(placement))
}

/// Whether a workload that must follow its partner couldn't run on this node, or not without a switch of its volume.
pub(super) fn would_be_stranded(ledger: &Ledger, follower: &Workload, id: NodeId, node: &Node) -> bool {
    let lacks_data = follower.spec.storage.has_volume()
        && Group::of(ledger, &follower.spec.name).is_some_and(|group| !group.has_data_ready_on(id));
    lacks_data || lacks_what_it_needs(ledger, follower, id, node)
}

pub(crate) fn lacks_what_it_needs(ledger: &Ledger, workload: &Workload, id: NodeId, node: &Node) -> bool {
    !fulfils(&workload.spec.placement.require, node)
        || needs(&workload.spec).iter().any(|need| node.profile.lacks.contains_key(need))
        || obstacles::missing(ledger, workload, id).is_some()
}
