//! Implements `alert preview`: builds what a channel would send, with the code that sends it. Secrets are neither read
//! nor shown.

use super::{
    message::{self, Message},
    sender,
};
use cluster_core::{
    alerting::Notice,
    any_error::AnyError,
    ledger::{Channel, Phase},
    time::WallTime,
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Preview {
    pub status: Phase,
    pub title: String,
    pub text: String,
    /// The body that would be sent, for channels that send JSON.
    pub body: Option<String>,
}

/// The previews of messages about `notices`, firing ones first. Channels for people get them in one message, and
/// channels for programs get one message for each.
///
/// # Errors
/// The channel's settings or one of its templates are invalid.
pub fn of(channel: &Channel, notices: Vec<Notice>, now: WallTime) -> Result<Vec<Preview>, AnyError> {
    let sender = sender::without_secrets(channel).map_err(AnyError::msg)?;
    let (firing, resolved): (Vec<_>, Vec<_>) =
        notices.into_iter().partition(|notice| notice.status == Phase::Firing);
    let mut previews = Vec::new();
    for notices in [firing, resolved] {
        let groups: Vec<Vec<Notice>> = match channel.is_grouped() {
            true if notices.is_empty() => Vec::new(),
            true => vec![notices],
            false => notices.into_iter().map(|notice| vec![notice]).collect(),
        };
        for notices in groups {
            let key = notices[0].dedup_key.clone();
            let mut message = Message::new("preview".to_owned(), key, notices, false, false);
            super::compose(&mut message, channel, &*sender);
            let text = sender.preview_text(&message).map_err(|refused| AnyError::msg(refused.reason))?;
            let body = sender.preview_body(&message, now).map_err(|refused| AnyError::msg(refused.reason))?;
            previews.push(Preview { status: message.status, title: message.words.title, text, body });
        }
    }
    Ok(previews)
}

/// An example alert, once firing and once resolved, for previews without a failure.
#[must_use]
pub fn sample() -> Vec<Notice> {
    [Phase::Firing, Phase::Resolved].into_iter().flat_map(|status| message::sample(status).notices).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::{
        channel::TYPES,
        message::tests::{notice, resolved},
        settings::Shape,
    };
    use cluster_core::ledger::{SecretRef, Setting};

    const NOW: WallTime = WallTime(1_700_000_100_000);
    /// The value of secret settings.
    const SECRET: &str = "whsec_aHVudGVyMmh1bnRlcjI=";
    const SECRET_URL: &str = "https://example.org/hook?access_token=whsec_aHVudGVyMmh1bnRlcjI=";

    /// A channel with every setting of its type.
    pub fn channel(kind: &str) -> Channel {
        let spec = TYPES.iter().find(|spec| spec.name == kind).unwrap();
        let mut channel = Channel::new(kind, 1_000);
        for field in spec.fields {
            let text = match field.name {
                "url" => "https://example.org/x",
                "host" => "mail.example.org",
                "from" if kind == "smtp" => "a@example.org",
                "tls" => "none",
                "template_id" | "chat_id" => "7",
                "room_id" => "!room:example.org",
                _ => "/plain",
            };
            let setting = match field.shape {
                Shape::Text => Setting::Text(text.to_owned()),
                Shape::Texts => Setting::Texts(vec![match (kind, field.name) {
                    ("smtp", "to") => "b@example.org".to_owned(),
                    ("exec", _) => "/bin/true".to_owned(),
                    _ => "+8613800000000".to_owned(),
                }]),
                Shape::Pairs if field.name == "headers" => {
                    Setting::Pairs([("X-Token".to_owned(), SECRET.to_owned())].into())
                }
                Shape::Pairs => {
                    Setting::Pairs([("1".to_owned(), "{{ alerts[0].labels.node }}".to_owned())].into())
                }
                // A longer one isn't allowed.
                Shape::Secret if kind == "smpp" => Setting::Secret(SecretRef::Inline("hunter2".to_owned())),
                Shape::Secret if field.name == "proxy" => {
                    Setting::Secret(SecretRef::Inline("http://me:hunter2@proxy.example.org:3128".to_owned()))
                }
                Shape::Secret if field.name == "url" => {
                    Setting::Secret(SecretRef::Inline(SECRET_URL.to_owned()))
                }
                Shape::Secret => Setting::Secret(SecretRef::Inline(SECRET.to_owned())),
                Shape::Flag => Setting::Flag(true),
                Shape::Number => Setting::Number(25),
            };
            channel.settings.insert(field.name.to_owned(), setting);
        }
        channel
    }

    #[test]
    fn previews_of_every_type_hide_secrets() {
        for spec in TYPES {
            let channel = channel(spec.name);
            sender::check(&channel).unwrap_or_else(|wrong| panic!("{}: {wrong}", spec.name));
            let previews = of(&channel, vec![resolved(1), notice(1)], NOW).unwrap();
            let statuses: Vec<Phase> = previews.iter().map(|preview| preview.status).collect();
            assert_eq!(statuses, [Phase::Firing, Phase::Resolved], "{}", spec.name);
            assert!(
                previews.iter().all(|p| p.text.contains("n1") && p.title.contains("n1")),
                "{}",
                spec.name
            );
            let all = format!("{previews:?}");
            assert!(!all.contains("aHVudGVyMmh1bnRlcjI") && !all.contains("hunter2"), "{}: {all}", spec.name);
            let json = !["smtp", "twilio", "smpp", "console"].contains(&spec.name);
            for preview in &previews {
                assert_eq!(preview.body.is_some(), json, "{}", spec.name);
                let Some(body) = &preview.body else { continue };
                assert!(serde_json::from_str::<serde_json::Value>(body).is_ok(), "{}: {body}", spec.name);
                assert!(body.contains("n1"), "{}: {body}", spec.name);
            }
        }
    }

    #[test]
    fn people_get_alerts_together_and_programs_one_by_one() {
        let notices = || vec![notice(1), notice(2), resolved(2)];
        let chat = of(&channel("slack"), notices(), NOW).unwrap();
        assert_eq!(chat.len(), 2);
        assert!(
            chat[0].text.contains("n1 is dead") && chat[0].text.contains("n2 is dead"),
            "{}",
            chat[0].text
        );
        assert_eq!(of(&channel("webhook"), notices(), NOW).unwrap().len(), 3);
        assert_eq!(of(&channel("slack"), Vec::new(), NOW).unwrap(), Vec::new());
    }

    #[test]
    fn a_variable_that_is_cut_is_named() {
        let mut sms = channel("tencent_sms");
        sms.settings.insert("param_chars".to_owned(), Setting::Number(6));
        let templates = [("1", "{{ title }}"), ("2", "{{ names }}"), ("3", "{{ alerts[0].subject }}")];
        let templates = templates.map(|(name, text)| (name.to_owned(), text.to_owned())).into();
        sms.settings.insert("template_params".to_owned(), Setting::Pairs(templates));
        let text = &of(&sms, vec![notice(1)], NOW).unwrap()[0].text;
        assert!(text.starts_with("1: FIRING\n2: NodeDe   (cut: \"NodeDead\" has more than 6"), "{text}");
        assert!(text.ends_with("\n3: n1"), "{text}");
        let title = [("1".to_owned(), "{{ title }}".to_owned())].into();
        sms.settings.insert("template_params".to_owned(), Setting::Pairs(title));
        let text = &of(&sms, vec![notice(1)], NOW).unwrap()[0].text;
        assert!(text.starts_with("1: FIRING\nNo variable has room for the alert's subject"), "{text}");
    }

    #[test]
    fn own_templates_are_shown() {
        let own = Channel { template: Some("ours: {{ title }}".to_owned()), ..channel("slack") };
        let previews = of(&own, sample(), NOW).unwrap();
        assert!(previews.iter().all(|p| p.text.starts_with("ours: ")), "{previews:?}");
        assert!(previews[0].body.as_ref().unwrap().contains("ours: "));
        let zh = Channel { language: Some("zh".to_owned()), ..channel("slack") };
        assert!(of(&zh, sample(), NOW).unwrap()[1].title.contains("恢复"));
    }

    #[test]
    fn every_type_sends_summaries_in_its_language() {
        for spec in TYPES {
            let mut zh = Channel { language: Some("zh".to_owned()), ..channel(spec.name) };
            if let Some(params) = zh.settings.get_mut("template_params") {
                *params = Setting::Pairs([("1".to_owned(), "{{ alerts[0].summary }}".to_owned())].into());
            }
            for preview in of(&zh, sample(), NOW).unwrap() {
                assert!(preview.text.contains("checkout 已迁移到 web-2"), "{}: {}", spec.name, preview.text);
                let all = format!("{preview:?}");
                assert!(!all.contains("is dead") && !all.contains("last seen"), "{}: {all}", spec.name);
            }
        }
    }

    #[test]
    fn people_get_times_in_the_channel_s_zone_and_programs_in_utc() {
        for spec in TYPES {
            let mut channel = channel(spec.name);
            channel.settings.insert("timezone".to_owned(), Setting::Text("Asia/Shanghai".to_owned()));
            if let Some(params) = channel.settings.get_mut("template_params") {
                *params = Setting::Pairs([("1".to_owned(), "{{ alerts[0].starts_at }}".to_owned())].into());
            }
            assert_eq!(sender::check(&channel), Ok(()), "{}", spec.name);
            let preview = of(&channel, vec![notice(1)], NOW).unwrap().remove(0);
            let sent = preview.body.unwrap_or(preview.text);
            let expected = match spec.name {
                "webhook" | "file" | "exec" | "alertmanager" => "2023-11-14T22:13:20.123Z",
                "console" | "aliyun_sms" | "tencent_sms" => "2023-11-15T06:13:20+08:00",
                _ => "since 2023-11-15 06:13:20 +08:00",
            };
            assert!(sent.contains(expected), "{}: {sent}", spec.name);
        }
    }

    #[test]
    fn a_channel_that_cannot_be_used_says_why() {
        let newer = Channel::new("telepathy", 1_000);
        assert!(of(&newer, sample(), NOW).unwrap_err().to_string().contains("telepathy"));
    }
}
