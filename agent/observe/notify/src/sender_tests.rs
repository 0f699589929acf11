//! Tests that every channel type is built from its settings, and that messages are sent through two of them.

use super::*;
use crate::{
    MessageContent,
    message::tests::{message, notice},
    send,
    test_server::{self, reply},
};
use cluster_core::time::WallTime;
use std::time::Duration;

/// A short value of this shape that passes every check.
fn least(spec: &ChannelType, key: &str, shape: Shape) -> Setting {
    match (spec.name, key, shape) {
        (_, "url", Shape::Text) => Setting::Text("https://example.org/".into()),
        ("smtp", "from", _) => Setting::Text("a@example.org".into()),
        ("smtp", "to", _) => Setting::Texts(vec!["b@example.org".into()]),
        (_, "chat_id", _) => Setting::Text("-100".into()),
        (_, "room_id", _) => Setting::Text("!room:example.org".into()),
        (_, "path", _) => Setting::Text("/tmp/alerts".into()),
        (_, _, Shape::Texts) => Setting::Texts(vec!["+8613800000000".into()]),
        (_, _, Shape::Secret) => Setting::Secret(SecretRef::Inline("https://example.org/key".into())),
        (_, _, Shape::Text) => Setting::Text("x".into()),
        (name, key, shape) => panic!("{name}.{key} is required and of {shape:?}"),
    }
}

fn minimal(spec: &ChannelType) -> Channel {
    let mut channel = Channel::new(spec.name, 5_000);
    for field in spec.fields.iter().filter(|field| field.like.is_some()) {
        channel.settings.insert(field.name.to_owned(), least(spec, field.name, field.shape));
    }
    channel
}

#[tokio::test]
async fn every_type_is_built_from_its_required_settings() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("secret");
    std::fs::write(&path, "https://example.org/key\n").unwrap();
    let places = [
        SecretRef::Inline("https://example.org/key".into()),
        SecretRef::File(path.display().to_string()),
        // Every process has this variable. Nothing is sent.
        SecretRef::Env("PATH".into()),
    ];
    for spec in TYPES {
        for place in &places {
            let mut channel = minimal(spec);
            let short = SecretRef::Inline("secret".into());
            let fits = spec.name != "smpp" || !matches!(place, SecretRef::Inline(_));
            let place = if fits { place } else { &short };
            for setting in channel.settings.values_mut().filter(|s| matches!(s, Setting::Secret(_))) {
                *setting = Setting::Secret(place.clone());
            }
            assert_eq!(check(&channel), Ok(()), "{}", spec.name);
            let sender = sender(&channel).await.unwrap();
            assert!(!format!("{sender:?}").contains("example.org/key"), "{sender:?}");
        }
    }
}

