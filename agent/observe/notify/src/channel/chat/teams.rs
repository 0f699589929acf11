//! Sends adaptive cards to a workflow of Microsoft Teams that is triggered by a webhook request.
//!
//! The text is in `TextRun`s, which have no Markdown. A workflow accepts a request before it posts the card, and the
//! final result isn't known. Its bot posts 25 cards in five minutes.

use crate::{
    SendError,
    channel_type::{ChannelType, HttpSender},
    message::Message,
    network::http::{self, Answer, Request},
    secret::SecretValue,
    settings::{PROXY, SECRET_URL},
    text,
};
use cluster_core::{
    ledger::{Phase, Rate, Severity},
    time::WallTime,
};
use serde_json::{Value, json};

/// The maximum length of the whole body. Teams allows 28 KB, including what it adds.
const BODY_BYTES: usize = 24_000;
/// The maximum length of the text in the body.
pub const ROOM_BYTES: usize = 8_000;

pub const TYPE: ChannelType = ChannelType {
    rates: &[Rate { messages: 4, per_ms: 1_000 }, Rate { messages: 25, per_ms: 300_000 }],
    level: 3,
    ..ChannelType::for_people("teams", &[SECRET_URL, PROXY], |settings| {
        Ok(Box::new(Config { url: settings.required_secret("url") }))
    })
};

#[derive(Clone, Debug)]
pub struct Config {
    /// Its query has the signature.
    pub url: SecretValue,
}

impl HttpSender for Config {
    const ROOM_BYTES: usize = ROOM_BYTES;

    fn url(&self) -> &str {
        self.url.expose()
    }

    /// Each line adds some JSON.
    fn fits(&self, message: &Message) -> bool {
        body(message).to_string().len() <= BODY_BYTES
    }

    fn request(&self, message: &Message, _now: WallTime) -> Result<Request, SendError> {
        Ok(Request::json(self.url.expose(), body(message)))
    }

    /// # Errors
    /// The status isn't 2xx, or the answer is an HTML page. The older connectors tell of a failure in an answer with 200.
    fn classify(answer: &Answer) -> Result<String, SendError> {
        let words = answer.words();
        if answer.status == 200 && ["delivery failed", "HTTP error"].iter().any(|sign| words.contains(sign)) {
            let is_final = words.contains("error 4") && !words.contains("error 429");
            return Err(SendError {
                retry: !is_final,
                ..SendError::permanent(format!("Teams answered {words}"))
            });
        }
        http::classify_api(answer, "the workflow's answer").map_err(|refused| match answer.status {
            401 | 403 => SendError::permanent(format!(
                "{}; copy the workflow's whole URL, and let anyone trigger the workflow",
                refused.reason
            )),
            _ => refused,
        })
    }
}

fn body(message: &Message) -> Value {
    let color = match (message.shown_status(), message.severity) {
        (Phase::Resolved, _) => "Good",
        (Phase::Firing, Severity::Critical) => "Attention",
        (Phase::Firing, Severity::Warning) => "Warning",
        (Phase::Firing, Severity::Info) => "Accent",
    };
    let title = &message.words.title;
    let heading = |text| json!({"type": "TextRun", "text": text, "weight": "Bolder", "color": color});
    let mut blocks =
        vec![json!({"type": "RichTextBlock", "inlines": pieces(title).map(heading).collect::<Value>()})];
    let mut lines = message.words.text.lines().peekable();
    lines.next_if(|line| line == title);
    let mut follows_gap = true;
    for line in lines {
        if !line.trim().is_empty() {
            let spacing = if follows_gap { "Default" } else { "None" };
            blocks.push(json!({"type": "RichTextBlock", "spacing": spacing, "inlines": runs(line)}));
        }
        follows_gap = line.trim().is_empty();
    }
    json!({
        "type": "message",
        "attachments": [{
            "contentType": "application/vnd.microsoft.card.adaptive",
            "content": {
                "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
                "type": "AdaptiveCard",
                "version": "1.4",
                "msteams": {"width": "Full"},
                "body": blocks,
            },
        }],
    })
}

/// The runs of a line. A URL at its end can be opened.
fn runs(line: &str) -> Vec<Value> {
    let link = line.rsplit(' ').next().filter(|word| text::is_link(word) && !word.contains("{{"));
    let before = &line[..line.len() - link.map_or(0, str::len)];
    let open =
        |url| json!({"type": "TextRun", "text": url, "selectAction": {"type": "Action.OpenUrl", "url": url}});
    pieces(before).map(|text| json!({"type": "TextRun", "text": text})).chain(link.map(open)).collect()
}

/// Splits a text between the braces of `{{DATE(…)}}` and `{{TIME(…)}}`, which a card replaces within one run.
fn pieces(text: &str) -> impl Iterator<Item = &str> {
    let has_function = text.contains("{{DATE") || text.contains("{{TIME");
    text.split_inclusive(move |c| has_function && c == '{')
}
