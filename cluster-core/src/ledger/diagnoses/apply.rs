//! Keeps what is known of the cause of a failure: how the instance ended, its last output, whether the host ran on, and
//! what the leader concludes from it.

use super::state::{Diagnosis, LastWords};
use crate::{
    ids::{FailureId, NodeId},
    ledger::{
        Exit, Feature, Ledger, NodeState, RejectionReason, Reply,
        apply::{Outcome, reject},
        instances::apply::ReportedInstance,
    },
};

impl Ledger {
    pub(in crate::ledger) fn failure_diagnosed(&mut self, id: FailureId, diagnosis: &Diagnosis) -> Outcome {
        let failure = self.failure_mut(id)?;
        let diagnosis = Box::new(diagnosis.clipped());
        if failure.diagnosis.as_ref().is_some_and(|known| known.is_identical(&diagnosis)) {
            return Err(reject(
                RejectionReason::Duplicate,
                format!("failure {id} has this diagnosis already"),
            ));
        }
        failure.diagnosis = Some(diagnosis);
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn apply_last_words(&mut self, reported: ReportedInstance<'_>, words: &LastWords) {
        if let Some(slot) = self.slot_mut(reported.workload, reported.index) {
            slot.words = words.clipped();
        }
    }

    /// Records in its failure how the instance ended, with its last output. A later end without output keeps the
    /// earlier output.
    pub(in crate::ledger) fn record_exit(
        &mut self,
        reported: ReportedInstance<'_>,
        failure: FailureId,
        exit: Exit,
    ) {
        if !self.has(Feature::Diagnoses) {
            return;
        }
        let slot = self.slot_mut(reported.workload, reported.index);
        let words = slot.map(|slot| core::mem::take(&mut slot.words)).unwrap_or_default();
        if let Some(failure) = self.failures.get_mut(&failure) {
            failure.exit = Some(exit);
            if words != LastWords::default() {
                failure.words = words;
            }
        }
    }

    /// Records whether a dead node that comes back ran all the time.
    pub(in crate::ledger) fn record_boot(&mut self, node: NodeId, ran_on: Option<bool>) {
        let dead = self.nodes.get(&node).filter(|node| node.state == NodeState::Dead);
        let failure = dead.and_then(|node| node.failure).filter(|_| self.has(Feature::Diagnoses));
        if let Some(failure) = failure.and_then(|id| self.failures.get_mut(&id)) {
            failure.ran_on = ran_on;
        }
    }
}
