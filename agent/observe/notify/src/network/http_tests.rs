//! Tests of the HTTP client with servers that answer, hang, close early, or have an untrusted certificate.

use super::*;
use crate::test_server::{self, answer, reply};
use std::{
    io::{Read as _, Write as _},
    time::Instant,
};

async fn post(url: &str) -> Result<String, SendError> {
    let request =
        Request::json(url, r#"{"a":1}"#).header("authorization", "Bearer key-of-mine").hiding("key-of-mine");
    exchange(&request, None, classify).await
}

#[test]
fn status_decides_whether_to_retry() {
    for (status, retry) in
        [(200, None), (204, None), (400, Some(false)), (404, Some(false)), (408, Some(true))]
    {
        let judged = classify(&answer(status, &[], "words"));
        assert_eq!(judged.err().map(|refused| refused.retry), retry, "{status}");
    }
    for status in [429, 500, 502, 503, 504] {
        let refused = classify(&answer(status, &[("retry-after", "7")], "")).unwrap_err();
        assert_eq!((refused.retry, refused.after), (true, Some(Duration::from_secs(7))), "{status}");
    }
    let redirected = classify(&answer(307, &[], "")).unwrap_err();
    assert!(!redirected.retry && redirected.reason.contains("redirects aren't followed"), "{redirected}");
}

#[test]
fn retry_after_is_read_and_limited() {
    let after = |headers: &[(&'static str, &str)]| {
        answer(429, headers, "").retry_after().map(|after| after.as_secs())
    };
    assert_eq!(after(&[("retry-after", " 30 ")]), Some(30));
    assert_eq!(after(&[("retry-after", "86400")]), Some(3600));
    let date = ("date", "Tue, 14 Nov 2023 22:13:20 GMT");
    assert_eq!(after(&[date, ("retry-after", "Tue, 14 Nov 2023 22:15:20 GMT")]), Some(120));
    assert_eq!(after(&[date, ("retry-after", "Tue, 14 Nov 2023 22:10:00 GMT")]), None, "already over");
    assert_eq!(after(&[("retry-after", "soon")]), None);
    assert_eq!(after(&[]), None);
}

#[tokio::test]
async fn secrets_in_answers_are_hidden() {
    let echo = |got: &test_server::Received| {
        let echoed = format!("no {}?{} for {}", got.path, got.raw_query, got.header("authorization"));
        reply(403, &echoed)
    };
    let server = test_server::start(echo).await;
    let url = format!("{}/hook/T0123456789/send?access_token=s3cr3t%2Ftoken", server.url);
    let refused = post(&url).await.unwrap_err();
    for secret in ["T0123456789", "s3cr3t", "key-of-mine"] {
        assert!(!refused.reason.contains(secret), "{refused}");
    }
    assert!(refused.reason.contains("answered 403 Forbidden: no /hook/(hidden)/send"), "{refused}");
    let request = Request::json(&url, "").header("authorization", "key-of-mine");
    assert_eq!(format!("{request:?}"), format!("POST to {}, 0 bytes", &server.url[7..]));
}

#[tokio::test]
async fn a_long_answer_is_not_read_to_its_end() {
    let server = test_server::start(|_| reply(200, &"x".repeat(1_000_000))).await;
    let answered = send(&Request::post(&server.url, ""), None).await.unwrap();
    assert_eq!(answered.body.len(), ANSWER_BYTES);
    assert!(post(&server.url).await.unwrap().len() < 300);
}

#[tokio::test]
async fn caller_can_time_out_a_hanging_receiver() {
    let hang = test_server::tcp(|mut stream| {
        let _ = stream.read(&mut [0; 64]);
        std::thread::sleep(Duration::from_secs(5));
    });
    let began = Instant::now();
    let sent = tokio::time::timeout(Duration::from_millis(200), post(&format!("http://{hang}/"))).await;
    assert!(sent.is_err() && began.elapsed() < Duration::from_secs(2), "{sent:?}");
}

#[tokio::test]
async fn unfinished_answer_is_classified() {
    let stalling = |answer: &'static [u8]| {
        test_server::tcp(move |mut stream| {
            let _ = stream.read(&mut [0; 4096]);
            let _ = stream.write_all(answer);
            std::thread::spawn(move || {
                std::thread::sleep(Duration::from_secs(20));
                drop(stream);
            });
        })
    };
    let thanks = stalling(b"HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\nthanks");
    let request = || Request::post(format!("http://{thanks}/"), "{}");
    let began = Instant::now();
    assert_eq!(exchange(&request(), None, classify).await.unwrap(), "200 OK: thanks");
    assert!(began.elapsed() < Duration::from_secs(10), "{:?}", began.elapsed());
    // The same if the sender gives up before the time limit of an answer.
    let limit = Duration::from_millis(1_500);
    let request = request().within(limit);
    let sent = tokio::time::timeout(limit, exchange(&request, None, classify)).await;
    assert_eq!(sent.expect("judged in time").unwrap(), "200 OK: thanks");
    let json =
        stalling(b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n11\r\n{\"errcode\":40001}\r\n");
    let request = Request::post(format!("http://{json}/"), "{}").within(limit);
    let code = |answer: &Answer| Ok(answer.json()?["errcode"].to_string());
    assert_eq!(exchange(&request, None, code).await.unwrap(), "40001");
}

#[test]
fn page_instead_of_an_api_answer_is_an_error() {
    for page in ["<!DOCTYPE html><title>Sign in</title>", "\u{feff}\n <html>", "<?xml version=\"1.0\"?>"] {
        let refused = classify_api(&answer(200, &[], page), "Slack's \"ok\"").unwrap_err();
        assert!(refused.reason.contains("an HTML page came instead of Slack's \"ok\""), "{refused}");
        assert!(answer(200, &[], page).json().unwrap_err().reason.contains("an HTML page"));
        assert!(classify(&answer(200, &[], page)).is_ok(), "a webhook may answer what it wants");
    }
    assert!(classify_api(&answer(200, &[("content-type", "text/html")], "ok"), "\"ok\"").is_ok());
}

#[tokio::test]
async fn early_close_is_a_temporary_error() {
    let closing = test_server::tcp(|mut stream| {
        let _ = stream.read(&mut [0; 64]);
    });
    let refused = post(&format!("http://{closing}/token-in-path")).await.unwrap_err();
    assert!(refused.retry && refused.reason.contains(&closing.to_string()), "{refused}");
    assert!(!refused.reason.contains("token-in-path"), "{refused}");
    // The answer has its status, and half of the JSON that would report success.
    let half = test_server::tcp(|mut stream| {
        let _ = stream.read(&mut [0; 4096]);
        let _ = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\n{\"errcode\":");
    });
    let request = Request::post(format!("http://{half}/"), "");
    let refused = exchange(&request, None, |answer| answer.json().map(|_| String::new())).await.unwrap_err();
    assert!(refused.retry && refused.reason.contains("isn't JSON"), "{refused}");
}

#[tokio::test]
async fn untrusted_certificate_is_refused() {
    let (config, pem) = test_server::tls();
    let server = test_server::tcp(move |stream| {
        let mut stream = test_server::encrypted(stream, &config);
        if stream.read(&mut [0; 4096]).is_ok() {
            let _ = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok");
            let _ = stream.flush();
        }
    });
    let url = format!("https://{server}/");
    let refused = post(&url).await.unwrap_err();
    assert!(refused.retry && refused.reason.to_lowercase().contains("cert"), "{refused}");

    let directory = tempfile::tempdir().unwrap();
    let ca = directory.path().join("ca.pem");
    std::fs::write(&ca, pem).unwrap();
    let trusted = exchange(&Request::post(&url, "{}"), ca.to_str(), classify).await;
    assert_eq!(trusted.unwrap(), "200 OK: ok");

    let (_, other) = test_server::tls();
    std::fs::write(&ca, other).unwrap();
    exchange(&Request::post(&url, "{}"), ca.to_str(), classify).await.unwrap_err();
    let missing = exchange(&Request::post(&url, "{}"), Some("/no/such/ca"), classify).await.unwrap_err();
    assert!(missing.retry && missing.reason.contains("/no/such/ca"), "{missing}");
}
