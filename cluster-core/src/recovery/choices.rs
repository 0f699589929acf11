//! The next node for instances, for one step of the leader. In large clusters counting the loads anew for each instance
//! would take seconds.

use super::{RecoveryView, node_loads::NodeLoads, placement, placement::WhyNot, places::belongs_elsewhere};
use crate::{
    ids::NodeId,
    ledger::{Slot, Workload},
};
use core::cell::RefCell;
use std::collections::BTreeMap;

#[derive(Debug)]
pub struct Choices<'a, 'v> {
    pub view: &'a RecoveryView<'v>,
    /// Counted when a choice is asked for.
    loads: RefCell<Option<NodeLoads>>,
    /// The daemons that were asked for, and whether `placement.require` leaves them any node.
    stay: RefCell<BTreeMap<String, bool>>,
}

impl<'a, 'v> Choices<'a, 'v> {
    #[must_use]
    pub const fn new(view: &'a RecoveryView<'v>) -> Self {
        Self { view, loads: RefCell::new(None), stay: RefCell::new(BTreeMap::new()) }
    }

    /// The node that the instance gets if the present one ends now.
    ///
    /// # Errors
    /// Why none can run it.
    pub fn next(&self, workload: &Workload, index: u32) -> Result<NodeId, WhyNot> {
        let mut loads = self.loads.borrow_mut();
        let loads = loads.get_or_insert_with(|| NodeLoads::of(self.view.ledger));
        let placement = workload.slots.get(&index).and_then(|slot| slot.placement.as_ref());
        placement.into_iter().for_each(|placement| loads.leave_out(workload, placement));
        let chosen = placement::choose(self.view, loads, &workload.spec.name, index);
        placement.into_iter().for_each(|placement| loads.include(workload, placement));
        chosen
    }

    /// Whether a change of `placement.require` ends the instance of a daemon. One that excludes all nodes ends none: it is
    /// a mistake.
    pub fn ends_here(&self, workload: &Workload, slot: &Slot) -> bool {
        let ledger = self.view.ledger;
        let stays = |slot: &Slot| slot.pinned.is_some() && !belongs_elsewhere(ledger, workload, slot);
        let stays_somewhere = || {
            let mut known = self.stay.borrow_mut();
            *known.entry(workload.spec.name.clone()).or_insert_with(|| workload.slots.values().any(stays))
        };
        belongs_elsewhere(ledger, workload, slot) && stays_somewhere()
    }
}
