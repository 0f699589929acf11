//! Gossip: the membership state machine, the streams with neighbours, and what membership does to find out whether a
//! silent peer is gone.
//!
//! `cluster_core::membership` decides. `reporter` sends its findings to the voters.

use super::{
    datagrams::DatagramCheck,
    keeper_keys::KeeperKeys,
    peer_streams::PeerStreams,
    questions::Questions,
    signals::{Signal, Signals},
    voters::Voters,
};
use crate::{
    cluster::bootstrap::meeting,
    context::LoopContext,
    input::{Input, Moved},
};
use cluster_core::{
    ids::{Incarnation, NodeId, SessionId},
    ledger::{Event as LedgerEvent, EventType},
    membership::{Effect, Event, Heartbeat, Hello, MemberRecord, MemberState, Membership, Opinion},
    text::catalogue::evidence,
    time::Instant,
};
use holdfast_common::clock;
use holdfast_guard::keeper::secret::{Introduction, KeeperSecret};
use holdfast_node::own_address::Move;
use holdfast_peer::{
    calls::{self, AgentDescription, DiscoveryMessage, PeerError},
    convert::Beat,
    findings::SentReport,
    gossip::{self, GossipListener, GossipMessage, KeyRequest, StreamEvent},
};
use holdfast_transport::second_addresses;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::sync::{broadcast, oneshot};

/// A heartbeat that waited longer to be read shows that this agent was kept from hearing others.
const LATE: Duration = Duration::from_millis(80);

pub struct Gossip {
    context: Arc<LoopContext>,
    members: Membership,
    streams: PeerStreams,
    questions: Questions,
    keys: KeeperKeys,
    datagrams: DatagramCheck,
    voters: Arc<Voters>,
    /// The keeper's secret, from which this agent makes keys for other nodes.
    secret: KeeperSecret,
    listener: Arc<dyn GossipListener>,
    /// Shows suspicions to `events -f`.
    local_events: broadcast::Sender<LedgerEvent>,
}

impl Gossip {
    pub fn new(
        context: Arc<LoopContext>,
        now: Instant,
        me: MemberRecord,
        seeds: Vec<String>,
        secret: KeeperSecret,
        listener: Arc<dyn GossipListener>,
        local_events: broadcast::Sender<LedgerEvent>,
    ) -> Self {
        let mut members = Membership::new(me, context.timing, now, rand::random());
        members.step(now, Event::Seeds(seeds), &mut Vec::new());
        Self {
            members,
            streams: PeerStreams::default(),
            questions: Questions::new(context.clone()),
            keys: KeeperKeys::new(now),
            datagrams: DatagramCheck::new(now),
            voters: Arc::default(),
            secret,
            listener,
            local_events,
            context,
        }
    }

    pub const fn members(&self) -> &Membership {
        &self.members
    }

    pub const fn streams(&self) -> &PeerStreams {
        &self.streams
    }

    /// The current address of a node: by gossip, else by the ledger, else by the configuration of voters.
    pub fn address(&self, node: NodeId) -> Option<String> {
        let gossiped = self.members.member(node).map(|m| m.record.address.clone());
        let listed = || self.context.replica.read(|l| l.nodes.get(&node).map(|n| n.profile.address.clone()));
        let address = gossiped.or_else(listed).or_else(|| self.voters.addresses.get(&node).cloned());
        address.filter(|address| !address.is_empty())
    }

    /// Runs one step of membership and carries out its effects.
    pub fn step(&mut self, now: Instant, event: Event, signals: &mut Signals) {
        let mut effects = Vec::new();
        self.members.step(now, event, &mut effects);
        for effect in effects {
            self.carry_out(now, effect, signals);
        }
    }

    pub fn set_voters(&mut self, now: Instant, voters: Arc<Voters>, signals: &mut Signals) {
        let ids = voters.ids().collect();
        self.voters = voters;
        self.step(now, Event::Voters(ids), signals);
    }

    /// An agent of this cluster was met: a seed, a joiner, or a probed address.
    pub fn meet(&mut self, now: Instant, meeting: DiscoveryMessage, signals: &mut Signals) {
        for (announced, second) in &meeting.second_addresses {
            second_addresses::learn(announced, second);
        }
        let hello = Hello {
            record: member_record(&meeting.sender),
            members: meeting.members.iter().map(member_record).collect(),
        };
        self.step(now, Event::Hello(hello), signals);
    }

