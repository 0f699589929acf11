//! One simulated agent process: the core's real state machines, connected as in the product, in a virtual world.
//!
//! Not here: the effects on the world (world.rs), applying the log (log.rs), the tasks of the leader (leader.rs), and
//! running placements (runner.rs).

use super::{
    Break,
    outbox::Pending,
    raft::{Raft, RaftDisk, RaftMsg, log::Payload},
    rng::Rng,
    runner::{GuardFile, GuardNews, Runner},
};
use cluster_core::{
    database::duty::Orders,
    host::{self, Key, RecordedEnd, Stored},
    ids::{BootId, Incarnation, InstanceId, LeaseEpoch, LogId, NodeId, RequestId, SessionId},
    leadership::{self, Leadership},
    lease::{
        self, Account, Acknowledgements, Fact, FormerPages, Groups, Holder, Page, Renewal, RenewalVerdict,
        VoterConfig,
    },
    ledger::{Body, Command, FEATURE_LEVEL, Ledger, NodeProfile},
    membership::{
        self, CommittedView, Heartbeat, Hello, MemberRecord, MemberState, Membership, Opinion, Report, View,
    },
    time::{Clocks, Instant, WallTime},
    timing::{LAN, Timing},
};
use core::time::Duration;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    rc::Rc,
    sync::Arc,
};

/// What survives a restart of the agent or of its host.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    pub raft: RaftDisk,
    pub snapshot: Ledger,
    pub incarnation: u64,
    pub pages: BTreeMap<LeaseEpoch, Page>,
    /// The length of the lease on each page.
    pub page_lengths: BTreeMap<LeaseEpoch, Duration>,
    pub guards: BTreeMap<InstanceId, GuardFile>,
    /// The highest generation of each slot that was reported as ended. It is never started again.
    pub ended: BTreeMap<Key, RecordedEnd>,
    pub stored: Stored,
    /// `None` until the profile changes.
    pub profile: Option<Timing>,
    /// The keeper's part, which outlives the agent: its short epoch, and what has become of the earlier ones.
    pub kept_epoch: LeaseEpoch,
    pub former_pages: FormerPages<Page>,
    pub revoked_pages: BTreeSet<LeaseEpoch>,
}

impl Disk {
    /// The profile with which an agent starts.
    pub fn timing(&self) -> Timing {
        self.profile.unwrap_or(LAN)
    }

    /// The cap of guards for the deadlines of this epoch.
    pub fn page_length(&self, epoch: LeaseEpoch) -> Duration {
        self.page_lengths.get(&epoch).copied().unwrap_or_default()
    }
}

#[derive(Clone, Debug)]
pub enum Msg {
    Heartbeat { beat: Heartbeat, account: Option<Account> },
    Hello(Hello),
    Report(Report),
    AskHelp(NodeId),
    HelpAnswer { subject: NodeId, opinion: Opinion },
    Poll(NodeId),
    PollAnswer { subject: NodeId, hears: bool },
    Renew(Renewal),
    Renewed { session: SessionId, nonce: u64, verdict: RenewalVerdict },
    AskPromise { epoch: LeaseEpoch, at: LogId, config: LogId },
    Promised { epoch: LeaseEpoch, config: LogId, remaining: Duration },
    Raft(RaftMsg),
    Propose(Rc<Command>),
    Replied { request: RequestId },
}

#[derive(Clone, Debug)]
pub enum Input {
    Tick,
    Msg {
        from: NodeId,
        msg: Msg,
    },
    StreamOpened {
        peer: NodeId,
    },
    StreamEnded {
        peer: NodeId,
    },
    Synced {
        upto: u64,
        version: u64,
    },
    /// The log was read to its end.
    Replayed,
    Guard(GuardNews),
    /// The result of a burst of probes or of a trial connection.
    Found(membership::Event),
    /// An operator's command, given to this agent.
    Order(Body),
    /// Change the voters to these, if this agent leads.
    MoveVotes(BTreeSet<NodeId>),
}

