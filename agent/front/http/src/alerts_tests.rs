//! Tests posting alerts: from which hosts, the resulting alerts, and the answers.

use super::*;
use crate::{HttpRules, router, serve};
use axum::{Router, body::Body as Sent, http::Request};
use holdfast_api::testing::{Agents as _, TestAgent};
use holdfast_common::clock;
use holdfast_node::testing::{SharedLedger, TestCluster};
use holdfast_transport::{acceptor::Security, admission::Connections, local_user::LocalUser, origin::Origin};
use std::{net::SocketAddr, sync::Arc};
use tower::Service as _;

const DISK_FULL: &str = r#"[{"labels":{"alertname":"DiskFull","node":"n2"}}]"#;
const HERE: &str = "127.0.0.1:50000";

/// Agents whose ledger is a second behind this host, so that no alert ends before its start.
fn agents() -> SharedLedger {
    let mut stage = TestCluster::healthy();
    stage.now = WallTime(clock::wall().0 - 1_000);
    stage.play(Body::AlertingApplied { config: Box::default(), link_key: None });
    SharedLedger::of(&stage)
}

fn leader(replica: &SharedLedger) -> TestAgent {
    replica.agent(1, TestCluster::healthy().live)
}

fn app(agent: &TestAgent, from_anywhere: bool) -> Router {
    router(
        Arc::clone(&agent.backend),
        Arc::default(),
        HttpRules { alerts_from_anywhere: from_anywhere, ..HttpRules::default() },
    )
}

async fn post_from(app: &Router, peer: &str, kind: &str, body: &str) -> (u16, String) {
    let address: SocketAddr = peer.parse().unwrap();
    let proof = if address.ip().to_canonical().is_loopback() { user(0) } else { Proof::PlainText };
    post_as(app, Origin { connection: 0, address: Some(address), proof }, &[("content-type", kind)], body)
        .await
}

fn user(uid: u32) -> Proof {
    Proof::User(LocalUser { uid: Some(uid), groups: Vec::new() })
}

async fn post_as(app: &Router, origin: Origin, headers: &[(&str, &str)], body: &str) -> (u16, String) {
    let request = headers
        .iter()
        .fold(Request::post("/api/v2/alerts"), |request, (name, value)| request.header(*name, *value));
    let mut request = request.body(Sent::from(body.to_owned())).unwrap();
    request.extensions_mut().insert(Client(origin));
    let answer = app.clone().call(request).await.unwrap();
    let status = answer.status().as_u16();
    let body = axum::body::to_bytes(answer.into_body(), 64 * 1024).await.unwrap();
    (status, String::from_utf8(body.to_vec()).unwrap())
}

async fn posted(app: &Router, body: &str) -> u16 {
    post_from(app, HERE, JSON, body).await.0
}