    /// Announces this host's new address. Other hosts may have got new ones at the same time.
    pub fn announce(&mut self, now: Instant, Moved { address, http }: Moved, signals: &mut Signals) {
        self.step(now, Event::Moved(address.clone()), signals);
        let incarnation = self.members.me().incarnation;
        self.context.identity.address.change(|announced| {
            let from = core::mem::replace(&mut announced.address, address);
            (announced.http, announced.incarnation) = (http, incarnation);
            announced.moved = Some(Move { from, at: std::time::Instant::now() });
        });
    }

    /// A heartbeat, which arrived `waited` ago.
    pub fn receive(&mut self, now: Instant, heartbeat: Heartbeat, waited: Duration, signals: &mut Signals) {
        if waited > LATE {
            self.step(now, Event::Late(waited), signals);
            signals.send(Signal::Late(waited));
        }
        self.step(now, Event::Heartbeat(heartbeat), signals);
    }

    pub fn stream(&mut self, now: Instant, event: StreamEvent, signals: &mut Signals) {
        match event {
            StreamEvent::Opened { peer, id, outbox, dialled } => {
                if self.streams.opened(peer, id, outbox, dialled) {
                    signals.news = true;
                    self.step(now, Event::StreamOpened { peer }, signals);
                    self.request_key(now, peer);
                }
            }
            StreamEvent::Ended { peer, id, why } => {
                tracing::debug!(%peer, why, "a stream with a peer ended");
                if self.streams.ended(peer, id) {
                    self.context.archive.recorder.peer_gone(peer);
                    signals.news = true;
                    signals.send(Signal::StreamEnded(peer));
                    self.step(now, Event::StreamEnded { peer }, signals);
                }
            }
        }
    }

    fn carry_out(&mut self, now: Instant, effect: Effect, signals: &mut Signals) {
        match effect {
            Effect::Send { to, heartbeat } => self.send_heartbeat(now, to, heartbeat),
            Effect::Connect { peer, address } => self.connect(peer, address, signals),
            Effect::Reconnect { peer, address } => {
                self.context.peers.forget(&address);
                signals.news |= self.streams.hang_up(peer);
                self.connect(peer, address, signals);
            }
            Effect::Disconnect { peer } => {
                // The next stream must not use a connection that is stuck. A connection that isn't stuck closes with
                // its last user.
                if let Some(address) = self.streams.address(peer) {
                    self.context.peers.forget(address);
                }
                // Membership doesn't want this link any more, so its end is no evidence. This event removes the link,
                // too.
                if self.streams.hang_up(peer) {
                    signals.news = true;
                    self.step(now, Event::StreamEnded { peer }, signals);
                }
            }
            Effect::Probe { address } => self.greet(address),
            Effect::ProbeBurst { peer, address, nonce, count, every } => {
                self.context.prober.probe(peer, &address, nonce, count, every);
            }
            Effect::Dial { peer, address } => self.questions.dial(peer, address),
            Effect::AskHelp { helper, subject } => {
                if let Some(address) = self.address(helper) {
                    self.questions.ask_opinion(helper, &address, subject);
                }
            }
            Effect::AnswerHelp { to, subject, opinion } => {
                self.questions.opinions.answer(to, subject, opinion);
            }
            Effect::Report(report) => {
                signals.news = true;
                signals.send(Signal::Findings(report));
            }
            Effect::AnswerPoll { to, subject, hears } if to == self.context.me() => {
                signals.send(Signal::PollAnswered { observer: to, subject, hears });
            }
            Effect::AnswerPoll { to, subject, hears } => self.questions.polls.answer(to, subject, hears),
            Effect::Changed { node, before, .. } => {
                (signals.news, signals.evaluate) = (true, true);
                let record = self.members.member(node).map_or(self.members.me(), |m| &m.record).clone();
                if record.state == MemberState::Suspect && before != Some(MemberState::Suspect) {
                    self.announce_suspicion(&record.name);
                }
                // Its name may stand for another address now.
                self.context.prober.doubt(node, &record.address);
                signals.send(Signal::MemberChanged(Box::new(record)));
            }
            Effect::Removed { node } => {
                (signals.news, signals.evaluate) = (true, true);
                signals.send(Signal::MemberRemoved(node));
            }
            Effect::Refuted { incarnation } => {
                signals.news = true;
                self.store_incarnation(incarnation);
            }
            Effect::Duplicate { node, sessions } => self.report_duplicate(node, sessions, signals),
        }
    }

