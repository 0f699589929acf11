//! The events of the cluster, and the audit trail.

use super::{Search, value};
use crate::{Frame, Language};
use cluster_core::text::{
    Text,
    catalogue::requests,
    repeats::{Repeated, fold_events, likeness},
};
use holdfast_language::facts;
use holdfast_proto::{
    milliseconds,
    v1::{Event, EventType},
};
use minijinja::{Value, context};
use prost_types::Timestamp;

/// Fields that the caller adds to the event of an alert: all its labels for the search, those that are shown, and its
/// runbook.
pub const ALERT_LABELS: &str = "alert_labels";
pub const ALERT_SUBJECT: &str = "alert_subject";
pub const ALERT_RUNBOOK: &str = "alert_runbook";

/// `events` has the newest first. `more`: there are older ones.
#[must_use]
pub fn events(frame: &Frame<'_>, events: &[Event], is_audit: bool, search: &str, more: bool) -> String {
    let oldest = events.last().map(|event| event.index);
    let row = |Repeated { first: event, last: earliest, count }: Repeated<'_, Event>| {
        let (runbook, since) = (event.fields.get(ALERT_RUNBOOK), earliest.time.as_ref().and_then(time));
        context! { kind => kind(event), about => about(event), runbook, count, since, ..value(event) }
    };
    let rows: Vec<Value> = match is_audit {
        true => events.iter().map(|event| row(Repeated { first: event, last: event, count: 1 })).collect(),
        false => {
            let time_ms = |event: &Event| event.time.as_ref().map_or(0, milliseconds);
            fold_events(events, repeat_key, time_ms).into_iter().map(row).collect()
        }
    };
    let is_older = frame.path.split(['?', '&']).any(|pair| pair.starts_with("before="));
    frame.render("events.html", context! { events => rows, is_audit, search, oldest, more, is_older })
}

/// The same for events that repeat each other.
#[must_use]
pub fn repeat_key(event: &Event) -> String {
    let labels = event.fields.get(ALERT_LABELS).map_or("", String::as_str);
    format!("{}\n{}\n{labels}\n{}", event.r#type, event.subject, likeness(&event.summary))
}

/// The labels of an alert, or the subject of a call whose record says only that it was done or rejected.
fn about(event: &Event) -> Option<&str> {
    let is_bare = event.r#type() == EventType::Audit
        && (summary(event).has(requests::AUDIT_DONE) || summary(event).has(requests::AUDIT_REJECTED));
    let subject = Some(&event.subject).filter(|subject| is_bare && !event.summary.contains(*subject));
    event.fields.get(ALERT_SUBJECT).or(subject).map(String::as_str)
}

/// What kind of event it is, as the page shows it.
fn kind(event: &Event) -> String {
    match event.r#type() {
        // Also what the cluster does by itself, such as a rollback.
        EventType::OperatorAction => "change".to_owned(),
        EventType::WorkloadApplied => "version update".to_owned(),
        other => other.as_str_name().trim_start_matches("EVENT_TYPE_").to_lowercase(),
    }
}

/// Whether the words are in the kind, the subject or the text of an event, in English or as the page shows them.
#[must_use]
pub fn finds_event(search: &Search, language: Language, event: &Event) -> bool {
    let kind = kind(event);
    let shown_kind = language.word(&kind);
    let shown = language.text(&summary(event));
    let labels = event.fields.get(ALERT_LABELS).map_or("", String::as_str);
    search.finds(&[&kind, &event.subject, &event.summary, labels, &shown_kind, &shown])
}

/// A time as the JSON of the API has it.
pub(super) fn time(at: &Timestamp) -> Option<String> {
    holdfast_json::time(at.seconds, at.nanos)
}

fn summary(event: &Event) -> Text {
    facts::text(&event.summary, event.summary_fact.as_ref())
}
