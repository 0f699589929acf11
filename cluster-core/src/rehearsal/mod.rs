//! Which workloads a rehearsal starts, on which hosts, and what a failed one means
//! (`docs/internals/adr/0029-rehearsals.md`).
//!
//! The ledger has the orders and results, and `recovery::rehearsals` the leader's part. A rehearsal has no placement and no
//! lease: only its sandbox keeps it from acting as a second instance.

use crate::{
    database::volume::Volume,
    driver::systemd::is_timer,
    ids::NodeId,
    ledger::{Kind, Ledger, Mark, RehearsalOrder, Role, Storage, Workload},
    recovery::{places::fulfils, relations::host_of},
    text::{Text, catalogue::rehearsals},
};
use core::ops::RangeInclusive;

/// The limits of `rehearse.every`.
pub const EVERY_MS: RangeInclusive<u64> = 10_000..=366 * 24 * 60 * 60 * 1_000;
/// How many names and addresses outside the sandbox a report has, and how long each may be.
pub const CONTACTS_MAX: usize = 32;
pub const CONTACT_BYTES: usize = 256;

/// The workloads that start in one sandbox with this one: the running services that would move with it. Others can't start
/// there, because their data has no view, or because they are jobs or timers.
#[must_use]
pub fn members<'l>(ledger: &'l Ledger, workload: &'l Workload) -> Vec<&'l Workload> {
    let name = &workload.spec.name;
    let related = ledger.workloads.marked(Mark::Related).map(|(_, related)| related);
    let with_partners = related.flat_map(|related| [Some(related), ledger.named_partner(related)]).flatten();
    let grouped = ledger.groups.members_with(name).iter().filter_map(|member| ledger.workloads.get(member));
    let mut members = vec![workload];
    for other in grouped.chain(with_partners) {
        let spec = &other.spec;
        let can_start = spec.kind == Kind::Singleton
            && other.desired() > 0
            && matches!(spec.storage, Storage::None | Storage::Volume { .. })
            && !spec.driver.unit().is_some_and(is_timer);
        let is_new = members.iter().all(|known| known.spec.name != spec.name);
        if can_start && is_new && ledger.keeps_together(workload, &spec.name) {
            members.push(other);
        }
    }
    members
}

/// The volume whose copies decide where the workload can move: its own, or else that of a member of its sandbox.
#[must_use]
pub fn deciding_volume<'l>(ledger: &'l Ledger, workload: &'l Workload) -> Option<Volume<'l>> {
    let of = |member: &Workload| Volume::of_service(ledger, &member.spec.name);
    of(workload).or_else(|| members(ledger, workload).into_iter().find_map(of))
}

/// The hosts of the deciding volume.
#[must_use]
pub fn hosts_with_copies(ledger: &Ledger, workload: &Workload) -> Vec<NodeId> {
    deciding_volume(ledger, workload).iter().flat_map(|volume| volume.copies.nodes()).collect()
}

/// The hosts on which a failover is rehearsed, by name. Empty until the volume has the service's data.
#[must_use]
pub fn standbys(ledger: &Ledger, workload: &Workload) -> Vec<NodeId> {
    let Some(volume) = deciding_volume(ledger, workload).filter(Volume::is_adopted) else {
        return Vec::new();
    };
    let may_run = |id: &NodeId| {
        ledger.nodes.get(id).is_some_and(|node| fulfils(&workload.spec.placement.require, node))
    };
    let mut hosts: Vec<NodeId> =
        volume.copies.nodes().filter(|id| !volume.has_primary_on(*id)).filter(may_run).collect();
    hosts.sort_by_key(|id| ledger.node_name(*id));
    hosts
}

/// The hosts that could rehearse a snapshot, the best first. The one that runs the service is spared.
#[must_use]
pub fn hosts_for_snapshot(ledger: &Ledger, workload: &Workload) -> Vec<NodeId> {
    let (running, copies) = (host_of(ledger, workload), hosts_with_copies(ledger, workload));
    let suitable = ledger.nodes.iter().filter(|(id, node)| {
        Some(**id) != running
            && node.is_there()
            && !node.scheduling.is_drained()
            && node.profile.role == Role::Member
            && fulfils(&workload.spec.placement.require, node)
    });
    let mut hosts: Vec<NodeId> = suitable.map(|(id, _)| *id).collect();
    hosts.sort_by_cached_key(|id| {
        (!copies.contains(id), failure(workload, *id).is_some(), ledger.node_name(*id))
    });
    hosts
}

/// The order for which this host is to rehearse now.
#[must_use]
pub fn turn_of(workload: &Workload, node: NodeId) -> Option<&RehearsalOrder> {
    let order = workload.rehearsals.as_ref()?.order.as_ref()?;
    (order.hosts.first() == Some(&node) && !workload.deleted).then_some(order)
}

/// Whether the workload, or one that would start with it, has an order.
#[must_use]
pub fn is_under_way(ledger: &Ledger, workload: &Workload) -> bool {
    members(ledger, workload)
        .iter()
        .any(|member| member.rehearsals.as_ref().is_some_and(|known| known.order.is_some()))
}

/// Why this host must not rehearse, or must stop at once: it has to run a member itself.
#[must_use]
pub fn conflict(ledger: &Ledger, members: &[&Workload], node: NodeId) -> Option<Text> {
    let takes_over = |member: &&&Workload| {
        member.placed().any(|placement| placement.node == node)
            || Volume::of_service(ledger, &member.spec.name).is_some_and(|volume| volume.has_primary_on(node))
    };
    members.iter().find(takes_over).map(|member| rehearsals::TAKES_OVER.with(&[&member.spec.name]))
}

/// Why the workload has failed in a rehearsal on this host, until it has worked there.
#[must_use]
pub fn failure(workload: &Workload, node: NodeId) -> Option<&Text> {
    workload.rehearsals.as_ref()?.failures.get(&node)
}

/// The failures on the hosts to which the workload could still move.
pub fn failures<'l>(ledger: &'l Ledger, workload: &'l Workload) -> impl Iterator<Item = (NodeId, &'l Text)> {
    let all = workload.rehearsals.iter().filter(|_| !workload.deleted).flat_map(|known| &known.failures);
    all.map(|(node, why)| (*node, why)).filter(move |(node, _)| could_move_to(ledger, workload, *node))
}

/// Whether the host has a copy of the deciding volume.
#[must_use]
pub fn could_move_to(ledger: &Ledger, workload: &Workload, node: NodeId) -> bool {
    hosts_with_copies(ledger, workload).contains(&node)
}
