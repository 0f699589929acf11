//! Sends plain text to a Matrix room, as a member of that room. Messages aren't encrypted end to end.
//!
//! Each attempt has the same transaction id, so the homeserver posts a message once. By default, Synapse accepts 10
//! messages at once and then one every five seconds.

use crate::{
    SendError,
    channel_type::{ChannelType, HttpSender},
    message::Message,
    network::http::{self, Answer, Request},
    secret::SecretValue,
    settings::{CA, Field, PROXY, SECRET_LIKE, Shape, URL, written},
    sign, text,
};
use cluster_core::{
    any_error::{AnyError, format_err},
    ledger::{Rate, Setting},
    time::WallTime,
};
use serde_json::json;

/// The maximum length of the body. An event may have 65,536 bytes, including what the homeserver adds.
const BODY_BYTES: usize = 60_000;

pub const TYPE: ChannelType = ChannelType {
    rates: &[Rate { messages: 10, per_ms: 50_000 }],
    level: 3,
    ..ChannelType::for_people(
        "matrix",
        &[
            URL,
            Field::required("access_token", Shape::Secret, SECRET_LIKE),
            Field::required("room_id", Shape::Text, "\"!…:example.org\"").checked(check_room),
            CA,
            PROXY,
        ],
        |settings| {
            Ok(Box::new(Config {
                url: settings.required("url"),
                access_token: settings.required_secret("access_token"),
                room_id: settings.required("room_id"),
                ca: settings.text("ca"),
            }))
        },
    )
};

#[derive(Clone, Debug)]
pub struct Config {
    /// The homeserver.
    pub url: String,
    pub access_token: SecretValue,
    pub room_id: String,
    /// PEM file with the only certificate authority to trust.
    pub ca: Option<String>,
}

impl HttpSender for Config {
    fn url(&self) -> &str {
        &self.url
    }

    fn ca(&self) -> Option<&str> {
        self.ca.as_deref()
    }

    fn request(&self, message: &Message, _now: WallTime) -> Result<Request, SendError> {
        let url = format!(
            "{}/_matrix/client/v3/rooms/{}/send/m.room.message/{}",
            self.url.trim_end_matches('/'),
            sign::percent_encode(&self.room_id),
            transaction_id(message)
        );
        // Clients don't notify people of an `m.notice`. With `m.mentions`, they don't search the text for names.
        let body = text::fit(
            &message.words.chat,
            BODY_BYTES,
            |text| json!({"msgtype": "m.text", "body": text, "m.mentions": {}}),
        );
        let token = self.access_token.expose();
        Ok(Request::json(url, body).put().header("authorization", format!("Bearer {token}")).hiding(token))
    }

    /// # Errors
    /// The homeserver refused the message, or its answer has no event.
    fn classify(answer: &Answer) -> Result<String, SendError> {
        let body = answer.json().unwrap_or_default();
        let words = http::classify_api(answer, "the homeserver's JSON").map_err(|refused| {
            let hint = match body["errcode"].as_str() {
                Some("M_UNKNOWN_TOKEN") => {
                    "; a token copied from a client such as Element expires; check access_token"
                }
                Some("M_MISSING_TOKEN") => "; check access_token",
                Some("M_FORBIDDEN") => {
                    "; the token's user must have joined the room, and be allowed to write"
                }
                _ => "",
            };
            let after = body["retry_after_ms"].as_f64().and_then(|ms| http::wait_of(ms / 1_000.0));
            let reason = refused.reason.filtered(|reason| format!("{reason}{hint}"));
            SendError { reason, after: refused.after.or(after), ..refused }
        })?;
        if body["event_id"].is_string() {
            Ok(words)
        } else {
            Err(SendError::temporary(format!("answered {words}, without an event_id; check the url")))
        }
    }
}

/// The homeserver drops a message whose id it has seen. So the id also depends on the cluster and the alerts: clusters
/// may share a token, and one that was restored from a backup uses its numbers again.
fn transaction_id(message: &Message) -> String {
    let alerts =
        message.notices.iter().map(|notice| format!("{} {}", notice.message_id(), notice.starts_at.0));
    sign::sha256_hex(format!(
        "{}\n{}\n{}",
        message.identity(),
        message.id,
        alerts.collect::<Vec<_>>().join("\n")
    ))
}

fn check_room(setting: &Setting) -> Result<(), AnyError> {
    match written(setting) {
        Some(id) if !id.starts_with('!') => Err(format_err!(
            "write the room's id, which begins with \"!\"; clients show it in the room's settings"
        )),
        _ => Ok(()),
    }
}