/// Effects for the world to carry out.
#[derive(Clone, Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "most effects are messages, so a box would only add allocations"
)]
pub enum Out {
    Send {
        to: NodeId,
        msg: Msg,
    },
    Connect {
        peer: NodeId,
    },
    Disconnect {
        peer: NodeId,
    },
    Probe {
        address: String,
    },
    Burst {
        peer: NodeId,
        nonce: u64,
        count: u32,
        every: Duration,
    },
    TryConnection {
        peer: NodeId,
    },
    Sync {
        after: Duration,
        upto: u64,
        version: u64,
    },
    StartGuard {
        instance: InstanceId,
    },
    StopGuard {
        instance: InstanceId,
    },
    Servers(BTreeMap<InstanceId, Orders>),
    /// `groups`: the voters whose majority has it.
    Committed {
        upto: u64,
        groups: Groups,
    },
    /// This leader asks a quorum whether it still leads.
    Asked {
        term: u64,
        request: u64,
    },
    /// This leader proposes what it decided. `request`: the request that was confirmed just now.
    Decided {
        term: u64,
        request: Option<u64>,
        body: Box<Body>,
    },
    Applied {
        at: LogId,
        payload: Payload,
    },
    Acknowledged {
        at: LogId,
    },
    /// The agent replaces itself by a new process.
    Restart,
    Note(String),
}

/// What a step can read and change outside of its process.
pub struct Env<'a> {
    pub clocks: Clocks,
    pub wall: WallTime,
    pub rng: &'a mut Rng,
    pub disk: &'a mut Disk,
    pub slow_disk: bool,
    pub are_volumes_mounted: [bool; super::volume::SERVICES.len()],
    pub out: &'a mut Vec<Out>,
    pub put_back: Break,
    /// Real voters ask for pre-votes. Without them, a voter that hears no leader raises its term, which causes further
    /// elections. Those test safety, but would distort the time of a recovery.
    pub has_pre_votes: bool,
}

/// The identity of a process.
#[derive(Clone, Debug)]
pub struct ProcessIdentity {
    pub node: NodeId,
    pub boot: BootId,
    pub session: SessionId,
    pub everyone: Vec<NodeId>,
}

#[derive(Debug)]
pub struct Agent {
    pub identity: ProcessIdentity,
    pub timing: Timing,
    pub raft: Raft,
    pub ledger: Ledger,
    /// The newest configuration of voters that this agent has noticed.
    pub(super) voters: VoterConfig,
    pub(super) acknowledgements: Acknowledgements,
    pub(super) membership: Membership,
    pub(super) leadership: Leadership,
    /// Of the short lease, and of the long one.
    holders: [Holder; 2],
    pub(super) runner: Runner,
    pub(super) outbox: VecDeque<Pending>,
    /// The nodes that wait for an answer of this leader.
    pub(super) waiting: BTreeMap<RequestId, NodeId>,
    pub(super) replayed: bool,
    ticks: u64,
    pub(super) asked_up_at: Option<Instant>,
}

pub fn name(node: NodeId) -> String {
    format!("n{}", node.0)
}

pub fn profile(node: NodeId) -> NodeProfile {
    NodeProfile {
        name: name(node),
        address: format!("10.0.0.{}:1", node.0),
        feature_level: FEATURE_LEVEL,
        clock_ahead_ms: 0,
        ..NodeProfile::default()
    }
}

