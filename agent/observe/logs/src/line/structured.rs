//! Lines that are JSON objects or logfmt, and the files of Docker's json-file driver.

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};

use super::{Line, Time, timestamp};
use crate::Level;

pub(super) fn parse(text: &str) -> Option<Line<'_>> {
    match text.as_bytes() {
        [b'{', .., b'}'] => from_json(text),
        [b'a'..=b'z' | b'@', ..] => from_logfmt(text),
        _ => None,
    }
}

/// What a field of a structured line says, by its usual names.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Field {
    Message,
    /// Counts without a message only: a template of it, or a field that other loggers use for something else.
    OtherMessage,
    Time,
    /// The time of an event of Windows, whose levels have their own numbers.
    WindowsTime,
    Level,
    /// `LevelDisplayName` or `EntryType` of Windows. It counts before `Level`.
    WindowsLevel,
    /// 0 to 7, as in syslog.
    Priority,
    Error,
    Component,
    Host,
    Process,
    Pid,
    Thread,
    /// The line as a container wrote it.
    Log,
}

/// The longest name of a field, in bytes.
const MAX_FIELD: usize = 20;

pub(crate) fn field(name: &str) -> Option<Field> {
    // Only the journal writes it so. Elsewhere, a priority may be that of an order.
    if name == "PRIORITY" {
        return Some(Field::Priority);
    }
    let mut lower = [0; MAX_FIELD];
    let lower = lower.get_mut(..name.len())?;
    lower.copy_from_slice(name.as_bytes());
    lower.make_ascii_lowercase();
    Some(match &*lower {
        b"message" | b"msg" | b"@message" | b"@m" | b"renderedmessage" | b"short_message" | b"event" => {
            Field::Message
        }
        b"@mt" | b"messagetemplate" | b"body" | b"fields" => Field::OtherMessage,
        b"time"
        | b"ts"
        | b"timestamp"
        | b"@timestamp"
        | b"t"
        | b"@t"
        | b"datetime"
        | b"date"
        | b"__realtime_timestamp" => Field::Time,
        b"level" | b"severity" | b"lvl" | b"log.level" | b"loglevel" | b"levelname" | b"@level" | b"@l"
        | b"severity_text" | b"severitytext" => Field::Level,
        b"timecreated" | b"timegenerated" => Field::WindowsTime,
        b"leveldisplayname" | b"entrytype" => Field::WindowsLevel,
        b"error" | b"err" | b"exception" | b"error.message" | b"@x" => Field::Error,
        b"logger" | b"component" | b"module" | b"logger_name" | b"name" | b"caller" | b"target"
        | b"sourcecontext" => Field::Component,
        b"host" | b"hostname" | b"_hostname" => Field::Host,
        b"service" | b"app" | b"program" | b"syslog_identifier" => Field::Process,
        b"pid" | b"process_id" | b"_pid" => Field::Pid,
        b"thread" | b"thread_name" => Field::Thread,
        b"log" => Field::Log,
        _ => return None,
    })
}

/// A value of JSON, as far as a header needs it.
#[derive(Default)]
enum Value<'a> {
    Text(Cow<'a, str>),
    Number(f64),
    #[default]
    Other,
}

