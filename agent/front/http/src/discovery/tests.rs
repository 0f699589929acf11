//! Tests the lists and the check for balancers.

use super::*;
use crate::{Client, HttpRules, router, serve};
use axum::extract::Request;
use cluster_core::{
    ids::NodeId,
    ledger::{AddressSpec, Body, CheckSpec, Kind, Ledger, MetricsSpec, PortProtocol, Probe, WorkloadSpec},
};
use holdfast_api::testing::{Agents as _, TestAgent};
use holdfast_node::{
    snapshot::{ClusterSnapshot, LiveState},
    testing::{SharedLedger, TestCluster, play, singleton},
};
use holdfast_transport::{
    acceptor::Security,
    admission::Connections,
    origin::{Origin, Proof},
};
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

fn spec(name: &str, ports: &[(&str, u16)]) -> WorkloadSpec {
    let ports = ports.iter().map(|(name, port)| ((*name).to_owned(), *port)).collect();
    WorkloadSpec { ports, ..singleton(name) }
}

/// `shop` runs on n1, on n2 with IPv6, and on n3 with a host name. `db` runs on n2.
fn shop() -> TestCluster {
    let mut stage = TestCluster::healthy();
    for (id, address) in [(1, "10.0.0.1:7400"), (2, "[fd00::2]:7400"), (3, "n3.example.org:7400")] {
        stage.ledger.nodes.get_mut(&NodeId(id)).unwrap().profile.address = address.into();
    }
    let mut shop = spec("shop", &[("http", 8_080), ("http-admin", 9_090)]);
    (shop.kind, shop.replicas) = (Kind::Replicas, 3);
    shop.metrics = Some(MetricsSpec { url: "http://127.0.0.1:9090/stats".into() });
    stage.play(Body::WorkloadsApplied { specs: vec![shop, spec("db", &[("sql", 5_432)])], if_version: None });
    for index in 0..3 {
        stage.place_at("shop", index, u64::from(index) + 1);
    }
    stage.place("db", 2);
    stage
}

fn listed(stage: &TestCluster, format: Format, query: &str) -> Value {
    let directory = Directory { ledger: &stage.ledger, live: &stage.live, me: stage.me.node };
    serde_json::from_slice(&render(directory, format, &Selection::parse(Some(query)).unwrap())).unwrap()
}

fn service(key: &str, servers: &[&str]) -> Value {
    let servers: Vec<Value> = servers.iter().map(|server| json!({ key: server })).collect();
    json!({"loadBalancer": {"servers": servers}})
}

fn suspect(live: &mut ClusterSnapshot, node: u64) {
    Arc::make_mut(Arc::make_mut(&mut live.members).get_mut(&NodeId(node)).unwrap()).state =
        LiveState::Suspect;
}

/// The status and the body. Asks as HAProxy does: with HTTP/1.0, and without `Host`.
async fn ask(agent: &TestAgent, request: &str) -> (u16, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let router = router(Arc::clone(&agent.backend), Arc::default(), HttpRules::default());
    let connections = Connections::new("test", 64, Box::new(|_| false));
    tokio::spawn(serve(listener, connections, Security::PlainText, router, std::future::pending()));
    socket.write_all(format!("{request} HTTP/1.0\r\n\r\n").as_bytes()).await.unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).await.unwrap();
    (answer[9..12].parse().unwrap(), answer.split_once("\r\n\r\n").unwrap().1.to_owned())
}

#[test]
fn traefik_gets_a_service_for_each_port() {
    let urls = |port: u16| {
        let urls = ["10.0.0.1", "[fd00::2]", "n3.example.org"].map(|host| format!("http://{host}:{port}"));
        service("url", &urls.each_ref().map(String::as_str))
    };
    let db = service("address", &["[fd00::2]:5432"]);
    let expected = json!({
        "http": {"services": {"shop": urls(8_080), "shop_http-admin": urls(9_090)}},
        "tcp": {"services": {"db": db, "db_sql": db}},
    });
    assert_eq!(listed(&shop(), Format::Traefik, ""), expected);
}

