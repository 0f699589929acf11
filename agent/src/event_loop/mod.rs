//! The event loop: passes each input of the agent to the component that handles it, one at a time.
//!
//! The components own their state:
//! - `gossip` watches the members and keeps the streams with neighbours.
//! - `reporter` sends what gossip finds to the voters.
//! - `leadership` has the cut detector and, on the leader, recovery and alerting.
//! - `leader_watch` monitors the leader that this voter follows.
//! - `registration` keeps this node's entry in the ledger.
//! - `fitness` judges whether this node is fit for work.
//! - `view` decides when a new committed view is adopted.
//! - `snapshot` publishes the cluster snapshot for the rest of the agent.
//! - `crate::instances` and `lease` run workloads, and keep the lease that they need.
//!
//! A component may read another one that the loop passes to it. What changes another one is a `Signal`, which `dispatch`
//! delivers.

mod channel_secrets;
mod datagrams;
mod dispatch;
mod fitness;
mod gossip;
mod keeper_keys;
pub mod last_resort;
mod leader_watch;
mod leadership;
pub mod lease;
mod lease_pages;
mod live;
mod majority_alert;
mod observations;
mod odd_replicas;
mod peer_streams;
mod questions;
mod registration;
mod reporter;
mod rule_notes;
mod shortfalls;
mod signals;
mod snapshot;
mod view;
mod voters;

use crate::{context::LoopContext, input::Input, instances::Instances};
use cluster_core::{
    host,
    leadership::Event as LeadershipEvent,
    ledger::{Event, NodeState},
    membership::{self, MemberRecord},
    text::catalogue::status,
    time::Instant,
};
use fitness::Fitness;
use gossip::Gossip;
use holdfast_common::{
    clock::{self, TICK},
    limits::LOOP_QUEUE,
    priority,
};
use holdfast_consensus::{Role, alarm::Alarm};
use holdfast_guard::{keeper::secret::KeeperSecret, spec::GuardEvent};
use holdfast_node::{pulse::Pulse, snapshot::ClusterSnapshot};
use holdfast_peer::gossip::GossipListener;
use holdfast_transport::second_addresses;
use last_resort::LastResort;
use leader_watch::LeaderWatch;
use leadership::Leadership;
use lease::KeeperLink;
use registration::Registration;
use reporter::Reporter;
use signals::Signals;
use snapshot::SnapshotPublisher;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use view::ViewFollower;
use voters::Voters;

/// The longest pause of the event loop. It bounds the time between two signs of life to the keeper, and the delay of
/// work that can wait.
const REST_MAX: Duration = Duration::from_millis(250);

/// What the event loop is made of; `run` makes it.
pub struct Parts {
    pub context: Arc<LoopContext>,
    /// This node's own record in gossip.
    pub record: MemberRecord,
    pub seeds: Vec<String>,
    pub instances: Instances,
    pub lease: KeeperLink,
    pub last_resort: LastResort,
    /// The keeper's secret, from which this agent makes keys for other nodes.
    pub secret: KeeperSecret,
    pub gossip_listener: Arc<dyn GossipListener>,
    pub live: watch::Sender<Arc<ClusterSnapshot>>,
    pub local_events: broadcast::Sender<Event>,
    /// Shows `/healthz` that the event loop runs.
    pub pulse: Arc<Pulse>,
    /// For about how long no agent ran on this host.
    pub absent: std::time::Duration,
}

/// Why the event loop ended without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The agent stops or restarts. The node stays a member.
    Stopped,
    /// The node has left its cluster permanently.
    Left,
}

pub struct EventLoop {
    context: Arc<LoopContext>,
    gossip: Gossip,
    reporter: Reporter,
    leadership: Leadership,
    leader_watch: LeaderWatch,
    registration: Registration,
    fitness: Fitness,
    view: ViewFollower,
    snapshot: SnapshotPublisher,
    instances: Instances,
    lease: KeeperLink,
    signals: Signals,
    voters: Arc<Voters>,
    /// The newest ledger entry that the components know.
    seen_index: u64,
    /// Answered once every instance on this node has ended.
    stopping: Option<oneshot::Sender<()>>,
    ticked_at: Instant,
    /// When the next tick is due, as computed after the last input.
    tick_at: Instant,
    pulse: Arc<Pulse>,
}

