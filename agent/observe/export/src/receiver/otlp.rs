//! OpenTelemetry collectors and what else takes OTLP: logs over HTTP, in protobuf.
//!
//! The messages are those of opentelemetry/proto/logs/v1 and collector/logs/v1, with the fields that are used here.

use crate::{Answer, ExportType, Receiver, Record, SendError, Settings, http::Http};
use cluster_core::text::catalogue::delivery;
use futures::{FutureExt as _, future::BoxFuture};
use holdfast_logs::Level;
use holdfast_notify::settings::{CA, Field, PROXY, SettingError, Shape, URL};
use prost::Message;
use serde_json::Value;

/// Added to a URL without a path.
const PATH: &str = "/v1/logs";
/// Fields that describe the sender of a record, not the record, with their names in OpenTelemetry.
const RESOURCE: [(&str, &str); 4] = [
    ("service.name", "service.name"),
    ("service.node.name", "service.instance.id"),
    ("orchestrator.cluster.name", "service.namespace"),
    ("agent.name", "host.name"),
];

pub const TYPE: ExportType = ExportType {
    name: "otlp",
    fields: &[
        URL,
        Field::optional("headers", Shape::Pairs),
        Field::optional("authorization", Shape::Secret),
        CA,
        PROXY,
    ],
    receiver: |settings| Ok(Box::new(Otlp(http(settings)?))),
};

struct Otlp(Http);

fn http(settings: &Settings<'_>) -> Result<Http, SettingError> {
    let mut http = Http::read(settings, PATH)?;
    http.add_header("content-type", "application/x-protobuf".to_owned());
    for (name, value) in settings.pairs("headers") {
        http.add_header(&name, value);
    }
    if let Some(authorization) = settings.secret("authorization") {
        http.add_header("authorization", authorization.expose().to_owned());
    }
    Ok(http)
}

impl Receiver for Otlp {
    fn send<'a>(&'a mut self, records: &'a [Record]) -> BoxFuture<'a, Result<Answer, SendError>> {
        async move {
            let answer = self.0.post(request(records).encode_to_vec()).await?;
            if !(200..300).contains(&answer.status) {
                let error = self.0.error(&answer);
                return Err(SendError { is_refusal: error.is_refusal || is_final(answer.status), ..error });
            }
            let response = Response::decode(&answer.body[..]).unwrap_or_default();
            let PartialSuccess { rejected, message } = response.partial_success.unwrap_or_default();
            let refused = usize::try_from(rejected).unwrap_or(0);
            Ok(Answer { refused, reason: delivery::RECORDS_REFUSED.with(&[&message]) })
        }
        .boxed()
    }
}

/// Whether this is an error of the server after which OTLP forbids to send the same again. Answers such as 401 and 404
/// are about the settings, so their records wait.
const fn is_final(status: u16) -> bool {
    status >= 500 && !matches!(status, 502..=504)
}

/// The records in their order, with one entry for each run of records of the same sender.
fn request(records: &[Record]) -> Request {
    let mut resource_logs: Vec<ResourceLogs> = Vec::new();
    for record in records {
        let about = |(ecs, name): &(&str, &str)| Some(text_attribute(name, record.text(ecs)?));
        let resource = Resource { attributes: RESOURCE.iter().filter_map(about).collect() };
        let log = log(record);
        match resource_logs.last_mut() {
            Some(last) if last.resource.as_ref() == Some(&resource) => {
                last.scope_logs[0].log_records.push(log)
            }
            _ => {
                let scope =
                    Scope { name: "holdfast".to_owned(), version: env!("CARGO_PKG_VERSION").to_owned() };
                let scope_logs = vec![ScopeLogs { scope: Some(scope), log_records: vec![log] }];
                resource_logs.push(ResourceLogs { resource: Some(resource), scope_logs });
            }
        }
    }
    Request { resource_logs }
}

fn log(record: &Record) -> LogRecord {
    let is_of_record = |name: &str| !RESOURCE.iter().any(|(ecs, _)| *ecs == name);
    let attributes = record.flat().into_iter().filter(|(name, _)| is_of_record(name));
    LogRecord {
        time: record.time.0.saturating_mul(1_000_000),
        observed: record.time.0.saturating_mul(1_000_000),
        severity: record.level.map_or(0, severity),
        severity_text: record.level.map(Level::name).unwrap_or_default().to_owned(),
        body: Some(any(&Value::String(record.message.clone()))),
        attributes: attributes.map(|(key, value)| KeyValue { key, value: Some(any(&value)) }).collect(),
        event_name: record.text("event.action").unwrap_or_default().to_owned(),
    }
}

