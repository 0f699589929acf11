//! Sends alerts to Opsgenie's alert API, which ends in April 2027. `jsm` sends the same requests to its successor.
//!
//! An alert is created and closed under one alias. Creating it again only raises its count. The API accepts a request
//! before it processes it, and the final result isn't queried.

use crate::{
    SendError,
    channel_type::{ChannelType, HttpSender},
    message::Message,
    network::http::{self, Answer, Request},
    secret::SecretValue,
    settings::{Field, OTHER_URL, PROXY, SECRET_LIKE, Settings, Shape},
    text,
};
use cluster_core::{
    alerting::Notice,
    ledger::{Phase, Severity},
    time::WallTime,
};
use serde_json::{Value, json};
use std::time::Duration;

pub const URL: &str = "https://api.opsgenie.com";
const SOURCE: &str = "holdfast";
const MESSAGE_CHARS: usize = 130;
/// The maximum length of the text.
pub const TEXT_CHARS: usize = 15_000;
/// The maximum length of all names and values in `details` together.
const DETAILS_CHARS: usize = 8_000;
const TAGS_MAX: usize = 20;
const TAG_CHARS: usize = 50;
const ENTITY_CHARS: usize = 512;
const RESPONDERS_MAX: usize = 50;
const PERIOD_HEADER: &str = "x-ratelimit-period-in-sec";

pub const TYPE: ChannelType = ChannelType {
    keyed: true,
    opens_incidents: true,
    ..ChannelType::for_people(
        "opsgenie",
        &[
            Field::required("api_key", Shape::Secret, SECRET_LIKE),
            OTHER_URL,
            Field::optional("responders", Shape::Texts),
            Field::optional("tags", Shape::Texts),
            PROXY,
        ],
        |settings| Ok(Box::new(Config::read(settings))),
    )
};

#[derive(Clone, Debug)]
pub struct Config {
    pub api_key: SecretValue,
    /// `URL` unless given. That of the EU is `https://api.eu.opsgenie.com`.
    pub url: Option<String>,
    /// Each `NAME` of a team, or `team:NAME`, `user:MAIL`, `escalation:NAME`, `schedule:NAME`.
    pub responders: Vec<String>,
    pub tags: Vec<String>,
}

impl Config {
    pub(crate) fn read(settings: &Settings<'_>) -> Self {
        Self {
            api_key: settings.required_secret("api_key"),
            url: settings.text("url"),
            responders: settings.texts("responders"),
            tags: settings.texts("tags"),
        }
    }
}

impl HttpSender for Config {
    const ROOM_BYTES: usize = TEXT_CHARS * text::BYTES_PER_CHAR;

    fn url(&self) -> &str {
        self.url.as_deref().unwrap_or(URL)
    }

    fn fits(&self, message: &Message) -> bool {
        text::utf16_len(&message.words.tagless) <= TEXT_CHARS
    }

    fn request(&self, message: &Message, _now: WallTime) -> Result<Request, SendError> {
        let base = self.url.as_deref().unwrap_or(URL).trim_end_matches('/');
        let alias = message.identity();
        let note = || json!({"source": SOURCE, "note": text::cut_utf16(&message.words.tagless, TEXT_CHARS)});
        let (url, body) = match message.status {
            // This adds a note. Creating the alert again would page people if it was closed by hand.
            _ if message.is_partial_resolution() => {
                (format!("{base}/v2/alerts/{alias}/notes?identifierType=alias"), note())
            }
            Phase::Firing => (format!("{base}/v2/alerts"), create(self, message, &alias)),
            Phase::Resolved => (format!("{base}/v2/alerts/{alias}/close?identifierType=alias"), note()),
        };
        let key = self.api_key.expose();
        Ok(Request::json(url, body).header("authorization", format!("GenieKey {key}")).hiding(key))
    }

    /// # Errors
    /// The status isn't 2xx, or the answer is an HTML page. With 429, a header says how long to wait.
    fn classify(answer: &Answer) -> Result<String, SendError> {
        http::classify_api(answer, "Opsgenie's JSON").map_err(|refused| {
            let period =
                answer.headers.get(PERIOD_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
            let period =
                period.filter(|_| answer.status == 429).map(|s: u64| Duration::from_secs(s.min(3600)));
            SendError { after: refused.after.or(period), ..refused }
        })
    }

    fn classifier(message: &Message) -> fn(&Answer) -> Result<String, SendError> {
        if message.is_partial_resolution() { classify_note } else { Self::classify }
    }
}

/// Classifies the answer to a note. 404 is no error, since people can close and delete the alert.
///
/// # Errors
/// As `classify`.
pub fn classify_note(answer: &Answer) -> Result<String, SendError> {
    if answer.status == 404 { Ok(answer.words()) } else { Config::classify(answer) }
}

fn create(config: &Config, message: &Message, alias: &str) -> Value {
    let priority = match message.severity {
        Severity::Critical => "P1",
        Severity::Warning => "P3",
        Severity::Info => "P5",
    };
    let mut details = message.labels();
    details.insert("cluster", &message.cluster);
    details.insert("severity", message.severity.name());
    // With several alerts, the description has the link of each.
    let link = match message.notices.as_slice() {
        [Notice { ack_url: Some(link), .. }] => Some(("ack_url", link)),
        _ => None,
    };
    // A truncated link is useless, so the other details are shortened instead.
    let taken = link.map_or(0, |(name, link)| name.len() + link.chars().count());
    let mut details = text::fit_pairs(details, DETAILS_CHARS.saturating_sub(taken));
    details.extend(link.map(|(name, link)| (name.to_owned(), link.clone())));
    let responders: Vec<Value> =
        config.responders.iter().take(RESPONDERS_MAX).map(|text| responder(text)).collect();
    let tags: Vec<String> =
        config.tags.iter().take(TAGS_MAX).map(|tag| text::cut_chars(tag, TAG_CHARS)).collect();
    json!({
        "alias": alias,
        "message": text::cut_title(&message.words.title, MESSAGE_CHARS),
        "description": text::cut_utf16(&message.words.tagless, TEXT_CHARS),
        "details": details,
        "source": SOURCE,
        "entity": text::cut_chars(&message.cluster, ENTITY_CHARS),
        "responders": responders,
        "tags": tags,
        "priority": priority,
    })
}

fn responder(text: &str) -> Value {
    match text.split_once(':') {
        Some(("user", mail)) => json!({"type": "user", "username": mail}),
        Some((kind @ ("team" | "escalation" | "schedule"), name)) => json!({"type": kind, "name": name}),
        _ => json!({"type": "team", "name": text}),
    }
}
