//! Sends events to PagerDuty's Events API v2. An incident is triggered and resolved under one dedup key.
//!
//! Acknowledgements in PagerDuty aren't read back.

use crate::{
    SendError,
    channel_type::{ChannelType, HttpSender},
    message::Message,
    network::http::{self, Answer, Request},
    secret::SecretValue,
    settings::{Field, OTHER_URL, PROXY, SECRET_LIKE, Shape},
    text,
};
use cluster_core::{ledger::Phase, time::WallTime};
use serde_json::json;

pub const URL: &str = "https://events.pagerduty.com/v2/enqueue";
/// The maximum length of the summary.
const SUMMARY_CHARS: usize = 1_024;
pub const ROOM_BYTES: usize = 16_000;
/// The maximum length of all label names and values together. The whole event must stay below 512 KB.
const LABELS_CHARS: usize = 8_000;
/// The maximum number of links of each kind.
const LINKS_MAX: usize = 5;

pub const TYPE: ChannelType = ChannelType {
    keyed: true,
    opens_incidents: true,
    ..ChannelType::for_people(
        "pagerduty",
        &[Field::required("routing_key", Shape::Secret, SECRET_LIKE), OTHER_URL, PROXY],
        |settings| {
            Ok(Box::new(Config {
                routing_key: settings.required_secret("routing_key"),
                url: settings.text("url"),
            }))
        },
    )
};

#[derive(Clone, Debug)]
pub struct Config {
    /// The integration's key, 32 characters.
    pub routing_key: SecretValue,
    /// `URL` unless given.
    pub url: Option<String>,
}

impl HttpSender for Config {
    const ROOM_BYTES: usize = ROOM_BYTES;

    fn url(&self) -> &str {
        self.url.as_deref().unwrap_or(URL)
    }

    fn skip(&self, message: &Message) -> Option<&'static str> {
        message.is_partial_resolution().then_some(PARTIAL_RESOLUTION)
    }

    /// Builds an event. A `resolve` event has all fields of the `trigger`, so that it makes sense without it.
    fn request(&self, message: &Message, _now: WallTime) -> Result<Request, SendError> {
        let action = match message.status {
            Phase::Firing => "trigger",
            Phase::Resolved => "resolve",
        };
        let labels = message.labels();
        let source = labels.get("node").copied().unwrap_or(&message.cluster);
        let link = |href: &String, text| json!({"href": href, "text": text});
        let acknowledge = message.notices.iter().filter_map(|notice| notice.ack_url.as_ref());
        let runbooks = message.notices.iter().filter_map(|notice| notice.runbook.as_ref());
        let links: Vec<_> = acknowledge
            .take(LINKS_MAX)
            .map(|href| link(href, "acknowledge in Holdfast"))
            .chain(runbooks.take(LINKS_MAX).map(|href| link(href, "runbook")))
            .collect();
        let mut body = json!({
            "routing_key": self.routing_key.expose(),
            "event_action": action,
            "dedup_key": message.identity(),
            "client": "Holdfast",
            "links": links,
            "payload": {
                "summary": text::cut_title(&message.words.title, SUMMARY_CHARS),
                "source": source,
                "severity": message.severity.name(),
                "timestamp": text::rfc3339(message.starts_at()),
                "group": message.cluster,
                "class": message.notices[0].alert,
                "custom_details": {
                    "text": text::cut(&message.words.text, ROOM_BYTES),
                    "labels": text::fit_pairs(labels.clone(), LABELS_CHARS),
                    "alerts": message.notices.len(),
                },
            },
        });
        if let Some(workload) = labels.get("workload") {
            body["payload"]["component"] = json!(workload);
        }
        let url = self.url.as_deref().unwrap_or(URL);
        Ok(Request::json(url, body).hiding(self.routing_key.expose()))
    }

    /// # Errors
    /// The status isn't 2xx, or the answer is an HTML page. 400 is a permanent error, 429 and 5xx are temporary.
    fn classify(answer: &Answer) -> Result<String, SendError> {
        http::classify_api(answer, "PagerDuty's JSON")
    }
}

/// The result for a message that reports only some alerts of an incident as resolved. Nothing is sent for it: a
/// `trigger` would open a new incident if this one was closed by hand, and no other event fits.
pub const PARTIAL_RESOLUTION: &str =
    "nothing to send: the incident stays open there until its last alert is resolved";
