//! Sends messages to Slack's incoming webhooks. Mattermost and others accept the same requests.
//!
//! Slack accepts one message a second. `rate_limit` in the channel can keep to that.

use crate::{
    SendError,
    channel_type::{ChannelType, HttpSender},
    message::Message,
    network::http::{self, Answer, Request},
    secret::SecretValue,
    settings::{PROXY, SECRET_URL},
    text,
    wording::markdown::Dialect,
};
use cluster_core::{
    ledger::{Phase, Severity},
    time::WallTime,
};
use serde_json::{Value, json};

/// The maximum length of the text.
pub const TEXT_CHARS: usize = 3_000;
/// The length of the id in `/hooks/ID`, the path of Mattermost's webhooks.
const MATTERMOST_ID_BYTES: usize = 26;

pub const TYPE: ChannelType = ChannelType::for_people("slack", &[SECRET_URL, PROXY], |settings| {
    Ok(Box::new(Config { url: settings.required_secret("url") }))
});

#[derive(Clone, Debug)]
pub struct Config {
    /// Its path is the secret.
    pub url: SecretValue,
}

impl HttpSender for Config {
    const ROOM_BYTES: usize = TEXT_CHARS * text::BYTES_PER_CHAR;

    fn url(&self) -> &str {
        self.url.expose()
    }

    fn fits(&self, message: &Message) -> bool {
        let words = &message.words;
        text::utf16_len(if is_mattermost(self.url.expose()) { &words.markdown } else { &words.chat })
            <= TEXT_CHARS
    }

    fn request(&self, message: &Message, _now: WallTime) -> Result<Request, SendError> {
        let color = match (message.shown_status(), message.severity) {
            (Phase::Resolved, _) => "good",
            (Phase::Firing, Severity::Critical) => "danger",
            (Phase::Firing, Severity::Warning) => "warning",
            (Phase::Firing, Severity::Info) => "#439FE0",
        };
        let title = escape(&text::unmention(&message.words.title));
        // Slack shows the title above the text, which needn't begin with it.
        let chat = &message.words.chat;
        let below = chat.strip_prefix(&*text::unmention(&message.words.title)).map_or("", str::trim_start);
        let text = if is_mattermost(self.url.expose()) {
            text::cut_utf16(Dialect::CommonMark.below_title(&message.words), TEXT_CHARS)
        } else {
            escape(&text::cut_utf16(if below.is_empty() { chat } else { below }, TEXT_CHARS))
        };
        let attachment =
            json!({"color": color, "title": title, "text": text, "fallback": title, "mrkdwn_in": []});
        Ok(Request::json(self.url.expose(), json!({"attachments": [attachment]})))
    }

    /// # Errors
    /// The status isn't 2xx, or the answer is an HTML page, which Slack doesn't send. Some compatible servers report an
    /// error as `"ok": false`.
    fn classify(answer: &Answer) -> Result<String, SendError> {
        let words = http::classify_api(answer, "Slack's \"ok\"")?;
        match answer.json().map(|body| body["ok"].clone()) {
            Ok(Value::Bool(false)) if http::says_too_fast(&words) => {
                let text = format!("answered {words}");
                Err(SendError { after: answer.retry_after(), ..SendError::temporary(text) })
            }
            Ok(Value::Bool(false)) => Err(SendError::permanent(format!("answered {words}"))),
            _ => Ok(words),
        }
    }
}

/// Mattermost reads the text as Markdown, whatever `mrkdwn_in` says.
fn is_mattermost(url: &str) -> bool {
    let is_id = |id: &str| id.len() == MATTERMOST_ID_BYTES && id.bytes().all(|b| b.is_ascii_alphanumeric());
    url.rsplit_once("/hooks/").is_some_and(|(_, id)| is_id(id))
}

/// Escapes the three characters that have a meaning in Slack. Mattermost also searches the text for mentions like
/// `@channel`. `words.chat` contains one only if the channel's template does.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
#[path = "slack_tests.rs"]
mod tests;
