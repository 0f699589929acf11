//! Tests of paging systems: the fields that Alertmanager 0.25 sends, and fake servers that keep incidents.

use super::{opsgenie, pagerduty, victorops};
use crate::{
    SendError,
    channel::deliver_once,
    channel_type::HttpSender as _,
    channel_type::Sender,
    message::{
        Message, Style,
        tests::{message, notice, resolved},
    },
    secret::SecretValue,
    test_server::{self, Received, Reply, answer, reply},
    wording::words,
};
use cluster_core::{alerting::Notice, ledger::Severity};
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

const WITHIN: Duration = Duration::from_secs(5);
const KEY: &str = "0123456789abcdef0123456789abcdef";
const TITLE: &str = "[FIRING] NodeDead: n1 is dead: checkout moved to n2 (shop)";

async fn send(sender: impl Sender, message: &Message) -> Result<String, SendError> {
    deliver_once(&sender, message, WITHIN).await
}

fn chars(value: &Value) -> usize {
    value.as_str().map_or(0, |text| text.chars().count())
}

/// The open incidents. Closing any other one is an error.
#[derive(Default)]
struct Incidents(Mutex<BTreeSet<String>>);

impl Incidents {
    fn open(&self, id: &Value) -> bool {
        id.as_str().is_some_and(|id| {
            !id.is_empty() && {
                self.0.lock().unwrap().insert(id.to_owned());
                true
            }
        })
    }

    fn has(&self, id: &str) -> bool {
        self.0.lock().unwrap().contains(id)
    }

    fn close(&self, id: &str) -> bool {
        self.0.lock().unwrap().remove(id)
    }
}

