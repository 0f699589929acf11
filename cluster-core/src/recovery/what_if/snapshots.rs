//! Backups in a prediction: those that work now take no time, and those that fail now never succeed.

use crate::{
    ids::NodeId,
    ledger::{Body, DataPlace, Ledger, Mark, Placement, Report, Slot, Snapshot, Workload},
    time::WallTime,
};

/// The snapshots that planned moves wait for: one before the instance stops, and one after.
pub(super) fn for_moves(ledger: &Ledger, now: WallTime, is_on: impl Fn(NodeId) -> bool) -> Vec<Body> {
    let awaited = |(workload, index, slot): (&Workload, u32, &Slot)| {
        if let Some(placement) = &slot.placement {
            let order = slot.backup.as_ref()?.ordered_at.filter(|_| is_on(placement.node))?;
            let report =
                Report::BackedUp { newest: snapshot(ledger, placement.node, now), order: Some(order) };
            return Some(reported(workload, index, placement, report));
        }
        let DataPlace::AfterSave(node) = ledger.data_place(workload, slot) else { return None };
        Some(Body::DataSaved {
            workload: workload.spec.name.clone(),
            index,
            node,
            generation: slot.data.as_ref().filter(|_| is_on(node))?.generation,
            snapshot: Some(snapshot(ledger, node, now)),
            error: None,
        })
    };
    with_working_backups(ledger).filter_map(awaited).collect()
}

/// The last regular snapshots that this node has written between `began` and `now`.
pub(super) fn regular(ledger: &Ledger, node: NodeId, began: WallTime, now: WallTime) -> Vec<Body> {
    let last = |(workload, index, slot): (&Workload, u32, &Slot)| {
        let placement = slot.placement.as_ref().filter(|placement| placement.node == node)?;
        let newest = slot.backup.as_ref().and_then(|backup| backup.newest.as_ref());
        let known = newest.map(|newest| newest.taken_at).or(placement.started_at)?;
        let age_ms = now.since_ms(known).checked_rem(workload.spec.storage.backup()?.every_ms)?;
        let taken_at = WallTime(now.0 - age_ms);
        let report = Report::BackedUp { newest: snapshot(ledger, node, taken_at), order: None };
        (taken_at > began.max(known)).then(|| reported(workload, index, placement, report))
    };
    with_working_backups(ledger).filter_map(last).collect()
}

/// The span of the writes that the placed instance has started without.
pub(super) fn lost_writes_ms(workload: &Workload, index: u32) -> Option<u64> {
    let slot = workload.slots.get(&index)?;
    let generation = slot.placement.as_ref()?.generation;
    let left = slot.left.iter().find(|left| left.by == generation)?;
    Some(left.until.since_ms(left.from.unwrap_or(workload.created_at)))
}

fn with_working_backups(ledger: &Ledger) -> impl Iterator<Item = (&Workload, u32, &Slot)> {
    let workloads = ledger.workloads.marked(Mark::Data);
    workloads
        .flat_map(|(_, workload)| workload.slots.iter().map(move |(index, slot)| (workload, *index, slot)))
        .filter(|(.., slot)| slot.backup.as_ref().is_none_or(|backup| backup.error.is_none()))
}

fn snapshot(ledger: &Ledger, node: NodeId, taken_at: WallTime) -> Box<Snapshot> {
    let id = format!("{:x}", taken_at.0);
    Box::new(Snapshot { id, taken_at, bytes: 0, verified: true, node: ledger.node_name(node) })
}

fn reported(workload: &Workload, index: u32, placement: &Placement, report: Report) -> Body {
    let Placement { node, generation, instance, .. } = *placement;
    Body::InstanceReported { node, workload: workload.spec.name.clone(), index, generation, instance, report }
}