impl Agent {
    /// Starts a process with what is on disk. It reads its log until `Replayed`.
    #[must_use]
    pub fn start(identity: ProcessIdentity, live: &BTreeSet<InstanceId>, env: &mut Env<'_>) -> Self {
        let now = env.clocks.raw;
        env.disk.incarnation += 1;
        let snapshot = env.disk.snapshot.clone();
        let commit = snapshot.applied.index;
        let timing = env.disk.timing();
        let mut raft = Raft::new(&identity, timing, &env.disk.raft, commit, now, env.rng);
        raft.has_pre_votes = env.has_pre_votes;
        let mut membership =
            Membership::new(record(&identity, env.disk.incarnation), timing, now, env.rng.next());
        let committed_view = Arc::new(CommittedView::of(View::from(&snapshot)));
        let mut effects = Vec::new();
        membership.step(now, membership::Event::View(Arc::clone(&committed_view)), &mut effects);
        let voters = raft.voters().clone();
        let mut acknowledgements = Acknowledgements::new(now);
        acknowledgements.step(now, Fact::Installed { ledger: &snapshot });
        let VoterConfig { at, groups } = raft.log.voters_at(commit);
        acknowledgements.step(now, Fact::Configured { at, voters: &groups });
        if env.put_back == Break::VoterAcksBeforeReplay {
            acknowledgements.step(now, Fact::Opened);
        }
        let holder = |session, timing| Holder::new(identity.node, identity.boot, session, timing);
        let holders = [
            holder(identity.session, timing),
            holder(SessionId(!identity.session.0), timing.for_long_lease()),
        ];
        let runner = Runner::start(&identity, live, env);
        let mut agent = Self {
            leadership: Leadership::new(identity.node, timing, now),
            timing,
            identity,
            raft,
            ledger: snapshot,
            voters,
            acknowledgements,
            membership,
            holders,
            runner,
            outbox: VecDeque::new(),
            waiting: BTreeMap::new(),
            replayed: false,
            ticks: 0,
            asked_up_at: None,
        };
        agent.apply_membership_effects(effects, env);
        agent.step_leadership(leadership::Event::View(committed_view), env);
        let voters = agent.voters.clone();
        agent.step_leadership(leadership::Event::Voters(voters), env);
        agent
    }

    /// Handles one input.
    pub fn step(&mut self, input: Input, env: &mut Env<'_>) {
        let now = env.clocks.raw;
        let mut did = Vec::new();
        match input {
            Input::Tick => self.tick(env),
            Input::Msg { from, msg } => self.receive(from, msg, env),
            Input::StreamOpened { peer } => {
                let hello = self.membership.hello();
                env.out.push(Out::Send { to: peer, msg: Msg::Hello(hello) });
                self.gossip(membership::Event::StreamOpened { peer }, env);
            }
            Input::StreamEnded { peer } => self.gossip(membership::Event::StreamEnded { peer }, env),
            Input::Synced { upto, version } => {
                if self.raft.synced(upto, version, &mut did) {
                    let durable = self.raft.durable();
                    env.disk.raft.log = self.raft.log.first(durable);
                    self.acknowledgements.step(now, Fact::Durable { upto: durable });
                }
            }
            Input::Replayed => self.open(env),
            Input::Guard(news) => self.runner.news(news, env),
            Input::Found(event) => self.gossip(event, env),
            Input::Order(body) => self.submit(body, env),
            Input::MoveVotes(voters) => self.move_votes(voters, env),
        }
        self.carry_out(did, env);
        self.update_lease_and_slots(env);
    }

    fn tick(&mut self, env: &mut Env<'_>) {
        let now = env.clocks.raw;
        self.ticks += 1;
        let mut did = Vec::new();
        if self.replayed {
            self.raft.tick(now, env.rng, &mut did);
        }
        self.carry_out(did, env);
        self.update_voters(env);
        if self.ticks.is_multiple_of(2) {
            self.gossip(membership::Event::Tick, env);
            self.report_acknowledgements(env);
            self.runner.step(host::Event::Tick, env);
            self.step_leadership(leadership::Event::Tick, env);
        }
        self.report_up(env);
        self.follow_profile(env);
        self.send_outbox(env);
    }

