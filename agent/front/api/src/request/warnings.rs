//! Tells the sender of any change which workloads it has left with less protection, and what its moves risk.

use super::leader::Api;
use crate::workload::plan::heard;
use cluster_core::{
    protection::{
        Protections,
        messages::{Gap, losses},
        moves,
    },
    text::{Text, catalogue::protection},
};
use holdfast_proto::WARNING_METADATA;
use tonic::metadata::{MetadataMap, MetadataValue};

/// The comparison reads every workload, which would slow down each change of a larger cluster.
const WORKLOADS_MAX: usize = 500;
/// Clients limit the size of metadata.
const WARNINGS_MAX: usize = 4;
const WARNING_BYTES: usize = 600;

/// What is compared before and after a change.
pub(super) struct Risks {
    protections: Protections,
    hazards: Vec<Text>,
}

impl Api {
    /// `None` in a large cluster.
    pub(super) fn risks(&self) -> Option<Risks> {
        self.with_view(|view| {
            (view.ledger.workloads.len() <= WORKLOADS_MAX).then(|| Risks {
                protections: view.protection_survey().all_after_placements(&heard(view.live)),
                hazards: moves::hazards(view.ledger),
            })
        })
    }

    pub(super) fn warnings_since(&self, before: &Risks) -> MetadataMap {
        let mut metadata = MetadataMap::new();
        let Some(after) = self.risks() else { return metadata };
        let mut warnings = after.hazards;
        warnings.retain(|hazard| !before.hazards.contains(hazard));
        warnings.extend(losses(&before.protections, &after.protections).iter().map(Gap::describe));
        let more = (warnings.len() > WARNINGS_MAX).then(|| protection::MORE_WARNINGS.text());
        for text in
            warnings.into_iter().take(WARNINGS_MAX).map(|text| text.clipped(WARNING_BYTES)).chain(more)
        {
            metadata.append_bin(WARNING_METADATA, MetadataValue::from_bytes(text.as_str().as_bytes()));
        }
        metadata
    }
}

pub(super) fn copy(from: &MetadataMap, to: &mut MetadataMap) {
    for warning in from.get_all_bin(WARNING_METADATA).iter() {
        to.append_bin(WARNING_METADATA, warning.clone());
    }
}
