//! The workloads that stop for the restore of another one, because they may have its files open. They would continue to write
//! to the replaced files.

use crate::ledger::{Ledger, Mark, Restoring, Slot, Workload};

/// Whether an instance is about to get a snapshot, by an operator's order or as a step of its recovery.
fn is_being_restored(workload: &Workload) -> bool {
    let is_restored = |slot: &Slot| {
        let unstarted = slot.placement.as_ref().filter(|placement| placement.started_at.is_none());
        slot.restoring.is_some() || unstarted.is_some_and(|placed| placed.restore == Some(Restoring::Newest))
    };
    workload.spec.storage.has_snapshots()
        && workload.desired() > 0
        && workload.slots.values().any(is_restored)
}

/// The workload on the same host, named in `placement.with` or `after`, for whose restore this one must not run.
pub(super) fn restored_beside<'l>(ledger: &'l Ledger, workload: &Workload) -> Option<&'l Workload> {
    let mut named = workload.spec.predecessors().filter_map(|name| ledger.workloads.get(name));
    named.find(|other| is_being_restored(other) && ledger.keeps_together(workload, &other.spec.name))
}

/// The workload for which a start must wait: one that is being restored, or one that still runs beside this restored one.
pub(super) fn awaited_by<'l>(ledger: &'l Ledger, workload: &Workload) -> Option<&'l Workload> {
    if !is_being_restored(workload) {
        return restored_beside(ledger, workload);
    }
    let name = workload.spec.name.as_str();
    let mut running = ledger
        .workloads
        .marked(Mark::Related)
        .map(|(_, other)| other)
        .filter(|other| other.placed().next().is_some());
    let user = running.find(|other| {
        other.spec.predecessors().any(|named| named == name) && ledger.keeps_together(other, name)
    });
    user.or_else(|| restored_beside(ledger, workload))
}
