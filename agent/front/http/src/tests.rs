//! Tests the probes and `/metrics` over a real connection.

use super::*;
use holdfast_api::testing::{Agents as _, TestAgent};
use holdfast_common::limits::HTTP_POSTS;
use holdfast_node::{
    snapshot::ClusterSnapshot,
    testing::{SharedLedger, TestCluster},
};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

async fn get_from(agent: &TestAgent, path: &str) -> (u16, String) {
    let (status, _, text) = get_as(agent, path, "*/*").await;
    (status, text)
}

/// The status, content type and body for a client that accepts `accept`.
async fn get_as(agent: &TestAgent, path: &str, accept: &str) -> (u16, String, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}{path}", listener.local_addr().unwrap());
    let router = router(Arc::clone(&agent.backend), Arc::default(), HttpRules::default());
    tokio::spawn(serve(
        listener,
        Connections::new("test", 64, Box::new(|_| false)),
        Security::PlainText,
        router,
        std::future::pending(),
    ));
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap();
    let request = client.get(url).header(ACCEPT, accept).timeout(Duration::from_secs(5));
    let answer = request.send().await.unwrap();
    let kind = answer.headers().get(CONTENT_TYPE).map_or("", |kind| kind.to_str().unwrap()).to_owned();
    (answer.status().as_u16(), kind, answer.text().await.unwrap())
}

#[tokio::test]
async fn agent_without_a_leader_is_healthy_and_not_ready() {
    let stage = TestCluster::healthy();
    let agent = SharedLedger::of(&stage).agent(1, stage.live.clone());
    assert_eq!(get_from(&agent, "/healthz").await.0, 200);
    assert_eq!(get_from(&agent, "/readyz").await.0, 200);
    agent.live.send_replace(Arc::new(ClusterSnapshot { leader: None, ..stage.live.clone() }));
    assert_eq!(get_from(&agent, "/healthz").await.0, 200);
    let (status, sentence) = get_from(&agent, "/readyz").await;
    assert!(status == 503 && sentence.contains("no leader"), "{status} {sentence}");
    assert_eq!(get_from(&agent, "/elsewhere").await.0, 404);
}

#[tokio::test]
async fn metrics_describe_the_cluster_and_the_process() {
    let stage = TestCluster::healthy();
    let agent = SharedLedger::of(&stage).agent(1, stage.live.clone());
    let (status, text) = get_from(&agent, "/metrics").await;
    assert_eq!(status, 200);
    for line in [
        "holdfast_up 1",
        "holdfast_nodes{state=\"alive\"} 3",
        "holdfast_nodes{state=\"dead\"} 0",
        "holdfast_leader 1",
        "holdfast_workload_instances_running{workload=\"counter\"} 1",
        "holdfast_failures_open 0",
    ] {
        assert!(text.lines().any(|found| found == line), "{line} is missing in:\n{text}");
    }
    assert!(
        text.contains("\nprocess_resident_memory_bytes ") && text.contains("\nprocess_cpu_seconds_total ")
    );
}

/// Checks the same as `promtool check metrics`, for the default format.
#[tokio::test]
async fn every_metric_has_a_help_and_a_type() {
    let stage = TestCluster::healthy();
    let agent = SharedLedger::of(&stage).agent(1, stage.live.clone());
    let (_, kind, text) = get_as(&agent, "/metrics", "*/*").await;
    assert_eq!(kind, "text/plain; version=0.0.4; charset=utf-8");
    let about = |what: &str, name: &str| {
        let start = format!("# {what} {name} ");
        text.lines().find_map(|line| line.strip_prefix(&start)).unwrap_or_default().to_owned()
    };
    let names: std::collections::BTreeSet<&str> = text
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(|line| line.split(['{', ' ']).next().unwrap())
        .collect();
    assert!(names.len() > 15, "{text}");
    for name in names {
        let histogram = ["_bucket", "_sum", "_count"].iter().find_map(|end| name.strip_suffix(end));
        let (name, kind) = match histogram {
            Some(name) => (name, "histogram"),
            None if name.ends_with("_total") => (name, "counter"),
            None => (name, "gauge"),
        };
        assert!(about("HELP", name).len() > 5, "{name} has no help in:\n{text}");
        assert_eq!(about("TYPE", name), kind, "{name}");
    }
    let (_, kind, open) =
        get_as(&agent, "/metrics", "application/openmetrics-text;version=1.0.0,*/*;q=0.1").await;
    assert!(kind.starts_with("application/openmetrics-text") && open.ends_with("# EOF\n"), "{kind} {open}");
    assert!(open.contains("\n# TYPE process_cpu_seconds counter\n"), "{open}");
}

