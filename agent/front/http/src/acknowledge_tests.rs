//! Tests valid and invalid acknowledgement links.

use super::*;
use crate::{HttpRules, router};
use axum::{Router, body::Body as Sent, http::Request};
use cluster_core::{
    ids::{FailureId, NodeId},
    ledger::{AlertingConfig, Channel, LinkKey, Severity, Subject},
    time::WallTime,
};
use holdfast_api::testing::{Agents as _, TestAgent};
use holdfast_node::{
    snapshot::ClusterSnapshot,
    testing::{SharedLedger, TestCluster},
};
use holdfast_proto::v1::{AcknowledgeFailureRequest, failure_service_client::FailureServiceClient};
use holdfast_transport::client::endpoint;
use std::sync::Arc;
use tower::Service as _;

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

struct Scene {
    agents: SharedLedger,
    failure: FailureId,
}

/// n2 is dead, and the channel `chat` gets a message with a link.
fn scene(ack_url: Option<&str>) -> Scene {
    let mut stage = TestCluster::healthy();
    let config = AlertingConfig {
        channels: [("chat".to_owned(), Channel::new("slack", 1_000))].into(),
        ack_url: ack_url.map(str::to_owned),
        ..AlertingConfig::default()
    };
    stage.play(Body::AlertingApplied { config: Box::new(config), link_key: Some(LinkKey([7; 32])) });
    stage.die(2);
    stage.play(Body::FailureOpened { subject: Subject::Node(NodeId(2)), caused_by: None });
    let failure = *stage.ledger.failures.keys().next().expect("it was just opened");
    stage.play(Body::AlertRaised {
        name: "NodeDead".into(),
        severity: Severity::Critical,
        dedup_key: "NodeDead/n2".into(),
        failure: Some(failure),
        labels: [].into(),
        summary: "n2 is dead: <b>\"counter\"</b> & more".into(),
        description: "".into(),
    });
    Scene { agents: SharedLedger::of(&stage), failure }
}

impl Scene {
    fn new() -> Self {
        scene(Some("https://holdfast.example.com"))
    }

    fn leader(&self) -> TestAgent {
        self.agents.agent(1, TestCluster::healthy().live)
    }

    fn app(&self) -> Router {
        app(&self.leader())
    }

    /// The path of a link that was sent `ago_ms` ago.
    fn link(&self, ago_ms: u64) -> String {
        let ledger = self.agents.ledger.copy();
        let told_at = WallTime(clock::wall().0 - ago_ms);
        let url = Links::of(&ledger).unwrap().url(self.failure, "chat", told_at);
        url.strip_prefix("https://holdfast.example.com").unwrap().to_owned()
    }

    fn applied(&self) -> u64 {
        self.agents.ledger.copy().applied.index
    }

    fn by(&self) -> Option<String> {
        self.agents.ledger.copy().failures[&self.failure].acknowledged_by.clone()
    }
}

fn app(agent: &TestAgent) -> Router {
    router(Arc::clone(&agent.backend), Arc::default(), HttpRules::default())
}

async fn ask(app: &Router, method: &str, path: &str) -> (u16, String) {
    let request = Request::builder().method(method).uri(path).body(Sent::from("a=b")).unwrap();
    let answer = app.clone().call(request).await.unwrap();
    let (status, headers) = (answer.status().as_u16(), answer.headers().clone());
    let body = axum::body::to_bytes(answer.into_body(), 64 * 1024).await.unwrap();
    let header = |name| headers.get(name).map_or("", |value| value.to_str().unwrap());
    assert_eq!(header(CONTENT_TYPE), HTML, "{method} {path}: {status}");
    assert_eq!((header(CACHE_CONTROL), header(REFERRER_POLICY)), ("no-store", "no-referrer"));
    let policy = header(CONTENT_SECURITY_POLICY);
    assert!(policy.contains("default-src 'none'") && policy.contains("frame-ancestors 'none'"), "{policy}");
    let body = String::from_utf8(body.to_vec()).unwrap();
    assert!(!body.contains("<script") && !body.contains("<b>"), "{body}");
    (status, body)
}

#[tokio::test]
async fn get_shows_the_failure_and_changes_nothing() {
    let scene = Scene::new();
    let (app, link, before) = (scene.app(), scene.link(0), scene.applied());
    for method in ["GET", "HEAD", "GET"] {
        let (status, page) = ask(&app, method, &link).await;
        assert_eq!(status, 200);
        let title = format!("Failure {}: n2", scene.failure);
        let words = [
            title.as_str(),
            "n2 is dead: &lt;b&gt;&quot;counter&quot;&lt;&#x2f;b&gt; &amp; more",
            "The node n2 of cluster shop, since 2023-11-14 22:13:",
            ": open.",
            "Nobody has acknowledged it.",
            "<form method=\"post\"><button>Acknowledge</button></form>",
        ];
        for word in words.into_iter().filter(|_| method == "GET") {
            assert!(page.contains(word), "{word} isn't in {page}");
        }
    }
    assert_eq!((scene.applied(), scene.by()), (before, None));
}

#[tokio::test]
async fn the_page_has_the_language_of_the_message() {
    let scene = Scene::new();
    scene.agents.ledger.write().alerting.channels.get_mut("chat").unwrap().language = Some("zh".into());
    for (method, ago_ms, text) in
        [("GET", 0, "<button>确认</button>"), ("GET", 8 * DAY_MS, "此链接已过期"), ("POST", 0, "已由")]
    {
        let (_, page) = ask(&scene.app(), method, &scene.link(ago_ms)).await;
        assert!(page.contains(text) && page.contains("lang=\"zh-CN\""), "{page}");
        assert!(page.contains(&format!("<style>{LINK_STYLE}</style>")), "the policy has its hash: {page}");
    }
}

