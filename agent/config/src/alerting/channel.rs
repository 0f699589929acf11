//! Reads `[channel.NAME]`: the settings of its type, and those of every channel.

use super::{
    super::{
        document::{FileError, Section},
        duration::milliseconds,
        workload::{one_of, time},
    },
    channel_message::default_timeout_ms,
    check_exists,
};
use crate::mistakes::Mistakes;
use cluster_core::{
    ledger::{Channel, Rate, SecretRef, Setting, is_secret_name},
    limits::{ALERTING_WAIT_MAX_MS, RATE_MESSAGES_MAX},
};
use holdfast_notify::{
    channel::{TYPES, chat::telegram::CHAT_ID},
    channel_type::ChannelType,
    sender,
    settings::{Field, SettingError, Shape, TIMEZONE},
    wording::zone::Zone,
};
use std::collections::BTreeMap;

/// The range of `timeout`, the time limit of an attempt.
pub const TIMEOUT_MS: std::ops::RangeInclusive<u64> = 100..=60_000;
/// The keys of every channel type.
pub(super) const COMMON: [&str; 7] =
    ["type", "timeout", "language", "timezone", "template", "rate_limit", "failover"];

/// `default_zone` is the `timezone` at the top of the file. The ledger stores it with each channel that has none.
pub(super) fn read(section: &Section<'_>, default_zone: Option<&str>, mistakes: &mut Mistakes) -> Channel {
    let types: Vec<(&str, &ChannelType)> = TYPES.iter().map(|spec| (spec.name, spec)).collect();
    let Some(found) = mistakes.value(one_of(section, "type", &types, &[])) else { return unusable() };
    let Some(spec) = found else {
        let names: Vec<&str> = types.iter().map(|(name, _)| *name).collect();
        let what = format!("has no type; add type = \"webhook\", or another of: {}", names.join(", "));
        mistakes.missing(section, dotted_name(section).unwrap_or(what));
        return unusable();
    };
    let before = mistakes.count();
    let keys = COMMON.into_iter().chain(spec.fields.iter().map(|field| field.name));
    mistakes.only(section, &keys.collect::<Vec<_>>());
    let timeout_ms = mistakes.or_default(time(section, "timeout", TIMEOUT_MS));
    let timeout_ms = timeout_ms.unwrap_or_else(|| default_timeout_ms(spec.name));
    let mut channel = Channel::new(spec.name, timeout_ms);
    channel.language = mistakes.or_default(section.text("language"));
    channel.template = mistakes.or_default(section.text("template"));
    channel.rate = mistakes.or_default(rate(section));
    channel.failover = mistakes.or_default(section.text("failover"));
    for field in spec.fields {
        if let Some(setting) = mistakes.or_default(setting(section, field)) {
            channel.settings.insert(field.name.to_owned(), setting);
        }
    }
    if let Some(zone) = mistakes.or_default(timezone(section)).or_else(|| default_zone.map(str::to_owned)) {
        channel.settings.insert(TIMEZONE.name.to_owned(), Setting::Text(zone));
    }
    match sender::check(&channel) {
        Ok(()) => {}
        Err(SettingError { key: Some(key), what }) if section.has(key) || mistakes.count() == before => {
            mistakes.add(section.bad(key, what));
        }
        // This error may result from one reported before.
        Err(wrong) if mistakes.count() == before => mistakes.add(section.wrong(wrong.what)),
        Err(_) => {}
    }
    channel
}

/// The error for a heading like `[channel.ops.mail]`, which TOML reads as a table in a table.
fn dotted_name(section: &Section<'_>) -> Option<String> {
    let [inner] = section.names()[..] else { return None };
    let what = "has a dot in its name; put the whole name in quotes, like [channel.\"ops.mail\"]";
    section.section(inner).ok()??.has("type").then(|| what.to_owned())
}

/// The `timezone` of a channel, or of the whole file.
pub(super) fn timezone(section: &Section<'_>) -> Result<Option<String>, FileError> {
    let name = section.text(TIMEZONE.name)?;
    if let Some(name) = &name {
        Zone::named(name).map_err(|why| section.bad(TIMEZONE.name, why))?;
    }
    Ok(name)
}

/// A placeholder for a channel that can't be read, so that routes can name it.
fn unusable() -> Channel {
    Channel::new("", holdfast_notify::channel_type::TIMEOUT_MS)
}

