//! Whether a request changes anything: the `action` of its answer.

use super::{call::Call, leader::Api};
use cluster_core::ledger::{InstanceState, Ledger, Slot, Workload};
use holdfast_proto::v1::PlanAction;

impl Api {
    /// The action of a request that is about to be written. A repeated request counts as a change, because the ledger
    /// contains its effect already.
    pub fn action(&self, call: &Call, plan: impl FnOnce(&Ledger) -> PlanAction) -> i32 {
        let action = self.backend.read(|ledger| match plan(ledger) {
            PlanAction::Unchanged if ledger.reply_to(call.request).is_some() => PlanAction::Update,
            action => action,
        });
        action.into()
    }
}

pub const fn update_unless(is_unchanged: bool) -> PlanAction {
    if is_unchanged { PlanAction::Unchanged } else { PlanAction::Update }
}

/// The action that replaces a setting. `None`: it isn't set.
pub fn replacing<T: PartialEq>(before: Option<T>, after: Option<T>) -> PlanAction {
    match (before, after) {
        (None, Some(_)) => PlanAction::Create,
        (Some(_), None) => PlanAction::Delete,
        (before, after) => update_unless(before == after),
    }
}

/// Whether `workload start` finds nothing to start, and nothing to retry.
pub fn is_started(workload: &Workload) -> bool {
    let is_down = |slot: &Slot| match &slot.placement {
        Some(placement) => placement.state == InstanceState::Failed,
        None => slot.idle || slot.run.has_failed || slot.failure.is_some(),
    };
    !workload.stopped && !workload.slots.values().any(is_down)
}