const fn severity(level: Level) -> i32 {
    match level {
        Level::Trace => 1,
        Level::Debug => 5,
        Level::Info => 9,
        Level::Notice => 10,
        Level::Warning => 13,
        Level::Error => 17,
        Level::Critical => 21,
    }
}

fn text_attribute(key: &str, text: &str) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(any(&text.into())) }
}

fn any(value: &Value) -> AnyValue {
    let value = match value {
        Value::Null => None,
        Value::Bool(value) => Some(Any::Bool(*value)),
        Value::Number(number) => match number.as_i64() {
            Some(number) => Some(Any::Int(number)),
            None => Some(Any::Double(number.as_f64().unwrap_or(f64::NAN))),
        },
        Value::String(text) => Some(Any::Text(text.clone())),
        Value::Array(values) => Some(Any::List(List { values: values.iter().map(any).collect() })),
        Value::Object(_) => Some(Any::Text(value.to_string())),
    };
    AnyValue { value }
}

#[derive(Clone, PartialEq, Message)]
struct Request {
    #[prost(message, repeated, tag = "1")]
    resource_logs: Vec<ResourceLogs>,
}

#[derive(Clone, PartialEq, Message)]
struct ResourceLogs {
    #[prost(message, optional, tag = "1")]
    resource: Option<Resource>,
    #[prost(message, repeated, tag = "2")]
    scope_logs: Vec<ScopeLogs>,
}

#[derive(Clone, PartialEq, Message)]
struct Resource {
    #[prost(message, repeated, tag = "1")]
    attributes: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct ScopeLogs {
    #[prost(message, optional, tag = "1")]
    scope: Option<Scope>,
    #[prost(message, repeated, tag = "2")]
    log_records: Vec<LogRecord>,
}

#[derive(Clone, PartialEq, Message)]
struct Scope {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    version: String,
}

#[derive(Clone, PartialEq, Message)]
struct LogRecord {
    #[prost(fixed64, tag = "1")]
    time: u64,
    #[prost(int32, tag = "2")]
    severity: i32,
    #[prost(string, tag = "3")]
    severity_text: String,
    #[prost(message, optional, tag = "5")]
    body: Option<AnyValue>,
    #[prost(message, repeated, tag = "6")]
    attributes: Vec<KeyValue>,
    #[prost(fixed64, tag = "11")]
    observed: u64,
    #[prost(string, tag = "12")]
    event_name: String,
}

#[derive(Clone, PartialEq, Message)]
struct KeyValue {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, optional, tag = "2")]
    value: Option<AnyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct AnyValue {
    #[prost(oneof = "Any", tags = "1, 2, 3, 4, 5")]
    value: Option<Any>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Any {
    #[prost(string, tag = "1")]
    Text(String),
    #[prost(bool, tag = "2")]
    Bool(bool),
    #[prost(int64, tag = "3")]
    Int(i64),
    #[prost(double, tag = "4")]
    Double(f64),
    #[prost(message, tag = "5")]
    List(List),
}

#[derive(Clone, PartialEq, Message)]
struct List {
    #[prost(message, repeated, tag = "1")]
    values: Vec<AnyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct Response {
    #[prost(message, optional, tag = "1")]
    partial_success: Option<PartialSuccess>,
}

#[derive(Clone, PartialEq, Message)]
struct PartialSuccess {
    #[prost(int64, tag = "1")]
    rejected: i64,
    #[prost(string, tag = "2")]
    message: String,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::tests::record;

    #[test]
    fn records_of_one_sender_share_an_entry() {
        let of = |service: &str| {
            let mut record = record(service);
            record.fields.insert("service.name", service.into());
            record
        };
        let request = request(&[of("web"), of("web"), of("db")]);
        let counts: Vec<usize> =
            request.resource_logs.iter().map(|logs| logs.scope_logs[0].log_records.len()).collect();
        assert_eq!(counts, [2, 1]);
        let log = &request.resource_logs[0].scope_logs[0].log_records[0];
        assert_eq!((log.severity, log.time), (21, 1_700_000_000_005_000_000));
        assert!(log.attributes.iter().any(|attribute| attribute.key == "labels.zone"));
        assert!(!log.attributes.iter().any(|attribute| attribute.key == "service.name"));
    }
}
