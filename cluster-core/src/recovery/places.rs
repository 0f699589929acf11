//! Which nodes `placement.require` allows.

use crate::{
    alerting::{condition::Condition, facts},
    ledger::{Ledger, Node, Slot, Workload},
};
use core::cell::RefCell;
use std::{collections::BTreeMap, rc::Rc};

/// How many compiled conditions are kept. Compiling takes longer than evaluating.
const KEPT_MAX: usize = 1_000;

thread_local! {
    /// `None` if it can't be compiled. Then no node fulfils it.
    static COMPILED: RefCell<BTreeMap<String, Option<Rc<Condition>>>> = const { RefCell::new(BTreeMap::new()) };
}

#[must_use]
pub fn fulfils(require: &str, node: &Node) -> bool {
    if require.is_empty() {
        return true;
    }
    let condition = COMPILED.with_borrow_mut(|compiled| {
        if let Some(known) = compiled.get(require) {
            return known.clone();
        }
        if compiled.len() >= KEPT_MAX {
            compiled.clear();
        }
        let new = Condition::of_place(require).ok().map(Rc::new);
        compiled.insert(require.to_owned(), new.clone());
        new
    });
    condition.is_some_and(|condition| matches!(condition.holds(&facts::of_place(node)), Ok(true)))
}

/// Whether the slot belongs to a node on which the workload isn't wanted. An instance that still runs there is wanted
/// until it ends.
#[must_use]
pub fn is_excluded(ledger: &Ledger, workload: &Workload, slot: &Slot) -> bool {
    slot.placement.is_none() && belongs_elsewhere(ledger, workload, slot)
}

pub(super) fn belongs_elsewhere(ledger: &Ledger, workload: &Workload, slot: &Slot) -> bool {
    let node = slot.pinned.and_then(|id| ledger.nodes.get(&id));
    node.is_some_and(|node| !fulfils(&workload.spec.placement.require, node))
}
