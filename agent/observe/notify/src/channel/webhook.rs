//! Posts messages to webhooks, signed according to Standard Webhooks.
//!
//! `body` builds the body, and `http` classifies the answer.

use crate::{
    SendError, body,
    channel_type::{ChannelType, HttpSender},
    message::Message,
    network::http::{self, Answer, Request},
    secret::SecretValue,
    settings::{CA, Field, PROXY, Shape, URL, written},
};
use cluster_core::{
    any_error::{AnyError, format_err},
    ledger::Setting,
    time::WallTime,
};
use standardwebhooks::{HEADER_WEBHOOK_ID, HEADER_WEBHOOK_SIGNATURE, HEADER_WEBHOOK_TIMESTAMP, Webhook};
use std::{collections::BTreeMap, fmt};

pub const TYPE: ChannelType = ChannelType {
    keyed: true,
    ..ChannelType::for_programs(
        "webhook",
        &[
            URL,
            Field::optional("secret", Shape::Secret).checked(check_secret),
            Field::optional("headers", Shape::Pairs).checked(check_headers),
            CA,
            PROXY,
        ],
        |settings| {
            Ok(Box::new(Config {
                url: settings.required("url"),
                secret: settings.secret("secret"),
                headers: settings.pairs("headers"),
                ca: settings.text("ca"),
            }))
        },
    )
};

#[derive(Clone)]
pub struct Config {
    pub url: String,
    /// `whsec_…`
    pub secret: Option<SecretValue>,
    pub headers: BTreeMap<String, String>,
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

    /// # Errors
    /// The channel's secret can't be used.
    fn request(&self, message: &Message, now: WallTime) -> Result<Request, SendError> {
        post(self, &message.id, body::to_json(message), now)
    }

    fn classify(answer: &Answer) -> Result<String, SendError> {
        http::classify(answer)
    }

    fn preview_body(&self, message: &Message, _now: WallTime) -> Result<String, SendError> {
        Ok(body::to_json(message))
    }
}

impl fmt::Debug for Config {
    /// Headers and paths may be secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Webhook({})", http::host(&self.url))
    }
}

fn check_secret(setting: &Setting) -> Result<(), AnyError> {
    let is_signing_secret = |text: &str| {
        let key = text.trim().strip_prefix("whsec_").filter(|key| !key.is_empty());
        key.is_some_and(|key| Webhook::new(key).is_ok())
    };
    match written(setting) {
        Some(text) if !is_signing_secret(text) => Err(format_err!(
            "it isn't \"whsec_\" followed by base64; copy the receiver's signing secret unchanged"
        )),
        _ => Ok(()),
    }
}

fn check_headers(setting: &Setting) -> Result<(), AnyError> {
    let Setting::Pairs(headers) = setting else { return Ok(()) };
    let token = |b: u8| b.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&b);
    let good = |name: &str, value: &str| {
        !name.is_empty() && name.bytes().all(token) && !value.chars().any(char::is_control)
    };
    match headers.iter().find(|(name, value)| !good(name, value)) {
        None => Ok(()),
        Some((name, _)) => {
            Err(format_err!("\"{}\" can't be a header; names are like X-Team", name.escape_debug()))
        }
    }
}

fn post(config: &Config, message_id: &str, body: String, now: WallTime) -> Result<Request, SendError> {
    let now_s = i64::try_from(now.0 / 1000).unwrap_or(i64::MAX);
    let signed = match &config.secret {
        Some(secret) => Some(signature(secret, message_id, now_s, body.as_bytes())?),
        None => None,
    };
    let mut request = Request::json(&config.url, body)
        .header(HEADER_WEBHOOK_ID, message_id)
        .header(HEADER_WEBHOOK_TIMESTAMP, now_s.to_string());
    if let Some(signed) = signed {
        request = request.header(HEADER_WEBHOOK_SIGNATURE, signed);
    }
    for (name, value) in &config.headers {
        request = request.header(name, value.as_str()).hiding(value);
    }
    Ok(request)
}

fn signature(secret: &SecretValue, id: &str, timestamp: i64, body: &[u8]) -> Result<String, SendError> {
    let unusable =
        |_| SendError::permanent("the channel's secret isn't usable: it must be whsec_ followed by base64");
    let webhook = Webhook::new(secret.expose()).map_err(unusable)?;
    webhook.sign(id, timestamp, body).map_err(unusable)
}

#[cfg(test)]
#[path = "webhook_tests.rs"]
mod tests;
