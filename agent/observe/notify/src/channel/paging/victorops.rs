//! Sends alerts to the generic REST endpoint of Splunk On-Call (VictorOps).
//!
//! Acknowledgements there aren't read back.

use crate::{
    SendError,
    channel_type::{ChannelType, HttpSender},
    message::Message,
    network::http::{self, Answer, Request},
    secret::SecretValue,
    settings::{Field, OTHER_URL, PROXY, SECRET_LIKE, Shape},
    sign, text,
};
use cluster_core::{
    ledger::{Phase, Severity},
    time::WallTime,
};
use serde_json::json;

pub const URL: &str = "https://alert.victorops.com/integrations/generic/20131114/alert";
pub const ROOM_BYTES: usize = 16_000;
/// The maximum length of all label names and values together.
const LABELS_CHARS: usize = 8_000;

pub const TYPE: ChannelType = ChannelType {
    keyed: true,
    opens_incidents: true,
    ..ChannelType::for_people(
        "victorops",
        &[
            Field::required("api_key", Shape::Secret, SECRET_LIKE),
            Field::required("routing_key", Shape::Text, "\"…\""),
            OTHER_URL,
            PROXY,
        ],
        |settings| {
            Ok(Box::new(Config {
                api_key: settings.required_secret("api_key"),
                routing_key: settings.required("routing_key"),
                url: settings.text("url"),
            }))
        },
    )
};

#[derive(Clone, Debug)]
pub struct Config {
    pub api_key: SecretValue,
    pub routing_key: String,
    /// `URL` unless given. The two keys are appended to it.
    pub url: Option<String>,
}

impl HttpSender for Config {
    const ROOM_BYTES: usize = ROOM_BYTES;

    fn url(&self) -> &str {
        self.url.as_deref().unwrap_or(URL)
    }

    fn request(&self, message: &Message, _now: WallTime) -> Result<Request, SendError> {
        let base = self.url.as_deref().unwrap_or(URL).trim_end_matches('/');
        let key = self.api_key.expose();
        let url = format!("{base}/{}/{}", sign::percent_encode(key), sign::percent_encode(&self.routing_key));
        let kind = match (message.status, message.severity) {
            // This adds an entry to the incident's timeline. It pages nobody, even if the incident was closed by hand.
            _ if message.is_partial_resolution() => "INFO",
            (Phase::Resolved, _) => "RECOVERY",
            (Phase::Firing, Severity::Critical) => "CRITICAL",
            (Phase::Firing, Severity::Warning) => "WARNING",
            (Phase::Firing, Severity::Info) => "INFO",
        };
        let body = json!({
            "message_type": kind,
            "entity_id": message.identity(),
            "entity_display_name": message.words.title,
            "state_message": text::cut(&message.words.tagless, ROOM_BYTES),
            "state_start_time": message.starts_at().0 / 1000,
            "monitoring_tool": "Holdfast",
            "cluster": message.cluster,
            "severity": message.severity.name(),
            "labels": text::fit_pairs(message.labels(), LABELS_CHARS),
        });
        Ok(Request::json(url, body).hiding(key))
    }

    /// # Errors
    /// The status isn't 2xx, or the `result` in the answer isn't `"success"`.
    fn classify(answer: &Answer) -> Result<String, SendError> {
        let words = http::classify_api(answer, "Splunk On-Call's JSON")?;
        match answer.json()?["result"].as_str() {
            Some("success") => Ok(words),
            _ if http::says_too_fast(&words) => Err(SendError::temporary(format!("answered {words}"))),
            _ => Err(SendError::permanent(format!("answered {words}"))),
        }
    }
}
