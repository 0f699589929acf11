//! The world: true time, the hosts, and the event queue.
//!
//! Not here: faults (chaos.rs), traffic between hosts (streams.rs), the state machines of an agent (agent.rs), and what
//! must hold (check/, outcome.rs).

use super::{
    Options, Stats,
    agent::{Agent, Disk, Env, Input, Msg, Out},
    chaos::Later,
    check::{self, Acknowledged, AtMostOnce, Confirmed, HonestHealth, Violation},
    clock::Clock,
    database::DatabaseWorld,
    genesis,
    guard::Guard,
    net::Net,
    raft::log::Payload,
    rng::Rng,
    server_link::ServerLinks,
    volume::{self, VolumeWorld},
};
use cluster_core::{
    ids::{BootId, InstanceId, LogId, NodeId},
    instance::{Cause, Exit, Outcome as Ending},
    lease::Groups,
    lease::LONG_LEASE,
    ledger::{Body, Subject},
    time::Instant,
};
use core::time::Duration;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque},
};

pub(super) const TICK: Duration = Duration::from_millis(25);
/// One of this many seeds has an outage of about the length of the long lease, and lasts that much longer.
const LONG_OUTAGE_EVERY: u64 = 4;
/// The most inputs that wait for a paused process. Further messages are lost, but no news of its own host.
const INBOX_MAX: usize = 10_000;

#[derive(Clone, Debug)]
pub(super) enum Event {
    Tick { host: NodeId, life: u64 },
    Local { host: NodeId, life: u64, input: Input },
    Deliver { to: NodeId, from: NodeId, msg: Msg },
    Dial { from: NodeId, life: u64, peer: NodeId },
    StartAgent { host: NodeId, boots: u64 },
    Boot { host: NodeId },
    Resume { host: NodeId },
    GuardStart { host: NodeId, instance: InstanceId },
    GuardLook { host: NodeId, instance: InstanceId },
    GuardKill { host: NodeId, instance: InstanceId, armed: u64 },
    GuardStopped { host: NodeId, instance: InstanceId },
    DatabaseTick,
    VolumeTick,
    Chaos,
    Later(Later),
    Heal,
}

#[derive(Debug)]
pub(super) struct Host {
    pub id: NodeId,
    pub clock: Clock,
    pub boot: BootId,
    pub boots: u64,
    pub up: bool,
    pub agent: Option<Agent>,
    /// Counts the agent's processes.
    pub life: u64,
    pub paused: bool,
    pub paused_at: Instant,
    /// The guards are paused, too. The kernel's timers aren't.
    pub guards_stopped: bool,
    pub inbox: VecDeque<Input>,
    pub disk: Disk,
    pub slow_disk_until: Instant,
    /// How long the next process takes to read its log.
    pub replay: Duration,
    pub guards: BTreeMap<InstanceId, Guard>,
    pub dials: BTreeSet<NodeId>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub votes: usize,
    /// Of the database, and of the volume.
    pub servers: u32,
    pub strict: bool,
}

pub(super) struct World {
    pub now: Instant,
    pub rng: Rng,
    pub options: Options,
    pub hosts: BTreeMap<NodeId, Host>,
    pub net: Net,
    pub database: DatabaseWorld,
    /// In the order of `volume::SERVICES`.
    pub volumes: [VolumeWorld; volume::SERVICES.len()],
    pub links: ServerLinks,
    pub stats: Stats,
    queue: BinaryHeap<Reverse<(Instant, u64)>>,
    /// Boxed, because the map would spend much of a run on moving them.
    events: BTreeMap<u64, Box<Event>>,
    next_event: u64,
    pub(super) streams: BTreeSet<(NodeId, NodeId)>,
    pub(super) at_most_once: AtMostOnce,
    pub acknowledged: Acknowledged,
    confirmed: Confirmed,
    pub honest_health: HonestHealth,
    pub health_observed_at: Instant,
    /// The guards of this workload never start its process.
    pub hangs_at_start: Option<&'static str>,
    pub violation: Option<Violation>,
    pub hash: u64,
    pub long_lease_expired_at: Option<Instant>,
    /// The instances that were placed within a second after a long lease had expired.
    pub placed_after_long_lease: Vec<Subject>,
}

