//! Checks with `on_failure = "alert"`. They decide neither whether an instance serves nor whether it is restarted.

use super::state::CheckResult;
use crate::text::redaction::check_without_credentials;
use crate::{
    ids::NodeId,
    ledger::{Ledger, Workload, WorkloadSpec, instances::apply::ReportedInstance},
    text::{Text, catalogue::checks},
};

/// Such a check that fails for one instance.
#[derive(Clone, Copy, Debug)]
pub struct FailingCheck<'w> {
    pub node: NodeId,
    pub name: &'w str,
    pub result: &'w CheckResult,
}

impl FailingCheck<'_> {
    #[must_use]
    pub fn describe(&self, ledger: &Ledger, workload: &str) -> Text {
        checks::FAILS_ON.with(&[
            &workload,
            &check_without_credentials(self.name),
            &ledger.node_name(self.node),
            &self.result.output,
        ])
    }
}

impl WorkloadSpec {
    #[must_use]
    pub fn has_alert_check(&self, name: &str) -> bool {
        self.alert_checks.iter().any(|check| check.probe.to_string() == name)
    }
}

impl Workload {
    /// The first failing check of each instance that has one.
    pub fn failing_checks(&self) -> impl Iterator<Item = FailingCheck<'_>> {
        self.placed().filter_map(|placement| {
            let (name, result) = placement.alert_checks.iter().find(|(_, result)| result.fails())?;
            Some(FailingCheck { node: placement.node, name, result })
        })
    }
}

impl Ledger {
    /// A failure lasts until the check passes, also through restarts of the instance.
    pub(super) fn apply_alert_check(
        &mut self,
        reported: ReportedInstance<'_>,
        name: &str,
        result: CheckResult,
    ) {
        let Some(placement) = self.placement_mut(reported) else { return };
        let has_failed = placement.alert_checks.get(name).is_some_and(CheckResult::fails);
        if result.passing || !has_failed {
            placement.alert_checks.insert(name.to_owned(), result);
        }
    }
}
