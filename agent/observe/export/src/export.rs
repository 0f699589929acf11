//! One `[export.NAME]` of the agent's file: what is sent, and the settings of its receiver.

use crate::{Receiver, SendError, TYPES};
use cluster_core::{
    any_error::AnyError,
    ledger::{SecretRef, Setting},
};
use holdfast_notify::{
    secret::SecretValue,
    settings::{EMPTY, Field, SettingError, Shape, written},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// How long a receiver may take for one step, unless the export has a `timeout`.
pub const TIMEOUT: Duration = Duration::from_secs(10);
/// The range of `timeout`, in milliseconds.
pub const TIMEOUT_MS: std::ops::RangeInclusive<u64> = 100..=120_000;

pub const ADDRESS: Field = Field::required("address", Shape::Text, "\"HOST:PORT\"").checked(not_empty);
/// As for alert channels: `implicit` or `none`.
pub const TLS: Field = Field::optional("tls", Shape::Text);
pub const USER: Field = Field::optional("user", Shape::Text);
pub const PASSWORD: Field = Field::optional("password", Shape::Secret);

/// What an export can send.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Records {
    Events,
    Failures,
    Alerts,
    /// What workloads write.
    Output,
}

impl Records {
    pub const ALL: [Self; 4] = [Self::Events, Self::Failures, Self::Alerts, Self::Output];

    /// As users write it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Events => "events",
            Self::Failures => "failures",
            Self::Alerts => "alerts",
            Self::Output => "output",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Export {
    pub name: String,
    /// The name of its `ExportType`.
    pub type_name: &'static str,
    /// Never empty. Default: all.
    pub records: BTreeSet<Records>,
    /// The workloads whose output is sent. Default: all (empty).
    pub workloads: BTreeSet<String>,
    /// The time limit of each step: to connect, to get an answer. Default: 10 s.
    pub timeout: Duration,
    /// The settings of its type.
    pub settings: BTreeMap<String, Setting>,
}

/// A type of receiver. `receiver` has a file for each, and the list of all.
#[derive(Clone, Copy, Debug)]
pub struct ExportType {
    /// The `type` in the agent's file.
    pub name: &'static str,
    pub fields: &'static [Field],
    pub receiver: fn(&Settings<'_>) -> Result<Box<dyn Receiver>, SettingError>,
}

impl Export {
    /// # Errors
    /// A setting is wrong or missing.
    pub fn check(&self) -> Result<(), SettingError> {
        let known = self.export_type()?;
        for field in known.fields {
            match (self.settings.get(field.name), field.like) {
                (None, Some(like)) => {
                    let what = format!("has no {}; add {} = {like}", field.name, field.name);
                    return Err(SettingError::whole(what));
                }
                (None, None) => {}
                (Some(setting), _) => {
                    (field.check)(setting).map_err(|what| SettingError::of(field.name, what.to_string()))?
                }
            }
        }
        let secrets = self.secrets().map(|(name, _)| (name, SecretValue::new("hidden"))).collect();
        (known.receiver)(&Settings { export: self, secrets }).map(drop)
    }

    /// Reads the secrets on this host, and prepares to send. Nothing is sent yet.
    ///
    /// # Errors
    /// A secret can't be read, or a setting is wrong.
    pub async fn receiver(&self) -> Result<Box<dyn Receiver>, SendError> {
        let mut secrets = BTreeMap::new();
        for (name, secret) in self.secrets() {
            secrets.insert(name, SecretValue::read(secret).await?);
        }
        let wrong = |error: SettingError| SendError::unavailable(error.to_string());
        (self.export_type().map_err(wrong)?.receiver)(&Settings { export: self, secrets }).map_err(wrong)
    }

    /// The address or URL, without secrets.
    #[must_use]
    pub fn target(&self) -> String {
        let text = |key| self.settings.get(key).and_then(written);
        match (text("url"), text("address")) {
            (Some(url), _) => holdfast_notify::network::http::host(url),
            (None, Some(address)) => address.to_owned(),
            (None, None) => self.type_name.to_owned(),
        }
    }

    fn export_type(&self) -> Result<&'static ExportType, SettingError> {
        let found = TYPES.iter().find(|known| known.name == self.type_name);
        found.ok_or_else(|| SettingError::whole(format!("has the unknown type {}", self.type_name)))
    }

    fn secrets(&self) -> impl Iterator<Item = (&str, &SecretRef)> {
        self.settings.iter().filter_map(|(name, setting)| match setting {
            Setting::Secret(secret) => Some((name.as_str(), secret)),
            _ => None,
        })
    }
}

/// The settings of a well-formed export, with its secrets as read on this host.
pub struct Settings<'e> {
    export: &'e Export,
    secrets: BTreeMap<&'e str, SecretValue>,
}

impl Settings<'_> {
    #[must_use]
    pub fn text(&self, key: &str) -> Option<String> {
        self.export.settings.get(key).and_then(written).map(str::to_owned)
    }

    #[must_use]
    pub fn number(&self, key: &str) -> Option<u64> {
        match self.export.settings.get(key) {
            Some(Setting::Number(number)) => Some(*number),
            _ => None,
        }
    }

    #[must_use]
    pub fn pairs(&self, key: &str) -> BTreeMap<String, String> {
        match self.export.settings.get(key) {
            Some(Setting::Pairs(pairs)) => pairs.clone(),
            _ => BTreeMap::new(),
        }
    }

    #[must_use]
    pub fn secret(&self, key: &str) -> Option<SecretValue> {
        self.secrets.get(key).cloned()
    }

    #[must_use]
    pub const fn timeout(&self) -> Duration {
        self.export.timeout
    }

    /// The value of a setting that must be one of these words. The first one is the default.
    ///
    /// # Errors
    /// It is another word.
    pub fn one_of<T: Copy>(&self, key: &'static str, words: &[(&str, T)]) -> Result<T, SettingError> {
        let text = self.text(key);
        let wanted = text.as_deref().unwrap_or(words[0].0);
        if let Some((_, value)) = words.iter().find(|(word, _)| *word == wanted) {
            return Ok(*value);
        }
        let known: Vec<String> = words.iter().map(|(word, _)| format!("\"{word}\"")).collect();
        let wanted = wanted.escape_debug();
        Err(SettingError::of(key, format!("\"{wanted}\" isn't known; write {}", known.join(" or "))))
    }
}

/// # Errors
/// The text is empty.
pub fn not_empty(setting: &Setting) -> Result<(), AnyError> {
    match written(setting) {
        Some(text) if text.trim().is_empty() => Err(AnyError::msg(EMPTY)),
        _ => Ok(()),
    }
}
