//! Sends the message's text to a Zabbix server as the value of a trapper item, in Zabbix's framing of JSON over TCP.
//!
//! TLS to the server isn't supported. Requests aren't compressed, so answers aren't either.

use crate::{
    SendError,
    channel_type::{Attempt, ChannelType, Sender},
    message::Message,
    network::{http::shown, tcp},
    settings::{Field, Shape},
    text,
};
use cluster_core::{text::catalogue::delivery, time::WallTime};
use futures::{FutureExt as _, future::BoxFuture};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

pub const PORT: u16 = 10_051;
/// The maximum length of the value. A text item holds 64 KiB.
pub const ROOM_BYTES: usize = 60_000;
const MAGIC: &[u8; 4] = b"ZBXD";
/// Protocol 1: neither compressed nor a large packet.
const FLAGS: u8 = 1;
/// The length of the header before the JSON.
pub const HEADER_BYTES: usize = 13;
const ANSWER_BYTES: usize = 64 * 1024;

pub const TYPE: ChannelType = ChannelType::for_programs(
    "zabbix",
    &[
        Field::required("server", Shape::Text, "\"zabbix.example.org\""),
        Field::required("host", Shape::Text, "\"…\""),
        Field::required("key", Shape::Text, "\"holdfast.alert\""),
    ],
    |settings| {
        Ok(Box::new(Config {
            server: settings.required("server"),
            host: settings.required("host"),
            key: settings.required("key"),
        }))
    },
);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// `HOST` or `HOST:PORT`.
    pub server: String,
    /// The host's name on the server.
    pub host: String,
    /// The key of an item of type "Zabbix trapper".
    pub key: String,
}

impl Sender for Config {
    fn room_bytes(&self) -> usize {
        ROOM_BYTES
    }

    fn target(&self) -> String {
        self.server.clone()
    }

    fn deliver<'a>(&'a self, attempt: Attempt<'a>) -> BoxFuture<'a, Result<String, SendError>> {
        deliver(self, attempt.message, attempt.now).boxed()
    }

    fn preview_body(&self, message: &Message, now: WallTime) -> Result<Option<String>, SendError> {
        let frame = request(self, message, now);
        Ok(Some(String::from_utf8_lossy(&frame[HEADER_BYTES..]).into_owned()))
    }
}

/// The bytes to send.
#[must_use]
pub fn request(config: &Config, message: &Message, now: WallTime) -> Vec<u8> {
    let (clock, ns) = (now.0 / 1000, now.0 % 1000 * 1_000_000);
    let value = text::cut(&message.words.text, ROOM_BYTES);
    frame(&json!({
        "request": "sender data",
        "data": [{"host": config.host, "key": config.key, "value": value, "clock": clock, "ns": ns}],
        "clock": clock,
        "ns": ns,
    }))
}

/// Classifies an answer. `answer` has all bytes received so far. The server reports "success" even for values that it
/// refused, so its counts decide. It counts a value of the wrong type as processed: the item must be of a text type.
///
/// # Errors
/// The answer isn't in Zabbix's framing, or the value was refused.
pub fn classify(config: &Config, answer: &[u8]) -> Result<String, SendError> {
    let Some(body) = unframe(answer) else {
        let start = shown(&String::from_utf8_lossy(answer));
        return Err(SendError::temporary(format!("answered \"{start}\", which isn't Zabbix's protocol")));
    };
    let info = shown(body["info"].as_str().unwrap_or_default());
    match (body["response"].as_str(), count(&info, "processed"), count(&info, "failed")) {
        (Some("success"), Some(1..), Some(0)) => Ok(info),
        (Some("success"), ..) => Err(SendError::permanent(format!(
            "answered \"{info}\": it has no trapper item {} on a host {} that this host may write",
            config.key, config.host
        ))),
        _ => Err(SendError::permanent(format!("answered \"{}\"", shown(&body.to_string())))),
    }
}

/// # Errors
/// The server can't be reached, or it refuses the value.
pub async fn deliver(config: &Config, message: &Message, now: WallTime) -> Result<String, SendError> {
    let server = tcp::address(&config.server, PORT);
    let exchange = async {
        let mut stream = TcpStream::connect(&server).await?;
        stream.write_all(&request(config, message, now)).await?;
        let mut answer = Vec::new();
        let mut stream = stream.take(ANSWER_BYTES as u64);
        // The server may leave the connection open.
        while unframe(&answer).is_none() && stream.read_buf(&mut answer).await? > 0 {}
        Ok::<_, std::io::Error>(answer)
    };
    let answer = exchange
        .await
        .map_err(|cause| SendError::temporary(delivery::ZABBIX_UNREACHABLE.with(&[&server, &cause])))?;
    classify(config, &answer).map_err(|refused| refused.with_source(&format!("the Zabbix server {server}")))
}

/// `ZBXD`, flags, length and a reserved word, little endian, then the JSON.
fn frame(body: &Value) -> Vec<u8> {
    let body = body.to_string();
    let length = u32::try_from(body.len()).expect("ROOM_BYTES keeps the body far below 4 GiB");
    let mut bytes = MAGIC.to_vec();
    bytes.push(FLAGS);
    bytes.extend(length.to_le_bytes());
    bytes.extend(0_u32.to_le_bytes());
    bytes.extend(body.into_bytes());
    bytes
}

fn unframe(bytes: &[u8]) -> Option<Value> {
    let (header, body) = bytes.split_at_checked(HEADER_BYTES)?;
    let length = u32::from_le_bytes(header[5..9].try_into().ok()?);
    if &header[..4] != MAGIC || header[4] != FLAGS {
        return None;
    }
    serde_json::from_slice(body.get(..usize::try_from(length).ok()?)?).ok()
}

/// From "processed: 1; failed: 0; total: 1; seconds spent: 0.000055".
fn count(info: &str, name: &str) -> Option<u64> {
    let mut fields = info.split(';').filter_map(|field| field.split_once(':'));
    fields.find(|(field, _)| field.trim() == name)?.1.trim().parse().ok()
}

#[cfg(test)]
#[path = "zabbix_tests.rs"]
mod tests;