impl<'de: 'a, 'a> Deserialize<'de> for Value<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Values;
        impl<'de> Visitor<'de> for Values {
            type Value = Value<'de>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("any value")
            }
            fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Value<'de>, E> {
                Ok(Value::Text(text.into()))
            }
            fn visit_str<E>(self, text: &str) -> Result<Value<'de>, E> {
                Ok(Value::Text(text.to_owned().into()))
            }
            fn visit_u64<E>(self, number: u64) -> Result<Value<'de>, E> {
                Ok(Value::Number(number as f64))
            }
            fn visit_i64<E>(self, number: i64) -> Result<Value<'de>, E> {
                Ok(Value::Number(number as f64))
            }
            fn visit_f64<E>(self, number: f64) -> Result<Value<'de>, E> {
                Ok(Value::Number(number))
            }
            fn visit_bool<E>(self, _: bool) -> Result<Value<'de>, E> {
                Ok(Value::Other)
            }
            fn visit_unit<E>(self) -> Result<Value<'de>, E> {
                Ok(Value::Other)
            }
            fn visit_seq<A: serde::de::SeqAccess<'de>>(self, mut items: A) -> Result<Value<'de>, A::Error> {
                // The journal writes text that isn't UTF-8 as an array of bytes.
                let mut bytes = Some(Vec::new());
                while let Some(item) = items.next_element::<Value<'_>>()? {
                    match (&mut bytes, item) {
                        (Some(bytes), Value::Number(byte @ 0.0..256.0)) => bytes.push(byte as u8),
                        _ => bytes = None,
                    }
                }
                let text = bytes.filter(|bytes| !bytes.is_empty());
                Ok(text.map_or(Value::Other, |text| {
                    Value::Text(String::from_utf8_lossy(&text).into_owned().into())
                }))
            }
            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value<'de>, A::Error> {
                // An error is often an object with a message.
                let mut value = Value::Other;
                while let Some(name) = map.next_key::<Cow<'de, str>>()? {
                    match &*name {
                        "message" => value = map.next_value()?,
                        _ => drop(map.next_value::<IgnoredAny>()?),
                    }
                }
                Ok(value)
            }
        }
        deserializer.deserialize_any(Values)
    }
}

struct Object<'a>(Vec<(Field, Value<'a>)>);

impl<'de: 'a, 'a> Deserialize<'de> for Object<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Fields;
        impl<'de> Visitor<'de> for Fields {
            type Value = Object<'de>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }
            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Object<'de>, A::Error> {
                let mut fields = Vec::with_capacity(6);
                while let Some(name) = map.next_key::<Cow<'de, str>>()? {
                    match field(&name) {
                        Some(field) => fields.push((field, map.next_value()?)),
                        None => drop(map.next_value::<IgnoredAny>()?),
                    }
                }
                Ok(Object(fields))
            }
        }
        deserializer.deserialize_map(Fields)
    }
}

fn from_json(text: &str) -> Option<Line<'_>> {
    let Object(fields) = serde_json::from_str(text).ok()?;
    let mut line = Line::default();
    let mut seen = Seen::default();
    let windows_level = windows_level(&fields);
    for (field, value) in fields {
        match value {
            Value::Text(text) => set(&mut line, &mut seen, field, text),
            Value::Number(number) => set_number(&mut line, field, number),
            Value::Other => {}
        }
    }
    line.level = windows_level.or(line.level);
    finish(line, seen)
}

/// The level of an event of Windows, as PowerShell writes it.
fn windows_level(fields: &[(Field, Value<'_>)]) -> Option<Level> {
    let find = |wanted| fields.iter().find(|(field, _)| *field == wanted).map(|(_, value)| value);
    let is_windows = find(Field::WindowsTime).is_some();
    let named = match find(Field::WindowsLevel) {
        Some(Value::Text(name)) => Level::parse_exported(name),
        // The numbers of `EntryType`. 8 and 16 are audits that succeeded and failed.
        Some(Value::Number(number)) if is_windows => Some(match *number as u64 {
            1 => Level::Error,
            2 | 16 => Level::Warning,
            _ => Level::Info,
        }),
        _ => None,
    };
    named.or_else(|| match find(Field::Level) {
        Some(Value::Number(number)) if is_windows => Level::from_windows(*number as u64),
        _ => None,
    })
}

#[derive(Default)]
struct Seen<'a> {
    message: Option<Cow<'a, str>>,
    other_message: Option<Cow<'a, str>>,
    error: Option<Cow<'a, str>>,
    log: Option<Cow<'a, str>>,
}

fn set<'a>(line: &mut Line<'a>, seen: &mut Seen<'a>, field: Field, text: Cow<'a, str>) {
    match field {
        Field::Message => seen.message = Some(text),
        Field::OtherMessage => seen.other_message = Some(text),
        Field::Error => seen.error = Some(text),
        Field::Log => seen.log = Some(text),
        Field::Time | Field::WindowsTime => {
            // .NET writes `/Date(1709510400000)/`.
            let text = text.strip_prefix("/Date(").unwrap_or(&text);
            line.time = timestamp::read(text.as_bytes()).map(|(time, _)| time).or(line.time);
        }
        Field::WindowsLevel => {}
        Field::Level => line.level = Level::parse(&text).or(line.level),
        Field::Priority => line.level = text.parse().ok().map(Level::from_syslog).or(line.level),
        Field::Component => line.component = Some(text),
        Field::Host => line.host = Some(text),
        Field::Process => line.process = Some(text),
        Field::Pid => line.pid = text.parse().ok(),
        Field::Thread => line.thread = Some(text),
    }
}

