//! What an operator should do first. Acknowledged and silenced problems don't count.

use super::alerts::AttendedAlert;
use crate::{
    condition::{Condition, Tone},
    sentence,
};
use cluster_core::text::{Text, catalogue::status};
use holdfast_language::facts;
use holdfast_proto::v1::{Failure, FailureState, GetStatusResponse, Health, Node, Severity, Workload};
use minijinja::{Value, context};
use std::cmp::Reverse;

pub(super) enum NextStep<'a> {
    Failure(&'a Failure),
    Reason(Text),
    Alert(&'a AttendedAlert),
}

impl NextStep<'_> {
    /// Its text, and what it is about.
    pub fn value(&self) -> Value {
        match self {
            Self::Failure(failure) => of_failure(failure),
            Self::Reason(text) => context! { text => sentence::value(text) },
            Self::Alert(alert) => of_alert(alert),
        }
    }
}

/// The most urgent matter. `None` if there is nothing to do.
pub(super) fn next_step<'a>(
    status: &GetStatusResponse,
    failures: &'a [Failure],
    alerts: &'a [AttendedAlert],
    nodes: &[(&Node, Condition)],
    workloads: &[(&Workload, Condition)],
) -> Option<NextStep<'a>> {
    let reasons = facts::texts(&status.reasons, &status.reasons_facts);
    let of_reason = |text: &Text| NextStep::Reason(text.clone());
    if status.leader.is_none() {
        return reasons.first().map(of_reason);
    }
    // What is well at this moment is less urgent, such as a workload that runs again for now.
    let tone = |failure: &Failure| {
        let subject = failure.subject.as_ref()?;
        if subject.kind == "node" {
            return nodes.iter().find(|(node, _)| node.name == subject.name).map(|(_, node)| node.tone);
        }
        workloads
            .iter()
            .find(|(workload, _)| workload.name == subject.name)
            .map(|(_, workload)| workload.tone)
    };
    let urgency = |failure: &&Failure| {
        let is_given_up = failure.state() == FailureState::Unrecoverable;
        (is_given_up, Reverse(tone(failure).unwrap_or(Tone::Off)), failure.caused_by.is_none())
    };
    let (handled, waiting): (Vec<&Failure>, Vec<&Failure>) =
        failures.iter().partition(|failure| failure.acknowledged_at.is_some());
    let failure = waiting.into_iter().max_by_key(urgency);
    let is_outage = |failure: &&Failure| {
        let (is_given_up, Reverse(tone), _) = urgency(failure);
        is_given_up || tone == Tone::Bad
    };
    let is_handled = |reason: &Text| {
        let subjects = || handled.iter().filter_map(|failure| failure.subject.as_ref());
        // Failures and alerts are steps of their own.
        reason.has(status::OPEN_FAILURES)
            || reason.has(status::RULE_FIRING)
            || subjects().any(|subject| names(reason, &subject.name))
    };
    let mut problems =
        problems(&reasons).iter().filter(|reason| status.health() != Health::Healthy && !is_handled(reason));
    let reasons = reasons.iter().filter(|reason| status.health() != Health::Healthy && !is_handled(reason));
    // Those about failures come with their failures.
    let mut alerts =
        alerts.iter().filter(|alert| alert.needs_attention() && alert.alert.failure_id.is_none());
    let is_critical = |alert: &&AttendedAlert| alert.alert.severity() == Severity::Critical;
    let is_down = |reason: &Text| {
        let mut down = workloads.iter().filter(|(_, condition)| condition.tone == Tone::Bad);
        down.any(|(workload, _)| names(reason, &workload.name))
    };
    let is_in_headline = |reason: &Text| {
        let mut at_risk =
            workloads.iter().filter(|(workload, _)| Condition::of_protection(workload).tone == Tone::Bad);
        let nodes = nodes.iter().map(|(node, condition)| (&node.name, condition));
        let workloads = workloads.iter().map(|(workload, condition)| (&workload.name, condition));
        let mut troubled =
            nodes.chain(workloads).filter(|(_, condition)| matches!(condition.tone, Tone::Bad | Tone::Warn));
        reason.has(status::CHANNEL_FAILING)
            || troubled.any(|(name, _)| names(reason, name))
            || at_risk.any(|(workload, _)| names(reason, &workload.name))
    };
    failure
        .filter(is_outage)
        .map(NextStep::Failure)
        .or_else(|| reasons.clone().find(|reason| is_down(reason)).map(of_reason))
        .or_else(|| reasons.clone().find(|reason| reason.has(status::NO_SPARE_VOTER)).map(of_reason))
        .or_else(|| alerts.clone().find(is_critical).map(NextStep::Alert))
        .or_else(|| failure.map(NextStep::Failure))
        .or_else(|| reasons.clone().find(|reason| is_in_headline(reason)).map(of_reason))
        .or_else(|| problems.next().map(of_reason))
        .or_else(|| alerts.next().map(NextStep::Alert))
}

/// The reasons of an unhealthy cluster that are certainly no mere notes. The status lists all problems before its notes.
fn problems(reasons: &[Text]) -> &[Text] {
    let is_problem = |reason: &Text| {
        reason.has(status::OPEN_FAILURES)
            || reason.has(status::RULE_FIRING)
            || reason.has(status::SECRET_MISSING)
            || reason.has(status::SECRET_UNREADABLE)
    };
    reasons.get(..=reasons.iter().rposition(is_problem).unwrap_or(0)).unwrap_or_default()
}

/// Whether the text has this name as a word.
fn names(text: &str, name: &str) -> bool {
    let words = text.split(|c: char| !c.is_alphanumeric() && !"-_.".contains(c));
    words.map(|word| word.trim_end_matches('.')).any(|word| word == name)
}

fn of_failure(failure: &Failure) -> Value {
    let diagnosis = failure.diagnosis.clone().unwrap_or_default();
    // The summary begins with the name of what has failed.
    let subject = failure.subject.as_ref().filter(|_| !diagnosis.recommended.is_empty());
    let subject = subject.map(|subject| context! { kind => &subject.kind, name => &subject.name });
    let text = [
        facts::text(&diagnosis.recommended, diagnosis.recommended_fact.as_ref()),
        facts::text(&diagnosis.summary, diagnosis.summary_fact.as_ref()),
    ]
    .into_iter()
    .find(|text| !text.is_empty());
    context! { text => text.as_ref().map(sentence::value), subject, index => failure.index, failure => failure.id }
}

fn of_alert(shown: &AttendedAlert) -> Value {
    let summary = facts::text(&shown.alert.summary, shown.alert.summary_fact.as_ref());
    context! { text => sentence::value(&summary), alert => shown.row() }
}