#[tokio::test]
async fn post_acknowledges_once_and_shows_the_actor() {
    let scene = Scene::new();
    let (app, link) = (scene.app(), scene.link(0));
    for _ in 0..2 {
        let (status, page) = ask(&app, "POST", &link).await;
        assert_eq!(status, 200);
        assert!(page.contains("Acknowledged by link to chat at 20") && !page.contains("<form"), "{page}");
    }
    assert_eq!(scene.by().as_deref(), Some("link to chat"));
    let (_, page) = ask(&app, "GET", &link).await;
    assert!(page.contains("Acknowledged by link to chat") && !page.contains("<form"), "{page}");
    let ledger = scene.agents.ledger.copy();
    let said = ledger.events.iter().filter(|event| event.summary.contains("was acknowledged"));
    let actors: Vec<&String> = said.map(|event| &event.fields["actor"]).collect();
    assert_eq!(actors, ["link to chat"]);
}

/// The acknowledgement in the ledger stops escalations and repeated messages, so both ways must leave the same ledger.
#[tokio::test]
async fn link_and_command_line_write_the_same() {
    let (linked, called) = (Scene::new(), Scene::new());
    ask(&linked.app(), "POST", &linked.link(0)).await;
    let address = called.leader().serve().await;
    let connection = endpoint(&address, None).unwrap().connect().await.unwrap();
    let request = AcknowledgeFailureRequest { id: called.failure.0 };
    let answer = FailureServiceClient::new(connection).acknowledge_failure(request).await.unwrap();
    let by = answer.into_inner().failure.unwrap().acknowledged_by.unwrap();
    let mut expected = called.agents.ledger.copy();
    let failure = expected.failures.get_mut(&called.failure).unwrap();
    assert_eq!(failure.acknowledged_by, Some(by));
    failure.acknowledged_by = Some("link to chat".to_owned());
    let event = expected.events.back_mut().unwrap();
    event.fields.insert("actor".to_owned(), "link to chat".to_owned());
    event.fields.insert("role".to_owned(), "operator".to_owned());
    let record = expected.access.audit.back_mut().unwrap();
    (record.actor, record.caller.role) = ("link to chat".to_owned(), AccessRole::Operator);
    expected.request_memory = Default::default();
    assert_eq!(linked.agents.ledger.copy(), expected);
}

#[tokio::test]
async fn first_acknowledgement_is_kept() {
    let scene = Scene::new();
    let acknowledged = Body::FailureAcknowledged { failure: scene.failure };
    scene.leader().backend.raft.propose("ann".to_owned().into(), RequestId(0), acknowledged).await.unwrap();
    let (status, page) = ask(&scene.app(), "POST", &scene.link(0)).await;
    assert!(status == 200 && page.contains("Acknowledged by ann at"), "{page}");
    assert_eq!(scene.by().as_deref(), Some("ann"));
}

#[tokio::test]
async fn invalid_links_are_refused() {
    let scene = Scene::new();
    let (app, before) = (scene.app(), scene.applied());
    let good = scene.link(0);
    let command = format!("holdfast failure ack {}", scene.failure);
    let cases = [
        (good[..good.len() - 1].to_owned(), 403, "holdfast failure ack ID"),
        (good.replace("/ack/A", "/ack/B"), 403, "holdfast failure list --open"),
        ("/ack/%3Cscript%3E".to_owned(), 403, "belongs to another cluster"),
        (scene.link(8 * DAY_MS), 410, command.as_str()),
    ];
    for (path, code, words) in cases {
        for method in ["GET", "POST"] {
            let (status, page) = ask(&app, method, &path).await;
            assert!(status == code && page.contains(words), "{method} {path}: {status} {page}");
            assert!(!page.contains("<form"), "{page}");
        }
    }
    assert_eq!((scene.applied(), scene.by()), (before, None));
    let off = self::scene(None);
    let (status, page) = ask(&off.app(), "POST", &good).await;
    assert!(status == 403 && page.contains("no ack_url"), "{page}");
}

#[tokio::test]
async fn deleted_failure_is_gone() {
    let scene = Scene::new();
    let link = scene.link(0);
    scene.agents.ledger.write().failures.clear();
    for method in ["GET", "POST"] {
        let (status, page) = ask(&scene.app(), method, &link).await;
        assert!(status == 410 && page.contains("no longer exists"), "{method} {page}");
    }
}

#[tokio::test]
async fn acknowledging_fails_without_a_leader() {
    let scene = Scene::new();
    let alone = ClusterSnapshot { leader: None, is_leader: false, ..TestCluster::healthy().live };
    let app = app(&scene.agents.agent(2, alone));
    let (status, page) = ask(&app, "POST", &scene.link(0)).await;
    assert!(status == 503 && page.contains("no leader") && page.contains("Try again"), "{page}");
    assert!(page.contains(&format!("holdfast failure ack {}", scene.failure)), "{page}");
    assert_eq!(scene.by(), None);
    let (status, page) = ask(&app, "GET", &scene.link(0)).await;
    assert!(status == 200 && page.contains("<form"), "what is known is shown: {page}");
}
