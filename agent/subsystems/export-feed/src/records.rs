//! What an event of the ledger says in the fields of ECS. A failure or an alert has the details from its record.

use crate::{Parts, common_fields, time_text};
use cluster_core::{
    ids::FailureId,
    ledger::{Alert, Event, EventType, Failure, Ledger, Severity, Subject},
};
use holdfast_export::{Record, Records, record::Fields};
use holdfast_logs::Level;
use serde_json::{Map, Value, json};

/// The ECS category and type of an event, its level, and the name of its action. An alert may be about anything, so it has
/// no category.
const fn class(kind: EventType) -> (&'static str, &'static str, Level, &'static str) {
    use Level::{Error, Info, Notice, Warning};
    match kind {
        EventType::NodeJoined => ("host", "start", Info, "node-joined"),
        EventType::NodeSuspected => ("host", "info", Warning, "node-suspected"),
        EventType::NodeDead => ("host", "end", Error, "node-dead"),
        EventType::NodeBack => ("host", "start", Notice, "node-back"),
        EventType::NodeLeft => ("host", "end", Notice, "node-left"),
        EventType::NodeConfirmedOff => ("host", "info", Notice, "node-confirmed-off"),
        EventType::NodeFenceFailed => ("host", "info", Error, "node-fence-failed"),
        EventType::LeaderElected => ("host", "change", Info, "leader-elected"),
        EventType::VotersChanged => ("configuration", "change", Notice, "voters-changed"),
        EventType::WorkloadApplied => ("configuration", "change", Info, "workload-applied"),
        EventType::OperatorAction => ("configuration", "change", Notice, "operator-action"),
        EventType::InstanceStarted => ("process", "start", Info, "instance-started"),
        EventType::DataLeft => ("database", "change", Error, "data-left"),
        EventType::AddressChanged => ("network", "info", Info, "address-changed"),
        EventType::RoleChanged => ("database", "change", Info, "role-changed"),
        EventType::MajorityRestored => ("host", "change", Info, "majority-restored"),
        EventType::InstanceExited => ("process", "end", Notice, "instance-exited"),
        EventType::LeaseRevoked => ("host", "change", Warning, "lease-revoked"),
        EventType::SafeToStart => ("host", "info", Info, "safe-to-start"),
        EventType::FailureOpened => ("process", "info", Error, "failure-opened"),
        EventType::FailureRecovered => ("process", "end", Notice, "failure-recovered"),
        EventType::FailureClosed => ("process", "end", Notice, "failure-closed"),
        EventType::AlertFiring => ("", "start", Warning, "alert-firing"),
        EventType::AlertResolved => ("", "end", Notice, "alert-resolved"),
    }
}

/// What an event counts as in the setting `records`, and in `event.dataset`.
pub const fn group(kind: EventType) -> Records {
    match kind {
        EventType::FailureOpened | EventType::FailureRecovered | EventType::FailureClosed => {
            Records::Failures
        }
        EventType::AlertFiring | EventType::AlertResolved => Records::Alerts,
        _ => Records::Events,
    }
}

