//! Applies what nodes report about the health checks of their instances.

use super::state::{CheckResult, CheckSpec, READY_CHECK};
use crate::text::redaction::check_without_credentials;
use crate::{
    ledger::{
        Feature, InstanceState, Ledger, Method, Placement, WorkloadSpec, apply::Entry,
        instances::apply::ReportedInstance,
    },
    limits::CHECK_OUTPUT_BYTES,
    text::{Text, catalogue::records},
    time::WallTime,
};

impl Ledger {
    /// Records the result of a check. A failing one opens a failure, and the node restarts the instance.
    pub(in crate::ledger) fn apply_checked(
        &mut self,
        entry: &Entry<'_>,
        reported: ReportedInstance<'_>,
        check: &str,
        (passing, starting): (bool, bool),
        output: &Text,
        passed_ms_ago: Option<u64>,
    ) {
        let name = reported.workload;
        // The check may have been removed meanwhile, and the instance may have ended.
        let Some(workload) = self.workloads.get(name) else { return };
        let placed = workload.slots.get(&reported.index).and_then(|slot| slot.placement.as_ref());
        let spec = placed
            .filter(|_| self.has(Feature::KeptInstances))
            .map_or(&workload.spec, |p| workload.spec_of(p));
        if spec.has_alert_check(check) {
            let result = CheckResult {
                passing,
                starting,
                since: entry.now,
                output: output.clipped(CHECK_OUTPUT_BYTES),
            };
            return self.apply_alert_check(reported, check, result);
        }
        let is_readiness = check == READY_CHECK && self.has(Feature::Readiness);
        let Some(failed_ms) = spec.check(check).map(failed_for_ms).or(is_readiness.then_some(0)) else {
            return;
        };
        let shown =
            if self.has(Feature::SafeDefaults) { check_without_credentials(check) } else { check.to_owned() };
        let interrupted_since = self.interruption(name, reported.index).map(|known| known.since);
        // An instance that isn't ready yet must not count as serving when its start is reported.
        let is_early =
            |placement: &Placement| is_readiness && starting && placement.state == InstanceState::Starting;
        let placement = self.placement_mut(reported).filter(|placement| {
            placement.instance == reported.instance
                && (placement.state == InstanceState::Running || is_early(placement))
                && placement
                    .checks
                    .get(check)
                    .is_none_or(|known| (known.passing, known.starting) != (passing, starting))
        });
        let Some(placement) = placement else { return };
        let output = output.clipped(CHECK_OUTPUT_BYTES);
        let evidence = records::CHECK_FAILED.with(&[&shown, &output]);
        let passed_since = placement.checks.get(check).filter(|known| known.passing).map(|known| known.since);
        let ago = |ms: u64| WallTime(entry.now.0.saturating_sub(ms));
        let last_well_at = match passed_since {
            Some(since) => since.max(ago(passed_ms_ago.unwrap_or(failed_ms))),
            // A unit may have served for months before a package restarted it.
            None => placement.started_at.max(interrupted_since).unwrap_or(entry.now),
        };
        placement
            .checks
            .insert(check.to_owned(), CheckResult { passing, starting, since: entry.now, output });
        if !passing && !starting && placement.evicted.is_none() {
            let evidence = records::REMARK_ON_NODE.with(&[&evidence, &self.node_name(reported.node)]);
            let is_new = self.slot(name, reported.index).is_some_and(|slot| slot.failure.is_none());
            let failure = self.record_instance_failure(
                entry,
                name,
                reported.index,
                Method::HealthCheck,
                evidence,
                entry.now,
            );
            if let Some(failure) = self.failures.get_mut(&failure).filter(|_| is_new) {
                failure.last_seen_at = last_well_at;
            }
        }
    }
}

/// How long before its report a check began to fail, if the node doesn't know when the last probe passed: it reports a
/// check after several failed probes in a row.
fn failed_for_ms(check: &CheckSpec) -> u64 {
    check.interval_ms.max(check.timeout_ms).saturating_mul(check.failures.into())
}

impl WorkloadSpec {
    /// Whether it has the check that is shown as `check`.
    pub(in crate::ledger) fn has_check(&self, check: &str) -> bool {
        self.check(check).is_some() || check == READY_CHECK
    }

    fn check(&self, check: &str) -> Option<&CheckSpec> {
        self.checks.iter().find(|spec| spec.probe.to_string() == check)
    }
}
