//! Removes from the answers of the API what a client may not see. The only place that says which fields those are.
//!
//! People type credentials into commands and URLs, so only admins see those whole. A local user without a role gets no text
//! that isn't listed here, so a new field is private until it is added.

use cluster_core::text::{
    Text,
    redaction::{HIDDEN, program_of, url_without_credentials},
};
use holdfast_language::facts;
use holdfast_proto::{unary::AnswerFilter, v1};
use prost::{Message, bytes::Bytes};
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MapKey, ReflectMessage as _, Value,
};
use std::{
    collections::BTreeSet,
    sync::{Arc, LazyLock},
};
use tonic::Status;

static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(holdfast_proto::DESCRIPTORS).expect("the build wrote these descriptors")
});

const PACKAGE: &str = "holdfast.v1.";
const STATUS: &str = "holdfast.v1.GetStatusResponse";

/// The texts for monitoring. `with_only_names` has prepared the reasons of a status.
const NAMES: &[&str] = &[
    "GetStatusResponse.cluster",
    "GetStatusResponse.cluster_id",
    "GetStatusResponse.leader",
    "GetStatusResponse.observed_by",
    "GetStatusResponse.reasons",
    "GetStatusResponse.reasons_facts",
    "ListFailuresResponse.next_page_token",
    "ListNodesResponse.next_page_token",
    "ListWorkloadsResponse.next_page_token",
    "Node.id",
    "Node.name",
    "Node.address",
    "Node.zone",
    "Node.version",
    "Node.workloads",
    "Workload.name",
    "Workload.group",
    "Instance.id",
    "Instance.node",
    "AwayInstance.node",
    "WorkloadAddress.ip",
    "WorkloadAddress.nodes",
    "Database.primary",
    "Database.confirming",
    "DatabaseServer.node",
    "Protection.successors",
    "Subject.kind",
    "Subject.name",
    "Diagnosis.cause",
];
/// Messages of which a client without a role gets no part.
const PRIVATE_MESSAGES: &[&str] = &["WorkloadSpec", "Fact"];
/// Lists of a program and its arguments. A container's `exec.command` may have only arguments.
const COMMANDS: &[&str] = &[
    "ExecSpec.command",
    "CheckSpec.command",
    "HookSpec.command",
    "ReloadSpec.command",
    "ReloadSpec.check",
    "Entrypoint.command",
];
const URLS: &[&str] = &[
    "ArchiveSpec.to",
    "BackupSpec.to",
    "CheckSpec.target",
    "CloudSpec.metadata_url",
    "CloudSpec.url",
    "DatabaseOrigin.to",
    "ListLedgerBackupsResponse.to",
    "MetricsSpec.url",
];

/// Who reads an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience {
    /// A user of this host without a role: health, names and figures.
    Monitoring,
    /// A viewer or an operator: everything but credentials.
    Viewer,
}

/// For the answers of the method at this path. `None`: they have no texts of the cluster.
#[must_use]
pub fn filter(path: &str, audience: Audience) -> Option<AnswerFilter> {
    let (service, method) =
        path.strip_prefix('/')?.split_once('/').filter(|(service, _)| service.starts_with(PACKAGE))?;
    let answer = POOL.get_service_by_name(service)?.methods().find(|known| known.name() == method)?.output();
    Some(AnswerFilter(Arc::new(move |mut bytes: Bytes| {
        let undecodable = |error: prost::DecodeError| Status::internal(error.to_string());
        if audience == Audience::Monitoring && answer.full_name() == STATUS {
            bytes = with_only_names(Message::decode(bytes).map_err(undecodable)?).encode_to_vec().into();
        }
        let mut message = DynamicMessage::decode(answer.clone(), bytes).map_err(undecodable)?;
        redact(&mut message, audience);
        Ok(message.encode_to_vec().into())
    })))
}

/// What a viewer sees of a check's target.
#[must_use]
pub fn target_of_check(check: &v1::Check) -> String {
    if check.kind() == v1::CheckKind::Exec {
        program_of(&check.target)
    } else {
        url_without_credentials(&check.target)
    }
}

/// A reason may quote a service's output.
fn with_only_names(mut status: v1::GetStatusResponse) -> v1::GetStatusResponse {
    let nodes = status.nodes.iter().map(|node| node.name.as_str());
    let workloads = status.workloads.iter().map(|workload| workload.name.as_str());
    let names: BTreeSet<&str> =
        nodes.chain(workloads).chain([&*status.cluster, &*status.observed_by]).collect();
    let reasons = facts::texts(&status.reasons, &status.reasons_facts);
    let reasons: Vec<Text> =
        reasons.iter().map(|reason| reason.with_only(&|text| names.contains(text))).collect();
    status.reasons = facts::sentences(&reasons);
    status.reasons_facts = facts::of_each(&reasons);
    status
}