impl World {
    pub fn new(seed: u64, mut options: Options) -> Self {
        let mut rng = Rng::new(seed);
        let has_long_outage = seed.is_multiple_of(LONG_OUTAGE_EVERY);
        if has_long_outage {
            options.trouble += LONG_LEASE;
        }
        let votes = if rng.percent(60) { 3 } else { 5 };
        let strict = rng.percent(25);
        let servers = if rng.percent(50) { 2 } else { 3 };
        let mut world = Self::without_faults(seed, options, Setup { votes, servers, strict }, &mut rng);
        world.after(Duration::from_secs(3), Event::Chaos);
        world.after(options.trouble, Event::Heal);
        if has_long_outage {
            world.after(rng.ms(3_000, 15_000), Event::Later(Later::LongOutage));
        }
        world
    }

    pub fn without_faults(seed: u64, options: Options, setup: Setup, rng: &mut Rng) -> Self {
        let Setup { votes, servers, strict } = setup;
        let mut specs = Vec::from_iter(options.database.then(|| crate::database::workload(servers, strict)));
        specs.extend(
            options.services_with_volumes().iter().map(|name| volume::workload(name, servers, strict)),
        );
        if specs.is_empty() {
            specs = genesis::services();
        }
        let disk = genesis::disk(votes, specs, options.sites);
        let beginning =
            disk.raft.log.entries_from(1).map(|(at, entry)| (at, entry.payload.clone())).collect();
        let mut world = Self {
            now: Instant::ZERO,
            options,
            hosts: BTreeMap::new(),
            net: Net::default(),
            database: DatabaseWorld::new(strict),
            volumes: core::array::from_fn(|_| VolumeWorld::new()),
            links: ServerLinks::default(),
            stats: Stats::default(),
            queue: BinaryHeap::new(),
            events: BTreeMap::new(),
            next_event: 0,
            streams: BTreeSet::new(),
            at_most_once: AtMostOnce::default(),
            acknowledged: Acknowledged::new(beginning),
            confirmed: Confirmed::default(),
            honest_health: HonestHealth::default(),
            health_observed_at: Instant::ZERO,
            hangs_at_start: None,
            violation: None,
            long_lease_expired_at: None,
            placed_after_long_lease: Vec::new(),
            hash: 0xcbf2_9ce4_8422_2325,
            rng: Rng::new(seed ^ 0x5eed),
        };
        for id in genesis::nodes() {
            let up_for = Duration::from_secs(rng.between(100, 100_000));
            let host = Host {
                id,
                clock: Clock::new(rng, Instant::ZERO, up_for),
                boot: genesis::first_boot(id),
                boots: 0,
                up: true,
                agent: None,
                life: 0,
                paused: false,
                paused_at: Instant::ZERO,
                guards_stopped: false,
                inbox: VecDeque::new(),
                disk: disk.clone(),
                slow_disk_until: Instant::ZERO,
                replay: Duration::from_millis(20),
                guards: BTreeMap::new(),
                dials: BTreeSet::new(),
            };
            world.hosts.insert(id, host);
            world.after(rng.ms(0, 300), Event::StartAgent { host: id, boots: 0 });
        }
        if options.database {
            world.after(TICK, Event::DatabaseTick);
        }
        if options.volume {
            world.after(TICK, Event::VolumeTick);
        }
        world
    }

    pub fn run_until(&mut self, end: Instant) {
        while self.violation.is_none()
            && let Some(Reverse((at, id))) = self.queue.peek().copied().filter(|Reverse((at, _))| *at <= end)
        {
            self.queue.pop();
            self.now = at;
            let event = self.events.remove(&id).expect("each event is queued once");
            self.record_event(&event);
            self.handle(*event);
            self.observe_health();
        }
    }

    pub fn after(&mut self, delay: Duration, event: Event) {
        self.next_event += 1;
        self.queue.push(Reverse((self.now + delay, self.next_event)));
        self.events.insert(self.next_event, Box::new(event));
    }

    pub fn trace(&self, line: impl FnOnce() -> String) {
        if self.options.trace {
            println!("{:>9.3} {}", self.now.as_nanos() as f64 / 1e6, line());
        }
    }

    pub fn host(&mut self, id: NodeId) -> &mut Host {
        self.hosts.get_mut(&id).expect("one of the five")
    }

    pub fn fail<T>(&mut self, result: Result<T, Violation>) {
        if let Err(violation) = result {
            self.violation.get_or_insert(violation);
        }
    }

