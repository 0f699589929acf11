//! How far the stop of the whole cluster is.

use super::{
    ApiView,
    status::{Verdict, listed},
    timestamp,
};
use cluster_core::text::catalogue::maintenance;
use holdfast_proto::v1;

impl ApiView<'_> {
    pub(super) fn cluster_stop(&self) -> Option<v1::ClusterStop> {
        let stop = self.ledger.cluster_stop.as_ref()?;
        let stopping = self.ledger.workloads_left_to_stop().filter(|workload| workload.desired() == 0);
        let timeouts = stopping.flat_map(|workload| {
            self.ledger
                .stoppable_instances(workload)
                .map(move |placement| workload.stops_within_ms(placement))
        });
        Some(v1::ClusterStop {
            since: Some(timestamp(stop.since)),
            remaining: self.names_left_to_stop(),
            stop_timeout_ms: timeouts.max().unwrap_or_default(),
        })
    }

    /// An operator has planned it, but a cluster that serves nothing isn't healthy.
    pub(super) fn check_cluster_stop(&self, verdict: &mut Verdict) {
        let Some(stop) = &self.ledger.cluster_stop else { return };
        let remaining = self.names_left_to_stop();
        let reason = if remaining.is_empty() {
            maintenance::CLUSTER_IS_STOPPED.with(&[&stop.actor])
        } else {
            maintenance::CLUSTER_IS_STOPPING.with(&[&stop.actor, &listed(&remaining)])
        };
        verdict.add(v1::Health::Degraded, reason);
    }

    fn names_left_to_stop(&self) -> Vec<String> {
        self.ledger.workloads_left_to_stop().map(|workload| workload.spec.name.clone()).collect()
    }
}
