//! Prints messages as JSON by the documented rules: snake_case names, lower-case enums without prefix, RFC 3339 times,
//! and no field absent.
//!
//! The canonical protobuf JSON differs in all of these, so it isn't used. The descriptors of the .proto files define
//! the fields, which are printed in the order of their numbers. This module doesn't read JSON.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use prost::Message;
use prost_reflect::{
    DescriptorPool, DynamicMessage, EnumDescriptor, FieldDescriptor, Kind, MapKey, ReflectMessage as _, Value,
};
use std::{fmt::Write as _, sync::LazyLock};

const TIMESTAMP: &str = "google.protobuf.Timestamp";
const FACT_VALUE: &str = "holdfast.v1.FactValue";
const INDENT: &str = "  ";

static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(holdfast_proto::DESCRIPTORS).expect("the build wrote these descriptors")
});

/// A message of the public API that can be printed.
pub trait Public: Message {
    /// `holdfast.v1.Node`
    const NAME: &'static str;
}

macro_rules! public {
    ($($name:ident)*) => {
        $(impl Public for holdfast_proto::v1::$name {
            const NAME: &'static str = concat!("holdfast.v1.", stringify!($name));
        })*
        #[cfg(test)]
        pub(crate) const PRINTABLE: &[&str] = &[$(concat!("holdfast.v1.", stringify!($name))),*];
    };
}

public! {
    RestorableSpan RestoreTest
    GetStatusResponse Node Workload Instance WorkloadVersion Backup LeftData Unplaced Failure Alert Availability Event
    ApplyWorkloadsResponse ApplyAlertingResponse TestChannelResponse PreviewChannelResponse Silence AddSilenceResponse GetRaftStatusResponse TakeSnapshotResponse
    TransferLeaderResponse SetVotersResponse GetProfileResponse
    RestoreLedgerResponse ListLedgerBackupsResponse
    RecoverClusterResponse OutdatedInstance ListDataResponse
    ClusterSecret SetSecretResponse GetSecretResponse SetMaintenanceResponse
    GetAccessResponse Token CreateTokenResponse ReplaceAuthorityResponse CreateWebLoginResponse
    ExamineNodeResponse SimulateResponse Drill StreamLogsResponse ExecCommandResponse GetNodeRecordingResponse
}

/// One object over several lines, without a newline at the end.
pub fn object<M: Public>(message: &M) -> String {
    let mut out = String::new();
    Writer { out: &mut out, pretty: true, depth: 0 }.message(&dynamic(message));
    out
}

/// As [`object`], with one more field after those of the message. `None` is `null`.
pub fn object_with<M: Public>(message: &M, name: &str, text: Option<&str>) -> String {
    let object = object(message);
    let fields = object.strip_suffix('}').expect("an object ends with a brace").trim_end();
    let comma = if fields == "{" { "" } else { "," };
    format!("{fields}{comma}\n{INDENT}\"{name}\": {}\n}}", serde_json::Value::from(text))
}

/// One object on one line.
pub fn line<M: Public>(message: &M) -> String {
    let mut out = String::new();
    Writer { out: &mut out, pretty: false, depth: 0 }.message(&dynamic(message));
    out
}

/// `{"nodes": […]}`: a whole list, its pages already joined.
pub fn list<M: Public>(name: &str, items: &[M]) -> String {
    let mut out = String::new();
    let mut writer = Writer { out: &mut out, pretty: true, depth: 0 };
    writer.block('{', '}', std::iter::once(()), |w, ()| {
        w.key(name);
        w.block('[', ']', items.iter(), |w, item| w.message(&dynamic(item)));
    });
    out
}

fn dynamic<M: Public>(message: &M) -> DynamicMessage {
    let descriptor = POOL.get_message_by_name(M::NAME).expect("every public message is described");
    // Converted through the encoding, which both types have in common.
    DynamicMessage::decode(descriptor, message.encode_to_vec().as_slice())
        .expect("a message can decode its own encoding")
}

struct Writer<'o> {
    out: &'o mut String,
    pretty: bool,
    depth: usize,
}

