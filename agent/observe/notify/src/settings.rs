//! The settings of a channel, as its type reads them, and the fields and checks that several types share.

use super::{
    message::Language,
    network::proxy::is_proxy,
    secret::SecretValue,
    wording::{words::VARIABLE_CHARS, zone::Zone},
};
use crate::text;
use cluster_core::{
    any_error::{AnyError, format_err},
    ledger::{Channel, SecretRef, Setting},
};
use std::collections::BTreeMap;

pub const EMPTY: &str = "it is empty; write a value or remove it";
pub const FILE_PATH: &str = "give the file's path, beginning with \"/\"";
const PEM_PATH: &str = "give the path of a PEM file, beginning with \"/\"";
/// The message doesn't repeat the value, which may contain a password.
pub const NO_PROXY: &str = "it isn't a proxy; write one like \"http://proxy.example.org:3128\", or \"none\"";
/// The range of `param_chars`. Clouds don't accept longer text messages.
const PARAM_CHARS_RANGE: std::ops::RangeInclusive<u64> = 1..=500;

pub const SECRET_LIKE: &str = "{ file = \"/…\" }";
/// A setting of every type that uses HTTP.
pub const PROXY: Field = Field::optional("proxy", Shape::Secret).checked(check_proxy).since_level(2);
/// A setting of every type: the zone in which messages tell times.
pub const TIMEZONE: Field = Field::optional("timezone", Shape::Text).checked(check_timezone).since_level(3);
pub const URL: Field = Field::required("url", Shape::Text, "\"https://…\"").checked(check_url);
/// An address that replaces the provider's own.
pub const OTHER_URL: Field = Field::optional("url", Shape::Text).checked(check_url);
/// An address that is a secret, since it contains a token.
pub const SECRET_URL: Field = Field::required("url", Shape::Secret, "\"https://…\"").checked(check_url);
pub const CA: Field = Field::optional("ca", Shape::Text).checked(check_ca);
pub const NUMBERS: Field = Field::required("to", Shape::Texts, "[\"+8613800000000\"]");
/// The maximum length of one variable of a text message, which depends on the account.
pub const PARAM_CHARS: Field =
    Field::optional("param_chars", Shape::Number).checked(check_param_chars).since_level(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    Text,
    Texts,
    Pairs,
    /// The secret itself, or the file or variable from which the sending host reads it.
    Secret,
    Flag,
    Number,
}

impl Shape {
    /// The end of the sentence "it must be …".
    #[must_use]
    pub fn words(self) -> &'static str {
        match self {
            Self::Text => "a text",
            Self::Texts => "a list of texts",
            Self::Pairs => "a table of texts",
            Self::Secret => "a secret",
            Self::Flag => "true or false",
            Self::Number => "a whole number",
        }
    }

    #[must_use]
    pub const fn of(setting: &Setting) -> Self {
        match setting {
            Setting::Text(_) => Self::Text,
            Setting::Texts(_) => Self::Texts,
            Setting::Pairs(_) => Self::Pairs,
            Setting::Secret(_) => Self::Secret,
            Setting::Flag(_) => Self::Flag,
            Setting::Number(_) => Self::Number,
        }
    }
}

/// A setting of a channel type. `settings` has those that several types share.
#[derive(Clone, Copy, Debug)]
pub struct Field {
    pub name: &'static str,
    pub shape: Shape,
    /// An example of the value of a required setting. `None` for an optional one.
    pub like: Option<&'static str>,
    /// Checks a value of this shape.
    pub check: fn(&Setting) -> Result<(), AnyError>,
    /// The lowest feature level at which all agents know the setting, as `ChannelType::level`.
    pub level: u16,
}

impl Field {
    /// A required setting. `like` is an example of its value.
    #[must_use]
    pub const fn required(name: &'static str, shape: Shape, like: &'static str) -> Self {
        Self { like: Some(like), ..Self::optional(name, shape) }
    }

    #[must_use]
    pub const fn optional(name: &'static str, shape: Shape) -> Self {
        Self { name, shape, like: None, check: |_| Ok(()), level: 1 }
    }

    #[must_use]
    pub const fn checked(self, check: fn(&Setting) -> Result<(), AnyError>) -> Self {
        Self { check, ..self }
    }

    #[must_use]
    pub const fn since_level(self, level: u16) -> Self {
        Self { level, ..self }
    }
}

/// An invalid setting, or an invalid channel if there is no `key`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingError {
    pub key: Option<&'static str>,
    /// The message, which follows the key or the channel's name.
    pub what: String,
}

impl SettingError {
    pub fn whole(what: impl Into<String>) -> Self {
        Self { key: None, what: what.into() }
    }

    pub fn of(key: &'static str, what: impl Into<String>) -> Self {
        Self { key: Some(key), what: what.into() }
    }