#[test]
fn a_port_speaks_http_by_its_name_or_by_a_check() {
    let mut stage = TestCluster::founded();
    let mut app = spec("app", &[("api", 81), ("grpc", 82), ("https", 83), ("smtp", 84)]);
    app.checks.push(CheckSpec::new(Probe::Http("http://127.0.0.1:81/health".into())));
    let job = WorkloadSpec { kind: Kind::Once, ..spec("job", &[("http", 85)]) };
    stage.play(Body::WorkloadsApplied { specs: vec![app, job], if_version: None });
    let all = listed(&stage, Format::Traefik, "");
    let names = |section: &str| all[section]["services"].as_object().unwrap().keys().collect::<Vec<_>>();
    assert_eq!(names("http"), ["app_api", "app_grpc", "app_https"]);
    assert_eq!(names("tcp"), ["app_api", "app_https", "app_smtp"]);
}

#[test]
fn the_lists_pass_on_protocols_addresses_and_parameters() {
    let mut stage = shop();
    let mut app = spec("app", &[("api", 81), ("dns", 53), ("http", 443)]);
    app.port_protocols.insert("dns".into(), PortProtocol::Udp);
    app.addresses.push(AddressSpec::new([10, 0, 0, 100].into()));
    app.alert_checks.push(CheckSpec::new(Probe::Grpc("127.0.0.1:81/cart".into())));
    app.alert_checks.push(CheckSpec::new(Probe::Http("https://10.0.0.100/".into())));
    app.metrics = Some(MetricsSpec { url: "http://localhost:82/a%20b?format=x%2By+z&a.b=c".into() });
    stage.play(Body::WorkloadsApplied { specs: vec![app], if_version: None });
    stage.place("app", 1);
    let expected = json!({
        "http": {"services": {
            "app": service("url", &["https://10.0.0.100:443"]),
            "app_api": service("url", &["h2c://10.0.0.1:81"]),
        }},
        "tcp": {"services": {"app_api": service("address", &["10.0.0.1:81"])}},
        "udp": {"services": {"app_dns": service("address", &["10.0.0.1:53"])}},
    });
    assert_eq!(listed(&stage, Format::Traefik, "workload=app"), expected);

    let groups = |port: &str| listed(&stage, Format::Prometheus, &format!("workload=app&port={port}"));
    assert_eq!(groups("dns"), json!([]));
    assert_eq!(groups("http")[0]["labels"]["__scheme__"], "https");
    let labels = json!({
        "cluster": "shop", "workload": "app", "index": "0", "port": "metrics", "node": "n1", "zone": "a",
        "__scheme__": "http", "__metrics_path__": "/a b", "__param_format": "x+y z",
    });
    assert_eq!(groups("metrics"), json!([{"targets": ["10.0.0.1:82"], "labels": labels}]));
}

#[test]
fn an_empty_list_is_an_answer() {
    let empty = TestCluster::healthy();
    assert_eq!(listed(&empty, Format::Traefik, ""), json!({}));
    assert_eq!(listed(&empty, Format::Prometheus, ""), json!([]));
    let mut stage = shop();
    stage.play(Body::WorkloadStopped { name: "shop".into() });
    let stopped = json!({"http": {"services": {"shop": service("url", &[])}}});
    assert_eq!(listed(&stage, Format::Traefik, "port=http"), stopped);
    assert_eq!(listed(&stage, Format::Prometheus, "workload=shop"), json!([]));
}

