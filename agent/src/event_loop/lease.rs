//! Connects the event loop with the keeper: tells it what the lease needs, passes on renewals, and reads the deadline
//! page.
//!
//! The keeper renews the lease by itself. It receives the agent's whole state several times a second, and takes these
//! messages as the agent's sign of life, so it notices an event loop that hangs. Renewals go to the voters both by the
//! keeper's datagrams and over the agent's streams. If this node votes, renewals of other nodes that reach its keeper
//! are answered here.
//!
//! The rules are in `cluster_core::lease::Holder`, and the keeper's process is in `keeper`.

use super::lease_pages::DeadlinePages;
use cluster_core::{
    ids::{BootId, ClusterId, LeaseEpoch, NodeId},
    lease::{Grant, Renewal, RenewalAnswer, VoterConfig, length_of},
    time::Instant,
    timing::Timing,
};
use holdfast_common::clock;
use holdfast_guard::keeper::protocol::{AgentInfo, Issued, Route, ToAgent, ToKeeper};
use holdfast_keeper_client::{
    contacts::Contacts,
    handle::{Keeper, KeeperEvent},
};
use holdfast_node::replica::Replica;
use holdfast_peer::streams::{self, Stream};
use holdfast_transport::client::Peers;
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::sync::{Notify, mpsc};
use tokio_util::task::AbortOnDropHandle;

/// Interval of messages to the keeper while nothing changes.
const SEND_EVERY: Duration = Duration::from_millis(250);
/// A renewal that waited longer is dropped. It would count from now, and delay the start of a lost node's work
/// elsewhere.
const LATE: Duration = Duration::from_millis(500);
/// Interval at which the addresses of the voters' keepers are looked up again, since host names may resolve
/// differently.
const ROUTE_EVERY: Duration = Duration::from_secs(2);
/// The same interval while a voter's keeper has no known address.
const ROUTE_AGAIN: Duration = Duration::from_millis(300);

#[derive(Default)]
struct State {
    cluster: Option<ClusterId>,
    issued: Issued,
    long: Issued,
    wanted: Option<bool>,
    leader: Option<NodeId>,
    /// The voters' addresses.
    addresses: BTreeMap<NodeId, String>,
    /// Addresses of nodes that may soon vote. The keeper gets routes to them in advance, because this agent may be
    /// frozen when the voters change.
    coming: BTreeMap<NodeId, String>,
    routes: BTreeMap<NodeId, Route>,
    streams: BTreeMap<NodeId, Stream<Renewal>>,

    sent_at: Instant,
}

/// The state that the event loop and the tasks share.
struct Core {
    me: NodeId,
    timing: Timing,
    dev: bool,
    replica: Arc<Replica>,
    keeper: Keeper,
    contacts: Arc<Contacts>,
    reroute: Notify,
    state: Mutex<State>,
}

/// The parts of a `KeeperLink`; `run` makes them.
pub struct Parts {
    pub me: NodeId,
    pub boot: BootId,
    pub timing: Timing,
    pub guards_dir: PathBuf,
    /// With `--dev` the keeper ends with the agent.
    pub dev: bool,
    pub replica: Arc<Replica>,
    pub peers: Arc<Peers>,
    pub keeper: Keeper,
    pub keeper_events: mpsc::Receiver<KeeperEvent>,
    pub contacts: Arc<Contacts>,
}

/// The event loop's handle on the lease. When it is dropped, this agent's tasks end and the keeper goes on.
pub struct KeeperLink {
    core: Arc<Core>,
    peers: Arc<Peers>,
    pages: DeadlinePages,
    answers: mpsc::Sender<RenewalAnswer>,
    _tasks: Vec<AbortOnDropHandle<()>>,
}

impl KeeperLink {
    #[must_use]
    pub fn new(parts: Parts) -> Self {
        let Parts { me, boot, timing, guards_dir, dev, replica, peers, keeper, contacts, .. } = parts;
        let (reroute, state) = (Notify::new(), Mutex::default());
        let pages = DeadlinePages::new(guards_dir, boot);
        let core = Core { me, timing, dev, replica, keeper, contacts, reroute, state };
        let core = Arc::new(core);
        let (answers, answered) = mpsc::channel::<RenewalAnswer>(256);
        let tasks = vec![
            AbortOnDropHandle::new(tokio::spawn(core.clone().forward_answers(answered))),
            AbortOnDropHandle::new(tokio::spawn(core.clone().handle_keeper_events(parts.keeper_events))),
            AbortOnDropHandle::new(tokio::spawn(core.clone().maintain_routes())),
        ];
        Self { core, peers, pages, answers, _tasks: tasks }
    }