    pub fn unknown_tls(other: &str, known: &str) -> Self {
        let other = text::cut(other, 40).escape_debug().to_string();
        Self::of("tls", format!("\"{other}\" isn't known; write {known}"))
    }
}

impl std::fmt::Display for SettingError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.key {
            Some(key) => write!(f, "{key}: {}", self.what),
            None => f.write_str(&self.what),
        }
    }
}

/// The settings of a well-formed channel: no required one is missing.
pub struct Settings<'c> {
    pub(super) channel: &'c Channel,
    /// The secrets as read on this host, or their placeholders.
    pub(super) secrets: BTreeMap<&'c str, SecretValue>,
}

impl Settings<'_> {
    pub fn text(&self, key: &str) -> Option<String> {
        match self.channel.settings.get(key) {
            Some(Setting::Text(text)) => Some(text.clone()),
            _ => None,
        }
    }

    pub fn required(&self, key: &str) -> String {
        self.text(key).unwrap_or_default()
    }

    pub fn texts(&self, key: &str) -> Vec<String> {
        match self.channel.settings.get(key) {
            Some(Setting::Texts(texts)) => texts.clone(),
            _ => Vec::new(),
        }
    }

    pub fn pairs(&self, key: &str) -> BTreeMap<String, String> {
        match self.channel.settings.get(key) {
            Some(Setting::Pairs(pairs)) => pairs.clone(),
            _ => BTreeMap::new(),
        }
    }

    pub fn flag(&self, key: &str) -> bool {
        matches!(self.channel.settings.get(key), Some(Setting::Flag(true)))
    }

    pub fn number(&self, key: &str) -> Option<u64> {
        match self.channel.settings.get(key) {
            Some(Setting::Number(number)) => Some(*number),
            _ => None,
        }
    }

    pub fn secret(&self, key: &str) -> Option<SecretValue> {
        self.secrets.get(key).cloned()
    }

    pub fn required_secret(&self, key: &str) -> SecretValue {
        self.secret(key).unwrap_or_else(|| SecretValue::new(""))
    }

    pub fn param_chars(&self) -> usize {
        let chars = self.number(PARAM_CHARS.name).map(|chars| usize::try_from(chars).unwrap_or(usize::MAX));
        chars.unwrap_or(VARIABLE_CHARS)
    }

    /// The language of the texts. An unknown language, such as one of a newer version, becomes the default.
    pub fn language(&self) -> Language {
        language(self.channel).unwrap_or_default()
    }
}

/// # Errors
/// The channel's language isn't known.
pub fn language(channel: &Channel) -> Result<Language, SettingError> {
    match channel.language.as_deref() {
        None => Ok(Language::default()),
        Some("en") => Ok(Language::English),
        Some("zh") => Ok(Language::Chinese),
        Some(other) => {
            let what =
                format!("\"{}\" isn't known; write \"en\" or \"zh\"", text::cut(other, 40).escape_debug());
            Err(SettingError::of("language", what))
        }
    }
}

/// The text of a setting, unless it is a secret in a file or variable.
pub fn written(setting: &Setting) -> Option<&str> {
    match setting {
        Setting::Text(text) | Setting::Secret(SecretRef::Inline(text)) => Some(text),
        _ => None,
    }
}

#[must_use]
pub fn is_url(text: &str) -> bool {
    reqwest::Url::parse(text.trim())
        .is_ok_and(|url| matches!(url.scheme(), "http" | "https") && url.has_host())
}

/// The message doesn't repeat the value, since errors end up in logs and chats.
fn check_url(setting: &Setting) -> Result<(), AnyError> {
    match written(setting) {
        Some(url) if !is_url(url) => {
            Err(format_err!("it isn't a URL; write one like \"https://example.org/hook\""))
        }
        _ => Ok(()),
    }
}

fn check_proxy(setting: &Setting) -> Result<(), AnyError> {
    match written(setting) {
        Some(proxy) if !is_proxy(proxy) => Err(AnyError::msg(NO_PROXY)),
        _ => Ok(()),
    }
}

fn check_timezone(setting: &Setting) -> Result<(), AnyError> {
    written(setting).map_or(Ok(()), |name| Zone::named(name).map(drop))
}

fn check_ca(setting: &Setting) -> Result<(), AnyError> {
    match written(setting) {
        Some(path) if !path.starts_with('/') => Err(AnyError::msg(PEM_PATH)),
        _ => Ok(()),
    }
}

fn check_param_chars(setting: &Setting) -> Result<(), AnyError> {
    match setting {
        Setting::Number(chars) if !PARAM_CHARS_RANGE.contains(chars) => {
            let (least, most) = (PARAM_CHARS_RANGE.start(), PARAM_CHARS_RANGE.end());
            Err(format_err!("{chars} is out of range; use {least} to {most}"))
        }
        _ => Ok(()),
    }
}