#[tokio::test]
async fn posted_alert_fires_once_and_ends() {
    let agents = agents();
    let app = app(&leader(&agents), false);
    let fires = || agents.ledger.copy().posted().map(|(alert, _)| alert.summary.clone()).collect::<Vec<_>>();
    let written = || agents.ledger.copy().applied.index;
    assert_eq!(posted(&app, DISK_FULL).await, 200);
    assert_eq!(fires(), ["DiskFull: node n2"]);
    let after_first = written();
    for _ in 0..3 {
        assert_eq!(posted(&app, DISK_FULL).await, 200);
    }
    assert_eq!(written(), after_first);
    let ends = |at: &str| DISK_FULL.replace("}}]", &format!(r#"}},"endsAt":"{at}"}}]"#));
    assert_eq!(posted(&app, &ends("2020-01-01T00:00:00Z")).await, 200, "an end of long ago");
    assert_eq!((fires().len(), written()), (1, after_first));
    assert_eq!(posted(&app, &ends(&rfc3339(clock::wall()))).await, 200);
    assert_eq!((fires().len(), written()), (0, after_first + 1));
}

#[tokio::test]
async fn other_hosts_may_post_only_if_configured() {
    let agents = agents();
    let leader = leader(&agents);
    let closed = app(&leader, false);
    for peer in ["203.0.113.9:5000", "[2001:db8::1]:5000", "[::ffff:203.0.113.9]:5000"] {
        let (status, sentence) = post_from(&closed, peer, JSON, DISK_FULL).await;
        assert!(status == 403 && sentence.contains("holdfast token create"), "{peer} {status} {sentence}");
    }
    let fires: Vec<String> = agents.ledger.copy().posted().map(|(alert, _)| alert.name.clone()).collect();
    assert_eq!(fires, ["AlertPostRefused"]);
    for peer in [HERE, "[::1]:5000", "[::ffff:127.0.0.1]:5000"] {
        assert_eq!(post_from(&closed, peer, JSON, DISK_FULL).await.0, 200, "{peer}");
    }
    assert_eq!(post_from(&app(&leader, true), "10.0.0.9:5000", JSON, DISK_FULL).await.0, 200);
}

#[tokio::test]
async fn a_local_user_needs_a_role() {
    let agents = agents();
    let app = app(&leader(&agents), false);
    let status = async |uid, header: (&str, &str)| {
        let origin = Origin { connection: 0, address: HERE.parse().ok(), proof: user(uid) };
        post_as(&app, origin, &[("content-type", JSON), header], DISK_FULL).await.0
    };
    assert_eq!(status(4711, ("accept", "*/*")).await, 403);
    assert_eq!(status(4711, ("authorization", "Bearer wrong")).await, 403);
    assert_eq!(status(0, ("x-forwarded-for", "203.0.113.9")).await, 403);
    assert_eq!(status(0, ("accept", "*/*")).await, 200);
}

#[tokio::test]
async fn invalid_posts_have_their_own_status_codes() {
    let agents = agents();
    let app = app(&leader(&agents), false);
    assert_eq!(post_from(&app, HERE, "text/plain", DISK_FULL).await.0, 415);
    assert_eq!(post_from(&app, HERE, "application/json; charset=utf-8", "[]").await.0, 200);
    let (status, sentence) = post_from(&app, HERE, JSON, r#"[{"labels":{}}]"#).await;
    assert!(status == 400 && sentence.contains("no label alertname"), "{status} {sentence}");
    let (status, sentence) = post_from(&app, HERE, JSON, &format!("[{{}},{}", &DISK_FULL[1..])).await;
    assert!(status == 400 && sentence.contains("The other alerts are taken"), "{status} {sentence}");
    assert_eq!(agents.ledger.copy().posted().count(), 1);
    let half = format!("[{}]", " ".repeat(ALERT_BODY_BYTES / 2));
    assert_eq!(posted(&app, &half).await, 200);
    let large = format!("[{}]", " ".repeat(ALERT_BODY_BYTES));
    let (status, sentence) = post_from(&app, HERE, JSON, &large).await;
    assert!(status == 413 && sentence.contains("at most 1048576 bytes"), "{status} {sentence}");
}

#[tokio::test]
async fn posting_fails_without_a_leader() {
    let agents = agents();
    let mut live = TestCluster::healthy().live;
    live.is_leader = false;
    let app = app(&agents.agent(2, live), false);
    let (status, sentence) = post_from(&app, HERE, JSON, DISK_FULL).await;
    assert!(status == 503 && sentence.contains("no leader"), "{status} {sentence}");
}

#[tokio::test]
async fn number_of_posted_alerts_is_limited() {
    let agents = agents();
    let app = app(&leader(&agents), false);
    let list = |from: usize| {
        let alerts: Vec<String> =
            (from..from + 512).map(|n| format!(r#"{{"labels":{{"alertname":"A","n":"{n}"}}}}"#)).collect();
        format!("[{}]", alerts.join(","))
    };
    assert_eq!(posted(&app, &list(0)).await, 200);
    assert_eq!(posted(&app, &list(512)).await, 200);
    assert_eq!(posted(&app, &list(1_024)).await, 429);
    assert_eq!(posted(&app, &list(0)).await, 200, "those that fire are taken");
}

#[tokio::test]
async fn client_address_is_known_on_a_real_connection() {
    let agents = agents();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let base = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(serve(
        listener,
        Connections::new("test", 64, Box::new(|_| false)),
        Security::PlainText,
        app(&leader(&agents), false),
        std::future::pending(),
    ));
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap();
    let posting = client.post(format!("{base}/api/v2/alerts")).header("content-type", JSON).body(DISK_FULL);
    assert_eq!(posting.send().await.unwrap().status().as_u16(), 200);
    assert_eq!(agents.ledger.copy().posted().count(), 1);
    let status = client.get(format!("{base}/api/v2/status")).send().await.unwrap().text().await.unwrap();
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    assert_eq!(status["cluster"]["status"], "ready");
    for probe in ["/-/healthy", "/-/ready"] {
        assert_eq!(client.get(format!("{base}{probe}")).send().await.unwrap().status().as_u16(), 200);
    }
}
