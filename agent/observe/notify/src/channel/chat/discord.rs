//! Sends Markdown to Discord's webhooks. A message mentions nobody, and its links get no previews.
//!
//! A webhook accepts 5 requests in two seconds, and a channel 30 messages a minute.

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
use cluster_core::{ledger::Rate, time::WallTime};
use serde_json::json;

/// The maximum length of the text.
pub const TEXT_CHARS: usize = 2_000;
/// Discord asks its clients for this form.
const USER_AGENT: &str = concat!("DiscordBot (holdfast, ", env!("CARGO_PKG_VERSION"), ")");
/// The flag of a message without previews of its links.
const SUPPRESS_EMBEDS: u32 = 1 << 2;

pub const TYPE: ChannelType = ChannelType {
    rates: &[Rate { messages: 5, per_ms: 2_000 }, Rate { messages: 30, per_ms: 60_000 }],
    level: 3,
    ..ChannelType::for_people("discord", &[SECRET_URL, PROXY], |settings| {
        Ok(Box::new(Config { url: settings.required_secret("url") }))
    })
};

#[derive(Clone, Debug)]
pub struct Config {
    /// The end of its path is the webhook's token.
    pub url: SecretValue,
}

impl HttpSender for Config {
    const ROOM_BYTES: usize = TEXT_CHARS * text::BYTES_PER_CHAR;
    const DIALECT: Dialect = Dialect::Discord;

    fn url(&self) -> &str {
        self.url.expose()
    }

    fn fits(&self, message: &Message) -> bool {
        text::utf16_len(&message.words.markdown) <= TEXT_CHARS
    }

    fn request(&self, message: &Message, _now: WallTime) -> Result<Request, SendError> {
        let mut url = self.url.expose().to_owned();
        // Without `wait`, Discord answers before it has stored the message, and reports no failure.
        if !url.contains("wait=") {
            url.push_str(if url.contains('?') { "&wait=true" } else { "?wait=true" });
        }
        let body = json!({
            "content": text::cut_utf16(&message.words.markdown, TEXT_CHARS),
            "allowed_mentions": {"parse": []},
            "flags": SUPPRESS_EMBEDS,
        });
        Ok(Request::json(url, body).header("user-agent", USER_AGENT))
    }

    /// # Errors
    /// The status isn't 2xx, or the answer is an HTML page. With 429, the body says how many seconds to wait.
    fn classify(answer: &Answer) -> Result<String, SendError> {
        http::classify_api(answer, "Discord's JSON").map_err(|refused| {
            let after = answer.json().ok().and_then(|body| http::wait_of(body["retry_after"].as_f64()?));
            SendError { after: after.or(refused.after), ..refused }
        })
    }
}
