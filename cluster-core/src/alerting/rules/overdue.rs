//! `WorkloadDown` for an instance that hasn't exited, but doesn't serve within its deadline (`serving`).

use super::{Draft, Evaluation, is_built_in};
use crate::{
    alerting::text,
    ids::FailureId,
    ledger::{Failure, Ledger, Severity, Workload},
    recovery::relations::awaited_by_start,
    text::catalogue::{checks, general},
};
use std::collections::BTreeMap;

/// If one of these alerts is critical, it says why its workload doesn't serve.
const CAUSES: [&str; 7] =
    ["Unplaceable", "DataWaits", "DatabaseDown", "NoStandby", "VolumeDown", "VolumeUnprotected", "CrashLoop"];

fn key(name: &str, index: u32, id: FailureId) -> String {
    format!("WorkloadDown/{name}/{index}/{id}")
}

impl Evaluation<'_> {
    pub(super) fn overdue_instances(&mut self) {
        let ledger = self.view.ledger;
        for (name, interruptions) in &ledger.interruptions {
            for (index, interruption) in interruptions {
                if let Some((id, failure)) =
                    interruption.failure.and_then(|id| ledger.failures.get_key_value(&id))
                    && let Some(workload) = ledger.workloads.get(name)
                {
                    self.overdue_instance(workload, *index, *id, failure);
                }
            }
        }
    }

    /// Whether this rule's alert fires for the instance. It then covers the exits of the instance, too.
    pub(super) fn is_reported_as_overdue(&self, name: &str, index: u32) -> bool {
        let failure =
            self.view.ledger.interruption(name, index).and_then(|interruption| interruption.failure);
        failure.is_some_and(|id| self.firing.contains_key(key(name, index, id).as_str()))
    }

    fn overdue_instance(&mut self, workload: &Workload, index: u32, id: FailureId, failure: &Failure) {
        let key = key(&workload.spec.name, index, id);
        self.holding.insert(key.clone());
        if self.firing.contains_key(key.as_str()) {
            return;
        }
        // A change is rolled back at about the same time. If that helps, its own alert is enough.
        let is_rolled_back =
            workload.rolled_back.as_ref().is_some_and(|change| failure.last_seen_at <= change.at);
        let may_be_rolled_back = workload.update.is_some() && workload.good_version != 0;
        let since =
            if is_rolled_back || may_be_rolled_back { failure.declared_at } else { failure.last_seen_at };
        let age_ms = self.age_ms(since);
        let is_explained = self.has_other_alert(workload, index);
        if self.is_down_by_itself(&key, age_ms, is_explained) {
            self.drafts.push((key, draft(self.view.ledger, workload, index, id, failure)));
        }
    }

    /// Whether another rule reports the instance, its cause, or the workload that it waits for.
    fn has_other_alert(&self, workload: &Workload, index: u32) -> bool {
        let Some(slot) = workload.slots.get(&index) else { return false };
        if slot.failure.is_some() || self.unplaceable.contains(&workload.spec.name, index) {
            return true;
        }
        let ledger = self.view.ledger;
        // The alerts of a workload in maintenance reach nobody.
        let awaited = awaited_by_start(ledger, workload, slot)
            .filter(|other| slot.placement.is_none() && !ledger.maintenance.covers(&other.spec.name));
        let mut critical =
            self.firing.values().filter(|alert| alert.severity == Severity::Critical && is_built_in(alert));
        critical.any(|alert| {
            let is_about = |other: &Workload| alert.labels.get("workload") == Some(&other.spec.name);
            (is_about(workload) && CAUSES.contains(&alert.name.as_str())) || awaited.is_some_and(is_about)
        })
    }
}

fn draft(ledger: &Ledger, workload: &Workload, index: u32, id: FailureId, failure: &Failure) -> Draft {
    let name = &workload.spec.name;
    let is_replica = workload.desired() > 1 && !workload.spec.storage.has_servers();
    let subject = if is_replica { text::instance_name(ledger, name, index) } else { name.clone() };
    let reason = failure.last_reason().cloned().unwrap_or_default();
    let mut summary = checks::OVERDUE.with(&[&subject, &reason]);
    if is_replica {
        summary = general::STATEMENTS.join(&[text::service_state(workload), summary]);
    }
    let mut labels =
        BTreeMap::from([("workload".to_owned(), name.clone()), ("index".to_owned(), index.to_string())]);
    let placement = workload.slots.get(&index).and_then(|slot| slot.placement.as_ref());
    labels.extend(placement.map(|placement| ("node".to_owned(), ledger.node_name(placement.node))));
    let description = vec![checks::OVERDUE_ADVICE.with(&[name])];
    Draft {
        name: "WorkloadDown",
        severity: Severity::Critical,
        failure: Some(id),
        labels,
        summary,
        description,
    }
}