fn set_number(line: &mut Line<'_>, field: Field, number: f64) {
    match field {
        Field::Time | Field::WindowsTime => {
            let scale = match number {
                1e9..4e9 => 1e3,
                1e12..4e12 => 1.0,
                1e15..4e15 => 1e-3,
                1e18..4e18 => 1e-6,
                _ => return,
            };
            line.time = Some(Time::Utc((number * scale).round() as i64));
        }
        Field::Level => line.level = Level::from_number(number as u64).or(line.level),
        Field::Priority => line.level = Some(Level::from_syslog(number as u32)),
        Field::Pid => line.pid = Some(number as u32),
        _ => {}
    }
}

fn finish<'a>(mut line: Line<'a>, mut seen: Seen<'a>) -> Option<Line<'a>> {
    seen.message = seen.message.or(seen.other_message);
    if let Some(log) = seen.log.filter(|_| seen.message.is_none()) {
        return Some(from_container(line, log));
    }
    line.message = match (seen.message, seen.error) {
        (Some(message), Some(error)) if !message.contains(&*error) => format!("{message}: {error}").into(),
        (Some(message), _) | (None, Some(message)) => message,
        (None, None) => return None,
    };
    Some(line)
}

/// The line that a container wrote has its own header. The outer time is more reliable.
fn from_container<'a>(outer: Line<'a>, log: Cow<'a, str>) -> Line<'a> {
    let mut line = match log {
        Cow::Borrowed(log) => super::header::parse(log.trim_end()),
        Cow::Owned(log) => {
            let log = log.trim_end();
            let nested =
                from_logfmt(log).or_else(|| log.starts_with('{').then(|| from_flat_json(log)).flatten());
            nested.unwrap_or_else(|| super::header::parse(log)).into_owned()
        }
    };
    line.time = outer.time.or(line.time);
    line.level = line.level.or(outer.level);
    line
}

/// JSON within a container's line. Its own `log` isn't read as another line, so that nesting has an end.
fn from_flat_json(text: &str) -> Option<Line<'_>> {
    let Object(fields) = serde_json::from_str(text).ok()?;
    let mut line = Line::default();
    let mut seen = Seen::default();
    for (field, value) in fields {
        match value {
            Value::Text(text) if field != Field::Log => set(&mut line, &mut seen, field, text),
            Value::Number(number) => set_number(&mut line, field, number),
            _ => {}
        }
    }
    finish(line, seen)
}

/// `time=2006-01-02T15:04:05Z level=info msg="text" key=value`
fn from_logfmt(text: &str) -> Option<Line<'_>> {
    let mut line = Line::default();
    let mut seen = Seen::default();
    let mut rest = text;
    for _ in 0..64 {
        rest = rest.trim_start();
        let Some((name, after)) = rest.split_once('=') else { break };
        if name.is_empty() || name.contains([' ', '"']) {
            break;
        }
        let (value, after) = match after.strip_prefix('"') {
            Some(quoted) => split_quoted(quoted)?,
            None => after.split_once(' ').map_or((after.into(), ""), |(value, after)| (value.into(), after)),
        };
        if let Some(field) = field(name).filter(|&field| field != Field::Log) {
            set(&mut line, &mut seen, field, value);
        }
        rest = after;
    }
    (line.has_header() && seen.message.is_some()).then(|| finish(line, seen)).flatten()
}

/// Splits after the closing quote, and resolves escapes.
fn split_quoted(text: &str) -> Option<(Cow<'_, str>, &str)> {
    let mut escaped = false;
    let end = text.bytes().position(|c| {
        let ends = c == b'"' && !escaped;
        escaped = c == b'\\' && !escaped;
        ends
    })?;
    let (value, after) = (&text[..end], &text[end + 1..]);
    if !value.contains('\\') {
        return Some((value.into(), after));
    }
    let quoted = &text[..end];
    let value =
        serde_json::from_str::<String>(&format!("\"{quoted}\"")).unwrap_or_else(|_| quoted.to_owned());
    Some((value.into(), after))
}
