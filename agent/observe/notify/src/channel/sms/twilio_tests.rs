//! Tests of text messages with Twilio: the form that the vendor's client sends, and a fake server that answers for each
//! number.

use super::*;
use crate::{
    channel::deliver_once,
    message::tests::{message, notice},
    test_server::{self, Received, Reply, answer, reply},
};
use std::collections::BTreeMap;

const WITHIN: Duration = Duration::from_secs(5);

fn config(url: Option<String>, to: &[&str]) -> Config {
    Config {
        account_sid: "ACtest".into(),
        auth_token: SecretValue::new("tok"),
        from: "+15005550006".into(),
        to: to.iter().map(|number| (*number).to_owned()).collect(),
        url,
    }
}

fn rules(got: &Received) -> Reply {
    let no = |status: u16, code: i64| {
        reply(status, &format!(r#"{{"code":{code},"message":"m","status":{status}}}"#))
    };
    let form = reqwest::Url::parse(&format!("http://x/?{}", got.body)).unwrap();
    let form: BTreeMap<String, String> = form.query_pairs().into_owned().collect();
    let field = |name: &str| form.get(name).map_or("", String::as_str);
    match () {
        // printf ACtest:tok | base64
        () if got.header("authorization") != "Basic QUN0ZXN0OnRvaw==" => no(401, 20_003),
        () if got.path != "/2010-04-01/Accounts/ACtest/Messages.json" => no(404, 20_404),
        () if got.header("content-type") != "application/x-www-form-urlencoded" => no(400, 21_602),
        () if field("From").is_empty() && !field("MessagingServiceSid").starts_with("MG") => no(400, 21_603),
        () if field("Body").is_empty() || field("Body").chars().count() > 1600 => no(400, 21_617),
        () if field("To") == "+15005550001" => no(400, 21_211),
        () if field("To") == "+15005550002" => no(429, 20_429),
        () if !field("To").starts_with('+') => no(400, 21_211),
        () => reply(201, r#"{"sid":"SM1","status":"queued"}"#),
    }
}

/// Captured from twilio-python 9.13.0, which writes a space as `+`.
#[test]
fn form_equals_that_of_the_vendor_client() {
    let mut one = message(vec![notice(1)]);
    one.words.text = "n1 is dead: a & b\n主机".into();
    let request = request(&config(None, &[]), &one, "+8613800000000");
    let theirs = "To=%2B8613800000000&From=%2B15005550006&Body=n1+is+dead%3A+a+%26+b%0A%E4%B8%BB%E6%9C%BA";
    assert_eq!(request.body, theirs.replace('+', "%20"));
    assert_eq!(request.url, "https://api.twilio.com/2010-04-01/Accounts/ACtest/Messages.json");
    assert!(request.headers.contains(&("authorization".into(), "Basic QUN0ZXN0OnRvaw==".into())));
    let service = Config { from: "MG0123".into(), ..config(None, &[]) };
    assert!(super::request(&service, &one, "+1").body.contains("&MessagingServiceSid=MG0123&"));
}

#[tokio::test]
async fn each_number_has_its_own_outcome() {
    let cloud = test_server::start(rules).await;
    let group = message((1..=200).map(notice).collect());
    let send = async |to: &[&str]| deliver_once(&config(Some(cloud.url.clone()), to), &group, WITHIN).await;
    assert_eq!(send(&["+15005550010", "+15005550011"]).await.unwrap(), "2 of 2 numbers accepted");
    let some = send(&["+15005550010", "+15005550001", "+15005550002"]).await.unwrap_err();
    assert!(some.retry && some.heard && some.reason.starts_with("1 of 3 numbers accepted"), "{some}");
    assert_eq!(some.settled.keys().collect::<Vec<_>>(), ["+15005550001", "+15005550010"], "{some:?}");
    assert!(some.reason.contains("+15005550001: 127.0.0.1") && some.reason.contains("21211"), "{some}");
    let none = send(&["+15005550002"]).await.unwrap_err();
    assert_eq!((none.retry, none.after), (true, Some(THROTTLED_FOR)), "{none}");

    let wrong = Config {
        auth_token: SecretValue::new("wrong"),
        ..config(Some(cloud.url.clone()), &["+15005550010"])
    };
    let refused = deliver_once(&wrong, &group, WITHIN).await.unwrap_err();
    assert!(!refused.retry && refused.reason.contains("20003"), "{refused}");
}

#[tokio::test]
async fn unanswered_number_does_not_hide_other_outcomes() {
    let cloud = test_server::start(|got| {
        if got.body.contains("5550009") { test_server::reply(test_server::NEVER, "") } else { rules(got) }
    })
    .await;
    let config = config(Some(cloud.url.clone()), &["+15005550010", "+15005550009"]);
    let sent = deliver_once(&config, &message(vec![notice(1)]), Duration::from_millis(1_000)).await;
    let refused = sent.unwrap_err();
    assert!(
        refused.reason.starts_with("1 of 2") && refused.reason.contains("+15005550009: no answer"),
        "{refused}"
    );
}

#[test]
fn answers_are_classified() {
    let slow = classify(&answer(429, &[("retry-after", "3")], r#"{"code":20429}"#)).unwrap_err();
    assert_eq!((slow.retry, slow.after), (true, Some(Duration::from_secs(3))));
    assert!(!classify(&answer(400, &[], r#"{"code":21610,"message":"opted out"}"#)).unwrap_err().retry);
    assert!(classify(&answer(400, &[], r#"{"code":63018,"message":"rate limit"}"#)).unwrap_err().retry);
    assert!(classify(&answer(503, &[], "")).unwrap_err().retry);
    assert!(classify(&answer(201, &[], r#"{"sid":"SM1"}"#)).is_ok());
}

#[test]
fn numbers_need_a_country_code() {
    config(None, &["+15005550010"]).check().unwrap();
    assert!(config(None, &["5005550010"]).check().unwrap_err().to_string().contains("has no country"));
    let from = |from: &str| Config { from: from.into(), ..config(None, &["+15005550010"]) }.check();
    assert!(from("15005550006").unwrap_err().to_string().contains("`from`"));
    for good in ["MG0123", "12345", "Holdfast", "+15005550006"] {
        from(good).unwrap();
    }
}
