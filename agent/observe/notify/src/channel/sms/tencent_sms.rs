//! Sends text messages with Tencent Cloud's `SendSms`, signed as TC3-HMAC-SHA256.
//!
//! The text is a template that the cloud has approved; a message fills in its numbered variables. The answer has a
//! status for each telephone number. A request can't contain numbers of mainland China together with others.

use super::{approved_template, numbers};
use crate::{
    SendError,
    channel_type::{Attempt, ChannelType, Sender},
    message::{Language, Message},
    network::http::{self, Answer, Request},
    recipients,
    secret::SecretValue,
    settings::{Field, NUMBERS, OTHER_URL, PARAM_CHARS, PROXY, SECRET_LIKE, Shape},
    sign,
    wording::words,
};
use cluster_core::{
    any_error::{AnyError, Context as _},
    time::WallTime,
};
use futures::{FutureExt as _, future::BoxFuture};
use serde_json::{Value, json};
use std::{collections::BTreeMap, time::Duration};

pub const URL: &str = "https://sms.tencentcloudapi.com/";
pub const REGION: &str = "ap-guangzhou";
const ALGORITHM: &str = "TC3-HMAC-SHA256";
const CONTENT_TYPE: &str = "application/json";
const TOO_LONG: &str = "InvalidParameterValue.TemplateParameterLengthLimit";
/// A request is given up this much before the attempt times out, so that the result of the other one is still reported.
const SPARE: Duration = Duration::from_millis(100);

pub const TYPE: ChannelType = ChannelType {
    links: false,
    ..ChannelType::for_people(
        "tencent_sms",
        &[
            Field::required("secret_id", Shape::Text, "\"…\""),
            Field::required("secret_key", Shape::Secret, SECRET_LIKE),
            Field::required("app_id", Shape::Text, "\"14…\""),
            Field::required("sign_name", Shape::Text, "\"…\""),
            Field::required("template_id", Shape::Text, "\"…\""),
            Field::optional("template_params", Shape::Pairs),
            PARAM_CHARS,
            Field::optional("region", Shape::Text),
            NUMBERS,
            OTHER_URL,
            PROXY,
        ],
        |settings| {
            Ok(Box::new(Config {
                secret_id: settings.required("secret_id"),
                secret_key: settings.required_secret("secret_key"),
                app_id: settings.required("app_id"),
                sign_name: settings.required("sign_name"),
                template_id: settings.required("template_id"),
                template_params: settings.pairs("template_params"),
                param_chars: settings.param_chars(),
                region: settings.text("region"),
                to: settings.texts("to"),
                url: settings.text("url"),
                language: settings.language(),
            }))
        },
    )
};

#[derive(Clone, Debug)]
pub struct Config {
    pub secret_id: String,
    pub secret_key: SecretValue,
    /// `SmsSdkAppId`.
    pub app_id: String,
    pub sign_name: String,
    pub template_id: String,
    /// The templates that fill the variables, by their numbers from "1".
    pub template_params: BTreeMap<String, String>,
    /// The maximum length of each variable, in characters.
    pub param_chars: usize,
    /// `REGION` unless given.
    pub region: Option<String>,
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
        ordered(&self.template_params)?;
        numbers::check_one_template(&self.to)?;
        self.template_params.values().try_for_each(|template| words::check(template))
    }

    fn deliver<'a>(&'a self, attempt: Attempt<'a>) -> BoxFuture<'a, Result<String, SendError>> {
        deliver(self, attempt).boxed()
    }

    fn preview_text(&self, message: &Message) -> Result<String, SendError> {
        approved_template::preview(&self.template_params, self.param_chars, self.language, message)
    }

    fn preview_body(&self, message: &Message, now: WallTime) -> Result<Option<String>, SendError> {
        Ok(Some(request(self, message, &self.to, now)?.body))
    }
}

/// # Errors
/// A number or a template is invalid, or numbers were refused. The message names them.
async fn deliver(config: &Config, attempt: Attempt<'_>) -> Result<String, SendError> {
    let Attempt { proxy, message, now, within } = attempt;
    numbers::check(&config.to).map_err(SendError::permanent)?;
    let within = within.saturating_sub(SPARE);
    let (mainland, abroad) = numbers::by_template(&recipients::remaining(&config.to, &message.settled));
    let ask = async |to: Vec<String>| {
        if to.is_empty() {
            return Ok(Vec::new());
        }
        let request = request(config, message, &to, now)?.through(proxy).within(within);
        let answer = tokio::time::timeout(within, http::send(&request, None)).await;
        let answer = answer.unwrap_or_else(|_| Err(SendError::no_answer(&http::host(&request.url), within)));
        let statuses =
            answer.and_then(|answer| classify(&answer).map_err(|refused| request.refused(refused)));
        Ok(outcomes(to, &statuses))
    };
    let (mainland, abroad) = tokio::join!(ask(mainland), ask(abroad));
    let outcomes = mainland?.into_iter().chain(abroad?).collect();
    recipients::combine_outcomes("numbers", &config.to, &message.settled, outcomes)
}