impl EventLoop {
    pub fn new(p: Parts) -> Self {
        let (now, context) = (clock::raw(), p.context);
        let (seeds, listener) = (p.seeds.clone(), p.gossip_listener);
        Self {
            gossip: Gossip::new(context.clone(), now, p.record, seeds, p.secret, listener, p.local_events),
            reporter: Reporter::new(context.clone()),
            leadership: Leadership::new(context.clone(), now, p.absent),
            leader_watch: LeaderWatch::new(context.clone(), now),
            registration: Registration::new(context.clone()),
            fitness: Fitness::new(context.clone(), now),
            view: ViewFollower::default(),
            snapshot: SnapshotPublisher::new(context.clone(), p.live, p.last_resort, p.seeds, now),
            instances: p.instances,
            lease: p.lease,
            signals: Signals::new(),
            voters: Arc::default(),
            seen_index: 0,
            stopping: None,
            ticked_at: now,
            tick_at: now,
            pulse: p.pulse,
            context,
        }
    }

    /// Runs until the node has left, is stopped, or can't go on; an error says why.
    pub async fn run(
        mut self,
        mut inputs: mpsc::Receiver<Input>,
        mut guards: mpsc::Receiver<GuardEvent>,
        mut stop: watch::Receiver<bool>,
    ) -> Result<Ending, String> {
        let mut alarm = Alarm::new().map_err(|error| format!("the kernel gives no timer: {error}"))?;
        alarm.rings_in(clock::until_tick(Duration::ZERO));
        let mut applied = self.context.replica.applied();
        let mut status = self.context.consensus.watch();
        let mut feed = self.context.feed.clone();
        let mut batch = Vec::new();
        loop {
            tokio::select! {
                biased;
                _ = stop.changed() => return Ok(Ending::Stopped),
                // Before the other inputs: heartbeats must go out under any load.
                () = alarm.rings() => {}
                Some(event) = guards.recv() => self.handle_guard(event),
                count = inputs.recv_many(&mut batch, LOOP_QUEUE) => {
                    if count == 0 {
                        return Ok(Ending::Stopped);
                    }
                    for input in batch.drain(..) {
                        if let Some(end) = self.handle_input(input) {
                            return end;
                        }
                    }
                }
                changed = applied.changed() => {
                    if changed.is_err() {
                        return Err("the ledger's feeder ended".into());
                    }
                    applied.mark_unchanged();
                }
                // If consensus has stopped, the status below says so.
                _ = status.changed() => {}
                Ok(()) = feed.changed() => {}
            }
            let now = clock::raw();
            if self.is_tick_due(now) {
                self.tick(now);
            } else if self.leader_watch.is_asking() {
                self.leader_watch.check_silence(now, &self.gossip);
            }
            self.process_changes();
            alarm.rings_in(self.schedule_tick());
            let stopped = self.context.consensus.status();
            if stopped.role == Role::Stopped {
                let why = stopped.failure.as_deref().unwrap_or("unknown reason");
                return Err(format!("consensus has stopped on this node ({why}); start the agent again"));
            }
            if let Some(why) = self.registration.fatal() {
                return Err(why);
            }
        }
    }

    /// Passes an event to membership and one to leadership.
    fn step_both(&mut self, now: Instant, gossip: membership::Event, leadership: LeadershipEvent) {
        self.gossip.step(now, gossip, &mut self.signals);
        self.deliver_signals(now);
        self.leadership.step(now, leadership, &mut self.signals);
        self.deliver_signals(now);
    }

    /// Whether a tick is due, or will be so soon that it can run now and save a wake-up.
    fn is_tick_due(&self, now: Instant) -> bool {
        now >= self.tick_at || (now + TICK >= self.tick_at && now.since(self.ticked_at) >= TICK * 3 / 4)
    }

