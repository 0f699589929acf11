//! Tells the sender of any change which workloads it has left with less protection.

use super::leader::Api;
use crate::workload::plan::heard;
use cluster_core::{
    protection::{Protections, messages::losses},
    text::catalogue::protection,
};
use holdfast_proto::WARNING_METADATA;
use tonic::metadata::{MetadataMap, MetadataValue};

/// The comparison reads every workload, which would slow down each change of a larger cluster.
const WORKLOADS_MAX: usize = 500;
/// Clients limit the size of metadata.
const WARNINGS_MAX: usize = 4;
const WARNING_BYTES: usize = 600;

impl Api {
    /// `None` in a large cluster.
    pub(super) fn protections(&self) -> Option<Protections> {
        self.with_view(|view| {
            (view.ledger.workloads.len() <= WORKLOADS_MAX)
                .then(|| view.protection_survey().all_after_placements(&heard(view.live)))
        })
    }

    pub(super) fn warnings_since(&self, before: &Protections) -> MetadataMap {
        let gaps = self.protections().map(|after| losses(before, &after)).unwrap_or_default();
        let more = (gaps.len() > WARNINGS_MAX).then(|| protection::MORE_WARNINGS.text());
        let mut metadata = MetadataMap::new();
        for text in
            gaps.iter().take(WARNINGS_MAX).map(|gap| gap.describe().clipped(WARNING_BYTES)).chain(more)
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
