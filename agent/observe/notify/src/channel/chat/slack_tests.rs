//! Tests of Slack's webhooks: the fields of the attachment, and a fake server that answers as Slack does.

use super::*;
use crate::{
    channel::deliver_once,
    message::{
        Style,
        tests::{message, notice, resolved},
    },
    test_server::{self, Received, Reply, answer, reply},
    wording::words,
};
use cluster_core::alerting::Notice;
use std::time::Duration;

const PATH: &str = "/services/T00000000/B00000000/XXXXXXXXXXXXXXXXXXXXXXXX";
const WITHIN: Duration = Duration::from_secs(5);

fn rules(got: &Received) -> Reply {
    let body = got.json();
    let attachment = &body["attachments"][0];
    let filled = |field: &str| attachment[field].as_str().is_some_and(|text| !text.is_empty());
    let raw = got.body.replace("&lt;", "").replace("&gt;", "").replace("&amp;", "");
    match () {
        () if got.path != PATH => reply(404, "no_service"),
        () if !got.header("content-type").starts_with("application/json") => reply(400, "invalid_payload"),
        () if !filled("text") || !filled("fallback") || !filled("color") => reply(400, "no_text"),
        () if attachment["text"].as_str().unwrap().chars().count() > 4_000 => reply(400, "msg_too_long"),
        () if raw.contains(['<', '>', '&']) => reply(400, "a character isn't escaped"),
        () => reply(200, "ok"),
    }
}

#[test]
fn attachment_has_the_expected_fields() {
    let of = |notice| {
        let request = Config { url: SecretValue::new("https://x") }
            .request(&message(vec![notice]), cluster_core::time::WallTime(0))
            .unwrap();
        serde_json::from_str::<Value>(&request.body).unwrap()["attachments"][0].clone()
    };
    let firing = of(notice(1));
    let text = firing["text"].as_str().unwrap();
    assert!(text.contains("by n1 &lt;n2&gt; &amp; n3") && !text.contains("[FIRING]"), "{text}");
    let title = "[FIRING] NodeDead: n1 is dead: checkout moved to n2 (shop)";
    let expected =
        json!({"color": "danger", "title": title, "text": text, "fallback": title, "mrkdwn_in": []});
    assert_eq!(firing, expected);
    assert_eq!(of(resolved(1))["color"], "good");
}

#[tokio::test]
async fn valid_requests_are_accepted_and_errors_hide_the_url() {
    let slack = test_server::start(rules).await;
    let of = |path: &str| Config { url: SecretValue::new(&format!("{}{path}", slack.url)) };
    assert_eq!(deliver_once(&of(PATH), &message(vec![notice(1)]), WITHIN).await.unwrap(), "200 OK: ok");
    deliver_once(&of(PATH), &message((1..=200).map(notice).collect()), WITHIN).await.unwrap();
    let refused = deliver_once(&of("/services/T00000000/WRONGWRONG"), &message(vec![notice(1)]), WITHIN)
        .await
        .unwrap_err();
    assert!(!refused.retry && refused.reason.ends_with("404 Not Found: no_service"), "{refused}");
    assert!(!format!("{:?} {refused}", of(PATH)).contains("XXXX"));
}

#[test]
fn answers_are_classified() {
    let slow = Config::classify(&answer(429, &[("retry-after", "30")], "rate_limited")).unwrap_err();
    assert_eq!((slow.retry, slow.after), (true, Some(Duration::from_secs(30))));
    assert!(!Config::classify(&answer(400, &[], "invalid_payload")).unwrap_err().retry);
    assert!(!Config::classify(&answer(200, &[], r#"{"ok":false,"error":"no_text"}"#)).unwrap_err().retry);
    assert!(Config::classify(&answer(200, &[], r#"{"ok":true}"#)).is_ok());
    let page = Config::classify(&answer(200, &[], "<html><title>Sign in</title></html>")).unwrap_err();
    assert!(page.reason.contains("an HTML page came instead of Slack's \"ok\""), "{page}");
    assert!(Config::classify(&answer(200, &[], r#"{"ok":false,"error":"rate_limited"}"#)).unwrap_err().retry);
}

#[test]
fn alerts_cannot_mention_channels_or_people() {
    let odd = Notice {
        summary: "@here @channel <!here> <@U1> ops@example.org".into(),
        description: "@all\n(@ann) <!subteam^S1>".into(),
        ..notice(1)
    };
    let of = |template: Option<&str>| {
        let style = Style { template: template.map(str::to_owned), ..Style::default() };
        let (id, key) = (odd.message_id(), odd.dedup_key.clone());
        let mut message = Message::new(id, key, vec![odd.clone()], false, false);
        words::write(&mut message, &style, TEXT_CHARS);
        Config { url: SecretValue::new("https://x") }
            .request(&message, cluster_core::time::WallTime(0))
            .unwrap()
            .body
    };
    let own = "{{ title }} {{ alerts[0].description }}";
    for body in [of(None), of(Some(own))] {
        assert!(!body.replace("ops@example.org", "").contains('@') && !body.contains('<'), "{body}");
        assert!(body.contains("＠here") && body.contains("ops@example.org"), "{body}");
    }
    let meant = of(Some("@channel {{ alerts[0].summary }}"));
    assert!(meant.contains("\"@channel ＠here"), "the operator's own words call: {meant}");
}