#[tokio::test]
async fn secrets_and_settings_are_passed_on() {
    let mut robot = minimal(TYPES.iter().find(|spec| spec.name == "dingtalk").unwrap());
    robot.settings.insert("secret".into(), Setting::Secret(SecretRef::Inline("SECx".into())));
    robot.settings.insert("at_all".into(), Setting::Flag(true));
    robot.settings.insert("at_mobiles".into(), Setting::Texts(vec!["13800000000".into()]));
    let (message, now) = (message(vec![notice(1)]), WallTime(1));
    let body = sender(&robot).await.unwrap().preview_body(&message, now).unwrap().unwrap();
    assert!(body.contains(r#""atMobiles":["13800000000"]"#) && body.contains(r#""isAtAll":true"#), "{body}");

    let mut mail = minimal(TYPES.iter().find(|spec| spec.name == "smtp").unwrap());
    mail.settings.insert("port".into(), Setting::Number(2525));
    mail.settings.insert("tls".into(), Setting::Text("none".into()));
    let target = sender(&mail).await.unwrap().target();
    assert!(target.ends_with(":2525"), "{target}");
}

#[tokio::test]
async fn invalid_channels_are_refused() {
    let slack = minimal(TYPES.iter().find(|spec| spec.name == "slack").unwrap());
    let refused = |change: fn(&mut Channel)| {
        let mut channel = slack.clone();
        change(&mut channel);
        check(&channel).unwrap_err().to_string()
    };
    assert!(refused(|c| c.kind = "pigeon".into()).contains("\"pigeon\""));
    assert!(refused(|c| c.settings.clear()).contains("has no url"));
    let shape = refused(|c| drop(c.settings.insert("url".into(), Setting::Number(1))));
    assert_eq!(shape, "url: it must be a secret");
    let odd = refused(|c| drop(c.settings.insert("odd".into(), Setting::Flag(true))));
    assert!(odd.contains("\"odd\""), "{odd}");
    let mut later = slack.clone();
    later.kind = "pigeon".into();
    let at_last = sender(&later).await.unwrap_err();
    assert!(!at_last.retry && at_last.reason.contains("pigeon"), "{at_last}");
}

#[tokio::test]
async fn slack_message_uses_the_channel_s_template() {
    let server = test_server::start(|_| reply(200, "ok")).await;
    let mut channel = Channel::new("slack", 5_000);
    let url = SecretRef::Inline(format!("{}/services/T/B/X", server.url));
    channel.settings.insert("url".into(), Setting::Secret(url));
    channel.template = Some("told: {{ title }}".into());
    assert_eq!(check(&channel), Ok(()));
    assert_eq!(
        send(&channel, MessageContent::alone(notice(1)), Duration::from_secs(5)).await.unwrap(),
        "200 OK: ok"
    );
    let got = server.received().remove(0);
    assert_eq!(got.path, "/services/T/B/X");
    assert!(got.json()["attachments"][0]["text"].as_str().unwrap().starts_with("told: "), "{}", got.body);
}

#[tokio::test]
async fn wecom_message_uses_the_channel_s_language_and_timeout() {
    let server = test_server::start(|_| reply(200, r#"{"errcode":0,"errmsg":"ok"}"#)).await;
    let mut channel = Channel::new("wecom", 5_000);
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("url");
    std::fs::write(&path, format!("{}/cgi-bin/webhook/send?key=k\n", server.url)).unwrap();
    let url = SecretRef::File(path.display().to_string());
    channel.settings.insert("url".into(), Setting::Secret(url));
    channel.language = Some("zh".into());
    send(&channel, MessageContent::alone(notice(1)), Duration::from_secs(5)).await.unwrap();
    let got = server.received().remove(0);
    assert_eq!((got.path.as_str(), got.query["key"].as_str()), ("/cgi-bin/webhook/send", "k"));
    let chinese = |text: &str| text.chars().any(|c| ('\u{4e00}'..='\u{9fff}').contains(&c));
    assert!(chinese(&got.body), "{}", got.body);

    channel.timeout_ms = 50;
    let silent = test_server::tcp(|_| std::thread::sleep(Duration::from_secs(10)));
    let url = SecretRef::Inline(format!("http://{silent}/"));
    channel.settings.insert("url".into(), Setting::Secret(url));
    let refused = send(&channel, MessageContent::alone(notice(1)), Duration::from_secs(5)).await.unwrap_err();
    assert!(refused.retry && refused.reason.contains("no answer from"), "{refused}");
}

/// Channels that were stored without traits are applied by the ledger's own list.
#[test]
fn traits_of_the_first_release_s_types_are_those_that_the_ledger_assumes() {
    for known in TYPES.iter().filter(|known| known.level == 1) {
        let of = |traits| {
            let channel = Channel { traits, ..Channel::new(known.name, 1_000) };
            (channel.is_keyed(), channel.is_grouped(), channel.has_room_for_links(), channel.rates())
        };
        assert_eq!(of(Some(known.traits(std::iter::empty()))), of(None), "{}", known.name);
    }
}

#[test]
fn a_channel_needs_the_level_of_its_newest_setting() {
    let mut slack = minimal(TYPES.iter().find(|known| known.name == "slack").unwrap());
    let level = |channel: &mut Channel| {
        add_traits(channel);
        channel.traits.as_ref().map(|traits| traits.level)
    };
    assert_eq!(level(&mut slack), Some(1));
    slack.settings.insert("proxy".into(), Setting::Secret(SecretRef::Env("PROXY".into())));
    assert_eq!(level(&mut slack), Some(2));
    slack.settings.insert("timezone".into(), Setting::Text("UTC".into()));
    assert_eq!(level(&mut slack), Some(3));
}

#[test]
fn text_messages_have_no_room_for_links() {
    for kind in ["aliyun_sms", "tencent_sms", "twilio", "smpp"] {
        assert!(!Channel::new(kind, 1_000).has_room_for_links(), "{kind}");
    }
}