    fn connect(&mut self, peer: NodeId, address: String, signals: &mut Signals) {
        if !self.streams.is_dialled(peer, &address) {
            let dialler = gossip::dial(self.context.peers.clone(), self.listener.clone(), peer, address);
            signals.news |= self.streams.dial(peer, dialler);
        }
    }

    /// A voter's heartbeat to the leader carries its lease acknowledgements.
    fn send_heartbeat(&self, now: Instant, to: NodeId, heartbeat: Heartbeat) {
        let to_leader =
            self.voters.contains(self.context.me()) && self.context.consensus_leader() == Some(to);
        let account = to_leader.then(|| self.context.replica.acknowledgements().account(now));
        let zone = &self.context.identity.zone;
        let is_near = |peer: NodeId| self.members.member(peer).is_none_or(|m| m.record.zone == *zone);
        let peers = self.streams.connected().iter().map(|peer| (*peer, is_near(*peer)));
        let recording = self.context.archive.recorder.frames_for(to, peers);
        let beat = Beat {
            cluster: self.context.membership.cluster(),
            cluster_name: self.context.identity.cluster_name.clone(),
            heartbeat,
            account,
            recording,
        };
        self.streams.send(to, GossipMessage::Beat(Box::new(beat)));
    }

    pub fn send_report(&self, to: NodeId, report: SentReport) {
        self.streams.send(to, GossipMessage::Report(report));
    }

    /// Greets an address that gossip doesn't reach: that of a seed, or of a member that is presumed dead.
    fn greet(&self, address: String) {
        let context = &self.context;
        // A new node doesn't need this: `join` meets its seeds until it has a cluster, and once it knows a leader it
        // has found the whole cluster.
        let joins = !context.replica.read(|ledger| ledger.nodes.contains_key(&context.me()))
            && (context.membership.cluster().is_none() || context.live.borrow().leader.is_some());
        if joins || address == context.identity.address.get() {
            return;
        }
        let Ok(channel) = context.peers.channel(&address) else { return };
        let mine = meeting(&context.identity, self.members.me().incarnation, context.membership.cluster());
        let (inputs, ours, peers) = (context.inputs.clone(), mine.cluster, context.peers.clone());
        let within = context.timing.answer_within;
        tokio::spawn(async move {
            match calls::meet(channel, &mine, within).await {
                Ok(meeting) if meeting.cluster == ours => {
                    let _stopping = inputs.send(Input::Met(Box::new(meeting))).await;
                }
                // The connection may be stuck since a network cut.
                Err(PeerError::Unreachable(_)) => peers.forget(&address),
                Ok(_) | Err(_) => {}
            }
        });
    }

    fn store_incarnation(&self, incarnation: Incarnation) {
        let (membership, inputs) = (self.context.membership.clone(), self.context.inputs.clone());
        // One small write. If it fails, the agent ends.
        tokio::spawn(async move {
            if let Err(error) = membership.incarnation(incarnation).await {
                let _stopping = inputs.send(Input::Fatal(error.to_string())).await;
            }
        });
    }

    fn report_duplicate(&self, node: NodeId, sessions: [SessionId; 2], signals: &mut Signals) {
        tracing::error!(%node, ?sessions, "two live agents have one node id: one uses a copied data_dir");
        if node == self.context.me() {
            signals.send(Signal::Duplicate);
        }
    }

    fn announce_suspicion(&self, name: &str) {
        tracing::info!(node = name, "a member is suspected");
        let me = &self.context.identity.name;
        let event = LedgerEvent {
            index: *self.context.replica.applied().borrow(),
            time: clock::wall(),
            kind: EventType::NodeSuspected,
            subject: name.to_owned(),
            summary: evidence::SUSPECTED.with(&[&name, &me]),
            fields: BTreeMap::from([("observer".into(), me.clone())]),
        };
        let _nobody_watches = self.local_events.send(event);
    }
}

/// Questions of other agents, and questions for the leader.
impl Gossip {
    /// Opens a new connection to the peer. Its outcome comes back as an input.
    pub fn dial(&self, peer: NodeId) {
        if let Some(address) = self.address(peer) {
            self.questions.dial(peer, address);
        }
    }

