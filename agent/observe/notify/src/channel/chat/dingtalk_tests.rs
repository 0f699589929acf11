//! Tests of DingTalk's robots: the published signature, and a fake server with the robot's checks.

use super::*;
use crate::{
    channel::deliver_once,
    message::tests::{message, notice},
    test_server::{self, Received, Reply, TestServer, answer, mac, reply},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};

const TOKEN: &str = "0123456789abcdef";
const SECRET: &str = "SECtestsecret";
const WITHIN: Duration = Duration::from_secs(5);

fn config(base: &str, secret: &str) -> Config {
    Config {
        url: SecretValue::new(&format!("{base}/robot/send?access_token={TOKEN}")),
        secret: Some(SecretValue::new(secret)),
        at_mobiles: vec!["13800000000".into()],
        at_all: false,
    }
}

/// Answers as the robot does. It refuses texts without `keyword`.
fn rules(got: &Received, keyword: &str) -> Reply {
    let no = |code: i64, words: &str| reply(200, &format!(r#"{{"errcode":{code},"errmsg":"{words}"}}"#));
    let ms = got.query.get("timestamp").and_then(|ms| ms.parse::<u64>().ok()).unwrap_or(0);
    let expected = mac(SECRET, format!("{ms}\n{SECRET}"));
    let sign = got.query.get("sign").and_then(|sign| STANDARD.decode(sign).ok());
    let body = got.json();
    let text = body["markdown"]["text"].as_str().unwrap_or_default();
    if got.path != "/robot/send" || got.query.get("access_token").is_none_or(|token| token != TOKEN) {
        return no(300_001, "token is not exist");
    }
    if !got.header("content-type").starts_with("application/json") || got.body.len() > 20_000 {
        return no(40_035, "bad body");
    }
    if (ms / 1000).abs_diff(test_server::now_s()) > 3600 {
        return no(310_000, "invalid timestamp");
    }
    if sign.is_none_or(|sign| sign != expected) {
        return no(310_000, "sign not match");
    }
    if body["msgtype"] != "markdown" || body["markdown"]["title"].as_str().is_none_or(str::is_empty) {
        return no(40_035, "bad body");
    }
    for mobile in body["at"]["atMobiles"].as_array().unwrap() {
        if !text.contains(&format!("@{}", mobile.as_str().unwrap())) {
            return no(40_035, "atMobiles must be in the text");
        }
    }
    if !text.contains(keyword) {
        return no(310_000, "keywords not in content");
    }
    no(0, "ok")
}

async fn robot(keyword: &'static str) -> TestServer {
    test_server::start(move |got| rules(got, keyword)).await
}

#[test]
fn the_signature_is_the_published_one() {
    let signed = signature(SECRET, 1_700_000_000_000);
    assert_eq!(signed, "7LVwF0dAF3/+MRRulbpE4y72Ogzykc6bS2nG4I99T4s=");
    let request =
        config("https://x", SECRET).request(&message(vec![notice(1)]), WallTime(1_700_000_000_000)).unwrap();
    let query = "access_token=0123456789abcdef&timestamp=1700000000000\
        &sign=7LVwF0dAF3%2F%2BMRRulbpE4y72Ogzykc6bS2nG4I99T4s%3D";
    assert_eq!(request.url, format!("https://x/robot/send?{query}"));
}

/// Captured from Apprise 2.3.0, except for the title and the text.
#[test]
fn body_equals_that_of_apprise() {
    let request = config("https://x", SECRET).request(&message(vec![notice(1)]), WallTime(0)).unwrap();
    let body: Value = serde_json::from_str(&request.body).unwrap();
    let text = body["markdown"]["text"].as_str().unwrap();
    assert!(
        text.starts_with("**[FIRING] NodeDead: n1 is dead") && text.ends_with("\n\n @13800000000"),
        "{text}"
    );
    let expected = json!({
        "msgtype": "markdown",
        "at": {"atMobiles": ["13800000000"], "atUserIds": [], "isAtAll": false},
        "markdown": {"title": "[FIRING] NodeDead: n1 is dead: checkout moved to n2 (shop)", "text": text},
    });
    assert_eq!(body, expected);
}

#[tokio::test]
async fn valid_requests_are_accepted() {
    let robot = robot("NodeDead").await;
    let kind = config(&robot.url, SECRET);
    let words = deliver_once(&kind, &message(vec![notice(1)]), WITHIN).await.unwrap();
    assert!(words.contains("ok"), "{words}");
    let group: Vec<_> = (1..=200).map(notice).collect();
    deliver_once(&kind, &message(group), WITHIN).await.unwrap();
    let mut escaped = notice(1);
    escaped.description = "\"\u{1}".repeat(9_000);
    deliver_once(&kind, &message(vec![escaped]), WITHIN).await.unwrap();
    assert!(robot.received().iter().all(|got| got.body.len() <= 20_000));
}

#[tokio::test]
async fn invalid_requests_are_refused() {
    let sent = async |robot: &TestServer, secret: &str, now_ms: u64| {
        let request =
            config(&robot.url, secret).request(&message(vec![notice(1)]), WallTime(now_ms)).unwrap();
        http::exchange(&request, None, Config::classify).await.unwrap_err()
    };
    let now_ms = test_server::now_s() * 1000;
    let (any, picky) = (robot("").await, robot("监控").await);
    let wrong = sent(&any, "SECother", now_ms).await;
    assert!(!wrong.retry && wrong.reason.contains("sign not match"), "{wrong}");
    assert!(!wrong.reason.contains(TOKEN) && !wrong.reason.contains("SECother"), "{wrong}");
    assert!(sent(&any, SECRET, now_ms - 3_700_000).await.reason.contains("invalid timestamp"));
    assert!(sent(&picky, SECRET, now_ms).await.reason.contains("check the robot's keywords"));
}

#[test]
fn answers_are_classified() {
    let cases = [
        (r#"{"errcode":310000,"errmsg":"keywords not in content"}"#, false, None),
        (r#"{"errcode":-1,"errmsg":"system busy"}"#, true, None),
        (r#"{"errcode":130101,"errmsg":"send too fast"}"#, true, Some(600)),
        (r#"{"errcode":410100,"errmsg":"发送速度太快而限流"}"#, true, Some(600)),
        (r#"{"errcode":90018,"errmsg":"单个接口的频率不可超过40次/秒"}"#, true, Some(60)),
        (r#"{"errcode":90030,"errmsg":"webhook over limit"}"#, false, None),
        (r#"{"errcode":302033,"errmsg":"send too fast, exceed 20 times per minute"}"#, true, Some(600)),
        (r#"{"status":1111,"wait":5,"source":"x5","punish":"deny"}"#, true, Some(600)),
        (r#"{"errcode":300001,"errmsg":"token is not exist"}"#, false, None),
        ("<html>gateway</html>", true, None),
    ];
    for (body, retry, after) in cases {
        let refused = Config::classify(&answer(200, &[], body)).unwrap_err();
        assert_eq!((refused.retry, refused.after.map(|after| after.as_secs())), (retry, after), "{body}");
    }
    assert!(Config::classify(&answer(200, &[], r#"{"errcode":0,"errmsg":"ok"}"#)).is_ok());
    assert!(Config::classify(&answer(502, &[], "")).unwrap_err().retry);
}
