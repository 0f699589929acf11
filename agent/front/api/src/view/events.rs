//! Converts the ledger's events.

use super::timestamp;
use cluster_core::{
    ledger::{AuditRecord, Event, EventType},
    text::{Text, catalogue::requests},
};
use holdfast_language::facts;
use holdfast_proto::v1;
use std::collections::BTreeMap;

#[must_use]
pub fn event(event: &Event) -> v1::Event {
    v1::Event {
        index: event.index,
        time: Some(timestamp(event.time)),
        r#type: kind(event.kind).into(),
        subject: event.subject.clone(),
        summary: event.summary.to_string(),
        summary_fact: facts::of(&event.summary),
        fields: event.fields.clone().into_iter().collect(),
    }
}

/// A change that somebody asked for, as an event.
#[must_use]
pub fn audit(record: &AuditRecord) -> v1::Event {
    let AuditRecord { index, time, actor, caller, subject, summary, rejected, left_out } = record;
    let (method, role, address) = (&caller.method, caller.role.name(), &caller.address);
    let what = match (rejected, summary.as_str()) {
        (Some(why), _) => requests::AUDIT_REJECTED.with(&[&why]),
        (None, "") => requests::AUDIT_DONE.text(),
        (None, _) => summary.clone(),
    };
    let fields = [
        ("actor", actor.as_str()),
        ("role", role),
        ("address", address),
        ("method", method),
        ("result", if rejected.is_some() { "rejected" } else { "done" }),
    ];
    let mut fields = BTreeMap::from(fields.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let mut summary = requests::AUDIT.with(&[&actor, &Text::word(role), &address, &method, &what]);
    if let Some(id) = &caller.token {
        fields.insert("token".to_owned(), id.clone());
        summary = requests::AUDIT_WITH_TOKEN.with(&[&summary, id]);
    }
    if *left_out > 0 {
        fields.insert("left_out".to_owned(), left_out.to_string());
        summary = requests::AUDIT_THINNED.with(&[&summary, left_out]);
    }
    v1::Event {
        index: *index,
        time: Some(timestamp(*time)),
        r#type: v1::EventType::Audit.into(),
        subject: if subject.is_empty() { method.clone() } else { subject.clone() },
        summary_fact: facts::of(&summary),
        summary: summary.into(),
        fields: fields.into_iter().collect(),
    }
}

fn kind(kind: EventType) -> v1::EventType {
    match kind {
        EventType::NodeJoined => v1::EventType::NodeJoined,
        EventType::NodeSuspected => v1::EventType::NodeSuspected,
        EventType::NodeDead => v1::EventType::NodeDead,
        EventType::NodeBack => v1::EventType::NodeBack,
        EventType::NodeLeft => v1::EventType::NodeLeft,
        EventType::LeaderElected => v1::EventType::LeaderElected,
        EventType::WorkloadApplied => v1::EventType::WorkloadApplied,
        EventType::InstanceStarted => v1::EventType::InstanceStarted,
        EventType::InstanceExited => v1::EventType::InstanceExited,
        EventType::LeaseRevoked => v1::EventType::LeaseRevoked,
        EventType::NodeConfirmedOff => v1::EventType::NodeConfirmedOff,
        EventType::DataLeft => v1::EventType::DataLeft,
        EventType::AddressChanged => v1::EventType::AddressChanged,
        EventType::RoleChanged => v1::EventType::RoleChanged,
        EventType::MajorityRestored => v1::EventType::MajorityRestored,
        EventType::NodeFenceFailed => v1::EventType::NodeFenceFailed,
        EventType::SafeToStart => v1::EventType::SafeToStart,
        EventType::FailureOpened => v1::EventType::FailureOpened,
        EventType::FailureRecovered => v1::EventType::FailureRecovered,
        EventType::FailureClosed => v1::EventType::FailureClosed,
        EventType::AlertFiring => v1::EventType::AlertFiring,
        EventType::AlertResolved => v1::EventType::AlertResolved,
        EventType::OperatorAction => v1::EventType::OperatorAction,
        EventType::VotersChanged => v1::EventType::VotersChanged,
    }
}