    fn record_event(&mut self, event: &Event) {
        self.stats.events += 1;
        let (kind, a, b) = match event {
            Event::Tick { host, life } => (1, host.0, *life),
            Event::Local { host, life, .. } => (2, host.0, *life),
            Event::Deliver { to, from, .. } => (3, to.0, from.0),
            Event::Dial { from, peer, .. } => (4, from.0, peer.0),
            Event::StartAgent { host, boots } => (5, host.0, *boots),
            Event::Boot { host } => (6, host.0, 0),
            Event::Resume { host } => (7, host.0, 0),
            Event::GuardStart { host, instance } => (8, host.0, instance.0),
            Event::GuardLook { host, instance } => (9, host.0, instance.0),
            Event::GuardKill { host, instance, armed } => (10, host.0, instance.0 ^ armed),
            Event::GuardStopped { host, instance } => (11, host.0, instance.0),
            Event::Chaos | Event::Later(_) => (12, 0, 0),
            Event::Heal => (13, 0, 0),
            Event::DatabaseTick => (14, 0, 0),
            Event::VolumeTick => (15, 0, 0),
        };
        for word in [self.now.as_nanos(), kind, a, b] {
            self.hash = (self.hash ^ word).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(7);
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Tick { host, life } => {
                if self.lives(host, life) {
                    let jitter = self.rng.us(0, 2_000);
                    self.after(TICK + jitter, Event::Tick { host, life });
                    if !self.host(host).paused {
                        self.step(host, Input::Tick);
                    }
                }
            }
            Event::Local { host, life, input } => {
                if self.lives(host, life) {
                    self.give(host, input);
                }
            }
            Event::Deliver { to, from, msg } => {
                if self.host(to).agent.is_some() {
                    self.give(to, Input::Msg { from, msg });
                }
            }
            Event::Dial { from, life, peer } => self.dial(from, life, peer),
            Event::StartAgent { host, boots } => self.start_agent(host, boots),
            Event::Boot { host } => self.boot(host),
            Event::Resume { host } => self.resume(host),
            Event::GuardStart { host, instance } => self.guard_start(host, instance),
            Event::GuardLook { host, instance } => self.read_page(host, instance),
            Event::GuardKill { host, instance, armed } => {
                if self.host(host).guards.get(&instance).is_some_and(|g| g.armed == armed) {
                    self.guard_ends(host, instance, ran(Cause::Deadline));
                }
            }
            Event::GuardStopped { instance, .. }
                if self.volumes.iter_mut().any(|volume| volume.ask_to_stop(instance)) => {}
            Event::GuardStopped { host, instance } => {
                self.stop_server(instance);
                self.guard_ends(host, instance, ran(Cause::Stopped));
            }
            Event::DatabaseTick => self.database_tick(),
            Event::VolumeTick => self.volume_tick(),
            Event::Chaos if self.options.database || self.options.volume => self.database_chaos(),
            Event::Chaos => self.chaos(),
            Event::Later(later) => self.chaos_later(later),
            Event::Heal => self.heal(),
        }
    }

    pub(super) fn lives(&mut self, host: NodeId, life: u64) -> bool {
        let host = self.host(host);
        host.life == life && host.agent.is_some()
    }

    /// Passes an input to the agent: now, or when it resumes.
    pub(super) fn give(&mut self, id: NodeId, input: Input) {
        let host = self.host(id);
        if !host.paused {
            self.step(id, input);
        } else if host.inbox.len() < INBOX_MAX || !matches!(input, Input::Msg { .. }) {
            host.inbox.push_back(input);
        }
    }

    fn step(&mut self, id: NodeId, input: Input) {
        let Some(mut agent) = self.host(id).agent.take() else { return };
        let mut out = Vec::new();
        let leader = match &input {
            Input::Msg { from, msg: Msg::Raft(msg) } => msg.leader_term().map(|term| (*from, term)),
            _ => None,
        };
        self.with_env(id, &mut out, |env| agent.step(input, env));
        if let Some((leader, term)) = leader.filter(|(_, term)| *term == agent.raft.term()) {
            self.confirmed.heard(self.now, id, leader, term);
        }
        self.host(id).agent = Some(agent);
        self.carry_out(id, out);
    }

