//! Declares how notification channels correspond to the messages of the API. `holdfast_notify::channel` defines the
//! settings of each type.

use crate::convert::{FromWire, InvalidValue, ToWire, convert_oneof, convert_struct};
use cluster_core::ledger::{Channel, Rate, SecretRef, Setting};
use holdfast_notify::{channel::TYPES, channel_type::TIMEOUT_MS};
use holdfast_proto::v1::{self, secret::Source, setting::Value};
use std::collections::BTreeMap;

/// The time limit of an attempt on a channel of this type without a `timeout` of its own.
#[must_use]
pub fn default_timeout_ms(kind: &str) -> u64 {
    TYPES.iter().find(|known| known.name == kind).map_or(TIMEOUT_MS, |known| known.timeout_ms)
}

#[must_use]
pub fn to_wire(name: &str, channel: &Channel) -> v1::Channel {
    v1::Channel { name: name.to_owned(), ..channel.to_wire() }
}

convert_struct! {
    Channel(channel) <=> Channel(message) {
        settings = message.settings.iter().map(read_setting).collect::<Result<_, _>>()?,
        timeout_ms = if message.timeout_ms == 0 { default_timeout_ms(&message.r#type) } else { message.timeout_ms },
        language,
        template,
        rate,
        failover,
    }
    read { kind = message.r#type.clone(), traits = None }
    write { r#type = channel.kind.clone(), name = String::new() }
}

convert_struct! { Rate <=> Rate { messages, per_ms } }
convert_oneof! { Setting <=> Setting.value: Value { Text, Texts, Pairs, Secret, Flag, Number } }
convert_oneof! { SecretRef <=> Secret.source: Source { File, Env, Inline } renamed { Cluster <=> Secret } }

impl ToWire<v1::Texts> for Vec<String> {
    fn to_wire(&self) -> v1::Texts {
        v1::Texts { values: self.clone() }
    }
}

impl FromWire<v1::Texts> for Vec<String> {
    fn from_wire(texts: &v1::Texts) -> Result<Self, InvalidValue> {
        Ok(texts.values.clone())
    }
}

impl ToWire<v1::Pairs> for BTreeMap<String, String> {
    fn to_wire(&self) -> v1::Pairs {
        v1::Pairs { values: self.clone() }
    }
}

impl FromWire<v1::Pairs> for BTreeMap<String, String> {
    fn from_wire(pairs: &v1::Pairs) -> Result<Self, InvalidValue> {
        Ok(pairs.values.clone())
    }
}

fn read_setting((key, message): (&String, &v1::Setting)) -> Result<(String, Setting), InvalidValue> {
    let setting = Setting::from_wire(message).map_err(|_| InvalidValue::EmptySetting { key: key.clone() })?;
    Ok((key.clone(), setting))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn channel_round_trips() {
        let mut channel = Channel::new("dingtalk", 2_000);
        channel.language = Some("zh".to_owned());
        channel.template = Some("{{ title }}".to_owned());
        channel.rate = Some(Rate { messages: 20, per_ms: 60_000 });
        channel.failover = Some("b".to_owned());
        channel.settings = [
            ("text", Setting::Text("a".to_owned())),
            ("texts", Setting::Texts(vec!["a".to_owned(), "b".to_owned()])),
            ("none", Setting::Texts(Vec::new())),
            ("pairs", Setting::Pairs([("k".to_owned(), "v".to_owned())].into())),
            ("file", Setting::Secret(SecretRef::File("/f".to_owned()))),
            ("env", Setting::Secret(SecretRef::Env("E".to_owned()))),
            ("inline", Setting::Secret(SecretRef::Inline("s".to_owned()))),
            ("flag", Setting::Flag(false)),
            ("number", Setting::Number(0)),
        ]
        .map(|(key, setting)| (key.to_owned(), setting))
        .into();
        assert_eq!(Channel::from_wire(&to_wire("a", &channel)), Ok(channel));
    }

    #[test]
    fn settings_without_a_value_are_refused() {
        let mut bare = to_wire("a", &Channel::new("slack", 1));
        bare.settings.insert("url".to_owned(), v1::Setting { value: None });
        assert!(Channel::from_wire(&bare).unwrap_err().to_string().contains("\"url\""));
        let value = Some(Value::Secret(v1::Secret { source: None }));
        bare.settings.insert("url".to_owned(), v1::Setting { value });
        assert!(Channel::from_wire(&bare).unwrap_err().to_string().contains("\"url\""));
    }
}