/// Checks that each `failover` names a channel of the file, and that they form no loop. `sections` are those of the
/// channels.
pub(super) fn failovers(
    sections: &[(&str, Section<'_>)],
    channels: &BTreeMap<String, Channel>,
    mistakes: &mut Mistakes,
) {
    let next = |name: &str| channels.get(name).and_then(|channel| channel.failover.as_deref());
    for (name, section) in sections {
        let Some(to) = next(name) else { continue };
        if to != *name {
            let others = channels.keys().filter(|other| other != name);
            mistakes.or_default(check_exists(section, "failover", "channel", to, others));
        }
        let mut way = vec![*name];
        while let Some(to) = next(way[way.len() - 1]) {
            if to == *name {
                let way = way.iter().copied().chain([*name]).collect::<Vec<_>>().join(" → ");
                let what = format!("the failovers form a loop, {way}; remove failover from one of them");
                mistakes.add(section.bad("failover", what));
                break;
            }
            if way.contains(&to) {
                // A loop of other channels. It is reported for these.
                break;
            }
            way.push(to);
        }
    }
}

/// Reads a rate like `20/1m`: at most 20 messages in any minute.
fn rate(section: &Section<'_>) -> Result<Option<Rate>, FileError> {
    const KEY: &str = "rate_limit";
    let Some(text) = section.text(KEY)? else { return Ok(None) };
    let quoted = text.escape_debug();
    let shape = || section.bad(KEY, format!("\"{quoted}\" isn't a rate; write one like \"20/1m\""));
    let (messages, per) = text.split_once('/').ok_or_else(shape)?;
    let messages: u32 = messages.trim().parse().map_err(|_| shape())?;
    let per_ms = milliseconds(per.trim()).map_err(|_| shape())?;
    if !(1..=RATE_MESSAGES_MAX).contains(&messages) || !(1..=ALERTING_WAIT_MAX_MS).contains(&per_ms) {
        let what = format!("\"{quoted}\" is out of range; use 1 to {RATE_MESSAGES_MAX} in 1ms to 31d");
        return Err(section.bad(KEY, what));
    }
    Ok(Some(Rate { messages, per_ms }))
}

pub(crate) fn setting(section: &Section<'_>, field: &Field) -> Result<Option<Setting>, FileError> {
    let key = field.name;
    Ok(match field.shape {
        Shape::Text => match section.number(key) {
            Ok(Some(id)) if key == CHAT_ID.name => Some(Setting::Text(id.to_string())),
            _ => section.text(key)?.map(Setting::Text),
        },
        Shape::Texts => section.texts(key)?.map(Setting::Texts),
        Shape::Pairs => section.pairs(key)?.map(Setting::Pairs),
        Shape::Secret => secret(section, key)?.map(Setting::Secret),
        Shape::Flag => section.boolean(key)?.map(Setting::Flag),
        Shape::Number => match section.number(key)? {
            Some(number) => {
                let number = u64::try_from(number)
                    .map_err(|_| section.bad(key, format!("{number} is below 0; write it without \"-\"")))?;
                Some(Setting::Number(number))
            }
            None => None,
        },
    })
}

/// `{ secret = … }`, `{ file = … }`, `{ env = … }`, or the secret itself.
pub(crate) fn secret(section: &Section<'_>, key: &str) -> Result<Option<SecretRef>, FileError> {
    if !section.has(key) {
        return Ok(None);
    }
    if section.is_text(key) {
        return Ok(section.text(key)?.map(SecretRef::Inline));
    }
    let place = match section.section(key) {
        Ok(Some(place)) => place,
        _ => {
            return Err(section.bad(
                key,
                "write a text in quotes, { secret = \"NAME\" }, { file = \"/path\" } or { env = \"NAME\" }",
            ));
        }
    };
    place.only(&["file", "env", "secret"], &[])?;
    if let Some(name) = secret_name(&place)? {
        if place.names().len() > 1 {
            return Err(section.bad(key, "write only one of secret, file and env"));
        }
        return Ok(Some(SecretRef::Cluster(name)));
    }
    match (place.text("file")?, place.text("env")?) {
        (Some(file), None) if file.starts_with('/') => Ok(Some(SecretRef::File(file))),
        (Some(file), None) => Err(place.bad("file", crate::wording::not_absolute(&file))),
        (None, Some(env)) if !env.is_empty() && !env.contains(['=', '\0']) => Ok(Some(SecretRef::Env(env))),
        (None, Some(_)) => Err(place.bad("env", "give a variable's name")),
        _ => Err(section.bad(key, "write { file = \"/path\" } or { env = \"NAME\" }, but not both")),
    }
}

/// The key `secret`, which names a secret of the cluster.
pub(crate) fn secret_name(section: &Section<'_>) -> Result<Option<String>, FileError> {
    match section.text("secret")? {
        // People may write the value there, so it isn't quoted.
        Some(name) if !is_secret_name(&name) => Err(section.bad(
            "secret",
            "write the name that `holdfast secret set` got: letters, digits, \"-\", \"_\" and \".\"",
        )),
        name => Ok(name),
    }
}
