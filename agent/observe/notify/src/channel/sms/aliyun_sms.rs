//! Sends text messages with Alibaba Cloud's `SendSms`, signed as ACS3-HMAC-SHA256 ("signature V3").
//!
//! The text is a template that the cloud has approved; a message fills in its variables. Each number gets its own
//! request, since the answer to a request with several numbers doesn't say which of them was refused. The cloud
//! enforces the limits per number (`isv.BUSINESS_LIMIT_CONTROL`).

use super::{approved_template, numbers};
use crate::{
    SendError,
    channel_type::{Attempt, ChannelType, Sender},
    message::{Language, Message},
    network::http::{self, Answer, Request},
    secret::SecretValue,
    settings::{Field, NUMBERS, OTHER_URL, PARAM_CHARS, PROXY, SECRET_LIKE, Shape},
    sign,
    wording::words,
};
use cluster_core::{any_error::AnyError, text::catalogue::delivery, time::WallTime};
use futures::{FutureExt as _, future::BoxFuture};
use std::{collections::BTreeMap, time::Duration};

pub const URL: &str = "https://dysmsapi.aliyuncs.com/";
/// How long to wait after a number has reached its limit of an hour or a day.
const BUSINESS_LIMIT_FOR: Duration = Duration::from_secs(600);
/// How long to wait after a number has reached its limit of a minute. The answer's message contains `MINUTE_LIMIT`
/// then.
const MINUTE_LIMIT_FOR: Duration = Duration::from_secs(60);
const MINUTE_LIMIT: &str = "分钟级";

pub const TYPE: ChannelType = ChannelType {
    links: false,
    ..ChannelType::for_people(
        "aliyun_sms",
        &[
            Field::required("access_key_id", Shape::Text, "\"…\""),
            Field::required("access_key_secret", Shape::Secret, SECRET_LIKE),
            Field::required("sign_name", Shape::Text, "\"…\""),
            Field::required("template_code", Shape::Text, "\"SMS_…\""),
            Field::optional("template_params", Shape::Pairs),
            PARAM_CHARS,
            NUMBERS,
            OTHER_URL,
            PROXY,
        ],
        |settings| {
            Ok(Box::new(Config {
                access_key_id: settings.required("access_key_id"),
                access_key_secret: settings.required_secret("access_key_secret"),
                sign_name: settings.required("sign_name"),
                template_code: settings.required("template_code"),
                template_params: settings.pairs("template_params"),
                param_chars: settings.param_chars(),
                to: settings.texts("to"),
                url: settings.text("url"),
                language: settings.language(),
            }))
        },
    )
};

#[derive(Clone, Debug)]
pub struct Config {
    pub access_key_id: String,
    pub access_key_secret: SecretValue,
    pub sign_name: String,
    pub template_code: String,
    /// The variables of the approved template, each with the template that fills it.
    pub template_params: BTreeMap<String, String>,
    /// The maximum length of each variable, in characters.
    pub param_chars: usize,
    pub to: Vec<String>,
    pub url: Option<String>,
    pub language: Language,
}

impl Sender for Config {
    fn room_bytes(&self) -> usize {
        approved_template::ROOM_BYTES
    }

    fn target(&self) -> String {
        http::host(self.url.as_deref().unwrap_or(URL))
    }

    fn check(&self) -> Result<(), AnyError> {
        numbers::check_one_template(&self.to)?;
        self.template_params.values().try_for_each(|template| words::check(template))
    }

    fn deliver<'a>(&'a self, attempt: Attempt<'a>) -> BoxFuture<'a, Result<String, SendError>> {
        deliver(self, attempt).boxed()
    }

    fn preview_text(&self, message: &Message) -> Result<String, SendError> {
        approved_template::preview(&self.template_params, self.param_chars, self.language, message)
    }

    fn preview_body(&self, message: &Message, _now: WallTime) -> Result<Option<String>, SendError> {
        Ok(Some(serde_json::json!(variables(self, message)?).to_string()))
    }
}

