//! Checks a channel's settings against its type, and builds the `Sender` that sends its messages.
//!
//! The command line and the leader check a channel here before it is stored in the ledger.

use super::{
    SendError,
    channel::TYPES,
    channel_type::{ChannelType, Sender},
    message::Style,
    secret::SecretValue,
    settings::{EMPTY, FILE_PATH, SettingError, Settings, TIMEZONE, language, written},
    wording::{words, zone::Zone},
};
use crate::{
    settings::{Field, Shape},
    text,
};
use cluster_core::{
    ledger::{Channel, SecretRef, Setting},
    text::catalogue::delivery,
};
use std::collections::BTreeMap;

/// Replaces a secret in a file or variable while the other settings are checked. It is a URL, since some URLs are
/// secrets.
const PLACEHOLDER: &str = "https://example.org/";

/// Replaces secrets in previews.
const HIDDEN: &str = "(hidden)";

/// Builds the channel's `Sender`, with its secrets read on this host.
///
/// # Errors
/// A secret can't be read on this host, or the settings are invalid.
pub async fn sender(channel: &Channel) -> Result<Box<dyn Sender>, SendError> {
    let unusable =
        |wrong: SettingError| SendError::permanent(delivery::INVALID_SETTINGS.with(&[&wrong.to_string()]));
    let channel_type = check_shapes(channel).map_err(unusable)?;
    let mut secrets = BTreeMap::new();
    for (key, setting) in &channel.settings {
        if let Setting::Secret(from) = setting {
            secrets.insert(key.as_str(), SecretValue::read(from).await?);
        }
    }
    (channel_type.sender)(&Settings { channel, secrets }).map_err(unusable)
}

/// The channel's own proxy, read on this host.
///
/// # Errors
/// It can't be read on this host.
pub async fn proxy(channel: &Channel) -> Result<Option<SecretValue>, SendError> {
    match channel.settings.get("proxy") {
        Some(Setting::Secret(from)) => SecretValue::read(from).await.map(Some),
        _ => Ok(None),
    }
}

/// Builds a `Sender` for previews, which must not send. All secrets are hidden, including those written in the channel
/// itself.
///
/// # Errors
/// The settings are invalid.
pub fn without_secrets(channel: &Channel) -> Result<Box<dyn Sender>, SettingError> {
    let channel_type = check_shapes(channel)?;
    let secrets = channel.settings.iter().filter(|(_, setting)| Shape::of(setting) == Shape::Secret);
    let secrets = secrets.map(|(key, _)| (key.as_str(), SecretValue::new(HIDDEN))).collect();
    (channel_type.sender)(&Settings { channel, secrets })
}

/// The language and template of the channel's texts. An unknown language, such as one of a newer version, becomes the
/// default.
#[must_use]
pub fn style(channel: &Channel) -> Style {
    Style {
        language: language(channel).unwrap_or_default(),
        template: channel.template.clone(),
        ..Style::default()
    }
}

/// The channel's time zone. One that this version doesn't know becomes UTC.
#[must_use]
pub fn zone(channel: &Channel) -> Zone {
    let name = channel.settings.get(TIMEZONE.name).and_then(written);
    name.and_then(|name| Zone::named(name).ok()).unwrap_or_default()
}

/// Stores with the channel what the ledger must know of its type. Does nothing if this version doesn't know the type.
pub fn add_traits(channel: &mut Channel) {
    if let Some(found) = TYPES.iter().find(|found| found.name == channel.kind) {
        channel.traits = Some(found.traits(channel.settings.keys().map(String::as_str)));
    }
}

/// Checks everything that can be checked without the receiver and without secrets in files or variables.
///
/// # Errors
/// The first invalid setting.
pub fn check(channel: &Channel) -> Result<(), SettingError> {
    let channel_type = check_shapes(channel)?;
    for field in channel_type.all_fields() {
        let Some(setting) = channel.settings.get(field.name) else { continue };
        (field.check)(setting).map_err(|what| SettingError::of(field.name, what.to_string()))?;
        if written(setting).is_some_and(|text| text.trim().is_empty()) {
            return Err(SettingError::of(field.name, EMPTY));
        }
    }
    language(channel)?;
    if let Some(template) = &channel.template {
        if template.trim().is_empty() {
            return Err(SettingError::of("template", EMPTY));
        }
        words::check(template).map_err(|what| SettingError::of("template", what.to_string()))?;
    }
    let secrets = channel.settings.iter().filter_map(|(key, setting)| match setting {
        Setting::Secret(SecretRef::Inline(text)) => Some((key.as_str(), SecretValue::new(text))),
        Setting::Secret(_) => Some((key.as_str(), SecretValue::new(PLACEHOLDER))),
        _ => None,
    });
    let sender = (channel_type.sender)(&Settings { channel, secrets: secrets.collect() })?;
    sender.check().map_err(|what| SettingError::whole(format!("can't be used: {what}")))
}

/// Checks that the channel's type is known, that the type has these settings in these shapes, and that no required one
/// is missing.
fn check_shapes(channel: &Channel) -> Result<&'static ChannelType, SettingError> {
    let Some(found) = TYPES.iter().find(|found| found.name == channel.kind) else {
        let names: Vec<&str> = TYPES.iter().map(|known| known.name).collect();
        let kind = text::cut(&channel.kind, 40);
        let what =
            format!("has type \"{kind}\", which this version doesn't know; known: {}", names.join(", "));
        return Err(SettingError::whole(what));
    };
    for (key, setting) in &channel.settings {
        let Some(field) = found.all_fields().find(|field| field.name == key) else {
            let what = format!("has a setting \"{}\", which {} doesn't have", text::cut(key, 40), found.name);
            return Err(SettingError::whole(what));
        };
        if Shape::of(setting) != field.shape {
            return Err(SettingError::of(field.name, format!("it must be {}", field.shape.words())));
        }
    }
    let missing = |field: &&Field| field.like.is_some() && !channel.settings.contains_key(field.name);
    match found.fields.iter().find(missing) {
        Some(field) if field.name == "path" => Err(SettingError::of("path", FILE_PATH)),
        Some(field) => {
            let (name, like) = (field.name, field.like.unwrap_or_default());
            Err(SettingError::whole(format!("has no {name}; add {name} = {like}")))
        }
        None => Ok(found),
    }
}

#[cfg(test)]
#[path = "sender_tests.rs"]
mod tests;
