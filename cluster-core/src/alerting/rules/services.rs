//! The built-in rule about a service of a Compose project that fails while others work.

use super::{Draft, Evaluation};
use crate::{
    ledger::{Mark, ServiceRole, ServiceStatus, Severity},
    serving::ROUTINE_INTERRUPTION_MS,
    text::catalogue::compose,
};
use core::time::Duration;
use std::collections::BTreeMap;

impl Evaluation<'_> {
    /// `WorkloadDown` reports a project in which no entry works.
    pub(super) fn failing_services(&mut self) {
        let ledger = self.view.ledger;
        for (name, workload) in ledger.workloads.marked(Mark::FailingService) {
            for (placement, service) in workload.failing_services() {
                let key = format!("ServiceFailing/{name}/{}/{}", service.name, service.number);
                let has_lasted = self.holds_for(&key, Duration::from_millis(ROUTINE_INTERRUPTION_MS), None);
                if !has_lasted || !ServiceStatus::has_working_entry(&placement.services) {
                    continue;
                }
                let node = ledger.node_name(placement.node);
                let labels = [("workload", name), ("service", &service.name), ("node", &node)];
                let draft = Draft {
                    name: "ServiceFailing",
                    severity: if service.role == ServiceRole::Side {
                        Severity::Warning
                    } else {
                        Severity::Critical
                    },
                    failure: None,
                    labels: BTreeMap::from(labels.map(|(key, value)| (key.to_owned(), value.to_owned()))),
                    summary: compose::SERVICE_FAILS.with(&[&name, &node, &service.describe_problem()]),
                    description: vec![compose::SERVICE_ADVICE.with(&[&name, &service.name])],
                };
                self.drafts.push((key, draft));
            }
        }
    }
}
