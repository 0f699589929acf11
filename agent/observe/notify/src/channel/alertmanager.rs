//! Sends alerts to Alertmanager with `POST /api/v2/alerts`.
//!
//! Alertmanager identifies an alert by its labels. So the labels don't depend on the sending node: they have no leader,
//! term or time. Alertmanager resolves an alert that isn't posted again, so the leader posts firing alerts every
//! minute.

use crate::{
    SendError,
    channel_type::{ChannelType, HttpSender},
    message::Message,
    network::http::{self, Answer, Request},
    secret::SecretValue,
    settings::{CA, Field, PROXY, Shape, URL},
    sign, text,
};
use cluster_core::{
    alerting::Notice,
    any_error::{AnyError, format_err},
    time::WallTime,
};
use serde_json::{Map, Value, json};
use std::time::Duration;

/// How long an alert stays firing without another post. A few minutes without a leader don't resolve it.
pub const KEPT_FOR: Duration = Duration::from_secs(5 * 60);

pub const TYPE: ChannelType = ChannelType {
    keyed: true,
    opens_incidents: true,
    ..ChannelType::for_programs(
        "alertmanager",
        &[
            Field::required("url", Shape::Text, "\"http://…:9093\"").checked(URL.check),
            Field::optional("username", Shape::Text),
            Field::optional("password", Shape::Secret),
            CA,
            PROXY,
        ],
        |settings| {
            Ok(Box::new(Config {
                url: settings.required("url"),
                username: settings.text("username"),
                password: settings.secret("password"),
                ca: settings.text("ca"),
            }))
        },
    )
};

#[derive(Clone, Debug)]
pub struct Config {
    pub url: String,
    pub username: Option<String>,
    pub password: Option<SecretValue>,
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

    fn check(&self) -> Result<(), AnyError> {
        match self.username.is_some() == self.password.is_some() {
            true => Ok(()),
            false => {
                Err(format_err!("an alertmanager channel has both `username` and `password`, or neither"))
            }
        }
    }

    fn request(&self, message: &Message, now: WallTime) -> Result<Request, SendError> {
        let alerts: Vec<Value> = message.notices.iter().map(|notice| alert(notice, now)).collect();
        let url =
            format!("{}/api/v2/alerts", self.url.trim_end_matches('/').trim_end_matches("/api/v2/alerts"));
        let request = Request::json(url, json!(alerts));
        let (Some(user), Some(password)) = (&self.username, &self.password) else { return Ok(request) };
        Ok(request.header("authorization", sign::basic(user, password.expose())).hiding(password.expose()))
    }

    /// # Errors
    /// The status isn't 2xx, or the answer is an HTML page. Most 4xx are permanent errors, since a retry sends the same
    /// body.
    fn classify(answer: &Answer) -> Result<String, SendError> {
        http::classify_api(answer, "Alertmanager's answer")
    }
}

fn alert(notice: &Notice, now: WallTime) -> Value {
    let kept_for_ms = u64::try_from(KEPT_FOR.as_millis()).unwrap_or(u64::MAX);
    // Alertmanager refuses an end that isn't after the start. Both can be equal, or reversed if clocks differ.
    let ends_at = notice.ends_at.unwrap_or(WallTime(now.0.saturating_add(kept_for_ms)));
    let ends_at = WallTime(ends_at.0.max(notice.starts_at.0 + 1));
    let mut annotations = json!({"summary": notice.summary, "description": notice.description});
    if let Some(runbook) = &notice.runbook {
        annotations["runbook_url"] = json!(runbook);
    }
    if let Some(link) = &notice.ack_url {
        annotations["ack_url"] = json!(link);
    }
    json!({
        "labels": labels(notice),
        "annotations": annotations,
        "startsAt": text::rfc3339(notice.starts_at),
        "endsAt": text::rfc3339(ends_at),
        "generatorURL": "",
    })
}

/// The alert's labels. Alertmanager treats an empty value as a missing label, and allows only some characters in names.
fn labels(notice: &Notice) -> Map<String, Value> {
    let theirs = notice.labels.iter().map(|(name, value)| (label_name(name), value.as_str()));
    let ours = [
        ("alertname", notice.alert.as_str()),
        ("severity", notice.severity.name()),
        ("cluster", notice.cluster.as_str()),
    ];
    let ours = ours.into_iter().map(|(name, value)| (name.to_owned(), value));
    theirs
        .chain(ours)
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| (name, json!(value)))
        .collect()
}

fn label_name(name: &str) -> String {
    let name: String = name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect();
    if name.starts_with(|c: char| c.is_ascii_digit()) { format!("_{name}") } else { name }
}

#[cfg(test)]
#[path = "alertmanager_tests.rs"]
mod tests;
