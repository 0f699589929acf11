//! What the leader leaves undone for a workload in maintenance, and the expiry of maintenance.
//!
//! Leases stay in force and failures are recorded. An instance that lost its host may start there again, and nowhere else.

use super::{Key, Round, Wait, slot_needs::Need};
use crate::{
    ids::NodeId,
    ledger::{Body, InstanceState, Ledger, Slot, Workload},
};
use core::time::Duration;

/// What remains of a slot's need during maintenance.
pub(super) fn restrict(ledger: &Ledger, workload: &Workload, slot: &Slot, need: Need) -> Need {
    let is_allowed = match need {
        Need::Nothing | Need::OpenFailure { .. } | Need::Prove { .. } | Need::CallBack { .. } => true,
        // The servers of a volume are no work of the operator, and the service needs them.
        Need::Place | Need::Abandon { .. } | Need::Retry { .. } if workload.spec.is_volume() => {
            last_host(slot).is_some()
        }
        Need::Place => {
            workload.spec.is_service() && slot.last != InstanceState::Failed && last_host(slot).is_some()
        }
        // A host that shuts down stops it in any case.
        Need::Evict { .. } => {
            let node = slot.placement.as_ref().and_then(|placement| ledger.nodes.get(&placement.node));
            node.is_some_and(|node| node.stops)
        }
        Need::AwaitMaintenance
        | Need::AwaitWorkload(_)
        | Need::Restore
        | Need::AwaitHost { .. }
        | Need::AwaitEnd(_)
        | Need::Keep { .. }
        | Need::Reload { .. }
        | Need::AwaitJob { .. }
        | Need::FailRun { .. }
        | Need::Abandon { .. }
        | Need::Retry { .. } => false,
    };
    if is_allowed { need } else { Need::AwaitMaintenance }
}

/// The only node on which the slot may start during maintenance.
pub(super) fn last_host(slot: &Slot) -> Option<NodeId> {
    let placed = slot.placement.as_ref().map(|placement| placement.node);
    placed.or(slot.lost.as_ref().map(|lost| lost.node)).or(slot.home)
}

impl Round<'_, '_> {
    pub(super) fn expire_maintenance(&mut self) {
        for (workload, period) in self.view.ledger.maintenance.all() {
            let length = Duration::from_millis(period.until.since_ms(period.since));
            if self.has_lasted(Wait::Maintenance(period.since), period.since, length) {
                let workload = workload.map(str::to_owned);
                let body = Body::MaintenanceEnded { workload: workload.clone(), expired: Some(period.until) };
                self.propose(Key::EndMaintenance(workload), body);
            }
        }
    }
}