    /// Sets the short and the long epoch that the ledger grants to this node, and the voters that keep the leases.
    /// `issued` is `None` while the ledger isn't known yet.
    pub fn set_grant(
        &mut self,
        issued: Option<[LeaseEpoch; 2]>,
        VoterConfig { at: voter_config, groups: voters }: VoterConfig,
        lease: Duration,
        addresses: &BTreeMap<NodeId, String>,
        coming: &BTreeMap<NodeId, String>,
    ) {
        {
            let mut state = self.core.lock();
            let grant = |at: usize, before: &Issued| match issued.map(|epochs| epochs[at]) {
                Some(LeaseEpoch::NONE) => Issued::Nothing,
                Some(epoch) if !addresses.is_empty() => Issued::Granted(Grant {
                    epoch,
                    voters: voters.clone(),
                    voter_config,
                    lease: length_of(epoch, lease),
                }),
                _ => before.clone(),
            };
            let (short, long) = (grant(0, &state.issued), grant(1, &state.long));
            // Called at each change of the ledger, and most changes don't affect the lease.
            if (&short, &long, addresses, coming)
                == (&state.issued, &state.long, &state.addresses, &state.coming)
            {
                return;
            }
            (state.issued, state.long) = (short, long);
            state.addresses.clone_from(addresses);
            state.coming.clone_from(coming);
            self.core.send_state(&mut state);
        }
        self.dial();
        self.core.reroute.notify_one();
    }

    /// Called after each turn of the event loop: sets the cluster, whether anything on this node needs the lease, and
    /// the leader.
    pub fn update(&mut self, cluster: Option<ClusterId>, wanted: bool, leader: Option<NodeId>) {
        let changed = {
            let mut state = self.core.lock();
            let changed = (cluster, Some(wanted)) != (state.cluster, state.wanted);
            (state.cluster, state.wanted, state.leader) = (cluster, Some(wanted), leader);
            if changed || clock::raw().since(state.sent_at) >= SEND_EVERY {
                self.core.send_state(&mut state);
            }
            changed
        };
        if changed {
            self.dial();
            self.core.reroute.notify_one();
        }
    }

    /// Whether an instance may start under this epoch now.
    pub fn holds(&mut self, epoch: LeaseEpoch) -> bool {
        self.pages.has_room(epoch)
    }

    /// Ends the keeper: this node has left, or everything on it has ended.
    pub fn retire(&self) {
        self.core.keeper.retire();
    }

    /// Keeps a stream to each voter while the lease is needed, and none otherwise.
    fn dial(&mut self) {
        let mut state = self.core.lock();
        let Some(cluster) = state.cluster.filter(|_| state.wanted == Some(true)) else {
            state.streams.clear();
            return;
        };
        let State { addresses, streams, .. } = &mut *state;
        streams.retain(|node, stream| addresses.get(node) == Some(&stream.address));
        for (node, address) in addresses.iter().filter(|(node, _)| **node != self.core.me) {
            streams.entry(*node).or_insert_with(|| {
                streams::renewals(self.peers.clone(), cluster, *node, address.clone(), self.answers.clone())
            });
        }
    }
}

