//! Syslog servers: RFC 5424 over TCP with octet counting (RFC 6587), over TLS (RFC 5425), or over UDP (RFC 5426).

use crate::{
    Answer, ExportType, Receiver, Record, SendError,
    export::{ADDRESS, TLS},
    record::timestamp,
    stream::{Connection, Endpoint},
};
use cluster_core::text::catalogue::delivery;
use futures::{FutureExt as _, future::BoxFuture};
use holdfast_logs::Level;
use holdfast_notify::{
    network::tcp,
    settings::{CA, Field, SettingError, Shape},
};
use serde_json::Value;
use tokio::net::UdpSocket;

const TCP_PORT: u16 = 601;
const TLS_PORT: u16 = 6_514;
const UDP_PORT: u16 = 514;
/// The longest message, unless `max_bytes` is set; the rest of a record is cut off. With their default settings, some
/// receivers make several messages of a longer one, and others close the connection.
const MESSAGE_BYTES: usize = 8_000;
/// Receivers take at least 480 bytes.
const MAX_BYTES: std::ops::RangeInclusive<usize> = 480..=256 * 1024;
const MAX_BYTES_KEY: &str = "max_bytes";
/// The shortest part of a field that is worth sending.
const SHORT: usize = 40;
/// The most bytes that fit into a datagram, with options in its header.
const DATAGRAM_BYTES: usize = 65_000;
/// The identifier of the structured data. The number is the one for examples, as the project has none of its own.
const DATA_ID: &str = "holdfast@32473";

const FACILITIES: [(&str, u8); 10] = [
    ("daemon", 3),
    ("user", 1),
    ("local0", 16),
    ("local1", 17),
    ("local2", 18),
    ("local3", 19),
    ("local4", 20),
    ("local5", 21),
    ("local6", 22),
    ("local7", 23),
];

pub const TYPE: ExportType = ExportType {
    name: "syslog",
    fields: &[
        ADDRESS,
        Field::optional("protocol", Shape::Text),
        Field::optional("framing", Shape::Text),
        Field::optional("facility", Shape::Text),
        Field::optional(MAX_BYTES_KEY, Shape::Number),
        TLS,
        CA,
    ],
    receiver: |settings| {
        let facility = settings.one_of("facility", &FACILITIES)?;
        let by_lines = settings.one_of("framing", &[("octets", false), ("lines", true)])?;
        let is_datagram = settings.one_of("protocol", &[("tcp", false), ("udp", true)])?;
        let most = match settings.number(MAX_BYTES_KEY) {
            None => MESSAGE_BYTES,
            Some(most) => {
                usize::try_from(most).ok().filter(|most| MAX_BYTES.contains(most)).ok_or_else(|| {
                    let range = format!("it must be from {} to {}", MAX_BYTES.start(), MAX_BYTES.end());
                    SettingError::of(MAX_BYTES_KEY, range)
                })?
            }
        };
        if !is_datagram {
            let endpoint = Endpoint::read(settings, (TCP_PORT, TLS_PORT))?;
            return Ok(Box::new(Stream { endpoint, facility, by_lines, most, connection: None }));
        }
        if let Some(key) = ["framing", TLS.name, CA.name].into_iter().find(|key| settings.text(key).is_some())
        {
            return Err(SettingError::of(key, "datagrams have none; remove it, or protocol = \"udp\""));
        }
        let address = tcp::address(&settings.text(ADDRESS.name).unwrap_or_default(), UDP_PORT);
        Ok(Box::new(Datagrams { address, facility, most: most.min(DATAGRAM_BYTES), socket: None }))
    },
};

struct Stream {
    endpoint: Endpoint,
    facility: u8,
    /// Each message ends with a line end, and has none inside. For receivers that don't count octets.
    by_lines: bool,
    /// The longest message.
    most: usize,
    connection: Option<Connection>,
}

impl Receiver for Stream {
    fn send<'a>(&'a mut self, records: &'a [Record]) -> BoxFuture<'a, Result<Answer, SendError>> {
        async move {
            let mut connection = self.endpoint.reuse(self.connection.take()).await?;
            let mut bytes = String::new();
            for record in records {
                let message = message(record, self.facility, self.most);
                bytes += &match self.by_lines {
                    true => format!("{}\n", message.replace('\n', " ")),
                    false => format!("{} {message}", message.len()),
                };
            }
            connection.write(bytes.as_bytes()).await?;
            connection.confirmed().await?;
            self.connection = Some(connection);
            Ok(Answer::default())
        }
        .boxed()
    }
}

struct Datagrams {
    address: String,
    facility: u8,
    most: usize,
    socket: Option<UdpSocket>,
}