#[test]
fn prometheus_gets_a_target_for_each_port_of_each_instance() {
    let mut stage = shop();
    suspect(&mut stage.live, 3);
    let targets = |query: &str| {
        let groups = listed(&stage, Format::Prometheus, query);
        let target = |group: &Value| group["targets"][0].as_str().unwrap().to_owned();
        groups.as_array().unwrap().iter().map(target).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(targets(""), "[fd00::2]:5432 10.0.0.1:8080 10.0.0.1:9090 [fd00::2]:8080 [fd00::2]:9090");
    assert_eq!(
        targets("workload=shop%2Cdb&port=sql&port=http"),
        "[fd00::2]:5432 10.0.0.1:8080 [fd00::2]:8080"
    );
    let labels = json!({
        "cluster": "shop", "workload": "shop", "index": "0", "port": "http-admin", "node": "n1", "zone": "a",
        "__scheme__": "http", "__metrics_path__": "/stats",
    });
    let all = listed(&stage, Format::Prometheus, "");
    assert_eq!(all[2]["labels"], labels);
    assert!(all[1]["labels"]["__metrics_path__"].is_null());
}

#[tokio::test]
async fn the_check_says_whether_an_instance_serves_on_this_host_also_without_a_leader() {
    let stage = shop();
    let live = ClusterSnapshot { leader: None, ..stage.live.clone() };
    let agent = SharedLedger::of(&stage).agent(1, live.clone());
    for method in ["GET", "HEAD", "OPTIONS"] {
        for (name, status) in
            [("shop", 200), ("db", 503), ("shoq", 404), ("shop?absent=404", 200), ("db?absent=404", 404)]
        {
            assert_eq!(
                ask(&agent, &format!("{method} /v1/healthy/{name}")).await.0,
                status,
                "{method} {name}"
            );
        }
    }
    assert!(ask(&agent, "GET /v1/discovery/traefik").await.1.contains("http://10.0.0.1:8080"));
    assert_eq!(ask(&agent, "GET /v1/discovery/prometheus?name=shop").await.0, 400);
    let not_serving = Arc::new([("shop".to_owned(), 0)].into());
    agent.live.send_replace(Arc::new(ClusterSnapshot { not_serving, ..live }));
    assert_eq!(ask(&agent, "GET /v1/healthy/shop").await, (503, "no instance of shop serves on n1\n".into()));
}

#[tokio::test]
async fn an_agent_without_a_ledger_answers_with_an_error() {
    let stage = shop();
    let agent = SharedLedger::of(&stage).agent(1, stage.live.clone());
    *agent.backend.ledger.write() = Ledger::default();
    for path in [
        "/v1/discovery/traefik",
        "/v1/discovery/prometheus",
        "/v1/healthy/shop",
        "/v1/healthy/shop?absent=404",
    ] {
        assert_eq!(ask(&agent, &format!("GET {path}")).await, (503, NO_LEDGER.into()), "{path}");
    }
}

#[tokio::test]
async fn an_agent_that_has_just_started_gives_no_list_but_answers_for_its_host() {
    let stage = shop();
    let agent =
        SharedLedger::of(&stage).agent(1, ClusterSnapshot { is_starting: true, ..stage.live.clone() });
    assert_eq!(ask(&agent, "GET /v1/discovery/traefik").await.0, 503);
    assert_eq!(ask(&agent, "GET /v1/healthy/shop").await.0, 200);
}

#[tokio::test]
async fn a_list_is_kept_until_the_ledger_or_a_member_changes() {
    let mut stage = shop();
    let agent = SharedLedger::of(&stage).agent(1, stage.live.clone());
    let lists = Lists::default();
    let get =
        async || lists.get(&agent.backend, Format::Traefik, Selection::default()).await.unwrap().unwrap();
    let has = async |server: &str| String::from_utf8_lossy(&get().await).contains(server);
    let first = get().await;
    agent.live.send_replace(Arc::new(stage.live.clone()));
    assert_eq!(get().await.as_ptr(), first.as_ptr());

    assert!(has("n3.example.org").await);
    suspect(&mut stage.live, 3);
    agent.live.send_replace(Arc::new(stage.live.clone()));
    assert!(!has("n3.example.org").await && has("10.0.0.1").await);
    stage.live.not_serving = Arc::new([("shop".to_owned(), 0)].into());
    agent.live.send_replace(Arc::new(stage.live.clone()));
    assert!(!has("10.0.0.1").await && has(":5432").await);
    let (stop, request) = (Body::WorkloadStopped { name: "db".into() }, cluster_core::ids::RequestId(0));
    play(&mut agent.backend.ledger.write(), stage.now, "local", request, stop);
    assert!(!has(":5432").await);
}

#[tokio::test]
async fn other_hosts_need_tls_unless_plain_http_is_set() {
    let stage = shop();
    let agent = SharedLedger::of(&stage).agent(1, stage.live.clone());
    for (plain_metrics, is_encrypted, status) in [(false, false, 403), (true, false, 200), (false, true, 200)]
    {
        let rules = HttpRules { needs_tls: true, plain_metrics, ..HttpRules::default() };
        let mut router = router(Arc::clone(&agent.backend), Arc::default(), rules);
        for path in ["/v1/discovery/traefik", "/v1/discovery/prometheus", "/v1/healthy/shop"] {
            let proof = if is_encrypted { Proof::Anonymous } else { Proof::PlainText };
            let origin = Origin { connection: 1, address: "10.0.0.50:50000".parse().ok(), proof };
            let request = Request::get(path).header("host", "shop.example.org").extension(Client(origin));
            let answer = tower::Service::call(&mut router, request.body(axum::body::Body::empty()).unwrap());
            assert_eq!(answer.await.unwrap().status(), status, "{path}");
        }
    }
}
