//! Fluentd, Fluent Bit and others: the Forward protocol, version 1, with acknowledgements.

use crate::{
    Answer, ExportType, Receiver, Record, SendError,
    export::{ADDRESS, PASSWORD, TLS, USER, not_empty},
    stream::{Connection, Endpoint},
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use futures::{FutureExt as _, future::BoxFuture};
use holdfast_notify::{
    secret::SecretValue,
    settings::{CA, Field, SettingError, Shape},
};
use serde::{Deserialize, Serialize, Serializer, de::DeserializeOwned};
use serde_json::json;
use sha2::{Digest as _, Sha512};

/// The port of receivers, with and without TLS.
const PORT: u16 = 24_224;
const TAG: &str = "holdfast";
/// A longer answer isn't one of this protocol.
const ANSWER_BYTES: usize = 16 * 1024;

pub const TYPE: ExportType = ExportType {
    name: "fluentd",
    fields: &[
        ADDRESS,
        Field::optional("tag", Shape::Text).checked(not_empty),
        Field::optional("shared_key", Shape::Secret),
        USER,
        PASSWORD,
        TLS,
        CA,
    ],
    receiver: |settings| {
        let user = settings.text("user").zip(settings.secret("password"));
        let shared_key = settings.secret("shared_key");
        if user.is_none() && (settings.text("user").is_some() || settings.secret("password").is_some()) {
            return Err(SettingError::whole("needs both user and password, or none of them"));
        }
        if user.is_some() && shared_key.is_none() {
            return Err(SettingError::of("user", "a receiver with users also has a shared_key; add it"));
        }
        Ok(Box::new(Fluentd {
            endpoint: Endpoint::read(settings, (PORT, PORT))?,
            tag: settings.text("tag").unwrap_or_else(|| TAG.to_owned()),
            shared_key,
            user: user.unwrap_or_else(|| (String::new(), SecretValue::new(""))),
            connection: None,
        }))
    },
};

struct Fluentd {
    endpoint: Endpoint,
    tag: String,
    shared_key: Option<SecretValue>,
    user: (String, SecretValue),
    connection: Option<Connection>,
}

/// Bytes, which serde would write as a list of numbers.
struct Binary<'a>(&'a [u8]);

impl Serialize for Binary<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

#[derive(Deserialize)]
struct Acknowledged {
    ack: String,
}

#[derive(Deserialize)]
struct Hello(String, HelloOptions);

/// The values are texts or bytes, depending on the receiver.
#[derive(Deserialize)]
struct HelloOptions {
    nonce: Bytes,
    #[serde(default)]
    auth: Bytes,
}

#[derive(Default, Deserialize)]
#[serde(from = "Either")]
struct Bytes(Vec<u8>);

#[derive(Deserialize)]
#[serde(untagged)]
enum Either {
    Text(String),
    Bytes(#[serde(deserialize_with = "bytes")] Vec<u8>),
}

impl From<Either> for Bytes {
    fn from(either: Either) -> Self {
        match either {
            Either::Text(text) => Self(text.into_bytes()),
            Either::Bytes(bytes) => Self(bytes),
        }
    }
}

fn bytes<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    struct Visitor;
    impl serde::de::Visitor<'_> for Visitor {
        type Value = Vec<u8>;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("bytes")
        }

        fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Vec<u8>, E> {
            Ok(bytes.to_vec())
        }
    }
    deserializer.deserialize_bytes(Visitor)
}

/// Whether the key was right, a reason if it wasn't, the server's name, and a digest.
#[derive(Deserialize)]
struct Pong(String, bool, String, String, String);

impl Receiver for Fluentd {
    fn send<'a>(&'a mut self, records: &'a [Record]) -> BoxFuture<'a, Result<Answer, SendError>> {
        async move {
            let mut connection = match self.connection.take().and_then(Connection::if_idle) {
                Some(last) => last,
                None => {
                    let mut new = self.endpoint.connect().await?;
                    if let Some(key) = &self.shared_key {
                        log_in(&mut new, key, &self.user).await?;
                    }
                    new
                }
            };
            let chunk = BASE64_STANDARD.encode(rand::random::<[u8; 16]>());
            connection.write(&message(&self.tag, &chunk, records)).await?;
            let Acknowledged { ack } = answer(&mut connection).await?;
            if ack != chunk {
                return Err(SendError::unavailable("it acknowledged records that weren't sent to it"));
            }
            self.connection = Some(connection);
            Ok(Answer::default())
        }
        .boxed()
    }
}

