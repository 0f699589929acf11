//! Before a planned move ends a singleton, the next node gets ready for it: it downloads the image, and checks that it
//! can read the snapshots.

use crate::{
    ids::NodeId,
    ledger::{
        Ledger, Preparation, Readiness, RejectionReason, Reply,
        apply::{Entry, Outcome, reject},
    },
    limits::SENTENCE_BYTES,
    text::Text,
};

impl Ledger {
    pub(in crate::ledger) fn preparation_ordered(
        &mut self,
        entry: &Entry<'_>,
        name: &str,
        index: u32,
        version: u64,
        node: NodeId,
    ) -> Outcome {
        self.listed(node)?;
        let workload = self.workload_mut(name)?;
        let current = workload.version;
        let slot = workload.slots.get_mut(&index).filter(|_| version == current);
        let Some(slot) = slot else {
            let message = format!("{name} {index} is at version {current}, not {version}");
            return Err(reject(RejectionReason::VersionMismatch, message));
        };
        let (since, state) = (entry.now, Readiness::Waits);
        slot.preparation = Some(Preparation { node, version, since, state });
        Ok(Reply::Done)
    }

    pub(in crate::ledger) fn prepared(
        &mut self,
        name: &str,
        index: u32,
        version: u64,
        node: NodeId,
        error: Option<&Text>,
    ) -> Outcome {
        let slot = self.slot_mut(name, index);
        let order = slot.and_then(|slot| slot.preparation.as_mut());
        let Some(order) = order.filter(|order| order.node == node && order.version == version) else {
            return Err(reject(RejectionReason::Stale, format!("{name} {index} isn't being prepared there")));
        };
        order.state = match error {
            Some(why) => Readiness::Failed(why.clipped(SENTENCE_BYTES)),
            None => Readiness::Ready,
        };
        Ok(Reply::Done)
    }
}
