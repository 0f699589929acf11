//! Tests of Teams, Telegram, Matrix, Discord and Jira Service Management, with servers that stand in for them.

use super::*;
use crate::{
    MessageContent, SendError,
    channel_type::HttpSender as _,
    message::tests::{notice, resolved},
    preview, send, sender,
    test_server::{self, Received, answer, reply},
};
use cluster_core::{
    alerting::Notice,
    ids::ClusterId,
    ledger::{Channel, SecretRef, Setting},
    time::WallTime,
};
use serde_json::{Value, json};
use std::time::Duration;

const TOKEN: &str = "123456:secret-token";
const WITHIN: Duration = Duration::from_secs(60);

fn channel(kind: &str, base: &str) -> Channel {
    let secret = |text: &str| Setting::Secret(SecretRef::Inline(text.to_owned()));
    let text = |text: &str| Setting::Text(text.to_owned());
    let settings = match kind {
        "telegram" => vec![
            ("url", text(base)),
            ("bot_token", secret(TOKEN)),
            ("chat_id", text("-100")),
            ("message_thread_id", Setting::Number(7)),
        ],
        "matrix" => {
            vec![("url", text(base)), ("access_token", secret(TOKEN)), ("room_id", text("!r:example.org"))]
        }
        "jsm" => vec![("url", text(base)), ("api_key", secret(TOKEN))],
        _ => vec![("url", secret(&format!("{base}/hook/{TOKEN}?thread_id=1")))],
    };
    let mut channel = Channel::new(kind, 60_000);
    channel.settings = settings.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    channel
}

