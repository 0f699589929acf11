//! The built-in rule about checks with `on_failure = "alert"`.

use super::{Draft, Evaluation};
use crate::{
    ledger::{Mark, Severity},
    text::catalogue::checks,
};
use std::collections::BTreeMap;

impl Evaluation<'_> {
    /// One alert for a workload, because such a check usually fails on all hosts for one cause.
    pub(super) fn failing_checks(&mut self) {
        let ledger = self.view.ledger;
        for (name, workload) in ledger.workloads.marked(Mark::FailingCheck) {
            let Some(failing) = workload.failing_checks().next() else { continue };
            let draft = Draft {
                name: "CheckFailing",
                severity: Severity::Critical,
                failure: None,
                labels: BTreeMap::from([("workload".to_owned(), name.to_owned())]),
                summary: failing.describe(ledger, name),
                description: vec![checks::ALERT_ADVICE.with(&[&name])],
            };
            let key = format!("CheckFailing/{name}");
            self.holding.insert(key.clone());
            self.drafts.push((key, draft));
        }
    }
}