    fn receive(&mut self, from: NodeId, msg: Msg, env: &mut Env<'_>) {
        let now = env.clocks.raw;
        match msg {
            Msg::Heartbeat { beat, account } => {
                self.gossip(membership::Event::Heartbeat(beat), env);
                if let Some(account) = account {
                    let account = leadership::Event::Account { at: now, voter: from, account };
                    self.step_leadership(account, env);
                }
            }
            Msg::Report(report) => self.step_leadership(leadership::Event::Report(report), env),
            Msg::AskHelp(subject) => self.gossip(membership::Event::HelpAsked { by: from, subject }, env),
            Msg::HelpAnswer { subject, opinion } => {
                self.gossip(membership::Event::HelpAnswered { helper: from, subject, opinion }, env);
            }
            Msg::Poll(subject) => self.gossip(membership::Event::Polled { by: from, subject }, env),
            Msg::PollAnswer { subject, hears } => {
                self.step_leadership(leadership::Event::PollAnswer { observer: from, subject, hears }, env);
            }
            Msg::Hello(hello) => self.gossip(membership::Event::Hello(hello), env),
            Msg::Renew(renewal) => self.answer_renewal(from, renewal, env),
            Msg::Renewed { session, nonce, verdict } => {
                let event = match verdict {
                    RenewalVerdict::Acked => lease::Event::Ack { voter: from, session, nonce },
                    RenewalVerdict::Refused(reason) => {
                        lease::Event::Refused { voter: from, session, nonce, reason }
                    }
                };
                self.step_holder(0, event.clone(), env);
                self.step_holder(1, event, env);
            }
            Msg::AskPromise { epoch, at, config } => self.answer_promise(from, epoch, at, config, env),
            Msg::Promised { epoch, config, remaining } => {
                let promise = leadership::Event::Promise { voter: from, epoch, config, remaining };
                self.step_leadership(promise, env);
            }
            Msg::Raft(msg) if self.replayed => {
                let mut did = Vec::new();
                self.raft.receive(now, from, msg, env.rng, &mut did);
                self.carry_out(did, env);
            }
            Msg::Raft(_) => {}
            Msg::Propose(command) => {
                if self.raft.leads() {
                    self.waiting.insert(command.request, from);
                    self.propose_command(command, env);
                }
            }
            Msg::Replied { request } => self.outbox.retain(|p| p.command.request != request),
        }
    }

    pub(super) fn gossip(&mut self, event: membership::Event, env: &mut Env<'_>) {
        let mut effects = Vec::new();
        self.membership.step(env.clocks.raw, event, &mut effects);
        self.apply_membership_effects(effects, env);
    }

    fn apply_membership_effects(&mut self, effects: Vec<membership::Effect>, env: &mut Env<'_>) {
        use membership::Effect as E;
        for effect in effects {
            match effect {
                E::Send { to, heartbeat } => {
                    // A real agent reads its log before it sends a heartbeat. An earlier account can get a valid lease
                    // revoked, which remains an additional fault until the profile changes.
                    let is_ready = self.replayed || env.disk.profile.is_none();
                    let account =
                        (self.votes() && is_ready).then(|| self.acknowledgements.account(env.clocks.raw));
                    env.out.push(Out::Send { to, msg: Msg::Heartbeat { beat: heartbeat, account } });
                }
                E::Connect { peer, .. } | E::Reconnect { peer, .. } => env.out.push(Out::Connect { peer }),
                E::Disconnect { peer } => env.out.push(Out::Disconnect { peer }),
                E::Probe { address } => env.out.push(Out::Probe { address }),
                E::Refuted { incarnation } => env.disk.incarnation = incarnation.0,
                E::Changed { .. } | E::Removed { .. } | E::Duplicate { .. } => {}
                E::ProbeBurst { peer, nonce, count, every, .. } => {
                    env.out.push(Out::Burst { peer, nonce, count, every });
                }
                E::Dial { peer, .. } => env.out.push(Out::TryConnection { peer }),
                E::AskHelp { helper, subject } => {
                    env.out.push(Out::Send { to: helper, msg: Msg::AskHelp(subject) });
                }
                E::AnswerHelp { to, subject, opinion } => {
                    env.out.push(Out::Send { to, msg: Msg::HelpAnswer { subject, opinion } });
                }
                E::Report(report) => {
                    for to in self.voters.groups.iter().flatten().copied().collect::<BTreeSet<NodeId>>() {
                        env.out.push(Out::Send { to, msg: Msg::Report(report.clone()) });
                    }
                }
                E::AnswerPoll { to, subject, hears } => {
                    env.out.push(Out::Send { to, msg: Msg::PollAnswer { subject, hears } });
                }
            }
        }
    }