/// The requests for these messages.
async fn requests(kind: &str, messages: Vec<MessageContent>) -> Vec<Received> {
    let server = test_server::start(|_| reply(200, r#"{"ok":true,"event_id":"$e"}"#)).await;
    for message in messages {
        send(&channel(kind, &server.url), message, WITHIN).await.unwrap();
    }
    server.received()
}

/// A message that exceeds every limit.
fn storm() -> MessageContent {
    let wordy = |node| Notice { description: "*\n".repeat(150), ..notice(node) };
    MessageContent { notices: (1..=20).map(wordy).collect(), ..MessageContent::alone(notice(1)) }
}

fn wait(result: Result<String, SendError>) -> Option<Duration> {
    result.unwrap_err().after
}

#[tokio::test]
async fn telegram_gets_plain_text_without_previews() {
    let got = requests("telegram", vec![storm()]).await.remove(0);
    assert_eq!(got.path, format!("/bot{TOKEN}/sendMessage"));
    let body = got.json();
    let text = body["text"].as_str().unwrap();
    assert!(text.encode_utf16().count() <= 4_096 && text.contains("n20 is dead"), "{text}");
    let expected = json!({"chat_id": "-100", "message_thread_id": 7, "text": text, "link_preview_options": {"is_disabled": true}});
    assert_eq!(body, expected);

    let classify = |status, body| telegram::Config::classify(&answer(status, &[], body));
    assert_eq!(
        wait(classify(429, r#"{"ok":false,"parameters":{"retry_after":14}}"#)),
        Some(Duration::from_secs(14))
    );
    let moved = classify(400, r#"{"ok":false,"parameters":{"migrate_to_chat_id":-1007}}"#).unwrap_err();
    assert!(!moved.retry && moved.reason.ends_with("chat_id = \"-1007\""), "{moved}");
    assert!(classify(502, "").unwrap_err().retry && classify(200, "hello").unwrap_err().retry);
}

#[tokio::test]
async fn discord_mentions_nobody_and_confirms_the_message() {
    let got = requests("discord", vec![storm()]).await.remove(0);
    assert_eq!(got.raw_query, "thread_id=1&wait=true");
    let body = got.json();
    let text = body["content"].as_str().unwrap();
    assert!(text.chars().count() <= 2_000 && text.contains("n20 is dead"), "{text}");
    assert_eq!(body, json!({"content": text, "allowed_mentions": {"parse": []}, "flags": 4}));
    let slow = discord::Config::classify(&answer(429, &[], r#"{"retry_after":1.5}"#));
    assert_eq!(wait(slow), Some(Duration::from_millis(1_500)));
}

#[tokio::test]
async fn matrix_gets_one_transaction_id_for_all_attempts() {
    let first = MessageContent::alone(notice(1));
    let messages = vec![
        first.clone(),
        MessageContent { maybe_repeated: true, ..MessageContent::alone(Notice { term: 9, ..notice(1) }) },
        MessageContent { id: "a reminder".to_owned(), ..first },
        MessageContent::alone(resolved(1)),
        MessageContent::alone(Notice { cluster_id: ClusterId(6), ..notice(1) }),
    ];
    let got = requests("matrix", messages).await;
    let same: Vec<bool> = got.iter().map(|request| request.path == got[0].path).collect();
    assert_eq!(same, [true, true, false, false, false]);
    assert!(got[0].path.starts_with("/_matrix/client/v3/rooms/%21r%3Aexample.org/send/m.room.message/"));
    assert_eq!(
        (got[0].method.as_str(), got[0].header("authorization")),
        ("PUT", &*format!("Bearer {TOKEN}"))
    );
    assert_eq!(got[0].json()["m.mentions"], json!({}));

    let classify = |status, body| matrix::Config::classify(&answer(status, &[], body));
    assert_eq!(wait(classify(429, r#"{"retry_after_ms":2000}"#)), Some(Duration::from_secs(2)));
    assert!(classify(403, r#"{"errcode":"M_FORBIDDEN"}"#).unwrap_err().reason.contains("joined the room"));
    assert!(classify(200, "{}").unwrap_err().retry);
}

#[tokio::test]
async fn teams_gets_a_card_within_its_limit() {
    let linked = Notice { ack_url: Some("https://x/ack/A".to_owned()), ..notice(1) };
    let got = requests("teams", vec![storm(), MessageContent::alone(linked)]).await;
    assert!(got[0].body.len() <= 28_000 && got[0].body.contains("n20 is dead"), "{}", got[0].body.len());
    let attachment = &got[1].json()["attachments"][0];
    assert_eq!(attachment["contentType"], "application/vnd.microsoft.card.adaptive");
    assert_eq!(attachment["content"]["body"][1]["inlines"][1]["selectAction"]["url"], "https://x/ack/A");
    let retried =
        |body| teams::Config::classify(&answer(200, &[], body)).map_err(|refused| refused.retry).err();
    assert_eq!(["1", "HTTP error 413", "HTTP error 429"].map(retried), [None, Some(false), Some(true)]);
}

#[tokio::test]
async fn jsm_opens_and_closes_an_alert() {
    let got = requests("jsm", [notice(1), resolved(1)].map(MessageContent::alone).into()).await;
    assert_eq!(
        (got[0].path.as_str(), got[0].header("authorization")),
        ("/v2/alerts", &*format!("GenieKey {TOKEN}"))
    );
    assert_eq!(got[1].path, format!("/v2/alerts/{}/close", got[0].json()["alias"].as_str().unwrap()));
    let mut default = channel("jsm", "");
    default.settings.remove("url");
    assert_eq!(sender::without_secrets(&default).unwrap().target(), "api.atlassian.com:443");
}

#[tokio::test]
async fn errors_hide_the_token() {
    let server =
        test_server::start(|got| reply(404, &format!("{} {}", got.path, got.header("authorization")))).await;
    for kind in ["teams", "telegram", "matrix", "discord", "jsm"] {
        let refused =
            send(&channel(kind, &server.url), MessageContent::alone(notice(1)), WITHIN).await.unwrap_err();
        assert!(!refused.retry && !refused.reason.contains("secret-token"), "{kind}: {refused}");
    }
}

#[test]
fn cards_show_the_title_once() {
    for kind in ["feishu", "teams", "slack"] {
        for template in [None, Some("{{ title }}\n{{ alerts[0].when }}".to_owned())] {
            let channel = Channel { template, ..channel(kind, "https://x") };
            let odd = Notice { summary: "/srv/* is full".to_owned(), ..notice(1) };
            let body = preview::of(&channel, vec![odd], WallTime(0)).unwrap().remove(0).body.unwrap();
            let mut body: Value = serde_json::from_str(&body).unwrap();
            // Only a telephone's notification shows it.
            if let Some(fallback) = body.pointer_mut("/attachments/0/fallback") {
                *fallback = Value::Null;
            }
            assert_eq!(body.to_string().matches("is full").count(), 1, "{kind}: {body}");
        }
    }
}

#[tokio::test]
async fn requests_have_one_user_agent() {
    for (kind, start) in [("discord", "DiscordBot ("), ("teams", "holdfast/"), ("matrix", "holdfast/")] {
        let got = requests(kind, vec![MessageContent::alone(notice(1))]).await.remove(0);
        assert!(got.header("user-agent").starts_with(start), "{kind}");
        assert_eq!(got.headers.get_all("user-agent").iter().count(), 1, "{kind}");
    }
}

#[tokio::test]
async fn limits_in_characters_are_not_counted_in_bytes() {
    let limits = [
        ("discord", "/content", 2_000),
        ("telegram", "/text", 4_096),
        ("slack", "/attachments/0/text", 3_000),
        ("jsm", "/description", 15_000),
    ];
    for (kind, field, limit) in limits {
        let descriptions =
            ["满".repeat(limit - 200), "满".repeat(limit), "🔥".repeat(limit), "x".repeat(limit)];
        let messages =
            descriptions.map(|description| MessageContent::alone(Notice { description, ..notice(1) }));
        for (at, got) in requests(kind, messages.into()).await.iter().enumerate() {
            let body = got.json();
            let text = body.pointer(field).unwrap().as_str().unwrap();
            assert!((limit - 200..=limit).contains(&text.encode_utf16().count()), "{kind} {at}");
            assert_eq!((text.contains('…'), text.contains("failure 12")), (at > 0, true), "{kind} {at}");
        }
    }
}
