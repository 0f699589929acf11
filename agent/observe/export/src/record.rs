//! What is sent: a message with fields of the Elastic Common Schema (ECS).

use cluster_core::time::WallTime;
use holdfast_logs::Level;
use jiff::Timestamp;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// The version of the schema that the field names are from.
pub const ECS_VERSION: &str = "8.11.0";
/// The longest message; the rest is cut off.
pub const MESSAGE_BYTES: usize = 32 * 1024;

/// Fields by their dotted names, like `event.action`.
pub type Fields = BTreeMap<&'static str, Value>;

#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// The same whenever this record is sent: `event.id`.
    pub id: String,
    pub time: WallTime,
    pub level: Option<Level>,
    pub message: String,
    /// All other fields. Objects may only be in `labels`.
    pub fields: Fields,
}

/// A time as RFC 3339 in UTC, with milliseconds.
#[must_use]
pub fn timestamp(time: WallTime) -> String {
    let ms = i64::try_from(time.0).unwrap_or(i64::MAX);
    let time = Timestamp::from_millisecond(ms).unwrap_or(Timestamp::UNIX_EPOCH);
    time.strftime("%Y-%m-%dT%H:%M:%S%.3fZ").to_string()
}

impl Record {
    /// The text of a field.
    #[must_use]
    pub fn text(&self, name: &str) -> Option<&str> {
        self.fields.get(name)?.as_str()
    }

    /// All fields but the time and the message, by their dotted names.
    #[must_use]
    pub fn flat(&self) -> BTreeMap<String, Value> {
        let mut flat = BTreeMap::from([("event.id".to_owned(), self.id.clone().into())]);
        flat.extend(self.level.map(|level| ("log.level".to_owned(), level.name().into())));
        for (name, value) in &self.fields {
            match value {
                Value::Object(inner) => {
                    flat.extend(inner.iter().map(|(key, value)| (format!("{name}.{key}"), value.clone())));
                }
                value => drop(flat.insert((*name).to_owned(), value.clone())),
            }
        }
        flat
    }

    /// The whole record as nested objects, as Elasticsearch and Logstash know it.
    #[must_use]
    pub fn document(&self) -> Map<String, Value> {
        let mut document = Map::new();
        document.insert("@timestamp".to_owned(), timestamp(self.time).into());
        document.insert("message".to_owned(), self.message.clone().into());
        insert(&mut document, "ecs.version", ECS_VERSION.into());
        insert(&mut document, "event.id", self.id.clone().into());
        if let Some(level) = self.level {
            insert(&mut document, "log.level", level.name().into());
        }
        for (name, value) in &self.fields {
            insert(&mut document, name, value.clone());
        }
        document
    }
}

/// Inserts a value at a dotted name.
fn insert(document: &mut Map<String, Value>, name: &str, value: Value) {
    match name.split_once('.') {
        None => drop(document.insert(name.to_owned(), value)),
        Some((first, rest)) => {
            let inner = document.entry(first).or_insert_with(|| Map::new().into());
            if let Value::Object(inner) = inner {
                insert(inner, rest, value);
            }
        }
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use serde_json::json;

    /// A record about a dead node.
    #[must_use]
    pub fn record(id: &str) -> Record {
        Record {
            id: id.to_owned(),
            time: WallTime(1_700_000_000_005),
            level: Some(Level::Critical),
            message: "web-2 is dead: 主机".to_owned(),
            fields: Fields::from([
                ("event.action", "node-dead".into()),
                ("event.category", json!(["host"])),
                ("event.sequence", 7.into()),
                ("host.name", "web-2".into()),
                ("labels", json!({"zone": "rack \"a\""})),
            ]),
        }
    }

    #[test]
    fn a_document_is_nested() {
        let document = Value::Object(record("c-7").document());
        let expected = json!({
            "@timestamp": "2023-11-14T22:13:20.005Z",
            "message": "web-2 is dead: 主机",
            "ecs": {"version": ECS_VERSION},
            "event": {"id": "c-7", "action": "node-dead", "category": ["host"], "sequence": 7},
            "log": {"level": "critical"},
            "host": {"name": "web-2"},
            "labels": {"zone": "rack \"a\""},
        });
        assert_eq!(document, expected);
    }

    #[test]
    fn flat_fields_have_dotted_names() {
        let flat = record("c-7").flat();
        assert_eq!(flat["labels.zone"], "rack \"a\"");
        assert_eq!(flat["event.id"], "c-7");
        assert!(!flat.contains_key("labels"));
    }
}
