//! Finds the records in a JSON object: the answer of a log system wraps them in one or more lists.

use serde_json::{Map, Value};

use super::table::line;
use crate::line::structured::{Field, field};
use crate::line::timestamp;

/// Usual names of a list of records, in lower case.
const LISTS: [&str; 10] =
    ["logs", "lines", "messages", "entries", "records", "events", "logevents", "hits", "results", "data"];
/// The first of them may hold plain strings.
const LISTS_OF_LINES: usize = 4;

/// Whether a line is an object that wraps records. `is_whole`: false for the beginning of a very long line.
pub(super) fn is_wrapper(text: &str, is_whole: bool) -> bool {
    text.trim_start().starts_with('{')
        && text.contains('[')
        && if is_whole {
            serde_json::from_str(text).is_ok_and(|value| !lists(&value).is_empty())
        } else {
            ["[{\"", "[[\"", "[\""].iter().any(|list| text.contains(list))
        }
}

/// Passes on a line for each record in `text`. Text that needs no change stays as it is.
pub(super) fn emit_text(text: &str, emit: &mut dyn FnMut(&str)) {
    if !serde_json::from_str(text).is_ok_and(|value| emit_wrapped(&value, emit)) {
        emit(text);
        emit("\n");
    }
}

/// Passes on the records in the items of a list, which are separated by commas.
pub(super) fn emit_items(items: &str, emit: &mut dyn FnMut(&str)) {
    match serde_json::from_str::<Vec<Value>>(&format!("[{items}]")) {
        Ok(items) => items.iter().for_each(|item| emit_item(item, emit)),
        Err(_) => emit_text(items, emit),
    }
}

fn emit_item(item: &Value, emit: &mut dyn FnMut(&str)) {
    if !emit_wrapped(item, emit) {
        emit(&item.to_string());
        emit("\n");
    }
}

/// Returns false if the value wraps nothing.
fn emit_wrapped(value: &Value, emit: &mut dyn FnMut(&str)) -> bool {
    if let Some(line) = unwrap(value) {
        emit(&line);
        emit("\n");
        return true;
    }
    let lists = lists(value);
    lists.iter().copied().flatten().for_each(|item| emit_item(item, emit));
    !lists.is_empty()
}

/// The lists of records in an object, at any depth. A record has none: its lists are details of one event.
fn lists(value: &Value) -> Vec<&[Value]> {
    let Some(object) = value.as_object() else { return Vec::new() };
    let (has_message, has_time) = (has(object, &[Field::Message]), has(object, &[Field::Time]));
    if has_message && has_time || has(object, &[Field::Level, Field::Priority, Field::WindowsTime]) {
        return Vec::new();
    }
    let mut found = Vec::new();
    for (name, value) in object {
        let known = LISTS.iter().position(|known| name.eq_ignore_ascii_case(known));
        match value {
            _ if known.is_none() && (has_message || has_time) => {}
            Value::Array(items) => {
                let holds_records = match items.first() {
                    Some(Value::String(_)) => known.is_some_and(|at| at < LISTS_OF_LINES),
                    Some(first) => is_record(first) || !lists(first).is_empty(),
                    None => false,
                };
                found.extend(holds_records.then_some(&items[..]));
            }
            _ => found.extend(lists(value)),
        }
    }
    found
}

fn has(object: &Map<String, Value>, fields: &[Field]) -> bool {
    object.keys().any(|name| field(name).is_some_and(|field| fields.contains(&field)))
}

fn is_record(value: &Value) -> bool {
    let fields = [Field::Message, Field::OtherMessage, Field::Log, Field::Time];
    unwrap(value).is_some() || value.as_object().is_some_and(|object| has(object, &fields))
}

/// The line within a record, if the record is no line of a log as it is.
fn unwrap(value: &Value) -> Option<String> {
    let text = |name: &str| value.get(name).and_then(Value::as_str);
    if let Some(text) = value.as_str() {
        return Some(line(None, None, text.trim_end()));
    }
    // Loki: a time and a line.
    if let Some([Value::String(time), Value::String(text), ..]) = value.as_array().map(Vec::as_slice) {
        return timestamp::read(time.as_bytes()).map(|_| line(Some(time), None, text.trim_end()));
    }
    // Elasticsearch.
    if let Some(source) = value.get("_source") {
        let mut source = source.clone();
        if let Some(level) = source.pointer("/log/level").cloned() {
            source["log.level"] = level;
        }
        return Some(source.to_string());
    }
    // CloudTrail: a call of an API, which may have failed.
    if let (Some(time), Some(name)) = (text("eventTime"), text("eventName")) {
        let parts = [text("eventSource"), Some(name), text("errorCode"), text("errorMessage")];
        let level = if text("errorCode").is_some() { "error" } else { "info" };
        return Some(line(
            Some(time),
            Some(level),
            &parts.into_iter().flatten().collect::<Vec<_>>().join(" "),
        ));
    }
    // CloudWatch: the message is the line that the program wrote.
    if let (Some(time), Some(message)) = (value.get("timestamp").and_then(Value::as_u64), text("message"))
        && !has(value.as_object()?, &[Field::Level, Field::Error, Field::Host, Field::Process])
    {
        return Some(line(Some(&time.to_string()), None, message.trim_end()));
    }
    if ["message", "msg"].iter().any(|name| value.get(name).is_some()) {
        return None;
    }
    Some(line(text("timestamp"), None, text("line")?.trim_end()))
}
