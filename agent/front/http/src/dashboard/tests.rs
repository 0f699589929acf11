//! The dashboard over real connections from this host.

use super::{data, standings::HOSTS_MAX};
use crate::{HttpRules, router, serve};
use cluster_core::{
    ids::{FailureId, NodeId},
    ledger::{AccessRole, Body, FailureState, NodeState, Scheduling, Severity, Subject},
    protection::Standing,
};
use holdfast_access::credential::Credential;
use holdfast_api::{
    testing::{Agents as _, TestAgent},
    web::sessions::Person,
};
use holdfast_dashboard::{Frame, Language, pages};
use holdfast_node::testing::{SharedLedger, TestCluster, heard, node_up, singleton};
use holdfast_transport::{acceptor::Security, admission::Connections};
use reqwest::{Client, Response, redirect::Policy};
use rustix::time::{ClockId, clock_gettime};
use std::{sync::Arc, time::Duration};
use tokio::net::TcpListener;

pub(super) struct Site {
    agent: TestAgent,
    agents: SharedLedger,
    client: Client,
    base: String,
}

impl Site {
    /// n2 is dead, and ran `counter`.
    async fn open() -> Self {
        let mut stage = TestCluster::healthy();
        stage.die(2);
        stage.play(Body::FailureOpened { subject: Subject::Node(NodeId(2)), caused_by: None });
        Self::of(&stage).await
    }

    pub(super) async fn of(stage: &TestCluster) -> Self {
        let agents = SharedLedger::of(stage);
        let agent = agents.agent(1, stage.live.clone());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let base = format!("http://{}", listener.local_addr().unwrap());
        let router = router(Arc::clone(&agent.backend), Arc::default(), HttpRules::default());
        let connections = Connections::new("test", 64, Box::new(|_| false));
        tokio::spawn(serve(listener, connections, Security::PlainText, router, std::future::pending()));
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let client =
            Client::builder().no_proxy().redirect(Policy::none()).tls_certs_only([]).build().unwrap();
        Self { agent, agents, client, base }
    }

    pub(super) async fn get(&self, path: &str, headers: &[(&str, &str)]) -> (u16, String) {
        let mut request = self.client.get(format!("{}{path}", self.base)).header("accept", "text/html");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let answer = request.send().await.unwrap();
        (answer.status().as_u16(), answer.text().await.unwrap())
    }

    async fn post(&self, path: &str, cookie: &str, fields: &str) -> Response {
        let request = self.client.post(format!("{}{path}", self.base)).header("cookie", cookie);
        let request = request.header("content-type", "application/x-www-form-urlencoded");
        request.body(fields.to_owned()).send().await.unwrap()
    }

    /// Logs in with this role. Returns the cookie, and the secret of forms.
    async fn log_in(&self, role: AccessRole) -> (String, String) {
        let sessions = &self.agent.backend.web.sessions;
        let code = sessions.invite(Person { name: "anna".into(), role, credential: Credential::Host });
        let (status, page) = self.get(&format!("/login/{code}"), &[]).await;
        assert!(status == 200 && page.contains("anna"), "{page}");
        let answer = self.post(&format!("/login/{code}"), "", "").await;
        assert_eq!((answer.status().as_u16(), answer.headers()["location"].to_str().unwrap()), (303, "/"));
        let set = answer.headers()["set-cookie"].to_str().unwrap().to_owned();
        assert!(set.contains("HttpOnly") && set.contains("SameSite=Lax"), "{set}");
        let cookie = set.split(';').next().unwrap().to_owned();
        assert_eq!(
            self.post(&format!("/login/{code}"), "", "").await.status().as_u16(),
            410,
            "it is used up"
        );
        let secret = sessions.find(cookie.split_once('=').unwrap().1).unwrap().secret;
        (cookie, secret)
    }
}

