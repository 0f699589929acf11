//! Agents for tests: the real services, with a ledger that commits at once.

use super::routes;
use crate::{
    access::{Refusals, gate::AccessGate, local::LocalRules, signer::Signer},
    http::dashboard::{Web, WebSettings},
    recording::{Archive, Recorder},
    shared::{
        Actor, ClusterRecovery, ClusterSnapshot, ConfirmedRead, LogReader, ProposeError, Raft, RaftView,
        ReadError, RecoveredCluster, RecoveryPreview, Shared,
    },
    view::testing::{TestCluster, identity, play_as},
};
use cluster_core::{
    ids::{LogId, NodeId, RequestId},
    ledger::{Body, Ledger, Reply},
    timing::LAN,
};
use futures::future::BoxFuture;
use holdfast_notify::ChannelTester;
use holdfast_transport::{
    acceptor::{self, Security},
    admission::Connections,
    client::Peers,
    local_user::LocalUser,
    server,
    tls::HTTP2,
};
use std::{
    path::Path,
    sync::{Arc, RwLock},
    time::Duration,
};
use tokio::{
    net::TcpListener,
    sync::{broadcast, watch},
};

/// Commits at once if it leads. Otherwise there is no leader.
struct ImmediateRaft {
    leads: bool,
    ledger: Arc<RwLock<Ledger>>,
    applied: Arc<watch::Sender<u64>>,
    fault: Fault,
}

/// What is wrong with a leader.
#[derive(Clone, Default)]
pub enum Fault {
    #[default]
    None,
    /// It is lost after it has written a command, and before it answers.
    Silent,
    /// It has lost the lead: another agent writes its commands, and its own ledger gets them later.
    Behind(Arc<RwLock<Ledger>>),
}

fn no_leader() -> ProposeError {
    ProposeError::NoLeader { detail: "this agent doesn't lead".into() }
}

impl Raft for ImmediateRaft {
    fn propose(
        &self,
        actor: Actor,
        request: RequestId,
        body: Body,
    ) -> BoxFuture<'_, Result<(LogId, Reply), ProposeError>> {
        Box::pin(async move {
            if !self.leads {
                return Err(no_leader());
            }
            let written = |ledger: &Arc<RwLock<Ledger>>| {
                let mut ledger = ledger.write().unwrap();
                let now = ledger.clock;
                play_as(&mut ledger, now, actor, request, body)
            };
            if let Fault::Behind(leaders) = &self.fault {
                let done = written(leaders);
                let (from, to, applied) = (leaders.clone(), self.ledger.clone(), self.applied.clone());
                tokio::spawn(async move {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                    let ledger = from.read().unwrap().clone();
                    let index = ledger.applied.index;
                    *to.write().unwrap() = ledger;
                    applied.send_replace(index);
                });
                return Ok(done);
            }
            let done = written(&self.ledger);
            self.applied.send_replace(done.0.index);
            if matches!(self.fault, Fault::Silent) {
                std::future::pending::<()>().await;
            }
            Ok(done)
        })
    }

    /// The leader is taken for one of an older version, so that reads are forwarded to it.
    fn confirm_read(&self) -> BoxFuture<'_, Result<ConfirmedRead, ReadError>> {
        let leads = self.leads;
        Box::pin(
            async move { if leads { Ok(ConfirmedRead::default()) } else { Err(ReadError::OlderLeader) } },
        )
    }

    fn view(&self) -> RaftView {
        RaftView { role: if self.leads { "leader" } else { "follower" }, ..RaftView::default() }
    }

    fn take_snapshot(&self) -> BoxFuture<'_, Result<u64, ProposeError>> {
        Box::pin(async { Ok(1) })
    }

    fn transfer_leader(&self, _: NodeId) -> BoxFuture<'_, Result<(), ProposeError>> {
        Box::pin(async { Err(no_leader()) })
    }
}

struct Stub;

fn web_settings() -> WebSettings {
    let address = "127.0.0.1:7401".parse().expect("it is an address");
    WebSettings {
        node: NodeId(1),
        public: false,
        address,
        has_tls: false,
        host: "127.0.0.1".into(),
        url: None,
    }
}