/// `number`: that of the event in the ledger.
pub fn record(ledger: &Ledger, number: u64, event: &Event, parts: &Parts) -> Record {
    let cluster = ledger.cluster.as_ref().map(|cluster| cluster.id).unwrap_or_default();
    let (category, kind, mut level, action) = class(event.kind);
    let mut fields = common_fields(parts, group(event.kind));
    fields.extend([
        ("event.action", action.into()),
        ("event.kind", "event".into()),
        ("event.sequence", number.into()),
        ("event.type", json!([kind])),
        ("orchestrator.cluster.id", cluster.to_string().into()),
    ]);
    if !category.is_empty() {
        fields.insert("event.category", json!([category]));
    }
    let mut labels: Map<String, Value> = Map::new();
    let mut add = |name: &str, text: &str| {
        if !text.is_empty() {
            // ECS has no objects in labels.
            labels.insert(name.replace('.', "_"), text.into());
        }
    };
    event.fields.iter().for_each(|(name, text)| add(name, text));
    let number_in = |name: &str| event.fields.get(name).and_then(|text| text.parse().ok());
    if let Some(failure) = number_in("failure_id").and_then(|id| ledger.failures.get(&FailureId(id))) {
        add_failure(&mut fields, event.kind, failure);
        if let Some(diagnosis) = &failure.diagnosis {
            add("cause", diagnosis.cause.word());
        }
    } else if let Some(alert) = number_in("alert").and_then(|id: u64| ledger.alerts.get(&id)) {
        add_alert(&mut fields, alert);
        alert.labels.iter().for_each(|(name, text)| add(name, text));
        add("severity", alert.severity.name());
        if event.kind == EventType::AlertFiring {
            level = match alert.severity {
                Severity::Info => Level::Info,
                Severity::Warning => Level::Warning,
                Severity::Critical => Level::Critical,
            };
        }
    } else if let Some(name) = subject_field(ledger, category, &event.subject) {
        fields.insert(name, event.subject.clone().into());
    }
    if let Some(index) = event.fields.get("index")
        && let Some(Value::String(workload)) = fields.get("service.name")
    {
        fields.insert("service.node.name", format!("{workload}/{index}").into());
    }
    if !fields.contains_key("host.name")
        && let Some(node) = event.fields.get("node")
    {
        fields.insert("host.name", node.clone().into());
    }
    add_author(&mut fields, event);
    if !labels.is_empty() {
        fields.insert("labels", labels.into());
    }
    Record {
        id: format!("{cluster}-{number}"),
        time: event.time,
        level: Some(level),
        message: match event.kind {
            // The summary is made for lists that have the kind of the event in a column of its own.
            EventType::InstanceStarted => format!("started {}", event.summary),
            _ => event.summary.to_string(),
        },
        fields,
    }
}

/// The person or program that asked for a change.
fn add_author(fields: &mut Fields, event: &Event) {
    let [Some(actor), Some(role), Some(address)] =
        ["actor", "role", "address"].map(|key| event.fields.get(key))
    else {
        return;
    };
    fields.extend([
        ("user.name", actor.clone().into()),
        ("user.roles", json!([role])),
        ("client.address", address.clone().into()),
    ]);
}

/// The field for the subject of an event: a node, a workload, or something else, such as the alerting configuration.
fn subject_field(ledger: &Ledger, category: &str, subject: &str) -> Option<&'static str> {
    let is_node = || ledger.nodes.values().any(|node| node.profile.name == subject);
    match category {
        "host" => Some("host.name"),
        "process" => Some("service.name"),
        _ if ledger.workloads.contains_key(subject) => Some("service.name"),
        _ => is_node().then_some("host.name"),
    }
}

fn add_failure(fields: &mut Fields, kind: EventType, failure: &Failure) {
    match &failure.subject {
        Subject::Node(_) => {
            fields.insert("host.name", failure.name.clone().into());
            fields.insert("event.category", json!(["host"]));
        }
        Subject::Workload(name, index) => {
            fields.insert("service.name", name.clone().into());
            fields.insert("service.node.name", format!("{name}/{index}").into());
        }
    }
    fields.insert("event.start", time_text(failure.last_seen_at));
    let outcome = if kind == EventType::FailureRecovered { "success" } else { "failure" };
    if kind != EventType::FailureClosed {
        fields.insert("event.outcome", outcome.into());
    }
    if let Some(end) = failure.recovered_at.or(failure.closed_at).filter(|_| kind != EventType::FailureOpened)
    {
        fields.insert("event.end", time_text(end));
        fields.insert("event.duration", (end.since_ms(failure.last_seen_at) * 1_000_000).into());
    }
    if !failure.evidence.is_empty() {
        fields.insert("error.message", failure.evidence.join("; ").into());
    }
    if let Some(diagnosis) = &failure.diagnosis {
        fields.insert("event.reason", format!("{} {}", failure.name, diagnosis.summary).into());
    }
}

fn add_alert(fields: &mut Fields, alert: &Alert) {
    fields.insert("event.kind", "alert".into());
    fields.insert("rule.name", alert.name.clone().into());
    fields.insert("event.start", time_text(alert.shown_start()));
    if let Some(end) = alert.ends_at {
        fields.insert("event.end", time_text(end));
    }
    if !alert.description.is_empty() {
        fields.insert("event.reason", alert.description.as_str().into());
    }
    for (label, field) in [("node", "host.name"), ("workload", "service.name")] {
        if let Some(name) = alert.labels.get(label) {
            fields.insert(field, name.clone().into());
        }
    }
}
