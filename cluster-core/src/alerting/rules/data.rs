//! The built-in rules about data that only a person can decide about: what an instance went on without, and instances
//! that don't start without it.

use super::{DECISION_AFTER, Evaluation};
use crate::{
    alerting::text_data,
    ledger::{DataPlace, Ledger, Mark, Slot, Workload},
    recovery::waits_for_data::why_it_waits,
};

impl Evaluation<'_> {
    pub(super) fn data(&mut self) {
        let ledger = self.view.ledger;
        for (name, workload) in ledger.workloads.marked(Mark::Data) {
            for (index, slot) in &workload.slots {
                for left in &slot.left {
                    let key = format!("DataLeft/{name}/{index}/{}", left.generation);
                    self.holding.insert(key.clone());
                    if !self.firing.contains_key(key.as_str()) {
                        self.drafts.push((key, text_data::left(ledger, name, *index, left)));
                    }
                }
                if !workload.wants(*index) || slot.idle || !needs_person(ledger, workload, slot) {
                    continue;
                }
                let Some(newest) = &slot.data else { continue };
                let key = format!("DataWaits/{name}/{index}/{}", newest.generation);
                // A cable that is out for a moment needs no decision.
                let age = newest.until.map(|until| self.age_ms(until));
                if !self.holds_for(&format!("{key}/late"), DECISION_AFTER, age) {
                    continue;
                }
                self.holding.insert(key.clone());
                if let Some(why) = why_it_waits(ledger, workload, slot) {
                    self.drafts.push((key, text_data::waits(ledger, name, *index, newest.node, &why)));
                }
            }
        }
    }
}

/// Whether the instance doesn't start until its host returns or a person accepts the loss of its newest data.
fn needs_person(ledger: &Ledger, workload: &Workload, slot: &Slot) -> bool {
    matches!(ledger.data_place(workload, slot), DataPlace::AfterLoss { wait, .. } if wait.needs_person())
}