#[test]
fn beat_resets_the_age_of_a_pulse() {
    let pulse = Pulse::default();
    std::thread::sleep(Duration::from_millis(30));
    assert!(pulse.age() >= Duration::from_millis(30));
    pulse.beat();
    assert!(pulse.age() < Duration::from_millis(30));
}

#[tokio::test]
async fn slow_posts_block_neither_probes_nor_metrics() {
    let stage = TestCluster::healthy();
    let agent = SharedLedger::of(&stage).agent(1, stage.live.clone());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let router = router(Arc::clone(&agent.backend), Arc::default(), HttpRules::default());
    let connections = Connections::new("test", 200, Box::new(|_| false));
    tokio::spawn(serve(listener, connections, Security::PlainText, router, std::future::pending()));
    let head = "POST /api/v2/alerts HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nContent-Length: 99\r\n\r\n[";
    let mut slow = Vec::new();
    for _ in 0..=HTTP_POSTS {
        let mut socket = tokio::net::TcpStream::connect(address).await.unwrap();
        socket.write_all(head.as_bytes()).await.unwrap();
        slow.push(socket);
    }
    // One request is refused once all others are in progress.
    let answered = slow.iter().map(|socket| Box::pin(socket.readable()));
    futures::future::select_all(answered).await.0.unwrap();
    for path in ["/healthz", "/readyz", "/-/healthy", "/metrics"] {
        let request = format!("GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
        let mut socket = tokio::net::TcpStream::connect(address).await.unwrap();
        socket.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        socket.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 200"), "{path}: {answer}");
    }
}

/// The status of a request from this host with these headers.
async fn status_of(router: &Router, method: &str, path: &str, headers: &[(&str, &str)]) -> (u16, String) {
    let mut request = Request::builder()
        .method(method)
        .uri(path)
        .header(CONTENT_TYPE, "application/json")
        .header(ACCEPT, "text/html");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let user = holdfast_transport::local_user::LocalUser { uid: Some(0), groups: Vec::new() };
    let address: SocketAddr = "127.0.0.1:50000".parse().unwrap();
    let origin = Origin { connection: 1, address: Some(address), proof: Proof::User(user) };
    let request = request.extension(Client(origin)).extension(ConnectInfo(address));
    let answer =
        tower::Service::call(&mut router.clone(), request.body(axum::body::Body::from("[]")).unwrap());
    let answer = answer.await.unwrap();
    let location = answer.headers().get("location").map(|to| to.to_str().unwrap().to_owned());
    (answer.status().as_u16(), location.unwrap_or_default())
}

#[tokio::test]
async fn no_route_serves_a_page_of_another_site() {
    let stage = TestCluster::healthy();
    let agent = SharedLedger::of(&stage).agent(2, stage.live.clone());
    let names = Arc::new(["https://Ops.example.com/x", "web-1.example.com:7400"].into_iter().collect());
    let router =
        router(Arc::clone(&agent.backend), Arc::default(), HttpRules { names, ..HttpRules::default() });
    let renamed = [("host", "other.example:7401"), ("origin", "http://other.example:7401")];
    let cross_site = [("host", "127.0.0.1:7401"), ("origin", "http://other.example")];
    for (path, needs, _) in routes::groups().into_iter().flat_map(|(_, routes)| routes) {
        if needs == RouteNeeds::Nothing {
            continue;
        }
        let path = path
            .replace("healthy/{name}", "healthy/counter")
            .split('/')
            .map(|part| if part.starts_with('{') { "1" } else { part })
            .collect::<Vec<_>>()
            .join("/");
        for (method, headers) in [("GET", &renamed[..1]), ("POST", &renamed), ("POST", &cross_site)] {
            let (status, to) = status_of(&router, method, &path, headers).await;
            // A redirection leads to a page that is tested, too.
            assert!(status >= 400 || to.starts_with('/'), "{method} {path} {headers:?}: {status}");
        }
        for host in [
            "127.0.0.1:7401",
            "[::1]:7401",
            "localhost",
            "web-1",
            "ops.example.com",
            "WEB-1.example.com.:7401",
        ] {
            for method in ["GET", "POST"].into_iter().filter(|_| needs == RouteNeeds::Place) {
                let (status, _) = status_of(&router, method, &path, &[("host", host)]).await;
                assert!(matches!(status, 200 | 405), "{method} {path} at {host}: {status}");
            }
        }
    }
}
