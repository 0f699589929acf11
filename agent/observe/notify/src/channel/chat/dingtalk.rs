//! Sends Markdown to DingTalk's group robots. The URL contains the signature.
//!
//! DingTalk silences a robot for ten minutes (`PUNISHED`) if it sends more than 20
//! messages a minute.

use crate::{
    SendError,
    channel_type::{ChannelType, HttpSender},
    message::Message,
    network::http::{self, Answer, Request},
    secret::SecretValue,
    settings::{Field, PROXY, SECRET_URL, Shape},
    sign, text,
};
use cluster_core::{ledger::Rate, text::catalogue::delivery, time::WallTime};
use serde_json::{Value, json};
use std::time::Duration;

/// The maximum length of the whole body.
const BODY_BYTES: usize = 20_000;
/// The maximum length of the text in the body.
pub const ROOM_BYTES: usize = 8_000;
/// Codes for more than 20 messages a minute, of older and newer robots.
const TOO_FAST: [i64; 2] = [130_101, 410_100];
/// Codes for the platform's own limits: too many calls of an address, an organisation or an application, or too many in
/// a second.
const CROWDED: [std::ops::RangeInclusive<i64>; 2] = [90_001..=90_014, 90_018..=90_018];
const CROWDED_FOR: Duration = Duration::from_secs(60);
const PUNISHED: Duration = Duration::from_secs(600);
const BUSY: i64 = -1;
/// A keyword is missing, the signature doesn't match, or the sender's address isn't allowed.
const FORBIDDEN: i64 = 310_000;

pub const TYPE: ChannelType = ChannelType {
    rates: &[Rate { messages: 18, per_ms: 60_000 }],
    ..ChannelType::for_people(
        "dingtalk",
        &[
            SECRET_URL,
            Field::optional("secret", Shape::Secret),
            Field::optional("at_mobiles", Shape::Texts),
            Field::optional("at_all", Shape::Flag),
            PROXY,
        ],
        |settings| {
            Ok(Box::new(Config {
                url: settings.required_secret("url"),
                secret: settings.secret("secret"),
                at_mobiles: settings.texts("at_mobiles"),
                at_all: settings.flag("at_all"),
            }))
        },
    )
};

#[derive(Clone, Debug)]
pub struct Config {
    /// It contains the robot's access token.
    pub url: SecretValue,
    /// `SEC…`. `None` if the robot doesn't check signatures.
    pub secret: Option<SecretValue>,
    pub at_mobiles: Vec<String>,
    pub at_all: bool,
}

impl HttpSender for Config {
    const ROOM_BYTES: usize = ROOM_BYTES;

    fn url(&self) -> &str {
        self.url.expose()
    }

    fn request(&self, message: &Message, now: WallTime) -> Result<Request, SendError> {
        let mut url = self.url.expose().to_owned();
        if let Some(secret) = &self.secret {
            let before = if url.contains('?') { '&' } else { '?' };
            let sign = sign::percent_encode(&signature(secret.expose(), now.0));
            url.push_str(&format!("{before}timestamp={}&sign={sign}", now.0));
        }
        // DingTalk notifies people only if the text mentions them, too.
        let mut calls: String = self.at_mobiles.iter().map(|mobile| format!(" @{mobile}")).collect();
        if !calls.is_empty() {
            calls.insert_str(0, "\n\n");
        }
        let body = text::fit(&message.words.markdown, BODY_BYTES, |text| {
            json!({
                "msgtype": "markdown",
                "markdown": {"title": text::plain(&message.words.title), "text": format!("{text}{calls}")},
                "at": {"atMobiles": self.at_mobiles, "atUserIds": [], "isAtAll": self.at_all},
            })
        });
        Ok(Request::json(url, body))
    }

    /// # Errors
    /// DingTalk refused the message. It answers with HTTP 200 and an `errcode` then.
    fn classify(answer: &Answer) -> Result<String, SendError> {
        let text = delivery::ANSWERED.with(&[&answer.words()]);
        let body = answer.json();
        let code = body.as_ref().ok().and_then(|body| body["errcode"].as_i64());
        let says_too_fast = body.as_ref().is_ok_and(|body| http::says_too_fast(&body["errmsg"].to_string()));
        if code != Some(0) && (code.is_some_and(|code| TOO_FAST.contains(&code)) || says_too_fast) {
            return Err(SendError::wait(text, PUNISHED));
        }
        if code.is_some_and(|code| CROWDED.iter().any(|codes| codes.contains(&code))) {
            return Err(SendError::wait(text, CROWDED_FOR));
        }
        http::classify(answer)?;
        let body = body?;
        match code {
            Some(0) => Ok(answer.words()),
            Some(BUSY) => Err(SendError::temporary(text)),
            Some(FORBIDDEN) => Err(SendError::permanent(delivery::CHECK_ROBOT.with(&[&text]))),
            // The gateway reports too many messages in this form.
            _ if body["punish"] != Value::Null => Err(SendError::wait(text, PUNISHED)),
            _ => Err(SendError::permanent(text)),
        }
    }
}

fn signature(secret: &str, now_ms: u64) -> String {
    sign::base64(sign::hmac(secret, format!("{now_ms}\n{secret}")))
}

#[cfg(test)]
#[path = "dingtalk_tests.rs"]
mod tests;
