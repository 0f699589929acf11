//! The texts of the alerts about jobs.

use crate::{
    alerting::{rules::Draft, text},
    ids::FailureId,
    ledger::{Failure, Kind, Ledger, OverdueReason, OverdueRun, Severity, Workload},
    text::{
        Text,
        catalogue::{alerts, instances},
    },
};
use std::collections::BTreeMap;

/// `reason`: why the run was given up.
pub(in crate::alerting) fn failed(
    ledger: &Ledger,
    workload: &Workload,
    id: FailureId,
    failure: &Failure,
    reason: &Text,
) -> Draft {
    let name = workload.spec.name.as_str();
    let advice = if workload.spec.kind == Kind::Cron {
        &alerts::CRON_FAILED_ADVICE
    } else {
        &alerts::JOB_FAILED_ADVICE
    };
    let mut lines = vec![advice.with(&[&name, &id])];
    let mut labels = BTreeMap::from([("workload".to_owned(), name.to_owned())]);
    let node = workload.slots.get(&0).and_then(|slot| slot.placement.as_ref().map(|p| p.node).or(slot.home));
    labels.extend(node.map(|node| ("node".to_owned(), ledger.node_name(node))));
    text::add_cause(failure, &mut labels, &mut lines);
    Draft {
        name: "JobFailed",
        severity: Severity::Critical,
        failure: Some(id),
        labels,
        summary: alerts::JOB_FAILED.with(&[&name, &reason]),
        description: lines,
    }
}

pub(in crate::alerting) fn failed_timer(workload: &str, node: &str, reason: &Text) -> Draft {
    let labels = [("workload", workload), ("node", node)];
    Draft {
        name: "JobFailed",
        severity: Severity::Critical,
        failure: None,
        labels: BTreeMap::from(labels.map(|(key, value)| (key.to_owned(), value.to_owned()))),
        summary: alerts::JOB_FAILED.with(&[&workload, reason]),
        description: vec![instances::TIMER_FAILED_ADVICE.with(&[&workload, &node])],
    }
}

pub(in crate::alerting) fn overdue(workload: &str, overdue: &OverdueRun) -> Draft {
    let summary = match overdue.reason {
        OverdueReason::NotStarted => &alerts::RUN_NOT_STARTED,
        OverdueReason::Skipped => &alerts::RUN_SKIPPED,
        OverdueReason::Delayed => &alerts::RUN_DELAYED,
    };
    Draft {
        name: "JobOverdue",
        severity: Severity::Warning,
        failure: None,
        labels: BTreeMap::from([("workload".to_owned(), workload.to_owned())]),
        summary: summary.with(&[&workload]),
        description: vec![alerts::RUN_OVERDUE_ADVICE.with(&[&workload])],
    }
}