/// A message in PackedForward mode.
fn message(tag: &str, chunk: &str, records: &[Record]) -> Vec<u8> {
    let mut entries = Vec::new();
    for record in records {
        let (seconds, ms) = (record.time.0 / 1_000, record.time.0 % 1_000);
        // A list of two. First an EventTime: extension type 0 with 8 bytes.
        entries.extend([0x92, 0xd7, 0x00]);
        entries.extend(u32::try_from(seconds).unwrap_or(u32::MAX).to_be_bytes());
        entries.extend((ms as u32 * 1_000_000).to_be_bytes());
        entries.extend(encode(&record.document()));
    }
    encode(&(tag, Binary(&entries), json!({"chunk": chunk, "size": records.len()})))
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec_named(value).expect("texts, numbers, lists and maps can be encoded")
}

/// Reads one value.
async fn answer<T: DeserializeOwned>(connection: &mut Connection) -> Result<T, SendError> {
    let mut bytes = Vec::new();
    while bytes.len() < ANSWER_BYTES {
        connection.read(&mut bytes).await?;
        if let Ok(value) = rmp_serde::from_slice(&bytes) {
            return Ok(value);
        }
    }
    Err(SendError::unavailable("it answered what isn't the Forward protocol; check address and port"))
}

/// Proves to the receiver that both know the shared key, and the other way round.
async fn log_in(
    connection: &mut Connection,
    key: &SecretValue,
    (user, password): &(String, SecretValue),
) -> Result<(), SendError> {
    let Hello(hello, options) = answer(connection).await?;
    if hello != "HELO" {
        return Err(SendError::unavailable("it didn't begin with HELO; remove shared_key if it has none"));
    }
    let (nonce, auth) = (&options.nonce.0[..], &options.auth.0[..]);
    let me = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let salt = digest(&[&rand::random::<[u8; 16]>()]);
    let proof = digest(&[salt.as_bytes(), me.as_bytes(), nonce, key.expose().as_bytes()]);
    let password = match auth {
        [] => String::new(),
        auth => digest(&[auth, user.as_bytes(), password.expose().as_bytes()]),
    };
    let user = if auth.is_empty() { "" } else { user };
    connection.write(&encode(&("PING", &me, &salt, proof, user, password))).await?;
    let Pong(pong, accepted, reason, server, theirs) = answer(connection).await?;
    if pong != "PONG" || !accepted {
        return Err(SendError::unavailable(format!("it refused the login: {reason}")));
    }
    if theirs != digest(&[salt.as_bytes(), server.as_bytes(), nonce, key.expose().as_bytes()]) {
        return Err(SendError::unavailable("it doesn't know the shared key"));
    }
    Ok(())
}

/// The SHA-512 of all parts together, as hexadecimal digits.
fn digest(parts: &[&[u8]]) -> String {
    let mut hash = Sha512::new();
    parts.iter().for_each(|part| hash.update(part));
    hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::tests::record;

    #[test]
    fn a_message_has_packed_entries_with_their_times() {
        #[derive(Deserialize)]
        struct Message(String, #[serde(deserialize_with = "bytes")] Vec<u8>, serde_json::Value);
        let Message(tag, entries, options) =
            rmp_serde::from_slice(&message("a.b", "YQ==", &[record("c-1"), record("c-2")])).unwrap();
        assert_eq!((tag.as_str(), options), ("a.b", json!({"chunk": "YQ==", "size": 2})));
        let time = [0x92, 0xd7, 0x00, 0x65, 0x53, 0xf1, 0x00, 0x00, 0x4c, 0x4b, 0x40];
        assert_eq!(entries[..11], time, "1700000000 s and 5 ms");
        let first: serde_json::Value = rmp_serde::from_read(&entries[11..]).unwrap();
        assert_eq!(first, serde_json::Value::Object(record("c-1").document()));
    }
}
