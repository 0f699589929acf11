//! Sends text messages with Twilio, one request per number.
//!
//! Twilio reports later, to a callback, whether a telephone got the message. These reports aren't read.

use super::numbers;
use crate::{
    SendError,
    channel_type::{Attempt, ChannelType, Sender},
    message::Message,
    network::http::{self, Answer, Request},
    secret::SecretValue,
    settings::{Field, NUMBERS, OTHER_URL, PROXY, SECRET_LIKE, Shape},
    sign, text,
};
use cluster_core::{
    any_error::{AnyError, bail},
    text::catalogue::delivery,
    time::WallTime,
};
use futures::{FutureExt as _, future::BoxFuture};
use std::time::Duration;

pub const URL: &str = "https://api.twilio.com";
/// The maximum length of the text. Twilio accepts 1600 characters, and charges a message for each 70 to 153 of them.
pub const ROOM_BYTES: usize = 640;
/// The wait before the next attempt if Twilio throttles and doesn't say for how long.
const THROTTLED_FOR: Duration = Duration::from_secs(10);
/// Codes in the body for too many requests, messages, or messages that are queued for one sender.
const TOO_FAST: [i64; 7] = [14_107, 20_429, 21_611, 30_001, 30_022, 63_017, 63_018];
/// The maximum length of a short code. Longer senders are telephone numbers.
const SHORT_CODE_DIGITS: usize = 8;

pub const TYPE: ChannelType = ChannelType {
    links: false,
    ..ChannelType::for_people(
        "twilio",
        &[
            Field::required("account_sid", Shape::Text, "\"AC…\""),
            Field::required("auth_token", Shape::Secret, SECRET_LIKE),
            Field::required("from", Shape::Text, "\"+15005550006\""),
            NUMBERS,
            OTHER_URL,
            PROXY,
        ],
        |settings| {
            Ok(Box::new(Config {
                account_sid: settings.required("account_sid"),
                auth_token: settings.required_secret("auth_token"),
                from: settings.required("from"),
                to: settings.texts("to"),
                url: settings.text("url"),
            }))
        },
    )
};

#[derive(Clone, Debug)]
pub struct Config {
    pub account_sid: String,
    pub auth_token: SecretValue,
    /// A number, or a messaging service (`MG…`).
    pub from: String,
    pub to: Vec<String>,
    pub url: Option<String>,
}

impl Sender for Config {
    fn room_bytes(&self) -> usize {
        ROOM_BYTES
    }

    fn target(&self) -> String {
        http::host(self.url.as_deref().unwrap_or(URL))
    }

    /// Twilio requires country codes.
    fn check(&self) -> Result<(), AnyError> {
        let from = &self.from;
        if from.len() > SHORT_CODE_DIGITS && from.bytes().all(|b| b.is_ascii_digit()) {
            bail!("`from` has no country code; write it with + and the country code, like +1{from}");
        }
        numbers::check_international(&self.to)
    }

    fn deliver<'a>(&'a self, attempt: Attempt<'a>) -> BoxFuture<'a, Result<String, SendError>> {
        deliver(self, attempt).boxed()
    }

    fn preview_body(&self, _message: &Message, _now: WallTime) -> Result<Option<String>, SendError> {
        Ok(None)
    }
}

/// The request that sends the message to one number.
#[must_use]
pub fn request(config: &Config, message: &Message, to: &str) -> Request {
    let base = config.url.as_deref().unwrap_or(URL).trim_end_matches('/');
    let url = format!("{base}/2010-04-01/Accounts/{}/Messages.json", config.account_sid);
    let from = if config.from.starts_with("MG") { "MessagingServiceSid" } else { "From" };
    let text = text::cut(&message.words.text, ROOM_BYTES);
    let form: Vec<String> = [("To", to), (from, &config.from), ("Body", &text)]
        .iter()
        .map(|(name, value)| format!("{name}={}", sign::percent_encode(value)))
        .collect();
    Request::post(url, form.join("&"))
        .header("content-type", "application/x-www-form-urlencoded")
        .header("authorization", sign::basic(&config.account_sid, config.auth_token.expose()))
        .hiding(config.auth_token.expose())
}

/// # Errors
/// Twilio refused the message, with an HTTP status and a `code`.
pub fn classify(answer: &Answer) -> Result<String, SendError> {
    let code = answer.json().ok().and_then(|body| body["code"].as_i64());
    if code.is_some_and(|code| TOO_FAST.contains(&code)) || answer.status == 429 {
        let text = delivery::ANSWERED.with(&[&answer.words()]);
        return Err(SendError::wait(text, answer.retry_after().unwrap_or(THROTTLED_FOR)));
    }
    http::classify_api(answer, "Twilio's JSON")
}

/// Sends the message to all remaining numbers at the same time. Each request takes at most `within`.
///
/// # Errors
/// A number is invalid or was refused.
async fn deliver(config: &Config, attempt: Attempt<'_>) -> Result<String, SendError> {
    let Attempt { proxy, message, within, .. } = attempt;
    numbers::check(&config.to).map_err(SendError::permanent)?;
    let request = |to: &str| Ok(request(config, message, to).through(proxy));
    numbers::send_each(&config.to, &message.settled, within, request, classify).await
}

#[cfg(test)]
#[path = "twilio_tests.rs"]
mod tests;