    /// Schedules the next tick, and returns how long the loop may wait for an input.
    fn schedule_tick(&mut self) -> Duration {
        let now = clock::raw();
        self.tick_at = self.next_tick();
        // All timers of this process fall on common ticks. The due time is rounded to the nearest one: the first one
        // after it could double the wait.
        let tick = clock::until_tick(self.tick_at.since(now).saturating_sub(TICK / 4));
        let asks = self.leader_watch.is_asking();
        let rest = if asks { tick.min(self.leader_watch.due().since(now)) } else { tick };
        self.step_both(now, membership::Event::Rest(now + rest), LeadershipEvent::Rest(now + rest));
        rest
    }

    /// When the next tick is due if no input comes.
    fn next_tick(&self) -> Instant {
        let soon = self.ticked_at + TICK;
        if !self.is_idle() {
            return soon;
        }
        // The leader's periodic work needs no wake-up of its own: the next one for any reason is soon enough.
        let changed = self.signals.news || self.signals.urgent;
        let snapshot = changed.then(|| self.snapshot.due(&self.signals));
        let own = [snapshot, self.view.due(), self.gossip.members().next_tick()];
        let due = own.into_iter().flatten().fold(self.leader_watch.due(), Instant::min);
        due.clamp(soon, self.ticked_at + REST_MAX)
    }

    /// Whether nothing is under way that needs every tick. Work with a due time is covered by `next_tick`.
    fn is_idle(&self) -> bool {
        self.registration.is_settled()
            && !self.instances.host().waits()
            && self.context.live.borrow().leader.is_some()
            && !self.leadership.is_busy()
    }

    fn tick(&mut self, now: Instant) {
        self.pulse.beat();
        self.ticked_at = now;
        self.gossip.step(now, membership::Event::Tick, &mut self.signals);
        self.deliver_signals(now);
        self.leader_watch.check_silence(now, &self.gossip);
        self.leadership.exchange_acknowledgements(now, &self.gossip, &self.reporter, &mut self.signals);
        if self.gossip.request_keys(now) {
            self.leader_watch.prepare_probe(&self.gossip);
        }
        self.gossip.check_datagrams(now);
        self.fitness.check_reachability(now, self.gossip.members(), &self.voters);
        self.report_fitness(now);
        // If this process was suspended meanwhile, the lease may be over, and nothing must start under it.
        self.instances.lease(now, &mut |epoch| self.lease.holds(epoch));
        self.instances.tick(now);
        self.leadership.tick(now, &mut self.signals);
        self.deliver_signals(now);
    }

    /// Tells the other members why this node can't do its work, if that has changed.
    fn report_fitness(&mut self, now: Instant) {
        let sick = self.fitness.sickness(now);
        if self.gossip.members().me().sick != sick {
            self.gossip.step(now, membership::Event::Sick(sick), &mut self.signals);
            self.deliver_signals(now);
        }
    }

    /// Called after each input: processes changes of the ledger and of the leader, and what has become due.
    fn process_changes(&mut self) {
        let now = clock::raw();
        if let Some(voters) = self.voters.newer(&self.context) {
            self.set_voters(now, Arc::new(voters));
        }
        self.leadership.follow_consensus(now, self.gossip.members(), &mut self.signals);
        self.deliver_signals(now);
        self.signals.urgent |= self.snapshot.has_new_leader();
        let index = *self.context.replica.applied().borrow();
        if index != self.seen_index {
            self.seen_index = index;
            (self.signals.news, self.signals.evaluate) = (true, true);
            self.ledger_changed(now);
        } else if self.instances.host().servers_are_due(now) {
            self.context.replica.read(|ledger| {
                if self.registration.has_this_session(ledger) {
                    self.instances.step(now, host::Event::ServersDue(ledger));
                }
            });
        }
        if self.view.due().is_some_and(|due| now >= due) {
            self.adopt_view(now);
        }
        self.registration.update(now, self.gossip.members());
        let leader = self.context.live.borrow().leader;
        self.instances.step(now, host::Event::Leaderless(leader.is_none()));
        self.lease.update(self.context.membership.cluster(), self.instances.host().needs_lease(), leader);
        self.instances.lease(now, &mut |epoch| self.lease.holds(epoch));
        if let Some(done) = self.stopping.take_if(|_| self.instances.host().is_empty()) {
            let _gone = done.send(());
        }
        if core::mem::take(&mut self.signals.evaluate) {
            self.leadership.step(now, LeadershipEvent::Changed, &mut self.signals);
            self.deliver_signals(now);
        }
        self.publish_snapshot(now);
    }