#[tokio::test]
async fn every_page_is_served_to_users_of_this_host() {
    let site = Site::open().await;
    for path in [
        "/",
        "/failures",
        "/failures/1",
        "/nodes",
        "/nodes/n2",
        "/workloads",
        "/workloads/counter",
        "/alerts",
        "/silences",
        "/availability?by=zone&days=7&target=99,5%25",
        "/events",
        "/events?audit=1",
    ] {
        let path = match path {
            "/failures/1" => {
                let id = *site.agents.ledger.copy().failures.keys().next().unwrap();
                format!("/failures/{id}")
            }
            path => path.to_owned(),
        };
        let (status, page) = site.get(&path, &[("accept-language", "zh")]).await;
        assert!(status == 200 && page.contains("<html lang=\"zh-CN\">"), "{path}: {status} {page}");
        let english = page.split("<span lang=\"en\">").nth(1);
        let english = english.and_then(|rest| rest.split("</span>").next());
        // The evidence of this cluster, which no agent writes.
        assert!(english.is_none_or(|text| text == "silent for 1000 ms"), "{path}: {english:?}");
    }
    for path in ["/nodes/n9", "/workloads/none", "/failures/x", "/failures/999999", "/nope"] {
        let (status, page) = site.get(path, &[]).await;
        assert!(status == 404 && page.contains("There is no such page"), "{path}: {status} {page}");
    }
    assert!(site.get("/assets/style.css", &[]).await.1.contains("color-scheme"));
    let text = site.client.get(&site.base).send().await.unwrap().text().await.unwrap();
    assert!(text.starts_with("Holdfast. HTTP has"), "for programs, as before: {text}");
}

#[tokio::test]
async fn events_are_found_by_the_words_that_the_page_shows() {
    let site = Site::open().await;
    for (search, language, is_found) in
        [("失联", "zh", true), ("last seen", "zh", true), ("失联", "en", false), ("离开", "zh", false)]
    {
        let (status, page) = site.get(&format!("/events?q={search}"), &[("accept-language", language)]).await;
        assert!(status == 200 && page.contains("<tbody>") == is_found, "{search} {language}: {page}");
    }
}

#[tokio::test]
async fn names_that_lead_here_need_a_login() {
    let site = Site::open().await;
    assert_eq!(site.get("/", &[("host", "evil.example")]).await.0, 401);
    let (cookie, _) = site.log_in(AccessRole::Viewer).await;
    assert_eq!(site.get("/", &[("host", "holdfast.example"), ("cookie", &cookie)]).await.0, 200);
}

#[tokio::test]
async fn visitors_of_a_proxy_on_this_host_need_a_login() {
    let site = Site::open().await;
    assert_eq!(site.get("/", &[("x-forwarded-for", "203.0.113.5")]).await.0, 401);
}

#[tokio::test]
async fn the_address_of_a_form_leads_back_to_its_page() {
    let site = Site::open().await;
    for (form, page) in [
        ("/nodes/n3/drain", "/nodes/n3"),
        ("/failures/1/acknowledge", "/failures/1"),
        ("/failures/1/unacknowledge", "/failures/1"),
        ("/silences/1/end", "/silences"),
        ("/logout", "/"),
    ] {
        let answer = site.client.get(format!("{}{form}", site.base)).send().await.unwrap();
        assert_eq!((answer.status().as_u16(), &answer.headers()["location"]), (303, &page.parse().unwrap()));
    }
}

#[tokio::test]
async fn an_operator_acts_and_a_viewer_does_not() {
    let site = Site::open().await;
    let (cookie, secret) = site.log_in(AccessRole::Operator).await;
    let good = format!("secret={secret}");
    let scheduling = || site.agents.ledger.copy().nodes[&NodeId(3)].scheduling;
    for (cookie, fields, status) in
        [("", &good, 401), (&cookie, &"secret=x".to_owned(), 403), (&cookie, &String::new(), 403)]
    {
        assert_eq!(site.post("/nodes/n3/drain", cookie, fields).await.status().as_u16(), status, "{fields}");
    }
    assert_eq!(scheduling(), Scheduling::Eligible);
    let answer = site.post("/nodes/n3/drain", &cookie, &good).await;
    assert_eq!(answer.headers()["location"], "/nodes/n3");
    assert_ne!(scheduling(), Scheduling::Eligible);
    let refresh = [("cookie", cookie.as_str()), ("sec-fetch-dest", "empty")];
    assert!(!site.get("/nodes/n3", &refresh).await.1.contains("n3 is being drained."), "an open page asks");
    let (_, page) = site.get("/nodes/n3", &[("cookie", &cookie)]).await;
    assert!(page.contains("n3 is being drained."), "{page}");
    assert!(!site.get("/nodes/n3", &[("cookie", &cookie)]).await.1.contains("n3 is being drained."), "once");

    let id: FailureId = *site.agents.ledger.copy().failures.keys().next().unwrap();
    assert_eq!(
        site.post(&format!("/failures/{id}/acknowledge"), &cookie, &good).await.status().as_u16(),
        303
    );
    let by = site.agents.ledger.copy().failures[&id].acknowledged_by.clone();
    assert_eq!(by.as_deref(), Some("anna"));
    assert_ne!(site.agents.ledger.copy().failures[&id].state, FailureState::Closed);
    let back = format!("/failures/{id}/unacknowledge");
    assert!(site.get(&format!("/failures/{id}"), &[("cookie", &cookie)]).await.1.contains(&back));
    assert_eq!(site.post(&back, &cookie, &good).await.status().as_u16(), 303);
    assert!(!site.agents.ledger.copy().is_acknowledged(id));

    let (viewer, secret) = site.log_in(AccessRole::Viewer).await;
    let answer = site.post("/nodes/n3/undrain", &viewer, &format!("secret={secret}")).await;
    assert_eq!(answer.status().as_u16(), 409);
    let refusal = answer.text().await.unwrap();
    assert!(
        refusal.contains("role operator") && refusal.contains("href=\"&#x2f;nodes&#x2f;n3\""),
        "{refusal}"
    );
    assert!(!site.get("/nodes/n3", &[("cookie", &viewer)]).await.1.contains("<button>Give"));
    site.post("/logout", &cookie, "").await;
    assert_eq!(site.post("/nodes/n3/undrain", &cookie, &good).await.status().as_u16(), 401);
    assert_eq!(site.agents.ledger.copy().nodes[&NodeId(2)].state, NodeState::Dead);
}

