//! Logstash: its Beats input, which acknowledges records, or its TCP input with the codec `json_lines`, which doesn't.

use crate::{
    Answer, ExportType, Receiver, Record, SendError,
    export::{ADDRESS, TLS},
    stream::{Connection, Endpoint},
};
use futures::{FutureExt as _, future::BoxFuture};
use holdfast_notify::settings::{CA, Field, Shape};
use serde_json::{Value, json};

/// The usual port of the Beats input. The TCP input has none.
const PORT: u16 = 5_044;
/// An acknowledgement: version, type, and the number of the last record that was taken.
const ACK_BYTES: usize = 6;

pub const TYPE: ExportType = ExportType {
    name: "logstash",
    fields: &[ADDRESS, Field::optional("protocol", Shape::Text), TLS, CA],
    receiver: |settings| {
        let protocol = settings
            .one_of("protocol", &[("beats", Protocol::Beats), ("json_lines", Protocol::JsonLines)])?;
        Ok(Box::new(Logstash {
            endpoint: Endpoint::read(settings, (PORT, PORT))?,
            protocol,
            connection: None,
        }))
    },
};

#[derive(Clone, Copy)]
enum Protocol {
    /// Lumberjack, version 2.
    Beats,
    JsonLines,
}

struct Logstash {
    endpoint: Endpoint,
    protocol: Protocol,
    connection: Option<Connection>,
}

impl Receiver for Logstash {
    fn send<'a>(&'a mut self, records: &'a [Record]) -> BoxFuture<'a, Result<Answer, SendError>> {
        async move {
            let mut connection = self.endpoint.reuse(self.connection.take()).await?;
            match self.protocol {
                Protocol::Beats => {
                    connection.write(&window(records)).await?;
                    acknowledged(&mut connection, records.len()).await?;
                }
                Protocol::JsonLines => {
                    let line = |record: &Record| format!("{}\n", Value::Object(record.document()));
                    connection.write(records.iter().map(line).collect::<String>().as_bytes()).await?;
                    connection.confirmed().await?;
                }
            }
            self.connection = Some(connection);
            Ok(Answer::default())
        }
        .boxed()
    }
}

/// A window of records, numbered from 1.
fn window(records: &[Record]) -> Vec<u8> {
    let number = |value: usize| u32::try_from(value).unwrap_or(u32::MAX).to_be_bytes();
    let mut window = b"2W".to_vec();
    window.extend(number(records.len()));
    for (at, record) in records.iter().enumerate() {
        let mut document = record.document();
        // Usual outputs of Logstash choose the index by it.
        let about = json!({"beat": "holdfast", "type": "_doc", "version": env!("CARGO_PKG_VERSION")});
        document.insert("@metadata".to_owned(), about);
        let document = Value::Object(document).to_string();
        window.extend(b"2J");
        window.extend(number(at + 1));
        window.extend(number(document.len()));
        window.extend(document.into_bytes());
    }
    window
}

/// Waits until the last record is acknowledged. While Logstash is busy, it repeats the last acknowledgement, and the
/// time limit begins anew.
async fn acknowledged(connection: &mut Connection, count: usize) -> Result<(), SendError> {
    let mut answer = Vec::new();
    loop {
        connection.read(&mut answer).await?;
        while answer.len() >= ACK_BYTES {
            let ack: Vec<u8> = answer.drain(..ACK_BYTES).collect();
            let (b"2A", [a, b, c, d]) = (&ack[..2], &ack[2..]) else {
                let what = "it answered what isn't the Beats protocol; check address and port";
                return Err(SendError::unavailable(what));
            };
            if u32::from_be_bytes([*a, *b, *c, *d]) as usize >= count {
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::tests::record;

    #[test]
    fn a_window_has_numbered_records() {
        let window = window(&[record("c-1"), record("c-2")]);
        assert_eq!(window[..12], *b"2W\0\0\0\x022J\0\0\0\x01");
        let length = u32::from_be_bytes(window[12..16].try_into().unwrap()) as usize;
        let first: Value = serde_json::from_slice(&window[16..16 + length]).unwrap();
        assert_eq!((&first["event"]["id"], &first["@metadata"]["beat"]), (&json!("c-1"), &json!("holdfast")));
        assert_eq!(window[16 + length..][..6], *b"2J\0\0\0\x02");
    }
}