impl Receiver for Datagrams {
    fn send<'a>(&'a mut self, records: &'a [Record]) -> BoxFuture<'a, Result<Answer, SendError>> {
        async move {
            let failed = |cause: std::io::Error| {
                SendError::unavailable(delivery::UNREACHABLE.with(&[&self.address, &cause]))
            };
            let socket = match &self.socket {
                Some(socket) => socket,
                None => {
                    let mut found = tokio::net::lookup_host(&self.address).await.map_err(failed)?;
                    let Some(to) = found.next() else {
                        return Err(SendError::unavailable(delivery::NO_ADDRESS.with(&[&self.address])));
                    };
                    let any = if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
                    let socket = UdpSocket::bind(any).await.map_err(failed)?;
                    socket.connect(to).await.map_err(failed)?;
                    self.socket.insert(socket)
                }
            };
            for record in records {
                let message = message(record, self.facility, self.most);
                socket.send(message.as_bytes()).await.map_err(failed)?;
            }
            Ok(Answer::default())
        }
        .boxed()
    }
}

/// At most `most` bytes long. The text and then the longest fields are shortened if needed: without the end of the
/// structured data, receivers drop the text.
fn message(record: &Record, facility: u8, most: usize) -> String {
    let priority = facility * 8 + severity(record.level);
    let time = timestamp(record.time);
    let host = word(record.text("host.name").or_else(|| record.text("agent.name")), 255);
    let program = word(record.text("service.name").or(Some("holdfast")), 48);
    let process = word(record.text("service.node.name"), 128);
    let kind = word(record.text("event.action").or_else(|| record.text("event.dataset")), 32);
    let header = format!("<{priority}>1 {time} {host} {program} {process} {kind} [{DATA_ID}");
    let text_room = record.message.len().min(most / 2);
    let mut fields: Vec<_> =
        record.flat().iter().map(|(name, value)| (name.to_string(), words(value))).collect();
    shorten(&mut fields, most.saturating_sub(header.len() + "] ".len() + text_room));
    let data: String = fields.iter().map(|(name, text)| parameter(name, text)).collect();
    let mut message = format!("{header}{data}] {}", record.message);
    message.truncate(message.floor_char_boundary(most));
    message
}

/// Shortens the longest fields until all fit, or leaves them out.
fn shorten(fields: &mut Vec<(String, String)>, room: usize) {
    loop {
        let size: usize = fields.iter().map(|(name, text)| parameter(name, text).len()).sum();
        let longest = (0..fields.len()).max_by_key(|field| fields[*field].1.len());
        let Some(longest) = longest.filter(|_| size > room) else { return };
        let text = &mut fields[longest].1;
        match text.len().checked_sub(size - room) {
            Some(left) if left >= SHORT => text.truncate(text.floor_char_boundary(left)),
            _ => _ = fields.remove(longest),
        }
    }
}

/// The severities of syslog; without a level, it is information.
pub const fn severity(level: Option<Level>) -> u8 {
    match level {
        Some(Level::Critical) => 2,
        Some(Level::Error) => 3,
        Some(Level::Warning) => 4,
        Some(Level::Notice) => 5,
        Some(Level::Info) | None => 6,
        Some(Level::Debug | Level::Trace) => 7,
    }
}

/// A field of the header: printable ASCII without spaces, or `-`.
fn word(text: Option<&str>, most: usize) -> String {
    let text: String = text.unwrap_or_default().chars().filter(char::is_ascii_graphic).take(most).collect();
    if text.is_empty() { "-".to_owned() } else { text }
}

fn words(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(values) => {
            let texts =
                values.iter().map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned));
            texts.collect::<Vec<_>>().join(",")
        }
        value => value.to_string(),
    }
}

fn parameter(name: &str, text: &str) -> String {
    let allowed = |c: &char| c.is_ascii_graphic() && !matches!(c, '=' | ']' | '"');
    let name: String = name.chars().filter(allowed).take(32).collect();
    let text = text.replace('\\', "\\\\").replace('"', "\\\"").replace(']', "\\]").replace('\n', " ");
    format!(" {name}=\"{text}\"")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::tests::record;

    #[test]
    fn a_message_has_a_header_structured_data_and_text() {
        assert_eq!(
            message(&record("c-1"), 3, MESSAGE_BYTES),
            "<26>1 2023-11-14T22:13:20.005Z web-2 holdfast - node-dead [holdfast@32473 event.action=\"node-dead\" \
             event.category=\"host\" event.id=\"c-1\" event.sequence=\"7\" host.name=\"web-2\" \
             labels.zone=\"rack \\\"a\\\"\" log.level=\"critical\"] web-2 is dead: 主机"
        );
    }

    #[test]
    fn the_text_stays_if_a_message_is_too_long() {
        let mut record = record("c-1");
        record.fields.insert("event.reason", "]".repeat(9_000).into());
        for most in [480, 2_000, MESSAGE_BYTES] {
            let message = message(&record, 3, most);
            assert!(message.len() <= most && message.ends_with("] web-2 is dead: 主机"), "{message}");
        }
        record.message = "text ".repeat(9_000);
        let message = message(&record, 3, 1_000);
        assert!(message.len() <= 1_000 && message.contains("] text text"), "{message}");
    }
}
