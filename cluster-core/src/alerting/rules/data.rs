//! The built-in rules about data that only a person can decide about: what an instance went on without, and instances
//! that don't start without it.

use super::{DECISION_AFTER, Evaluation, WORKLOAD_DOWN_AFTER};
use crate::{
    alerting::text,
    ledger::{DataPlace, Ledger, Mark, Slot, Workload},
    recovery::waits_for_data::why_it_waits,
};
use core::time::Duration;

impl Evaluation<'_> {
    pub(super) fn data(&mut self) {
        let ledger = self.view.ledger;
        for (name, workload) in ledger.workloads.marked(Mark::Data) {
            for (index, slot) in &workload.slots {
                for left in &slot.left {
                    let key = format!("DataLeft/{name}/{index}/{}", left.generation);
                    self.holding.insert(key.clone());
                    if !self.firing.contains_key(key.as_str()) {
                        self.drafts.push((key, text::data::left(ledger, name, *index, left)));
                    }
                }
                if !workload.wants(*index) || slot.idle {
                    continue;
                }
                let Some((newest, after)) = slot.data.as_ref().zip(reported_after(ledger, workload, slot))
                else {
                    continue;
                };
                let key = format!("DataWaits/{name}/{index}/{}", newest.generation);
                let age = newest.until.map(|until| self.age_ms(until));
                if !self.holds_for(&format!("{key}/late"), after, age) {
                    continue;
                }
                self.holding.insert(key.clone());
                if let Some(why) = why_it_waits(ledger, workload, slot) {
                    self.drafts.push((key, text::data::waits(ledger, name, *index, newest.node, &why)));
                }
            }
        }
        self.absent_directories();
    }

    fn absent_directories(&mut self) {
        let ledger = self.view.ledger;
        for (name, workload) in ledger.workloads.marked(Mark::Directory) {
            let slot = workload.slots.get(&0).filter(|slot| workload.wants(0) && slot.placement.is_none());
            let Some((slot, node)) = slot.zip(ledger.node_of_directory(workload)) else { continue };
            let key = format!("DataWaits/{name}/0/directory");
            if reported_after(ledger, workload, slot)
                .is_some_and(|after| self.holds_for(&format!("{key}/late"), after, None))
            {
                self.holding.insert(key.clone());
                let why = why_it_waits(ledger, workload, slot).unwrap_or_default();
                self.drafts.push((key, text::data::waits(ledger, name, 0, node, &why)));
            }
        }
    }
}

/// After what time people are told that the instance waits for its host. `None` if it doesn't wait, or if the alert about
/// the host says so.
fn reported_after(ledger: &Ledger, workload: &Workload, slot: &Slot) -> Option<Duration> {
    let DataPlace::AfterLoss { wait, .. } = ledger.data_place(workload, slot) else { return None };
    if wait.needs_person() {
        return Some(DECISION_AFTER);
    }
    // It ended before its host went away, as at a shutdown without a last snapshot.
    slot.lost.is_none().then_some(WORKLOAD_DOWN_AFTER)
}
