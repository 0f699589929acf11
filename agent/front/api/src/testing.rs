//! Agents for tests: the real services, with a ledger that commits at once.

#![allow(clippy::unwrap_used)]

use crate::{
    backend::{Backend, ClusterRecovery, RecoveredCluster, RecoveryPreview},
    routes,
    view::ApiView,
    web::{WebSettings, WebState},
};
use cluster_core::{
    any_error::{AnyError, format_err},
    ids::NodeId,
    text::Text,
};
use futures::future::BoxFuture;
use holdfast_access::{Refusals, gate::AccessGate, local::LocalRules, signer::Signer};
use holdfast_node::{
    raft::Actor,
    snapshot::ClusterSnapshot,
    testing::{LeaderFault, SharedLedger, TestCluster},
};
use holdfast_notify::ChannelTester;
use holdfast_probes::ProbeContext;
use holdfast_recording::Archive;
use holdfast_secrets::Vault;
use holdfast_transport::{
    acceptor::{self, Security},
    admission::Connections,
    local_user::LocalUser,
    server,
    tls::HTTP2,
};
use std::{path::Path, sync::Arc};
use tokio::{
    net::TcpListener,
    sync::{broadcast, watch},
};

struct Stub;

fn web_settings() -> WebSettings {
    let address = "127.0.0.1:7401".parse().expect("it is an address");
    WebSettings {
        node: NodeId(1),
        public: false,
        address,
        has_tls: false,
        agent: "127.0.0.1:7400".into(),
        url: None,
    }
}

impl ChannelTester for Stub {
    fn test(&self, channel: String) -> BoxFuture<'_, Result<String, AnyError>> {
        Box::pin(async move { Err(format_err!("{channel} refused")) })
    }
}

impl ClusterRecovery for Stub {
    fn preview(&self) -> BoxFuture<'_, Result<RecoveryPreview, AnyError>> {
        Box::pin(async { Err(format_err!("the cluster has a leader")) })
    }

    fn why_not_off(&self, _: NodeId) -> BoxFuture<'_, Option<Text>> {
        Box::pin(async { None })
    }

    fn recover(&self, _: Actor, _: Vec<String>) -> BoxFuture<'_, Result<RecoveredCluster, AnyError>> {
        Box::pin(async { Err(format_err!("the cluster has a leader")) })
    }
}

pub struct TestAgent {
    pub backend: Arc<Backend>,
    pub live: watch::Sender<Arc<ClusterSnapshot>>,
}

/// Makes agents that share a ledger.
pub trait Agents {
    fn faulty_agent(&self, id: u64, live: ClusterSnapshot, fault: LeaderFault) -> TestAgent;

    fn agent(&self, id: u64, live: ClusterSnapshot) -> TestAgent {
        self.faulty_agent(id, live, LeaderFault::None)
    }
}

impl Agents for SharedLedger {
    fn faulty_agent(&self, id: u64, live: ClusterSnapshot, fault: LeaderFault) -> TestAgent {
        let (local, live) = self.node(id, live, fault);
        let backend = Backend {
            probes: Arc::new(ProbeContext::without_settings(local.clone())),
            archive: Arc::new(Archive::new(&local)),
            recovery: Arc::new(Stub),
            tester: Arc::new(Stub),
            guards: "/nowhere".into(),
            drills: Arc::default(),
            web: WebState::new(
                web_settings(),
                Arc::new(LocalRules::new(holdfast_config::LocalAccess::default())),
            ),
            signer: Arc::new(Signer::open(Path::new("/nowhere"), None).unwrap()),
            vault: Arc::new(Vault::open(Path::new("/nowhere")).unwrap()),
            exports: Arc::default(),
            local_events: broadcast::channel(16).0,
            answers: Arc::default(),
            local,
        };
        TestAgent { backend: Arc::new(backend), live }
    }
}

/// Gives a cluster for tests its [`ApiView`].
pub trait Viewed {
    fn view(&self) -> ApiView<'_>;
}

impl Viewed for TestCluster {
    fn view(&self) -> ApiView<'_> {
        ApiView { ledger: &self.ledger, live: &self.live, me: &self.me, now: self.now }
    }
}

impl TestAgent {
    /// Listens on a free port of loopback; ends with the test's runtime.
    pub async fn serve(&self) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let routes = routes(&self.backend);
        let connections = Connections::new("test", 99, Box::new(|_| false));
        let incoming = acceptor::tcp(listener, connections.clone(), Security::PlainText, HTTP2);
        let gate = AccessGate {
            node: self.backend.identity.node,
            name: self.backend.identity.name.clone(),
            ledger: self.backend.ledger.clone(),
            live: self.backend.live.clone(),
            local: Arc::new(LocalRules::new(holdfast_config::LocalAccess::default())),
            is_open: false,
            refusals: Arc::<Refusals>::default(),
        };
        let stop = std::future::pending();
        tokio::spawn(server::serve(incoming, routes, Arc::new(gate), connections, None, stop));
        address
    }
}

/// The name of the user that runs the test, as the agent shows it.
pub fn own_name() -> String {
    let uid = Some(rustix::process::geteuid().as_raw());
    LocalRules::new(holdfast_config::LocalAccess::default()).name(&LocalUser { uid, groups: Vec::new() })
}