#[tokio::test]
async fn silences_are_added_and_wrong_ones_are_explained() {
    let site = Site::open().await;
    let (cookie, secret) = site.log_in(AccessRole::Operator).await;
    let send = async |matchers: &str, lasts: &str| {
        let fields = format!("secret={secret}&matchers={matchers}&lasts={lasts}&comment=a+b");
        let answer = site.post("/silences", &cookie, &fields).await;
        (answer.status().as_u16(), answer.text().await.unwrap())
    };
    let (status, page) = send("alert%3DNodeDead%0D%0Anode%3Dn2", "soon").await;
    assert!(status == 400 && page.contains("node=n2") && page.contains("soon"), "{page}");
    assert_eq!(send("", "2h").await.0, 400);
    assert_eq!(send("alert%3DNodeDead%0D%0Anode%3Dn2", "2h").await.0, 303);
    let ledger = site.agents.ledger.copy();
    let silence = ledger.silences.values().next().unwrap();
    assert_eq!((silence.matchers.len(), silence.comment.as_str()), (2, "a b"));
}

#[tokio::test]
async fn what_was_typed_survives_the_end_of_a_session() {
    let site = Site::open().await;
    let (cookie, secret) = site.log_in(AccessRole::Operator).await;
    site.post("/logout", &cookie, "").await;
    let fields = format!("secret={secret}&matchers=alert%3DNodeDead&lasts=3h&comment=a+b");
    let answer = site.post("/silences", &cookie, &fields).await;
    assert_eq!(answer.status().as_u16(), 401);
    let page = answer.text().await.unwrap().replace("&#x2f;", "/").replace("&amp;", "&");
    let link = "/silences?comment=a%20b&lasts=3h&matchers=alert%3DNodeDead";
    assert!(page.contains("Your session has ended") && page.contains(&format!("\"{link}#add\"")), "{page}");
    let (cookie, _) = site.log_in(AccessRole::Operator).await;
    let (_, form) = site.get(link, &[("cookie", &cookie)]).await;
    for typed in ["alert=NodeDead</textarea>", "value=\"3h\"", "value=\"a b\""] {
        assert!(form.contains(typed), "{typed}: {form}");
    }
}

#[tokio::test]
async fn draining_the_last_node_that_gets_work_warns() {
    const WARNING: &str = "No other node can run its workloads. These stop until a node can: counter.";
    let site = Site::of(&TestCluster::healthy()).await;
    let (cookie, secret) = site.log_in(AccessRole::Operator).await;
    let drain = async |node: &str| {
        site.post(&format!("/nodes/{node}/drain"), &cookie, &format!("secret={secret}")).await;
        site.get(&format!("/nodes/{node}"), &[("cookie", &cookie)]).await.1
    };
    assert!(!drain("n1").await.contains(WARNING) && !drain("n3").await.contains(WARNING));
    let (_, form) = site.get("/nodes/n2", &[("cookie", &cookie)]).await;
    assert!(form.contains(WARNING) && !form.contains("All its workloads move"), "{form}");
    let page = drain("n2").await;
    assert!(page.contains(&format!("n2 is being drained. {WARNING}")), "{page}");
}