impl Core {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder of the lease's state panics")
    }

    /// Sends the keeper the whole state, because the keeper may be a new one.
    fn send_state(&self, state: &mut State) {
        state.sent_at = clock::raw();
        self.keeper.send(&ToKeeper::AgentInfo(AgentInfo {
            profile: self.timing.name.to_owned(),
            cluster: state.cluster,
            issued: state.issued.clone(),
            long: state.long.clone(),
            wanted: state.wanted,
            leader: state.leader,
            routes: state.routes.values().cloned().collect(),
            ends_with_agent: self.dev,
        }));
    }

    async fn forward_answers(self: Arc<Self>, mut answers: mpsc::Receiver<RenewalAnswer>) {
        while let Some(answer) = answers.recv().await {
            self.keeper.send(&ToKeeper::VoterAnswer(answer));
        }
    }

    async fn handle_keeper_events(self: Arc<Self>, mut events: mpsc::Receiver<KeeperEvent>) {
        while let Some(event) = events.recv().await {
            match event {
                KeeperEvent::Connected => self.send_state(&mut self.lock()),
                KeeperEvent::Received(message) => self.handle_message(message),
            }
        }
    }

    fn handle_message(&self, message: ToAgent) {
        match message {
            ToAgent::Hello(_) | ToAgent::Alive => {}
            ToAgent::Relay { voter, at, renewal } => {
                if clock::raw().since(at) < LATE
                    && let Some(stream) = self.lock().streams.get(&voter)
                {
                    stream.send(renewal);
                }
            }
            ToAgent::RenewalRequest { from, at, cluster, renewal } => {
                self.answer_renewal(from, at, cluster, &renewal)
            }
            ToAgent::UnknownKey { voter, key_id } => {
                if self.contacts.forget(voter, key_id) {
                    tracing::info!(%voter, "a voter's keeper has a new secret: asking for the new key");
                    self.reroute.notify_one();
                }
            }
            // Nothing runs here, so the lease wasn't renewed.
            ToAgent::Expired(epoch) if self.lock().wanted == Some(false) => {
                tracing::info!(epoch = epoch.0, "this node's lease has ended, as nothing runs here");
            }
            ToAgent::Expired(epoch) => {
                tracing::warn!(
                    epoch = epoch.0,
                    long = epoch.is_long(),
                    "a lease of this node ran out: its guards pause or stop the instances that need it"
                );
            }
            ToAgent::Revoked(epoch) => {
                // Only logged: the voters' logs may still lose the revoking entry, and the deadline stops the instances
                // in any case.
                tracing::warn!(epoch = epoch.0, "the voters report that this node's lease is revoked");
            }
        }
    }

    /// Answers a renewal as a voter. A renewal of this node itself is treated like that of any other.
    fn answer_renewal(&self, from: Option<SocketAddr>, at: Instant, cluster: ClusterId, renewal: &Renewal) {
        if clock::raw().since(at) >= LATE || self.lock().cluster != Some(cluster) {
            return;
        }
        let verdict = self.replica.acknowledgements().renew(clock::raw(), renewal);
        let (session, nonce) = (renewal.session, renewal.nonce);
        let answer = RenewalAnswer { voter: self.me, session, nonce, verdict };
        self.keeper.send(&match from {
            None => ToKeeper::VoterAnswer(answer),
            Some(to) => ToKeeper::SendAnswer { to, node: renewal.node, answer },
        });
    }

    /// Keeps the addresses of the keepers of all voters, and of nodes that may soon vote, known while the lease is
    /// needed.
    async fn maintain_routes(self: Arc<Self>) {
        loop {
            match self.update_routes().await {
                Some(pause) => _ = tokio::time::timeout(pause, self.reroute.notified()).await,
                None => self.reroute.notified().await,
            }
        }
    }

    /// Returns the time until the next update; `None` while nothing on this node needs the lease.
    async fn update_routes(&self) -> Option<Duration> {
        let voters: Vec<(NodeId, String)> = {
            let mut state = self.lock();
            let State { addresses, coming, routes, wanted, .. } = &mut *state;
            routes.retain(|voter, _| addresses.contains_key(voter) || coming.contains_key(voter));
            if *wanted == Some(true) {
                let all = addresses.iter().chain(&*coming);
                all.filter(|(n, _)| **n != self.me).map(|(n, a)| (*n, a.clone())).collect()
            } else {
                Vec::new()
            }
        };
        if voters.is_empty() {
            return None;
        }
        let asked = voters.iter().map(|(voter, address)| self.contacts.contact(*voter, address));
        let found = futures::future::join_all(asked).await;
        let mut missing = false;
        let mut state = self.lock();
        let before = state.routes.clone();
        for ((voter, _), contact) in voters.into_iter().zip(found) {
            match contact {
                Ok(contact) => {
                    let route = Route {
                        voter,
                        key: contact.key,
                        key_id: contact.key_id,
                        addresses: contact.addresses,
                    };
                    state.routes.insert(voter, route);
                }
                Err(error) => {
                    tracing::debug!(%voter, %error, "no route to a voter's keeper");
                    missing = true;
                }
            }
        }
        if state.routes != before {
            self.send_state(&mut state);
        }
        Some(if missing { ROUTE_AGAIN } else { ROUTE_EVERY })
    }
}
