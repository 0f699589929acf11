//! Tests of `alert test` with servers that stand in for providers.

use super::*;
use crate::test_server::{self, TestServer, reply};
use cluster_core::ledger::Ledger;
use cluster_core::ledger::{SecretRef, Setting};
use std::collections::BTreeSet;

fn tester(kind: &str, settings: &[(&str, Setting)]) -> Tester {
    let mut ledger = Ledger::default();
    let mut channel = Channel::new(kind, 5_000);
    channel.settings = settings.iter().map(|(key, value)| ((*key).to_owned(), value.clone())).collect();
    ledger.alerting.channels.insert("it".to_owned(), channel);
    Tester::new("n1", Arc::new(LedgerLock::new(ledger)), || 1)
}

async fn pagerduty() -> (TestServer, Tester) {
    let provider = test_server::start(|_| reply(202, r#"{"status":"success"}"#)).await;
    let key = Setting::Secret(SecretRef::Inline("0123456789abcdef0123456789abcdef".to_owned()));
    let tester =
        tester("pagerduty", &[("routing_key", key), ("url", Setting::Text(format!("{}/", provider.url)))]);
    (provider, tester)
}

#[tokio::test]
async fn each_test_opens_and_closes_its_own_incident() {
    let (provider, tester) = pagerduty().await;
    let (first, second) = tokio::join!(tester.test("it".to_owned()), tester.test("it".to_owned()));
    for answer in [first.unwrap(), second.unwrap()] {
        assert!(
            answer.contains("a critical alert \"Test\" with the key Test/it/")
                && answer.contains("its resolution"),
            "{answer}"
        );
    }
    let bodies: Vec<_> = provider.received().iter().map(test_server::Received::json).collect();
    let keys = |action: &str| -> BTreeSet<String> {
        bodies.iter().filter(|b| b["event_action"] == action).map(|b| b["dedup_key"].to_string()).collect()
    };
    assert_eq!((bodies.len(), keys("trigger").len()), (4, 2));
    assert_eq!(keys("trigger"), keys("resolve"));
    assert!(bodies.iter().all(|b| b["payload"]["severity"] == "critical"), "{bodies:?}");
}

#[tokio::test]
async fn incident_is_closed_after_the_client_disconnects() {
    let (provider, tester) = pagerduty().await;
    let gone = tokio::time::timeout(Duration::from_millis(500), tester.test("it".to_owned())).await;
    assert!(gone.is_err());
    let until = Instant::now() + Duration::from_secs(20);
    while provider.received().len() < 2 && Instant::now() < until {
        sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(provider.received()[1].json()["event_action"], "resolve");
}

#[tokio::test]
async fn refused_test_sends_no_resolution() {
    let provider = test_server::start(|_| reply(404, "no_service")).await;
    let url = Setting::Secret(SecretRef::Inline(format!("{}/services/T/B/X", provider.url)));
    let tester = tester("slack", &[("url", url)]);
    let refused = tester.test("it".to_owned()).await.unwrap_err().to_string();
    assert!(refused.contains("no_service"), "{refused}");
    assert_eq!(provider.received().len(), 1);
    assert!(tester.test("other".to_owned()).await.unwrap_err().to_string().contains("no channel"));
}

#[tokio::test]
async fn a_channel_that_reaches_some_recipients_delivers_and_names_the_others() {
    let provider = test_server::start(|received| match received.body.contains("To=%2B15005550001&") {
        true => reply(400, r#"{"code":21211,"message":"Invalid 'To' Phone Number"}"#),
        false => reply(201, r#"{"status":"queued"}"#),
    })
    .await;
    let numbers = ["+15005550010", "+15005550001"].map(str::to_owned).to_vec();
    let settings = [
        ("account_sid", Setting::Text("ACtest".to_owned())),
        ("auth_token", Setting::Secret(SecretRef::Inline("tok".to_owned()))),
        ("from", Setting::Text("+15005550006".to_owned())),
        ("to", Setting::Texts(numbers)),
        ("url", Setting::Text(provider.url.clone())),
    ];
    let tester = tester("twilio", &settings);
    let answer = tester.test("it".to_owned()).await.unwrap();
    assert!(
        answer.contains("1 of 2 numbers accepted; not +15005550001") && answer.contains("21211"),
        "{answer}"
    );
    assert_eq!(provider.received().len(), 4, "both get the start and the end");

    let channel = tester.ledger.copy().alerting.channels["it"].clone();
    let sent = send(&channel, MessageContent::alone(tester.notice("it")), END_WITHIN).await;
    let outcome = crate::outcome(&sent);
    let cluster_core::ledger::SendOutcome::SentToSome { reason } = outcome else { panic!("{outcome:?}") };
    assert!(reason.contains("not +15005550001"), "{reason}");
}

#[tokio::test]
async fn a_test_contains_what_real_alerts_contain() {
    let provider = test_server::start(|_| reply(200, "ok")).await;
    let tester = tester("slack", &[("url", Setting::Secret(SecretRef::Inline(provider.url.clone())))]);
    tester.ledger.write().alerting.channels.get_mut("it").unwrap().language = Some("zh".to_owned());
    tester.test("it".to_owned()).await.unwrap();
    let body = provider.received().remove(0).body;
    for part in ["没有发生故障", "test.example.com", "192.0.2.5", "/srv/*/cache/*", "https://example.com/"]
    {
        assert!(body.contains(part), "{part}: {body}");
    }
}