#[tokio::test]
async fn every_page_says_that_there_is_no_leader() {
    let site = Site::of(&TestCluster::healthy()).await;
    site.agent.live.send_modify(|live| Arc::make_mut(live).leader = None);
    for path in ["/", "/failures", "/nodes", "/nodes/n2", "/workloads", "/alerts", "/silences", "/events"] {
        let (status, page) = site.get(path, &[]).await;
        assert!(status == 200 && page.contains("There is no leader: nothing is moved"), "{path}: {page}");
    }
    let (_, page) = site.get("/workloads/counter", &[]).await;
    assert!(page.contains("? of 1 instances run") && !page.contains("chip good"), "{page}");
}

#[tokio::test]
async fn alerts_say_who_takes_care_of_them() {
    let mut stage = TestCluster::healthy();
    stage.die(2);
    stage.play(Body::FailureOpened { subject: Subject::Node(NodeId(2)), caused_by: None });
    let failure = *stage.ledger.failures.keys().next().unwrap();
    stage.play(Body::AlertRaised {
        name: "NodeDead".into(),
        severity: Severity::Critical,
        dedup_key: "NodeDead/n2".into(),
        failure: Some(failure),
        labels: [("node".to_owned(), "n2".to_owned())].into(),
        summary: "n2 is dead".into(),
        description: "".into(),
    });
    let site = Site::of(&stage).await;
    let (_, before) = site.get("/alerts", &[]).await;
    assert!(!before.contains("Acknowledged") && !before.contains("Silenced"), "{before}");
    let (cookie, secret) = site.log_in(AccessRole::Operator).await;
    site.post(&format!("/failures/{failure}/acknowledge"), &cookie, &format!("secret={secret}")).await;
    let silence = format!("secret={secret}&matchers=alert%3DNodeDead&lasts=2h");
    site.post("/silences", &cookie, &silence).await;
    let (_, page) = site.get("/alerts", &[]).await;
    assert!(page.contains("Acknowledged by anna") && page.contains("Silenced by anna until"), "{page}");
}

#[tokio::test]
async fn a_wrong_target_is_explained_and_kept() {
    let site = Site::open().await;
    let (_, page) = site.get("/availability?target=101", &[]).await;
    assert!(page.contains("value=\"101\"") && page.contains("must be a percentage below 100"), "{page}");
    assert!(!site.get("/availability?target=99,5%25", &[]).await.1.contains("must be a percentage"));
}

#[tokio::test]
async fn open_pages_hear_of_changes() {
    let site = Site::open().await;
    let mut events = site.client.get(format!("{}/live", site.base)).send().await.unwrap();
    assert_eq!(events.headers()["content-type"], "text/event-stream");
    let (cookie, secret) = site.log_in(AccessRole::Operator).await;
    site.post("/nodes/n3/drain", &cookie, &format!("secret={secret}")).await;
    let event = tokio::time::timeout(Duration::from_secs(5), events.chunk()).await.unwrap().unwrap().unwrap();
    assert_eq!(event, "data: changed\n\n");
}

/// A cluster with as many nodes and workloads as are supported, all running.
fn large(nodes: u64, workloads: u64) -> TestCluster {
    let mut stage = TestCluster::founded();
    for id in 4..=nodes {
        stage.play(node_up(id, 1));
        Arc::make_mut(&mut stage.live.members).insert(NodeId(id), Arc::new(heard(id)));
    }
    let names: Vec<String> = (0..workloads).map(|n| format!("w{n}")).collect();
    for part in names.chunks(500) {
        let specs = part.iter().map(|name| singleton(name)).collect();
        stage.play(Body::WorkloadsApplied { specs, if_version: None });
    }
    for (n, name) in names.iter().enumerate() {
        stage.place(name, n as u64 % nodes + 1);
    }
    stage
}

#[tokio::test]
async fn the_grid_follows_the_protection() {
    let mut stage = TestCluster::healthy();
    let (_, page) = Site::of(&stage).await.get("/", &[]).await;
    assert!(page.contains(">protected<") && page.matches(">can take over<").count() == 2, "{page}");
    stage.die(3);
    let site = Site::of(&stage).await;
    for path in ["/", "/workloads/counter", "/workloads?q=risk"] {
        let (_, page) = site.get(path, &[]).await;
        assert!(page.contains(">at risk<") && !page.contains("an take over"), "{path}: {page}");
    }
}

