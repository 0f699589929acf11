//! Sends Markdown to WeCom's group robots. The key in the URL is the only authentication.
//!
//! Robots accept 20 messages a minute.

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
use cluster_core::{ledger::Rate, text::catalogue::delivery, time::WallTime};
use serde_json::json;
use std::time::Duration;

/// The maximum length of the Markdown, in bytes of UTF-8.
pub const ROOM_BYTES: usize = 4_096;
const BUSY: i64 = -1;
/// Codes for too many messages a minute.
const TOO_FAST: [i64; 2] = [45_009, 45_011];
const TOO_FAST_FOR: Duration = Duration::from_secs(60);
/// The code for too many requests at the same time.
const CROWDED: i64 = 45_033;
const CROWDED_FOR: Duration = Duration::from_secs(10);

pub const TYPE: ChannelType = ChannelType {
    rates: &[Rate { messages: 18, per_ms: 60_000 }],
    ..ChannelType::for_people("wecom", &[SECRET_URL, PROXY], |settings| {
        Ok(Box::new(Config { url: settings.required_secret("url") }))
    })
};

#[derive(Clone, Debug)]
pub struct Config {
    pub url: SecretValue,
}

impl HttpSender for Config {
    const ROOM_BYTES: usize = ROOM_BYTES;
    const DIALECT: Dialect = Dialect::WeCom;

    fn url(&self) -> &str {
        self.url.expose()
    }

    fn request(&self, message: &Message, _now: WallTime) -> Result<Request, SendError> {
        let content = text::cut(&message.words.markdown, ROOM_BYTES);
        Ok(Request::json(self.url.expose(), json!({"msgtype": "markdown", "markdown": {"content": content}})))
    }

    /// # Errors
    /// WeCom refused the message. It answers with HTTP 200 and an `errcode` then.
    fn classify(answer: &Answer) -> Result<String, SendError> {
        let text = delivery::ANSWERED.with(&[&answer.words()]);
        let body = answer.json();
        let words = body.as_ref().map(|body| body["errmsg"].to_string()).unwrap_or_default();
        match body.as_ref().ok().and_then(|body| body["errcode"].as_i64()) {
            Some(0) if answer.status < 300 => Ok(answer.words()),
            Some(BUSY) => Err(SendError::temporary(text)),
            Some(CROWDED) => Err(SendError::wait(text, CROWDED_FOR)),
            Some(code) if TOO_FAST.contains(&code) || http::says_too_fast(&words) => {
                Err(SendError::wait(text, TOO_FAST_FOR))
            }
            _ => {
                http::classify(answer)?;
                body?;
                Err(SendError::permanent(text))
            }
        }
    }
}

#[cfg(test)]
#[path = "wecom_tests.rs"]
mod tests;
