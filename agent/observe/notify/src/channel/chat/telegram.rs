//! Sends plain text to a Telegram chat with a bot's `sendMessage`. The URL contains the bot's token.
//!
//! A bot may send one message a second to a chat, and 20 a minute to a group.

use crate::{
    SendError,
    channel_type::{ChannelType, HttpSender},
    message::Message,
    network::http::{self, Answer, Request},
    secret::SecretValue,
    settings::{Field, OTHER_URL, PROXY, SECRET_LIKE, Shape, written},
    sign, text,
};
use cluster_core::{
    any_error::{AnyError, format_err},
    ledger::{Rate, Setting},
    text::catalogue::delivery,
    time::WallTime,
};
use serde_json::json;

pub const URL: &str = "https://api.telegram.org";
/// The maximum length of the text.
pub const TEXT_CHARS: usize = 4_096;
/// Users copy it as a number, so the alerting file also accepts that.
pub const CHAT_ID: Field = Field::required("chat_id", Shape::Text, "\"-1001234567890\"").checked(check_chat);

pub const TYPE: ChannelType = ChannelType {
    rates: &[Rate { messages: 1, per_ms: 1_000 }, Rate { messages: 18, per_ms: 60_000 }],
    level: 3,
    ..ChannelType::for_people(
        "telegram",
        &[
            Field::required("bot_token", Shape::Secret, SECRET_LIKE),
            CHAT_ID,
            Field::optional("message_thread_id", Shape::Number),
            OTHER_URL,
            PROXY,
        ],
        |settings| {
            Ok(Box::new(Config {
                bot_token: settings.required_secret("bot_token"),
                chat_id: settings.required("chat_id"),
                message_thread_id: settings.number("message_thread_id"),
                url: settings.text("url"),
            }))
        },
    )
};

#[derive(Clone, Debug)]
pub struct Config {
    pub bot_token: SecretValue,
    /// A number, or `@NAME` of a public channel.
    pub chat_id: String,
    /// The topic in a group that has topics.
    pub message_thread_id: Option<u64>,
    /// `URL` unless given.
    pub url: Option<String>,
}

impl HttpSender for Config {
    const ROOM_BYTES: usize = TEXT_CHARS * text::BYTES_PER_CHAR;

    fn url(&self) -> &str {
        self.url.as_deref().unwrap_or(URL)
    }

    fn fits(&self, message: &Message) -> bool {
        text::utf16_len(&message.words.chat) <= TEXT_CHARS
    }

    fn request(&self, message: &Message, _now: WallTime) -> Result<Request, SendError> {
        // Without `parse_mode`, no character is markup.
        let mut body = json!({
            "chat_id": self.chat_id,
            "text": text::cut_utf16(&message.words.chat, TEXT_CHARS),
            "link_preview_options": {"is_disabled": true},
        });
        if let Some(topic) = self.message_thread_id {
            body["message_thread_id"] = json!(topic);
        }
        let token = sign::percent_encode(self.bot_token.expose()).replace("%3A", ":");
        let url = format!("{}/bot{token}/sendMessage", self.url().trim_end_matches('/'));
        Ok(Request::json(url, body).hiding(self.bot_token.expose()))
    }

    /// # Errors
    /// Telegram refused the message. `parameters` of its answer say how long to wait, or which id the group has now.
    fn classify(answer: &Answer) -> Result<String, SendError> {
        let text = delivery::ANSWERED.with(&[&answer.words()]);
        let body = answer.json().unwrap_or_default();
        if let Some(after) = body["parameters"]["retry_after"].as_f64().and_then(http::wait_of) {
            return Err(SendError::wait(text, after));
        }
        if let Some(id) = body["parameters"]["migrate_to_chat_id"].as_i64() {
            return Err(SendError::permanent(format!(
                "{text}; the group has a new id, write chat_id = \"{id}\""
            )));
        }
        match answer.status {
            401 | 404 => return Err(SendError::permanent(format!("{text}; check bot_token"))),
            403 => {
                return Err(SendError::permanent(format!(
                    "{text}; add the bot to the chat, and let it write"
                )));
            }
            _ => {}
        }
        let words = http::classify_api(answer, "Telegram's JSON")?;
        match body["ok"].as_bool() {
            Some(true) => Ok(words),
            Some(false) => Err(SendError::permanent(text)),
            None => Err(SendError::temporary(format!("{text}, which isn't Telegram's JSON"))),
        }
    }
}

fn check_chat(setting: &Setting) -> Result<(), AnyError> {
    match written(setting) {
        Some(id) if id.parse::<i64>().is_err() && !id.starts_with('@') => Err(format_err!(
            "write the chat's number, like \"-1001234567890\", or \"@NAME\" of a public channel"
        )),
        _ => Ok(()),
    }
}