#[tokio::test]
async fn the_host_of_a_workload_is_among_the_limited_hosts_of_its_row() {
    // The name n99 is the last one in alphabetical order.
    let stage = large(HOSTS_MAX as u64 + 10, 99);
    let agent = SharedLedger::of(&stage).agent(1, stage.live.clone());
    let standings = data::workload(&agent.backend, "w98").unwrap().standings;
    assert_eq!((standings.hosts.len(), standings.omitted), (HOSTS_MAX, 10));
    assert_eq!(standings.hosts["n99"], Standing::Runs);
}

/// The CPU time of this thread. It doesn't grow while other programs run.
fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.try_into().unwrap(), time.tv_nsec.try_into().unwrap())
}

/// `cargo test --release -p holdfast --lib large_cluster -- --nocapture` prints the times of an optimized build.
#[tokio::test]
async fn the_overview_of_a_large_cluster_is_quick() {
    let stage = large(1_000, 5_000);
    let agent = SharedLedger::of(&stage).agent(1, stage.live.clone());
    let before = cpu_time();
    let found = data::overview(&agent.backend);
    let read = cpu_time() - before;
    assert_eq!((found.status.nodes.len(), found.status.workloads.len()), (1_000, 5_000));
    let frame = Frame {
        language: Language::English,
        path: "/",
        cluster: "shop",
        node: "n1",
        now_ms: 0,
        visitor: None,
        notice: None,
        has_leader: true,
        is_live: true,
    };
    let page =
        pages::overview(&frame, &found.status, &found.grid, &found.failures, &found.alerts, &found.left_out);
    let whole = cpu_time() - before;
    println!("read in {read:?}, shown after {whole:?}, {} bytes", page.len());
    let limit = if cfg!(debug_assertions) { Duration::from_secs(5) } else { Duration::from_millis(200) };
    assert!(whole < limit, "{read:?} {whole:?}");
}

#[tokio::test]
async fn an_open_page_gets_no_more_news_after_its_session() {
    let site = Site::open().await;
    let (cookie, _) = site.log_in(AccessRole::Viewer).await;
    let live = site.client.get(format!("{}/live", site.base)).header("cookie", &cookie).send().await.unwrap();
    site.agent.backend.web.sessions.end(cookie.split_once('=').unwrap().1);
    assert_eq!(tokio::time::timeout(Duration::from_secs(20), live.text()).await.unwrap().unwrap(), "");
}

#[tokio::test]
async fn the_form_takes_a_silence_as_the_command_line_does() {
    let site = Site::open().await;
    let (cookie, secret) = site.log_in(AccessRole::Operator).await;
    for (typed, matchers) in
        [("NodeDead", 1), ("NodeDead+node%3Dn2", 2), ("alert%3DA%0Anode+%3D+n2", 2), ("text%3Da+b", 1)]
    {
        let answer =
            site.post("/silences", &cookie, &format!("secret={secret}&lasts=1h&matchers={typed}")).await;
        assert_eq!(answer.status().as_u16(), 303, "{typed}");
        let ledger = site.agents.ledger.copy();
        assert_eq!(ledger.silences.values().last().unwrap().matchers.len(), matchers, "{typed}");
    }
}

#[tokio::test]
async fn a_link_ends_with_its_token() {
    let site = Site::open().await;
    let person =
        Person { name: "anna".into(), role: AccessRole::Admin, credential: Credential::Token("gone".into()) };
    let link = format!("/login/{}", site.agent.backend.web.sessions.invite(person));
    assert_eq!((site.get(&link, &[]).await.0, site.post(&link, "", "").await.status().as_u16()), (410, 410));
}

#[tokio::test]
async fn events_keep_the_words_of_a_user_in_chinese() {
    let mut stage = TestCluster::healthy();
    stage.play(Body::AlertRaised {
        name: "Mine".into(),
        severity: cluster_core::ledger::Severity::Warning,
        dedup_key: "mine".into(),
        failure: None,
        labels: [].into(),
        summary: "web-1 is dead".into(),
        description: "".into(),
    });
    let summary = cluster_core::text::catalogue::ends::MARKED_OVER.with(&[&"web-1 is dead"]);
    stage.play(Body::AlertEnded { dedup_key: "mine".into(), summary });
    let (_, page) = Site::of(&stage).await.get("/events", &[("accept-language", "zh")]).await;
    assert_eq!(page.matches("Mine：web-1 is dead").count(), 2, "{page}");
    assert!(page.contains("加入集群") && !page.contains(": over"), "{page}");
}