/// The request that sends the message to some of the numbers, either all of mainland China or all others.
///
/// # Errors
/// A template is invalid.
pub fn request(
    config: &Config,
    message: &Message,
    to: &[String],
    now: WallTime,
) -> Result<Request, SendError> {
    let mut variables = Vec::new();
    for template in ordered(&config.template_params).map_err(SendError::permanent)? {
        variables.push(words::variable(template, message, config.language, config.param_chars)?.text);
    }
    let to: Vec<String> = to.iter().map(|number| numbers::international(number)).collect();
    let body = json!({
        "PhoneNumberSet": to,
        "SmsSdkAppId": config.app_id,
        "SignName": config.sign_name,
        "TemplateId": config.template_id,
        "TemplateParamSet": variables,
    });
    let body = body.to_string();
    let url = config.url.as_deref().unwrap_or(URL);
    let seconds = now.0 / 1000;
    let signed = authorization(&config.secret_id, &config.secret_key, &http::authority(url), seconds, &body);
    Ok(Request::post(url, body)
        .header("content-type", CONTENT_TYPE)
        .header("x-tc-action", "SendSms")
        .header("x-tc-version", "2021-01-11")
        .header("x-tc-region", config.region.as_deref().unwrap_or(REGION))
        .header("x-tc-timestamp", seconds.to_string())
        .header("authorization", signed)
        .hiding(config.secret_key.expose()))
}

/// The result for each number, which has its `+` and country code.
pub type Statuses = BTreeMap<String, Result<(), SendError>>;

/// # Errors
/// The request as a whole was refused.
pub fn classify(answer: &Answer) -> Result<Statuses, SendError> {
    http::classify(answer)?;
    let body = answer.json()?;
    let response = &body["Response"];
    if let Some(code) = response["Error"]["Code"].as_str() {
        return Err(refused(code, &response["Error"]).with_source("answered"));
    }
    let Some(statuses) = response["SendStatusSet"].as_array().filter(|statuses| !statuses.is_empty()) else {
        return Err(SendError::temporary(format!("answered {}, without a status", answer.words())));
    };
    let status = |status: &Value| {
        let number_result = match status["Code"].as_str().unwrap_or_default() {
            "Ok" => Ok(()),
            code => Err(refused(code, status)),
        };
        (status["PhoneNumber"].as_str().unwrap_or_default().to_owned(), number_result)
    };
    Ok(statuses.iter().map(status).collect())
}

fn outcomes(to: Vec<String>, statuses: &Result<Statuses, SendError>) -> Vec<(String, Result<(), SendError>)> {
    let outcome = |number: &str| match statuses {
        Ok(statuses) => statuses
            .get(&numbers::international(number))
            .cloned()
            .unwrap_or_else(|| Err(SendError::temporary("the answer has no status for it"))),
        Err(refused) => Err(refused.clone()),
    };
    to.into_iter().map(|number| (number.clone(), outcome(&number))).collect()
}

fn refused(code: &str, details: &Value) -> SendError {
    let hint = if code == TOO_LONG { "; set `param_chars` to what the account allows" } else { "" };
    let words = details["Message"].as_str().unwrap_or_default();
    let reason = format!("{}{hint}", http::shown(&format!("{code} ({words})")));
    SendError { retry: is_temporary(code), ..SendError::permanent(reason) }
}

fn is_temporary(code: &str) -> bool {
    const TEMPORARY: [&str; 5] = [
        "InternalError",
        "RequestLimitExceeded",
        "LimitExceeded",
        "ResourceUnavailable",
        "FailedOperation.InsufficientBalance",
    ];
    // These depend on the account's settings, so a retry doesn't help.
    const SETTINGS: [&str; 2] =
        ["LimitExceeded.AppCountryOrRegionInBlacklist", "LimitExceeded.PhoneNumberCountLimit"];
    TEMPORARY.iter().any(|temporary| code.starts_with(temporary)) && !SETTINGS.contains(&code)
}

/// The variables' templates in the order of their numbers.
///
/// # Errors
/// The names aren't "1", "2", … without a gap.
pub fn ordered(variables: &BTreeMap<String, String>) -> Result<Vec<&str>, AnyError> {
    let in_order = (1..=variables.len()).map(|number| variables.get(&number.to_string()).map(String::as_str));
    in_order.collect::<Option<Vec<_>>>().with_context(|| {
        "`template_params` of a tencent_sms channel are numbered as in its template: \"1\", \"2\" and so on".to_owned()
    })
}

fn authorization(id: &str, secret: &SecretValue, host: &str, now_s: u64, body: &str) -> String {
    let time = jiff::Timestamp::from_second(i64::try_from(now_s).unwrap_or(0)).unwrap_or_default();
    let date = time.strftime("%Y-%m-%d").to_string();
    let names = "content-type;host";
    let hash = sign::sha256_hex(body);
    let canonical = format!("POST\n/\n\ncontent-type:{CONTENT_TYPE}\nhost:{host}\n\n{names}\n{hash}");
    let scope = format!("{date}/sms/tc3_request");
    let to_sign = format!("{ALGORITHM}\n{now_s}\n{scope}\n{}", sign::sha256_hex(canonical));
    let day_key = sign::hmac(format!("TC3{}", secret.expose()), &date);
    let key = sign::hmac(sign::hmac(day_key, "sms"), "tc3_request");
    let signature = sign::hex(sign::hmac(key, to_sign));
    format!("{ALGORITHM} Credential={id}/{scope}, SignedHeaders={names}, Signature={signature}")
}

#[cfg(test)]
#[path = "tencent_sms_tests.rs"]
mod tests;
