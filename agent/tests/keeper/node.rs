//! The node under test: its directory, its keeper, and the agent's connection to the keeper.

use cluster_core::{
    ids::{ClusterId, LeaseEpoch, LogId, NodeId},
    lease::{Grant, Renewal, RenewalAnswer, RenewalVerdict},
    timing::LAN,
};
use holdfast_common::{clock, ports::free_ports};
use holdfast_guard::{
    keeper::{
        protocol::{AgentInfo, Issued, ToAgent, ToKeeper},
        secret::KeeperSecret,
        state::State,
    },
    page::PageReader,
    sys::ProcessId,
};
use holdfast_keeper_client::handle::{Keeper, KeeperEvent, Setup};
pub use holdfast_wait::until_async as until;
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::{Duration, Instant},
};
use tokio::sync::mpsc;

pub const ME: NodeId = NodeId(0x11);
pub const PEER: NodeId = NodeId(0x22);
pub const CLUSTER: ClusterId = ClusterId(5);
pub const EPOCH: LeaseEpoch = LeaseEpoch(7);
/// The longest wait in these tests. What they wait for comes much sooner.
pub const PATIENCE: Duration = Duration::from_secs(20);
pub const FEED_EVERY: Duration = Duration::from_millis(200);

/// A node with a keeper and the agent's connection to it.
pub struct Node {
    pub dir: tempfile::TempDir,
    pub setup: Setup,
    pub keeper: Option<Keeper>,
    pub events: mpsc::Receiver<KeeperEvent>,
    pub info: AgentInfo,
}

pub fn free_port() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, free_ports(1).unwrap().start).into()
}

impl Node {
    pub async fn start() -> Self {
        Self::start_from(env!("CARGO_BIN_EXE_holdfast").into()).await
    }

    pub async fn start_from(exe: PathBuf) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let guards = dir.path().join("guards");
        fs::create_dir(&guards).unwrap();
        let setup = Setup {
            exe,
            node: ME,
            boot: clock::boot_id().unwrap(),
            listen: free_port(),
            secret: KeeperSecret::load_or_make(&guards).unwrap(),
            dir: guards,
        };
        let (keeper, events) = attach(&setup).await;
        let info = AgentInfo {
            long: Issued::Nothing,
            profile: LAN.name.into(),
            cluster: Some(CLUSTER),
            ..AgentInfo::default()
        };
        Self { dir, setup, keeper: Some(keeper), events, info }
    }

    pub fn keeper(&self) -> &Keeper {
        self.keeper.as_ref().unwrap()
    }

    pub fn send_info(&self) {
        self.keeper().send(&ToKeeper::AgentInfo(self.info.clone()));
    }

    /// Ends the agent as if it had been killed.
    pub async fn lose_agent(&mut self) {
        self.keeper = None;
        while self.events.recv().await.is_some() {}
    }

    pub async fn next_agent(&mut self) {
        assert!(self.keeper.is_none());
        let (keeper, events) = attach(&self.setup).await;
        (self.keeper, self.events) = (Some(keeper), events);
    }

    pub fn process(&self) -> ProcessId {
        State::read(&self.setup.dir).unwrap().unwrap().process
    }

    /// Sends the agent's information again and again, until `pick` accepts an event of the keeper.
    pub async fn wait_for_event<T>(&mut self, pick: impl Fn(&KeeperEvent) -> Option<T>) -> T {
        let give_up = Instant::now() + PATIENCE;
        while Instant::now() < give_up {
            self.send_info();
            let until = tokio::time::Instant::now() + FEED_EVERY;
            while let Ok(Some(event)) = tokio::time::timeout_at(until, self.events.recv()).await {
                if let Some(found) = pick(&event) {
                    return found;
                }
            }
        }
        panic!("the expected event never came");
    }

    /// Grants a lease with this node as the only voter.
    pub fn grant_to_itself(&mut self) {
        self.grant_with(vec![ME]);
    }

    pub fn grant_with(&mut self, voters: Vec<NodeId>) {
        self.info.issued = Issued::Granted(Grant {
            epoch: EPOCH,
            voters: vec![voters.into_iter().collect()],
            voter_config: LogId { term: 1, index: 2 },
            lease: LAN.lease,
        });
        self.info.wanted = Some(true);
    }

    pub async fn asked_itself(&mut self) -> Renewal {
        self.wait_for_event(|event| match event {
            KeeperEvent::Received(ToAgent::RenewalRequest { from: None, renewal, .. }) => Some(*renewal),
            _ => None,
        })
        .await
    }

    pub fn acknowledge(&self, r: &Renewal) {
        let (session, nonce) = (r.session, r.nonce);
        let answer = RenewalAnswer { voter: ME, session, nonce, verdict: RenewalVerdict::Acked };
        self.keeper().send(&ToKeeper::VoterAnswer(answer));
    }

    /// Whether the deadline page has a valid deadline for this node's guards.
    pub fn has_lease(&self) -> bool {
        let page = PageReader::open(&self.setup.dir, EPOCH);
        page.is_ok_and(|p| p.read().is_ok_and(|content| !content.deadline.is_over(clock::now())))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // Ends the keeper too, when a test has failed.
        if let Ok(Some(state)) = State::read(&self.setup.dir)
            && state.process.is_alive().unwrap_or(false)
        {
            signal(state.process, Signal::KILL);
        }
        let _keep = &self.dir;
    }
}

pub async fn attach(setup: &Setup) -> (Keeper, mpsc::Receiver<KeeperEvent>) {
    let (sender, events) = mpsc::channel(4_096);
    (Keeper::start(setup.clone(), sender).await.unwrap(), events)
}

pub fn signal(process: ProcessId, signal: Signal) {
    kill_process(Pid::from_raw(process.pid.cast_signed()).unwrap(), signal).unwrap();
}

pub fn is_alive(process: ProcessId) -> bool {
    process.is_alive().unwrap()
}