    pub(super) fn with_env<T>(
        &mut self,
        id: NodeId,
        out: &mut Vec<Out>,
        f: impl FnOnce(&mut Env<'_>) -> T,
    ) -> T {
        let (now, put_back) = (self.now, self.options.put_back);
        let host = self.hosts.get_mut(&id).expect("one of the five");
        let mut env = Env {
            clocks: host.clock.read(now),
            wall: host.clock.wall(now),
            rng: &mut self.rng,
            disk: &mut host.disk,
            slow_disk: host.slow_disk_until > now,
            are_volumes_mounted: self.volumes.each_ref().map(|volume| volume.is_served_on(id)),
            out,
            put_back,
            has_pre_votes: self.options.sites,
        };
        f(&mut env)
    }

    pub(super) fn carry_out(&mut self, id: NodeId, out: Vec<Out>) {
        let life = self.host(id).life;
        for out in out {
            match out {
                Out::Send { to, msg } => self.send(id, to, msg),
                Out::Connect { peer } => {
                    self.host(id).dials.insert(peer);
                    self.after(Duration::from_millis(1), Event::Dial { from: id, life, peer });
                }
                Out::Disconnect { peer } => {
                    self.host(id).dials.remove(&peer);
                }
                Out::Probe { address } => self.probe(id, &address),
                Out::Burst { peer, nonce, count, every } => self.burst(id, peer, nonce, (count, every)),
                Out::TryConnection { peer } => self.try_connection(id, peer),
                Out::Sync { after, upto, version } => {
                    let input = Input::Synced { upto, version };
                    self.after(after, Event::Local { host: id, life, input });
                }
                Out::StartGuard { instance } => self.spawn_guard(id, instance),
                Out::StopGuard { instance } => {
                    let takes = self.rng.ms(2, 400);
                    self.after(takes, Event::GuardStopped { host: id, instance });
                }
                Out::Servers(orders) => self.send_orders(id, orders),
                Out::Committed { upto, groups } => self.check_commit(id, upto, &groups),
                Out::Asked { term, request } => self.confirmed.asked(self.now, id, term, request),
                Out::Decided { term, request, body } => {
                    let Some(agent) = &self.hosts[&id].agent else { continue };
                    let groups = &agent.raft.voters().groups;
                    let checked = self.confirmed.decided(id, (term, request), groups, &body);
                    let placed = super::check::follower_starts_with_its_group(&agent.ledger, &body);
                    self.fail(checked);
                    self.fail(placed);
                }
                Out::Applied { at, payload } => self.applied(id, at, &payload),
                Out::Acknowledged { at } => self.acknowledged.acknowledge(at),
                Out::Restart => self.restart_agent(id),
                Out::Note(note) => {
                    self.stats.elections += u64::from(note.starts_with("leads"));
                    self.trace(|| format!("n{} {note}", id.0));
                }
            }
        }
    }

    fn check_commit(&mut self, leader: NodeId, upto: u64, groups: &Groups) {
        let Some(agent) = &self.hosts[&leader].agent else { return };
        let at = agent.raft.log.id_at(upto);
        let holds = |v: NodeId| self.hosts[&v].disk.raft.log.get(upto).is_some_and(|e| e.term == at.term);
        let checked = check::committed_by_quorum(leader, at, groups, holds);
        self.fail(checked);
    }

    fn applied(&mut self, id: NodeId, at: LogId, payload: &Payload) {
        let Some(agent) = &self.hosts[&id].agent else { return };
        let checked = self.acknowledged.applied(id, at, payload, &agent.ledger);
        if agent.raft.leads() {
            match payload {
                Payload::Command(command) => {
                    self.stats.revocations += command.body.revokes().len() as u64;
                    self.stats.long_revocations +=
                        u64::from(matches!(command.body, Body::LongLeaseRevoked { .. }));
                    if matches!(command.body, Body::EpochSafe { epoch, .. } if epoch.is_long()) {
                        self.long_lease_expired_at = Some(self.now);
                    }
                    if let Body::Placed { workload, index, .. } = &command.body
                        && self.long_lease_expired_at.is_some_and(|at| self.now.since(at).as_secs() == 0)
                    {
                        self.placed_after_long_lease.push(Subject::Workload(workload.clone(), *index));
                    }
                    self.stats.moves += u64::from(matches!(command.body, Body::Placed { .. }));
                    self.trace(|| format!("n{} commits {} {:?}", id.0, at.index, command.body));
                }
                Payload::Voters(groups) => {
                    self.stats.voter_changes += u64::from(groups.len() == 1);
                    self.trace(|| format!("n{} commits {} voters {groups:?}", id.0, at.index));
                }
            }
        }
        self.fail(checked);
    }
}

pub(super) fn ran(cause: Cause) -> Ending {
    Ending::Ran { exit: Exit::Signal(9), cause }
}