/// Sends the message to all remaining numbers at the same time. Each request takes at most `within`.
///
/// # Errors
/// A number or a template is invalid, or a number was refused.
async fn deliver(config: &Config, attempt: Attempt<'_>) -> Result<String, SendError> {
    let Attempt { proxy, message, now, within } = attempt;
    numbers::check(&config.to).map_err(SendError::permanent)?;
    let request = |to: &str| {
        let nonce = format!("{:032x}", rand::random::<u128>());
        Ok(request(config, message, to, now, &nonce)?.through(proxy))
    };
    numbers::send_each(&config.to, &message.settled, within, request, classify).await
}

/// Fills in the variables of the approved template.
///
/// # Errors
/// A template is invalid.
pub fn variables(config: &Config, message: &Message) -> Result<BTreeMap<String, String>, SendError> {
    let filled = config.template_params.iter().map(|(name, template)| {
        Ok((name.clone(), words::variable(template, message, config.language, config.param_chars)?.text))
    });
    filled.collect()
}

/// The request that sends the message to one number.
///
/// # Errors
/// A template is invalid.
pub fn request(
    config: &Config,
    message: &Message,
    to: &str,
    now: WallTime,
    nonce: &str,
) -> Result<Request, SendError> {
    let variables = variables(config, message)?;
    let query = sign::query(&[
        // International numbers are sent without their plus sign, too.
        ("PhoneNumbers", to.trim_start_matches('+').to_owned()),
        ("SignName", config.sign_name.clone()),
        ("TemplateCode", config.template_code.clone()),
        ("TemplateParam", serde_json::json!(variables).to_string()),
    ]);
    let url = config.url.as_deref().unwrap_or(URL);
    let date = jiff::Timestamp::from_second(i64::try_from(now.0 / 1000).unwrap_or(0)).unwrap_or_default();
    let headers = [
        ("host", http::authority(url)),
        ("x-acs-action", "SendSms".to_owned()),
        ("x-acs-content-sha256", sign::sha256_hex("")),
        ("x-acs-date", date.to_string()),
        ("x-acs-signature-nonce", nonce.to_owned()),
        ("x-acs-version", "2017-05-25".to_owned()),
    ];
    let authorization =
        sign::aliyun_authorization(&config.access_key_id, &config.access_key_secret, &query, &headers);
    let request = Request::post(format!("{}/?{query}", url.trim_end_matches('/')), "");
    let request =
        headers.into_iter().skip(1).fold(request, |request, (name, value)| request.header(name, value));
    Ok(request.header("authorization", authorization).hiding(config.access_key_secret.expose()))
}

/// # Errors
/// The cloud refused the request. Its `Code` decides, not the HTTP status.
pub fn classify(answer: &Answer) -> Result<String, SendError> {
    let Some(code) = answer.json().ok().and_then(|body| Some(body["Code"].as_str()?.to_owned())) else {
        http::classify(answer)?;
        return Err(SendError::temporary(format!("answered {}, without a Code", answer.words())));
    };
    let text = delivery::ANSWERED.with(&[&answer.words()]);
    match code.as_str() {
        "OK" if answer.status < 300 => Ok(answer.words()),
        "isv.BUSINESS_LIMIT_CONTROL" => {
            let minute = answer.json().is_ok_and(|body| body["Message"].to_string().contains(MINUTE_LIMIT));
            Err(SendError::wait(text, if minute { MINUTE_LIMIT_FOR } else { BUSINESS_LIMIT_FOR }))
        }
        "isv.PARAM_LENGTH_LIMIT" => {
            Err(SendError::permanent(format!("{text}; set `param_chars` to what the account allows")))
        }
        "isp.SYSTEM_ERROR" | "isp.UNKNOWN" | "InternalError" | "ServiceUnavailable" => {
            Err(SendError::temporary(text))
        }
        _ if code.starts_with("Throttling") || http::says_too_fast(&code) => {
            Err(SendError { after: answer.retry_after(), ..SendError::temporary(text) })
        }
        _ if answer.status >= 500 => Err(SendError::temporary(text)),
        _ => Err(SendError::permanent(text)),
    }
}

#[cfg(test)]
#[path = "aliyun_sms_tests.rs"]
mod tests;