    fn set_voters(&mut self, now: Instant, voters: Arc<Voters>) {
        self.signals.urgent = true;
        priority::raise(voters.contains(self.context.me()));
        self.voters = voters.clone();
        self.leader_watch.set_voters(voters.clone());
        self.leadership.set_voters(now, voters.clone(), &mut self.signals);
        self.gossip.set_voters(now, voters, &mut self.signals);
        self.deliver_signals(now);
        self.grant_lease();
    }

    fn ledger_changed(&mut self, now: Instant) {
        let context = self.context.clone();
        if context.replica.read(|ledger| self.view.is_urgent(now, ledger)) {
            self.adopt_view(now);
        }
        context.replica.read(|ledger| {
            if self.registration.has_this_session(ledger) {
                self.instances.lease(now, &mut |epoch| self.lease.holds(epoch));
                self.instances.step(now, host::Event::Ledger(ledger));
            }
        });
        self.grant_lease();
    }

    /// Makes the ledger's view the one by which this agent watches members and counts observers.
    fn adopt_view(&mut self, now: Instant) {
        let view = self.view.adopt(&self.context.replica);
        self.context.replica.read(|ledger| {
            for node in ledger.nodes.values() {
                second_addresses::learn(&node.profile.address, &node.profile.second_address);
            }
        });
        self.step_both(now, membership::Event::View(view.clone()), LeadershipEvent::View(view));
        self.leadership.keep_observers(self.gossip.members());
    }

    /// Passes the ledger's lease epochs for this node to the keeper, with the voters that renew them.
    fn grant_lease(&mut self) {
        let context = &self.context;
        // Until the ledger shows this session, this copy may be older than what the keeper was told.
        let (issued, length) = context.replica.read(|ledger| {
            let node = ledger.nodes.get(&context.me());
            let node = node.filter(|n| n.state != NodeState::Left && n.boot == context.boot);
            let short = node.filter(|n| n.state == NodeState::Alive).map(|n| n.epoch);
            // The long lease outlasts the node's death. It is renewed only while it is needed.
            let placed = ledger.placements_on(context.me()).map(|(_, _, placement)| placement);
            let mut instances = placed.chain(ledger.away_on(context.me()).map(|(_, away)| &away.placement));
            let long =
                node.map(|n| n.long_epoch).filter(|long| instances.any(|placement| placement.epoch == *long));
            let epochs = [short, long].map(Option::unwrap_or_default);
            // Voters rely on it that an epoch and its length come from the same ledger.
            (self.registration.has_this_session(ledger).then_some(epochs), ledger.short_lease())
        });
        let address = |id| (id, self.gossip.address(id).unwrap_or_default());
        let voters: BTreeMap<_, _> = self.voters.ids().map(address).collect();
        let learners: BTreeMap<_, _> = self.voters.learners.keys().copied().map(address).collect();
        self.reporter.set_voters(&voters);
        self.lease.set_grant(issued, self.voters.config.clone(), length, &voters, &learners);
    }

    fn publish_snapshot(&mut self, now: Instant) {
        let Self { context, gossip, leadership, registration, instances, voters, .. } = self;
        let notes = || {
            let mut notes = instances.host().notes();
            notes.extend(registration.refused().map(|why| status::NOT_A_MEMBER.with(&[&why])));
            notes.extend(context.old_cluster.borrow().clone());
            notes.extend(context.certificate_trouble.borrow().clone());
            notes.extend(context.web_trouble.as_ref().and_then(|trouble| trouble.borrow().clone()));
            if leadership.leader().is_some() {
                notes.extend(context.proposer.rejoin.notes());
                notes.extend(leadership.alerting_notes());
            }
            let name = &context.identity.name;
            context.replica.read(|ledger| {
                notes.extend(context.access.notes(ledger));
                notes.extend(context.exports.notes(name, ledger));
            });
            notes
        };
        let parts = snapshot::Parts { gossip, leadership, voters };
        self.snapshot.publish_if_due(now, &mut self.signals, parts, notes, instances);
    }
}