    /// Passes this voter's own lease acknowledgements to its leadership.
    fn report_acknowledgements(&mut self, env: &mut Env<'_>) {
        if self.votes() && self.leadership.leader().is_some() {
            let (at, voter) = (env.clocks.raw, self.identity.node);
            let account = self.acknowledgements.account(at);
            self.step_leadership(leadership::Event::Account { at, voter, account }, env);
        }
    }

    fn step_holder(&mut self, holder: usize, event: lease::Event, env: &mut Env<'_>) {
        let mut effects = Vec::new();
        self.holders[holder].step(env.clocks, event, &mut effects);
        for effect in effects {
            match effect {
                lease::Effect::Renew { voter, renewal } => {
                    env.out.push(Out::Send { to: voter, msg: Msg::Renew(renewal) });
                }
                lease::Effect::Extend { epoch, deadline } => {
                    if epoch.is_short() && epoch > env.disk.kept_epoch {
                        let former = env.disk.pages.get(&core::mem::replace(&mut env.disk.kept_epoch, epoch));
                        env.disk.former_pages.replace(former.map(|page| (page.epoch, *page)), epoch);
                    }
                    env.disk.pages.insert(epoch, Page { epoch, boot: self.identity.boot, deadline });
                }
                lease::Effect::Expired { epoch } => env.out.push(Out::Note(format!("lease {epoch} expired"))),
                lease::Effect::Revoked { epoch } => env.out.push(Out::Note(format!("lease {epoch} revoked"))),
            }
        }
    }

    /// Updates the lease and the slots from the ledger. Runs after every step.
    fn update_lease_and_slots(&mut self, env: &mut Env<'_>) {
        let mine = self.ledger.nodes.get(&self.identity.node).filter(|n| n.boot == self.identity.boot);
        let epochs = mine.map_or([LeaseEpoch::NONE; 2], |node| [node.epoch, node.long_epoch]);
        let me = self.identity.node;
        let mut held = BTreeSet::from([LeaseEpoch::NONE]);
        for (holder, epoch) in epochs.into_iter().enumerate() {
            let event = match epoch {
                LeaseEpoch::NONE => lease::Event::Withdrawn,
                epoch => lease::Event::Granted(self.grant(epoch, env.put_back)),
            };
            if let lease::Event::Granted(grant) = &event {
                let length = env.disk.page_lengths.entry(epoch).or_default();
                *length = grant.lease.max(*length);
            }
            self.step_holder(holder, event, env);
            if let Some(leader) = self.raft.leader {
                self.step_holder(holder, lease::Event::Led(leader), env);
            }
            let away = self.ledger.away_on(me).map(|(_, away)| &away.placement);
            let wanted = self
                .ledger
                .placements_on(me)
                .map(|(_, _, p)| p)
                .chain(away)
                .any(|p| epoch.is_short() || p.epoch == epoch);
            self.step_holder(holder, lease::Event::Wanted(wanted), env);
            let deadline = self.holders[holder].deadline(env.clocks);
            held.extend(deadline.filter(|deadline| lease::has_room(*deadline, env.clocks)).map(|_| epoch));
        }
        self.update_host(held, env);
    }
}

fn record(identity: &ProcessIdentity, incarnation: u64) -> MemberRecord {
    MemberRecord {
        node: identity.node,
        incarnation: Incarnation(incarnation),
        state: MemberState::Alive,
        session: identity.session,
        revision: 0,
        sick: None,
        name: name(identity.node),
        address: profile(identity.node).address,
        http: None,
        zone: String::new(),
        role: cluster_core::ledger::Role::Member,
        version: String::new(),
    }
}