fn redact(message: &mut DynamicMessage, audience: Audience) {
    // Those of a later release may be anything.
    message.take_unknown_fields().for_each(drop);
    if message.descriptor().name() == "Check"
        && let Ok(check) = message.transcode_to::<v1::Check>()
    {
        message.set_field_by_name("target", Value::String(target_of_check(&check)));
    }
    for (field, value) in message.take_fields().collect::<Vec<_>>() {
        let name = field.full_name().strip_prefix(PACKAGE).unwrap_or_default();
        let shown = match audience {
            Audience::Monitoring => for_monitoring(name, &field, value),
            Audience::Viewer => Some(for_viewer(name, value)),
        };
        if let Some(shown) = shown {
            message.set_field(&field, shown);
        }
    }
}

fn for_monitoring(name: &str, field: &FieldDescriptor, mut value: Value) -> Option<Value> {
    match field.kind() {
        _ if NAMES.contains(&name) => {}
        // Clients conclude from its presence that something has failed.
        Kind::String if !field.is_list() => value = Value::String(HIDDEN.to_owned()),
        Kind::String | Kind::Bytes => return None,
        Kind::Message(kind) if field.is_map() || PRIVATE_MESSAGES.contains(&kind.name()) => return None,
        _ => redact_inside(&mut value, Audience::Monitoring),
    }
    Some(value)
}

fn for_viewer(name: &str, mut value: Value) -> Value {
    match &mut value {
        Value::String(url) if URLS.contains(&name) => *url = url_without_credentials(url),
        Value::List(words) if COMMANDS.contains(&name) => {
            let program = words
                .first()
                .and_then(Value::as_str)
                .filter(|word| !word.starts_with('-') && !word.contains(['=', ' ', ':']));
            let shown = program.into_iter().chain((program.is_none() || words.len() > 1).then_some(HIDDEN));
            *words = shown.map(|word| Value::String(word.to_owned())).collect();
        }
        Value::Map(settings) if name == "PostgresqlSpec.settings" => {
            let takes_credentials = |key: &MapKey, value: &Value| {
                let is_command =
                    key.as_str().is_some_and(|key| key.ends_with("_command") || key.contains('.'));
                is_command || value.as_str().is_some_and(|text| text.contains('='))
            };
            for (_, value) in settings.iter_mut().filter(|(key, value)| takes_credentials(key, value)) {
                *value = Value::String(HIDDEN.to_owned());
            }
        }
        other => redact_inside(other, Audience::Viewer),
    }
    value
}

fn redact_inside(value: &mut Value, audience: Audience) {
    match value {
        Value::Message(message) => redact(message, audience),
        Value::List(items) => items.iter_mut().for_each(|item| redact_inside(item, audience)),
        Value::Map(items) => items.values_mut().for_each(|item| redact_inside(item, audience)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_listed_field_exists() {
        for name in [NAMES, COMMANDS, URLS].concat() {
            let (message, field) = name.split_once('.').unwrap();
            let message = POOL.get_message_by_name(&format!("{PACKAGE}{message}")).expect(name);
            assert!(message.get_field_by_name(field).is_some(), "{name}");
        }
    }

    #[test]
    fn a_viewer_sees_the_program_and_monitoring_only_names_and_figures() {
        let command = ["/bin/shop", "-pplum"].map(str::to_owned).to_vec();
        let spec = v1::WorkloadSpec {
            exec: Some(v1::ExecSpec { command, ..Default::default() }),
            ..Default::default()
        };
        let instance =
            v1::Instance { node: Some("n1".into()), detail: Some("said pear".into()), ..Default::default() };
        let workload = v1::Workload {
            name: "shop".into(),
            desired: 1,
            spec: Some(spec),
            instances: vec![instance],
            ..Default::default()
        };
        let answer = v1::GetWorkloadResponse { workload: Some(workload) }.encode_to_vec();
        let seen_by = |audience| {
            let AnswerFilter(filter) = filter("/holdfast.v1.WorkloadService/GetWorkload", audience).unwrap();
            v1::GetWorkloadResponse::decode(filter(answer.clone().into()).unwrap()).unwrap().workload.unwrap()
        };
        let viewed = seen_by(Audience::Viewer);
        assert_eq!(viewed.instances[0].detail(), "said pear");
        assert_eq!(viewed.spec.unwrap().exec.unwrap().command, ["/bin/shop", HIDDEN]);
        let monitored = seen_by(Audience::Monitoring);
        assert_eq!((monitored.name.as_str(), monitored.desired, monitored.spec), ("shop", 1, None));
        assert_eq!((monitored.instances[0].node(), monitored.instances[0].detail()), ("n1", HIDDEN));
    }
}