impl ChannelTester for Stub {
    fn test(&self, channel: String) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(async move { Err(format!("{channel} refused")) })
    }
}

impl ClusterRecovery for Stub {
    fn preview(&self) -> BoxFuture<'_, Result<RecoveryPreview, String>> {
        Box::pin(async { Err("the cluster has a leader".into()) })
    }

    fn why_not_off(&self, _: NodeId) -> BoxFuture<'_, Option<String>> {
        Box::pin(async { None })
    }

    fn recover(&self, _: Actor, _: Vec<String>) -> BoxFuture<'_, Result<RecoveredCluster, String>> {
        Box::pin(async { Err("the cluster has a leader".into()) })
    }
}

impl LogReader for Stub {
    fn tail(&self, workload: &str, index: u32, _: u64) -> BoxFuture<'_, Result<(Vec<u8>, u64), String>> {
        let text = format!("log of {workload} {index}\n").into_bytes();
        Box::pin(async move { Ok((text, 1)) })
    }

    fn after(&self, _: &str, _: u32, offset: u64) -> BoxFuture<'_, Result<(Vec<u8>, u64), String>> {
        Box::pin(async move { Ok((Vec::new(), offset)) })
    }
}

pub struct TestAgent {
    pub shared: Arc<Shared>,
    pub live: watch::Sender<Arc<ClusterSnapshot>>,
}

/// A ledger that all test agents share, as if replication took no time.
pub struct SharedLedger {
    pub ledger: Arc<RwLock<Ledger>>,
    applied: Arc<watch::Sender<u64>>,
}

impl SharedLedger {
    pub fn of(stage: &TestCluster) -> Self {
        let applied = Arc::new(watch::channel(stage.ledger.applied.index).0);
        Self { ledger: Arc::new(RwLock::new(stage.ledger.clone())), applied }
    }

    pub fn agent(&self, id: u64, live: ClusterSnapshot) -> TestAgent {
        self.faulty_agent(id, live, Fault::None)
    }

    pub fn faulty_agent(&self, id: u64, live: ClusterSnapshot, fault: Fault) -> TestAgent {
        let (live, seen) = watch::channel(Arc::new(live));
        let raft = ImmediateRaft {
            leads: seen.borrow().is_leader,
            ledger: Arc::clone(&self.ledger),
            applied: Arc::clone(&self.applied),
            fault,
        };
        let (peers, me) = (Arc::new(Peers::new(None)), identity(id).node);
        let archive = Archive {
            me,
            recorder: Arc::new(Recorder::new(me)),
            peers: peers.clone(),
            live: seen.clone(),
            ledger: Arc::clone(&self.ledger),
        };
        let shared = Shared {
            identity: identity(id),
            timing: LAN,
            ledger: Arc::clone(&self.ledger),
            live: seen,
            applied: self.applied.subscribe(),
            raft: Arc::new(raft),
            peers,
            archive: Arc::new(archive),
            recovery: Arc::new(Stub),
            tester: Arc::new(Stub),
            logs: Arc::new(Stub),
            exe: "/bin/false".into(),
            start_arguments: None,
            has_last_resort: false,
            secret_files: Default::default(),
            seeds: Vec::new(),
            drills: Arc::default(),
            web: Arc::new(Web::new(web_settings(), Arc::new(LocalRules::new(None)))),
            signer: Arc::new(Signer::open(Path::new("/nowhere"), None).unwrap()),
            exports: Arc::default(),
            local_events: broadcast::channel(16).0,
            answers: Arc::default(),
        };
        TestAgent { shared: Arc::new(shared), live }
    }
}

impl TestAgent {
    /// Listens on a free port of loopback; ends with the test's runtime.
    pub async fn serve(&self) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let routes = routes(&self.shared);
        let connections = Connections::new("test", 99, Box::new(|_| false));
        let incoming = acceptor::tcp(listener, connections.clone(), Security::PlainText, HTTP2);
        let gate = AccessGate {
            node: self.shared.identity.node,
            name: self.shared.identity.name.clone(),
            ledger: self.shared.ledger.clone(),
            live: self.shared.live.clone(),
            local: Arc::new(LocalRules::new(None)),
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
    LocalRules::new(None).name(&LocalUser { uid, groups: Vec::new() })
}
