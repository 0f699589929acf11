//! Sends cards to Feishu's and Lark's custom bots. The body contains the signature.
//!
//! Bots accept 100 messages a minute and 5 a second.

use crate::{
    SendError,
    channel_type::{ChannelType, HttpSender},
    message::Message,
    network::http::{self, Answer, Request},
    secret::SecretValue,
    settings::{Field, PROXY, SECRET_URL, Shape},
    sign, text,
    wording::markdown::Dialect,
};
use cluster_core::{
    ledger::{Phase, Rate, Severity},
    text::catalogue::delivery,
    time::WallTime,
};
use serde_json::json;
use std::time::Duration;

/// The maximum length of the whole body.
const BODY_BYTES: usize = 20_000;
/// The maximum length of the text in the body.
pub const ROOM_BYTES: usize = 8_000;
/// Codes for the rate limits of the bot and of the platform.
const THROTTLED: [i64; 3] = [11_232, 11_247, 99_991_400];
/// Codes for the chat's rate limits, which count the messages of all its bots.
const CHAT_THROTTLED: [i64; 2] = [11_233, 230_020];
const CHAT_THROTTLED_FOR: Duration = Duration::from_secs(10);
const THROTTLED_FOR: Duration = Duration::from_secs(60);
const THROTTLED_UNTIL_HEADER: &str = "x-ogw-ratelimit-reset";
const BAD_SIGNATURE: i64 = 19_021;

pub const TYPE: ChannelType = ChannelType {
    rates: &[Rate { messages: 5, per_ms: 1_000 }, Rate { messages: 100, per_ms: 60_000 }],
    ..ChannelType::for_people(
        "feishu",
        &[SECRET_URL, Field::optional("secret", Shape::Secret), PROXY],
        |settings| {
            Ok(Box::new(Config { url: settings.required_secret("url"), secret: settings.secret("secret") }))
        },
    )
};

#[derive(Clone, Debug)]
pub struct Config {
    /// The end of its path is the bot's key.
    pub url: SecretValue,
    /// `None` if the bot doesn't check signatures.
    pub secret: Option<SecretValue>,
}

impl HttpSender for Config {
    const ROOM_BYTES: usize = ROOM_BYTES;
    const DIALECT: Dialect = Dialect::Feishu;

    fn url(&self) -> &str {
        self.url.expose()
    }

    fn request(&self, message: &Message, now: WallTime) -> Result<Request, SendError> {
        let seconds = now.0 / 1000;
        let color = match (message.shown_status(), message.severity) {
            (Phase::Resolved, _) => "green",
            (Phase::Firing, Severity::Critical) => "red",
            (Phase::Firing, Severity::Warning) => "orange",
            (Phase::Firing, Severity::Info) => "blue",
        };
        let body = text::fit(Dialect::Feishu.below_title(&message.words), BODY_BYTES, |text| {
            let mut body = json!({
                "msg_type": "interactive",
                "card": {
                    "config": {"wide_screen_mode": true},
                    "header": {"title": {"tag": "plain_text", "content": text::plain(&message.words.title)}, "template": color},
                    "elements": [{"tag": "markdown", "content": text}],
                },
            });
            if let Some(secret) = &self.secret {
                body["timestamp"] = json!(seconds.to_string());
                body["sign"] = json!(signature(secret.expose(), seconds));
            }
            body
        });
        Ok(Request::json(self.url.expose(), body))
    }

    /// # Errors
    /// Feishu refused the message. It answers with a `code` then, mostly with HTTP 200.
    fn classify(answer: &Answer) -> Result<String, SendError> {
        let text = delivery::ANSWERED.with(&[&answer.words()]);
        let body = answer.json().unwrap_or_default();
        let code = body["code"].as_i64();
        match code {
            Some(code) if THROTTLED.contains(&code) => Err(SendError::wait(text, throttled_for(answer))),
            Some(code) if CHAT_THROTTLED.contains(&code) => Err(SendError::wait(text, CHAT_THROTTLED_FOR)),
            Some(0) if answer.status < 300 => Ok(answer.words()),
            Some(_) if http::says_too_fast(&body["msg"].to_string()) => {
                Err(SendError::wait(text, throttled_for(answer)))
            }
            Some(BAD_SIGNATURE) => Err(SendError::permanent(delivery::CHECK_BOT.with(&[&text]))),
            Some(_) if answer.status < 300 => Err(SendError::permanent(text)),
            _ => {
                http::classify_api(answer, "Feishu's JSON")?;
                Err(SendError::temporary(text))
            }
        }
    }

    /// Without the signature, since its secret isn't known in a preview.
    fn preview_body(&self, message: &Message, now: WallTime) -> Result<String, SendError> {
        Ok(Self { secret: None, ..self.clone() }.request(message, now)?.body)
    }
}

fn throttled_for(answer: &Answer) -> Duration {
    let header =
        answer.headers.get(THROTTLED_UNTIL_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
    header.map_or(THROTTLED_FOR, |seconds: u64| Duration::from_secs(seconds.min(3600)))
}

/// Feishu uses this text as the HMAC key, and signs an empty message.
fn signature(secret: &str, now_s: u64) -> String {
    sign::base64(sign::hmac(format!("{now_s}\n{secret}"), ""))
}

#[cfg(test)]
#[path = "feishu_tests.rs"]
mod tests;
