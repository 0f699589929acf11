//! Reads checked values from the merged settings.

use super::layers::{self, ConfigError, Setting, SettingSource, Value};
use crate::wording::{nearest, shorten};
use std::{fmt::Display, path::PathBuf};

/// The merged settings. Errors name the origin of a value.
pub struct Reader<'s>(pub &'s layers::Settings);

impl<'s> Reader<'s> {
    pub fn value(&self, key: &str) -> Option<&'s Value> {
        self.0.get(key).map(|s| &s.value)
    }

    pub fn text(&self, key: &str) -> Option<&'s str> {
        match self.value(key) {
            Some(Value::Text(text)) => Some(text),
            _ => None,
        }
    }

    pub fn boolean(&self, key: &str) -> bool {
        matches!(self.value(key), Some(Value::Switch(true)))
    }

    pub fn checked<E: Display>(
        &self,
        key: &'static str,
        check: impl FnOnce(&str) -> Result<(), E>,
    ) -> Result<Option<String>, ConfigError> {
        let Some(text) = self.text(key) else { return Ok(None) };
        check(text).map_err(|why| self.refuse(key, why))?;
        Ok(Some(text.to_owned()))
    }

    /// The path of a PEM file, which must be readable.
    pub fn pem_file(&self, key: &'static str) -> Result<Option<PathBuf>, ConfigError> {
        let Some(path) = self.text(key) else { return Ok(None) };
        match std::fs::File::open(path) {
            Ok(_) => Ok(Some(path.into())),
            Err(error) => {
                let why = format!("\"{path}\" can't be read ({error}); give the path of a readable PEM file");
                Err(self.unready(key, why))
            }
        }
    }

    pub fn refuse(&self, key: &'static str, what: impl Display) -> ConfigError {
        ConfigError::Value { origin: self.origin(key), what: shorten(&what.to_string()).into_owned() }
    }

    /// For settings that this host can't fulfil now.
    pub fn unready(&self, key: &'static str, what: impl Display) -> ConfigError {
        ConfigError::Host { origin: self.origin(key), what: shorten(&what.to_string()).into_owned() }
    }

    pub fn origin(&self, key: &'static str) -> SettingSource {
        match self.0.get(key) {
            Some(Setting { origin, .. }) => origin.clone(),
            None => SettingSource::Default(key),
        }
    }

    pub fn not_one_of(&self, key: &'static str, found: &str, known: &[&'static str]) -> ConfigError {
        let hint = match nearest(found, known.iter().copied()) {
            Some(near) => format!("did you mean \"{near}\"?"),
            None => format!("use one of {}", known.join(", ")),
        };
        self.refuse(key, format!("\"{}\" isn't known; {hint}", found.escape_debug()))
    }
}