fn pagerduty_rules(got: &Received, incidents: &Incidents) -> Reply {
    let body = got.json();
    let payload = &body["payload"];
    let ok = || reply(202, r#"{"status":"success","message":"Event processed","dedup_key":"k"}"#);
    let bad = |why: &str| {
        reply(400, &json!({"status": "invalid event", "message": why, "errors": [why]}).to_string())
    };
    match body["event_action"].as_str().unwrap_or_default() {
        _ if got.path != "/v2/enqueue" => reply(404, ""),
        _ if body["routing_key"] != KEY => bad("Invalid routing key"),
        _ if got.body.len() > 512 * 1024 => reply(413, ""),
        _ if chars(&payload["summary"]) == 0 || chars(&payload["summary"]) > 1024 => bad("summary"),
        _ if chars(&payload["source"]) == 0 => bad("source"),
        _ if !["critical", "error", "warning", "info"].contains(&payload["severity"].as_str().unwrap()) => {
            bad("severity")
        }
        _ if chars(&body["dedup_key"]) > 255 => bad("dedup_key"),
        "trigger" if incidents.open(&body["dedup_key"]) => ok(),
        "resolve" if incidents.close(body["dedup_key"].as_str().unwrap()) => ok(),
        _ => bad("event_action"),
    }
}

#[tokio::test]
async fn pagerduty_opens_and_resolves_one_incident() {
    let incidents = Incidents::default();
    let provider = test_server::start(move |got| pagerduty_rules(got, &incidents)).await;
    let of = |key: &str| {
        let url = Some(format!("{}/v2/enqueue", provider.url));
        pagerduty::Config { routing_key: SecretValue::new(key), url }
    };
    send(of(KEY), &message(vec![notice(1)])).await.unwrap();
    send(of(KEY), &message(vec![notice(1)])).await.unwrap();
    send(of(KEY), &message(vec![resolved(1)])).await.unwrap();
    send(of(KEY), &message((1..=200).map(notice).collect())).await.unwrap();
    let first = provider.received()[0].json();
    let expected = json!({
        "routing_key": KEY, "event_action": "trigger", "dedup_key": message(vec![notice(1)]).identity(),
        "client": "Holdfast", "links": [],
        "payload": {
            "summary": TITLE, "source": "n1", "severity": "critical", "timestamp": "2023-11-14T22:13:20.123Z",
            "group": "shop", "class": "NodeDead",
            "custom_details": {
                "text": message(vec![notice(1)]).words.text, "labels": {"node": "n1", "zone": "rack-a"}, "alerts": 1,
            },
        },
    });
    assert_eq!(first, expected);
    let wrong = send(of("fedcba9876543210fedcba9876543210"), &message(vec![notice(1)])).await.unwrap_err();
    assert!(!wrong.retry && wrong.reason.contains("Invalid routing key"), "{wrong}");
    let unknown = send(of(KEY), &message(vec![resolved(2)])).await.unwrap_err();
    assert!(unknown.reason.contains("400"), "the server knows the open incidents: {unknown}");
}

fn opsgenie_rules(got: &Received, base: &str, incidents: &Incidents) -> Reply {
    let body = got.json();
    let ok = || reply(202, r#"{"result":"Request will be processed","took":0.1,"requestId":"r"}"#);
    let bad = |why: &str| reply(422, &json!({"message": why, "took": 0.0, "requestId": "r"}).to_string());
    if got.header("authorization") != format!("GenieKey {KEY}") {
        return reply(401, r#"{"message":"Could not authenticate"}"#);
    }
    let rest = got.path.strip_prefix(base).and_then(|path| path.strip_prefix("/v2/alerts"));
    match rest {
        Some("") if chars(&body["message"]) == 0 || chars(&body["message"]) > 130 => bad("message"),
        Some("") if chars(&body["description"]) > 15_000 || chars(&body["alias"]) > 512 => bad("too long"),
        Some("") if !["P1", "P2", "P3", "P4", "P5"].contains(&body["priority"].as_str().unwrap()) => {
            bad("priority")
        }
        Some("") if body["details"].as_object().unwrap().values().any(|value| !value.is_string()) => {
            bad("details")
        }
        Some("") if body["tags"].as_array().unwrap().len() > 20 => bad("tags"),
        Some("") if body["tags"].as_array().unwrap().iter().any(|tag| chars(tag) > 50) => bad("tag"),
        Some("") if body["responders"].as_array().unwrap().len() > 50 => bad("responders"),
        Some("")
            if body["details"]
                .as_object()
                .unwrap()
                .iter()
                .map(|(n, v)| n.len() + chars(v))
                .sum::<usize>()
                > 8_000 =>
        {
            bad("details")
        }
        Some("") if incidents.open(&body["alias"]) => ok(),
        Some(notes) if got.raw_query == "identifierType=alias" && notes.ends_with("/notes") => {
            let alias = notes.trim_start_matches('/').trim_end_matches("/notes");
            match body["note"].as_str() {
                Some(note) if !note.is_empty() && incidents.has(alias) => ok(),
                Some(_) => reply(404, r#"{"message":"Alert does not exist"}"#),
                None => bad("note"),
            }
        }
        Some(close) if got.raw_query == "identifierType=alias" => {
            let alias = close.strip_prefix('/').and_then(|close| close.strip_suffix("/close")).unwrap();
            if incidents.close(alias) { ok() } else { reply(404, "no such alert") }
        }
        _ => reply(404, ""),
    }
}

#[tokio::test]
async fn opsgenie_and_its_successor_create_and_close_one_alert() {
    for base in ["", "/jsm/ops/integration"] {
        let incidents = Incidents::default();
        let provider = test_server::start(move |got| opsgenie_rules(got, base, &incidents)).await;
        let of = |key: &str| opsgenie::Config {
            api_key: SecretValue::new(key),
            url: Some(format!("{}{base}", provider.url)),
            responders: vec!["ops".into(), "user:a@example.org".into(), "schedule:night".into()],
            tags: vec!["prod".into()],
        };
        send(of(KEY), &message(vec![notice(1)])).await.unwrap();
        send(of(KEY), &message(vec![resolved(1)])).await.unwrap();
        send(of(KEY), &message((1..=200).map(notice).collect())).await.unwrap();
        let wrong = send(of("another-key"), &message(vec![notice(1)])).await.unwrap_err();
        assert!(!wrong.retry && wrong.reason.contains("401"), "{wrong}");
        let first = provider.received()[0].json();
        let expected = json!({
            "alias": message(vec![notice(1)]).identity(), "message": TITLE, "priority": "P1", "source": "holdfast",
            "entity": "shop", "tags": ["prod"],
            "description": message(vec![notice(1)]).words.tagless,
            "details": {"cluster": "shop", "node": "n1", "zone": "rack-a", "severity": "critical"},
            "responders": [
                {"type": "team", "name": "ops"}, {"type": "user", "username": "a@example.org"},
                {"type": "schedule", "name": "night"},
            ],
        });
        assert_eq!(first, expected);
    }
}

fn victorops_rules(got: &Received, incidents: &Incidents) -> Reply {
    let body = got.json();
    let ok = || reply(200, r#"{"result":"success","entity_id":"e"}"#);
    let bad = |why: &str| reply(200, &json!({"result": "failure", "message": why}).to_string());
    match body["message_type"].as_str().unwrap_or_default() {
        _ if got.path != format!("/alert/{KEY}/team%20a") => bad("unknown key"),
        "INFO" => ok(),
        "CRITICAL" | "WARNING" if incidents.open(&body["entity_id"]) => ok(),
        "RECOVERY" if incidents.close(body["entity_id"].as_str().unwrap()) => ok(),
        _ => bad("message_type"),
    }
}

#[tokio::test]
async fn victorops_opens_and_recovers_one_incident() {
    let incidents = Incidents::default();
    let provider = test_server::start(move |got| victorops_rules(got, &incidents)).await;
    let of = |key: &str| {
        let url = Some(format!("{}/alert", provider.url));
        victorops::Config { api_key: SecretValue::new(key), routing_key: "team a".into(), url }
    };
    send(of(KEY), &message(vec![notice(1)])).await.unwrap();
    send(of(KEY), &message(vec![resolved(1)])).await.unwrap();
    let first = provider.received()[0].json();
    let expected = json!({
        "entity_id": message(vec![notice(1)]).identity(), "entity_display_name": TITLE, "message_type": "CRITICAL",
        "monitoring_tool": "Holdfast", "state_message": message(vec![notice(1)]).words.tagless,
        "state_start_time": 1_700_000_000, "cluster": "shop", "severity": "critical",
        "labels": {"node": "n1", "zone": "rack-a"},
    });
    assert_eq!(first, expected);
    let wrong = send(of("fedcba9876543210"), &message(vec![notice(1)])).await.unwrap_err();
    assert!(
        !wrong.retry && wrong.reason.contains("unknown key") && !wrong.reason.contains("fedcba"),
        "{wrong}"
    );
}

/// Two alerts share an incident. It is closed by hand, and one of the alerts resolves.
#[tokio::test]
async fn partial_resolution_opens_no_new_incident() {
    let of = |notices: Vec<Notice>, open| {
        let key = "NodeDead/n1".to_owned();
        let mut message = Message::new("m".into(), key, notices, open, false);
        words::write(&mut message, &Style::default(), 15_000);
        message
    };
    let (both, one, last) =
        (of(vec![notice(1), notice(2)], false), of(vec![resolved(1)], true), of(vec![resolved(2)], false));
    let incidents = Arc::new(Incidents::default());
    let kept = incidents.clone();
    let provider = test_server::start(move |got| match got.path.as_str() {
        "/v2/enqueue" => pagerduty_rules(got, &kept),
        path if path.starts_with("/v2/alerts") => opsgenie_rules(got, "", &kept),
        _ => victorops_rules(got, &kept),
    })
    .await;
    let key = || SecretValue::new(KEY);
    let url = |path: &str| Some(format!("{}{path}", provider.url));
    let senders: [(&dyn Sender, usize); 3] = [
        (&pagerduty::Config { routing_key: key(), url: url("/v2/enqueue") }, 0),
        (&opsgenie::Config { api_key: key(), url: url(""), responders: vec![], tags: vec![] }, 1),
        (&victorops::Config { api_key: key(), routing_key: "team a".into(), url: url("/alert") }, 1),
    ];
    for (sender, requests) in senders {
        deliver_once(sender, &both, WITHIN).await.unwrap();
        deliver_once(sender, &one, WITHIN).await.unwrap();
        assert!(incidents.close(&both.identity()), "it stays open while an alert fires: {sender:?}");
        let before = provider.received().len();
        deliver_once(sender, &one, WITHIN).await.unwrap();
        assert!(!incidents.has(&both.identity()), "a new incident calls people: {sender:?}");
        assert_eq!(provider.received().len() - before, requests, "{sender:?}");
        incidents.open(&json!(both.identity()));
        deliver_once(sender, &last, WITHIN).await.unwrap();
        assert!(!incidents.has(&both.identity()), "the last end resolves it: {sender:?}");
    }
}

#[test]
fn severity_is_mapped_for_each_provider() {
    let mut mild = notice(1);
    mild.severity = Severity::Warning;
    let mild = message(vec![mild]);
    let body = |text: &str| serde_json::from_str::<Value>(text).unwrap();
    let config = victorops::Config { api_key: SecretValue::new("k"), routing_key: "r".into(), url: None };
    assert_eq!(
        body(&config.request(&mild, cluster_core::time::WallTime(0)).unwrap().body)["message_type"],
        "WARNING"
    );
    let config =
        opsgenie::Config { api_key: SecretValue::new("k"), url: None, responders: vec![], tags: vec![] };
    assert_eq!(body(&config.request(&mild, cluster_core::time::WallTime(0)).unwrap().body)["priority"], "P3");
    assert_eq!(
        config.request(&mild, cluster_core::time::WallTime(0)).unwrap().url,
        "https://api.opsgenie.com/v2/alerts"
    );
    let config = pagerduty::Config { routing_key: SecretValue::new("k"), url: None };
    assert_eq!(
        body(&config.request(&mild, cluster_core::time::WallTime(0)).unwrap().body)["payload"]["severity"],
        "warning"
    );
}

#[test]
fn links_are_in_the_fields_of_each_provider() {
    let linked = |node| Notice { ack_url: Some(format!("https://x/ack/{node}")), ..notice(node) };
    let of_one = message(vec![Notice { runbook: Some("https://wiki/NodeDead".into()), ..linked(1) }]);
    let of_many = message((1..=20).map(linked).collect());
    let body = |text: &str| serde_json::from_str::<Value>(text).unwrap();
    let config = pagerduty::Config { routing_key: SecretValue::new("k"), url: None };
    let links = |message: &Message| {
        body(&config.request(message, cluster_core::time::WallTime(0)).unwrap().body)["links"].clone()
    };
    let expected = json!([
        {"href": "https://x/ack/1", "text": "acknowledge in Holdfast"},
        {"href": "https://wiki/NodeDead", "text": "runbook"},
    ]);
    assert_eq!(links(&of_one), expected);
    assert_eq!(links(&of_many).as_array().unwrap().len(), 5);
    let config =
        opsgenie::Config { api_key: SecretValue::new("k"), url: None, responders: vec![], tags: vec![] };
    let details = |message: &Message| {
        body(&config.request(message, cluster_core::time::WallTime(0)).unwrap().body)["details"].clone()
    };
    assert_eq!(details(&of_one)["ack_url"], "https://x/ack/1");
    assert!(details(&of_many).get("ack_url").is_none());
    let config = victorops::Config { api_key: SecretValue::new("k"), routing_key: "r".into(), url: None };
    let message_text =
        body(&config.request(&of_one, cluster_core::time::WallTime(0)).unwrap().body)["state_message"]
            .clone();
    assert!(message_text.as_str().unwrap().contains("Acknowledge: https://x/ack/1"), "{message_text}");
}

#[test]
fn answers_are_classified() {
    let slow =
        opsgenie::Config::classify(&answer(429, &[("x-ratelimit-period-in-sec", "60")], "")).unwrap_err();
    assert_eq!((slow.retry, slow.after), (true, Some(Duration::from_secs(60))));
    assert!(opsgenie::Config::classify(&answer(202, &[], "{}")).is_ok());
    assert!(pagerduty::Config::classify(&answer(202, &[], "{}")).is_ok());
    assert!(!pagerduty::Config::classify(&answer(400, &[], "")).unwrap_err().retry);
    for classify in [opsgenie::Config::classify, pagerduty::Config::classify, victorops::Config::classify] {
        let page = classify(&answer(200, &[], "<html>")).unwrap_err();
        assert!(page.retry && page.reason.contains("an HTML page came instead"), "{page}");
    }
    for status in [429, 500, 503] {
        assert!(pagerduty::Config::classify(&answer(status, &[], "")).unwrap_err().retry, "{status}");
        assert!(victorops::Config::classify(&answer(status, &[], "")).unwrap_err().retry, "{status}");
    }
}

#[tokio::test]
async fn opsgenie_fields_are_cut_to_their_limits() {
    let incidents = Incidents::default();
    let provider = test_server::start(move |got| opsgenie_rules(got, "", &incidents)).await;
    let kind = opsgenie::Config {
        api_key: SecretValue::new(KEY),
        url: Some(provider.url.clone()),
        responders: (0..60).map(|i| format!("team-{i}")).collect(),
        tags: (0..30).map(|i| format!("{i}-{}", "t".repeat(60))).collect(),
    };
    let labels = (0..64).map(|i| (format!("label_{i}"), "v".repeat(1_024))).collect();
    let link = format!("https://x/ack/{}", "A".repeat(200));
    let wordy = Notice { labels, ack_url: Some(link.clone()), ..notice(1) };
    send(kind, &message(vec![wordy.clone()])).await.unwrap();
    let details = provider.received()[0].json()["details"].clone();
    assert_eq!((&details["ack_url"], &details["severity"]), (&json!(link), &json!("critical")));
    assert!(details["label_63"].as_str().unwrap().len() > 90, "{details}");
    let config = pagerduty::Config { routing_key: SecretValue::new("k"), url: None };
    assert!(
        config.request(&message(vec![wordy]), cluster_core::time::WallTime(0)).unwrap().body.len() < 50_000
    );
}