impl Writer<'_> {
    fn message(&mut self, message: &DynamicMessage) {
        let mut fields: Vec<FieldDescriptor> = message.descriptor().fields().collect();
        fields.sort_by_key(FieldDescriptor::number);
        if message.descriptor().full_name() == FACT_VALUE {
            fields.retain(|field| message.has_field(field));
        }
        self.block('{', '}', fields.into_iter(), |w, field| {
            w.key(field.name());
            if field.supports_presence() && !message.has_field(&field) {
                w.out.push_str("null");
            } else {
                w.value(&field.kind(), &message.get_field(&field));
            }
        });
    }

    fn value(&mut self, kind: &Kind, value: &Value) {
        match value {
            Value::Bool(b) => self.plain(b),
            Value::I32(n) => self.plain(n),
            Value::I64(n) => self.plain(n),
            Value::U32(n) => self.plain(n),
            Value::U64(n) => self.plain(n),
            Value::F32(n) => self.number(f64::from(*n)),
            Value::F64(n) => self.number(*n),
            Value::String(text) => self.text(text),
            Value::Bytes(bytes) => {
                let text = STANDARD.encode(bytes);
                self.text(&text);
            }
            Value::EnumNumber(number) => {
                let Kind::Enum(descriptor) = kind else { unreachable!("an enum's value has an enum's kind") };
                self.enumeration(descriptor, *number);
            }
            Value::Message(message) if message.descriptor().full_name() == TIMESTAMP => self.time(message),
            Value::Message(message) => self.message(message),
            Value::List(items) => self.block('[', ']', items.iter(), |w, item| w.value(kind, item)),
            Value::Map(map) => {
                let Kind::Message(entry) = kind else { unreachable!("a map's kind is its entry") };
                let kind = entry.map_entry_value_field().kind();
                let mut entries: Vec<(String, &Value)> = map.iter().map(|(k, v)| (key_text(k), v)).collect();
                entries.sort_by(|a, b| a.0.cmp(&b.0));
                self.block('{', '}', entries.into_iter(), |w, (key, value)| {
                    w.key(&key);
                    w.value(&kind, value);
                });
            }
        }
    }

    /// `HEALTH_DEGRADED` of `Health` is `degraded`. A value that is unspecified or of a later version is `null`.
    fn enumeration(&mut self, descriptor: &EnumDescriptor, number: i32) {
        match descriptor.get_value(number).filter(|_| number != 0) {
            Some(value) => {
                let prefix = upper_snake(descriptor.name());
                let name = value.name();
                let word = name.strip_prefix(&prefix).and_then(|n| n.strip_prefix('_')).unwrap_or(name);
                self.text(&word.to_lowercase());
            }
            None => self.out.push_str("null"),
        }
    }

    fn time(&mut self, message: &DynamicMessage) {
        let part = |name: &str| message.get_field_by_name(name).map(|v| v.into_owned());
        let seconds = part("seconds").and_then(|v| v.as_i64()).unwrap_or_default();
        let nanos = part("nanos").and_then(|v| v.as_i32()).unwrap_or_default();
        match time(seconds, nanos) {
            Some(text) => self.text(&text),
            None => self.out.push_str("null"),
        }
    }

    /// JSON has neither infinity nor not-a-number, so these are `null`.
    fn number(&mut self, number: f64) {
        if number.is_finite() { self.plain(&number) } else { self.out.push_str("null") }
    }

    fn plain(&mut self, value: &impl std::fmt::Display) {
        write!(self.out, "{value}").expect("writing to a string can't fail");
    }

    fn text(&mut self, text: &str) {
        self.out.push_str(&serde_json::Value::from(text).to_string());
    }

    fn key(&mut self, name: &str) {
        self.text(name);
        self.out.push_str(": ");
    }

    fn block<T>(
        &mut self,
        open: char,
        close: char,
        items: impl Iterator<Item = T>,
        mut each: impl FnMut(&mut Writer<'_>, T),
    ) {
        self.out.push(open);
        self.depth += 1;
        let mut first = true;
        for item in items {
            if !first {
                self.out.push(',');
            }
            self.gap(!first);
            first = false;
            each(&mut Writer { out: self.out, pretty: self.pretty, depth: self.depth }, item);
        }
        self.depth -= 1;
        if !first {
            self.gap(false);
        }
        self.out.push(close);
    }

    fn gap(&mut self, between: bool) {
        if self.pretty {
            self.out.push('\n');
            self.out.push_str(&INDENT.repeat(self.depth));
        } else if between {
            self.out.push(' ');
        }
    }
}

/// RFC 3339, UTC, milliseconds; `None` outside the years 0 to 9999.
#[must_use]
pub fn time(seconds: i64, nanos: i32) -> Option<String> {
    let timestamp = jiff::Timestamp::new(seconds, nanos).ok()?;
    Some(timestamp.strftime("%Y-%m-%dT%H:%M:%S%.3fZ").to_string())
}

/// A time for people in a zone such as `Asia/Shanghai`: `2026-11-25 07:30 Asia/Shanghai (UTC+08:00)`. `None` for UTC and
/// for an unknown zone. Uses the same table of zones as schedules do.
#[must_use]
pub fn time_in_zone(seconds: i64, zone: &str) -> Option<String> {
    let found = jiff::tz::TimeZoneDatabase::bundled().get(zone).ok().filter(|_| zone != "UTC")?;
    let local = jiff::Timestamp::from_second(seconds).ok()?.to_zoned_datetime(found);
    Some(format!("{} {zone} (UTC{})", local.strftime("%Y-%m-%d %H:%M"), local.strftime("%:z")))
}

fn key_text(key: &MapKey) -> String {
    match key {
        MapKey::Bool(b) => b.to_string(),
        MapKey::I32(n) => n.to_string(),
        MapKey::I64(n) => n.to_string(),
        MapKey::U32(n) => n.to_string(),
        MapKey::U64(n) => n.to_string(),
        MapKey::String(text) => text.clone(),
    }
}

/// `NodeState` → `NODE_STATE`.
fn upper_snake(camel: &str) -> String {
    let mut snake = String::new();
    for c in camel.chars() {
        if c.is_ascii_uppercase() && !snake.is_empty() {
            snake.push('_');
        }
        snake.push(c.to_ascii_uppercase());
    }
    snake
}

#[cfg(test)]
mod tests;