    /// Another agent wants this one's opinion of a node.
    pub fn give_opinion(
        &mut self,
        now: Instant,
        (by, subject): (NodeId, NodeId),
        answer: oneshot::Sender<Opinion>,
        signals: &mut Signals,
    ) {
        if self.questions.opinions.wait(by, subject, answer) {
            self.step(now, Event::HelpAsked { by, subject }, signals);
        }
    }

    /// The leader asks whether this agent hears a node.
    pub fn answer_poll(
        &mut self,
        now: Instant,
        (by, subject): (NodeId, NodeId),
        answer: oneshot::Sender<bool>,
        signals: &mut Signals,
    ) {
        if self.questions.polls.wait(by, subject, answer) {
            self.step(now, Event::Polled { by, subject }, signals);
        }
    }

    /// Asks the observers, for the leader, whether they hear the subject. This agent may be one of them.
    pub fn poll(&mut self, now: Instant, subject: NodeId, observers: Vec<NodeId>, signals: &mut Signals) {
        let me = self.context.me();
        for observer in observers {
            if observer == me {
                self.step(now, Event::Polled { by: me, subject }, signals);
            } else if let Some(address) = self.address(observer) {
                self.questions.ask_observer(observer, &address, subject);
            }
        }
    }
}

/// Keys of keepers, and datagrams to them.
impl Gossip {
    /// Asks a neighbour for the key of its keeper, if that isn't known.
    fn request_key(&mut self, now: Instant, peer: NodeId) {
        let Some(cluster) = self.context.membership.cluster() else { return };
        let lacks = |address: String| !self.context.prober.knows(peer, &address);
        if self.address(peer).is_some_and(lacks) && self.keys.request(now, peer) {
            let request = KeyRequest { cluster, from: self.context.me(), to: peer };
            self.streams.send(peer, GossipMessage::KeyRequest(request));
        }
    }

    /// Called at each tick: asks all neighbours at intervals for missing keys. Returns whether it did now.
    pub fn request_keys(&mut self, now: Instant) -> bool {
        let connected = self.streams.connected();
        let due = self.keys.are_due(now, |peer| connected.contains(peer));
        if due {
            let connected: Vec<NodeId> = connected.iter().copied().collect();
            connected.into_iter().for_each(|peer| self.request_key(now, peer));
        }
        due
    }

    /// Sends the key of this node's keeper over the stream with this neighbour, which no other node can read.
    pub fn send_key(&self, KeyRequest { cluster, from, to }: KeyRequest) {
        if self.context.membership.cluster() == Some(cluster) && to == self.context.me() {
            let introduction = self.secret.introduce(from, to);
            self.streams.send(from, GossipMessage::Key(to, introduction));
        }
    }

    pub fn receive_key(&mut self, from: NodeId, introduction: Introduction) {
        let Some(address) = self.address(from) else { return };
        if self.keys.accept(from) {
            self.context.prober.prepare(from, address, Some(introduction));
        }
    }

    /// Called at each tick: checks whether datagrams reach the neighbours.
    pub fn check_datagrams(&mut self, now: Instant) {
        if !self.datagrams.is_due(now) {
            return;
        }
        let ceiling = self.context.timing.suspect_ceiling;
        let hears = |peer| self.members.silence(now, peer).is_some_and(|silence| silence < ceiling);
        let address = |peer: &NodeId| Some((*peer, self.address(*peer)?));
        let neighbours: Vec<_> = self.streams.connected().iter().filter_map(address).collect();
        self.datagrams.run_round(now, &self.context, neighbours, hears);
    }

    /// A keeper answered the datagrams with this nonce.
    pub fn datagram_answered(&mut self, peer: NodeId, nonce: u64) {
        if let Some(address) = self.datagrams.answered(peer, nonce) {
            self.context.peers.reachability().datagram_answered(&address);
        }
    }
}

fn member_record(a: &AgentDescription) -> MemberRecord {
    MemberRecord {
        node: a.node,
        incarnation: a.incarnation,
        state: MemberState::Alive,
        session: a.session,
        revision: 0,
        sick: None,
        name: a.name.clone(),
        address: a.address.clone(),
        http: None,
        zone: a.zone.clone(),
        role: a.role,
        version: a.version.clone(),
    }
}
