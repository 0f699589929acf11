//! The cluster around the leader's decisions, in virtual time.

use super::{
    Blocked, Fault, Forecast, Interruption, Situation, Staying, Step, blocked,
    estimates::{Estimate, Starts},
    primaries::Primaries,
    servers, snapshots,
};
use crate::{
    fencing,
    ids::{Generation, Incarnation, InstanceId, LeaseEpoch, LogId, NodeId, RequestId},
    leadership::{self, Effect, Inputs, Leadership},
    lease::VoterConfig,
    ledger::{
        AgentState, Body, Command, Death, Ledger, Mark, NodeState, Reply, Report, Workload, service_of_volume,
    },
    recovery::{
        Heard, LiveView, RecoveryView,
        circuit_breaker::{self, CircuitBreaker},
        placement,
        rejoin::HOLD_CLEAN,
    },
    time::{Instant, WallTime},
    timing::Timing,
};
use crate::{
    lease::{LONG_LEASE_MS, is_enough, length_of},
    text::Text,
};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

/// The time between two decisions of the leader while it is busy or something changes, and otherwise.
const TICK_MS: u64 = 20;
const IDLE_TICK_MS: u64 = 400;
/// From proposal to commit.
const COMMIT_MS: u64 = 10;
/// A voter's answer to the leader.
const ANSWER_MS: u64 = 5;
/// From the order to stop an instance to its confirmed end. Services that take longer are away for longer.
const STOP_MS: u64 = 100;
/// What a device needs to switch a host off.
const FENCE_MS: u64 = 5_000;
/// From the order to get ready for an instance to the answer.
const PREPARE_MS: u64 = 500;
/// Only long waits are left once nothing has changed for the lease and this time.
const SETTLED_AFTER_MS: u64 = 5_000;
/// Waits that last beyond this time aren't played to their end.
const HORIZON_MS: u64 = 24 * 3_600_000;
/// Decisions of the leader; a scenario that needs more isn't played to its end.
const ROUNDS_MAX: usize = 50_000;

#[allow(clippy::large_enum_variant, reason = "most events are commits")]
enum Event {
    Step(Step),
    Declare(BTreeSet<NodeId>),
    Commit(Body),
    /// A quorum confirms the leader of this term.
    Confirm {
        term: u64,
        request: u64,
    },
    Promise(NodeId, LeaseEpoch),
    /// The leases that a majority renewed last end.
    /// Whether it is the long leases that end, or the short ones.
    LeasesEnd {
        long: bool,
    },

    Report {
        node: NodeId,
        workload: String,
        index: u32,
        generation: Generation,
        report: Report,
    },
}

pub(super) struct VirtualCluster {
    /// Milliseconds since the beginning.
    now: u64,
    began: WallTime,
    ledger: Ledger,
    live: LiveView,
    voters: BTreeSet<NodeId>,
    timing: Timing,
    /// `None` until the next leader acts for the first time.
    leadership: Option<Leadership>,
    term: u64,
    /// By time, and then in the order in which they were added.
    queue: BTreeMap<(u64, u64), Event>,
    added: u64,
    /// The silent nodes, and since when.
    off: BTreeMap<NodeId, u64>,
    /// Hosts that are up, but whose agents don't vote.
    mute: BTreeSet<NodeId>,
    /// The nodes that the scenario has drained.
    drained: BTreeSet<NodeId>,
    /// Instances that were told to stop.
    ending: BTreeSet<Generation>,
    /// Until when the voters elect a leader.
    election_until: u64,
    changed_at: u64,
    /// When the leader decides next.
    decides_at: u64,
    starts: Starts,
    detection: Estimate,
    lease_ms: u64,
    voters_left: usize,
    circuit_breaker: Option<CircuitBreaker>,
    interruptions: Vec<Interruption>,
    primaries: Primaries,
}

impl VirtualCluster {
    pub fn new(situation: Situation, detection: Estimate, steps: &[Step]) -> Self {
        let Situation { mut ledger, live, voters, timing, now } = situation;
        ledger.clock = now.max(ledger.clock);
        omit_future_runs(&mut ledger);
        let lease_ms = ledger.cluster.as_ref().map_or_else(
            || u64::try_from(timing.lease.as_millis()).unwrap_or(u64::MAX),
            |cluster| cluster.settings.lease_ms,
        );
        let mut cluster = Self {
            now: 0,
            began: ledger.clock,
            starts: Starts::of(&ledger),
            voters_left: voters.len(),
            term: ledger.applied.term,
            ledger,
            live,
            voters,
            timing,
            leadership: None,
            queue: BTreeMap::new(),
            added: 0,
            off: BTreeMap::new(),
            mute: BTreeSet::new(),
            drained: BTreeSet::new(),
            ending: BTreeSet::new(),
            election_until: 0,
            changed_at: 0,
            decides_at: 0,
            detection,
            lease_ms,
            circuit_breaker: None,
            interruptions: Vec::new(),
            primaries: Primaries::default(),
        };
        // Voters that are dead already don't count.
        for (id, node) in &cluster.ledger.nodes {
            if node.state != NodeState::Alive {
                cluster.off.insert(*id, 0);
            } else if node.agent.state != AgentState::Up {
                cluster.mute.insert(*id);
            }
        }
        cluster.count_voters();
        cluster.observe_primaries();
        cluster.finish_starts();
        for step in steps {
            cluster.add(step.after_ms, Event::Step(*step));
        }
        cluster
    }

    pub fn run(mut self) -> Forecast {
        let mut complete = false;
        let mut rounds = 0;
        while rounds < ROUNDS_MAX {
            while let Some(due) = self.queue.first_entry().filter(|due| due.key().0 <= self.now) {
                let event = due.remove();
                self.process(event);
            }
            if self.now >= self.decides_at {
                rounds += 1;
                self.stop_instances();
                let is_on = |node| !self.off.contains_key(&node);
                let mut reports = servers::reports(&self.ledger, is_on);
                reports.extend(snapshots::for_moves(&self.ledger, self.wall(self.now), is_on));
                for report in reports {
                    self.commit(&report);
                }
                self.observe_primaries();
                self.decide(leadership::Event::Changed);
                let busy = self.leadership.as_ref().is_some_and(|leader| leader.is_busy(&self.ledger));
                self.decides_at = self.now + if busy { TICK_MS } else { IDLE_TICK_MS };
                if self.is_settled() {
                    let Some(due) = self.end_of_next_wait().filter(|_| self.note_delays()) else {
                        complete = true;
                        break;
                    };
                    self.decides_at = due;
                    self.changed_at = due;
                }
            }
            let next = self.queue.first_key_value().map_or(u64::MAX, |((at, _), _)| *at);
            self.now = next.min(self.decides_at).max(self.now);
        }
        self.finish(complete)
    }

    fn is_settled(&self) -> bool {
        let waits =
            |event: &Event| matches!(event, Event::Step(_) | Event::Report { .. } | Event::LeasesEnd { .. });
        self.now >= self.changed_at + self.lease_ms + SETTLED_AFTER_MS && !self.queue.values().any(waits)
    }

    /// When the leader's next wait is over. Nothing happens until then, so that time is skipped.
    fn end_of_next_wait(&self) -> Option<u64> {
        let leader = self.leadership.as_ref()?.leader().filter(|_| self.has_leader())?;
        let leases =
            self.ledger.revocations.keys().filter_map(|epoch| leader.safe_in(self.instant(), *epoch));
        let wait = leases.chain(leader.shortest_wait()).filter(|wait| !wait.is_zero()).min()?;
        let due = self.now.saturating_add(u64::try_from(wait.as_millis()).ok()?.max(1));
        (due <= HORIZON_MS).then_some(due)
    }

    /// Records what the instances that are down wait for. Returns whether any instance has yet to start or to move.
    fn note_delays(&mut self) -> bool {
        let mut waits = self.on_drained_nodes().any(|(workload, ..)| workload.spec.is_service());
        let reasons = self.reasons();
        for (one, reason) in self.interruptions.iter_mut().zip(reasons) {
            if let Some(reason) = reason.filter(|reason| reason.is_outage() && *reason != Blocked::RunFailed)
            {
                one.delayed_by.get_or_insert(reason);
                waits = true;
            }
        }
        waits
    }

    fn on_drained_nodes(&self) -> impl Iterator<Item = (&Workload, u32, NodeId)> {
        let nodes = self.drained.iter().filter(|node| !self.off.contains_key(node));
        nodes
            .flat_map(|node| self.ledger.placements_on(*node))
            .filter_map(|(name, index, placement)| {
                Some((self.ledger.workloads.get(name)?, index, placement.node))
            })
            .filter(|(workload, ..)| !workload.spec.is_volume())
    }

    fn observe_primaries(&mut self) {
        self.primaries.observe(self.now, &self.ledger, |node| !self.off.contains_key(&node));
    }

    fn finish(mut self, complete: bool) -> Forecast {
        let view = RecoveryView { ledger: &self.ledger, live: &self.live };
        let stays = |(workload, index, node): (&Workload, u32, NodeId)| Staying {
            workload: workload.spec.name.clone(),
            index,
            node,
            why: blocked::why_it_stays(&view, workload, index),
        };
        let staying = self.on_drained_nodes().map(stays).collect();
        let blocked = self.reasons();
        for (one, blocked) in self.interruptions.iter_mut().zip(blocked) {
            one.blocked = blocked;
        }
        // An instance that an operator stopped meanwhile, or whose work is done, isn't missed.
        self.interruptions.retain(|one| one.serves_at.is_some() || one.blocked.is_some());
        self.interruptions.sort_by_key(|one| (one.serves_at.unwrap_or(u64::MAX), one.lost_at));
        let names: BTreeSet<&String> = self.interruptions.iter().map(|one| &one.workload).collect();
        Forecast {
            voters: self.voters.len(),
            voters_left: self.voters_left,
            circuit_breaker: self.circuit_breaker,
            starts: names.into_iter().map(|name| (name.clone(), self.starts.get(name))).collect(),
            interruptions: self
                .interruptions
                .into_iter()
                .filter(|one| service_of_volume(&one.workload).is_none())
                .collect(),
            takeovers: self.primaries.takeovers,
            staying,
            detection: self.detection,
            lease_ms: self.lease_ms,
            complete,
        }
    }

    /// For each interruption, why it still lasts.
    fn reasons(&self) -> Vec<Option<Blocked>> {
        let view = RecoveryView { ledger: &self.ledger, live: &self.live };
        let is_off = |node| self.off.contains_key(&node);
        let reason = |one: &Interruption| match one.serves_at {
            Some(_) => None,
            None => blocked::why_away(&view, (&one.workload, one.index), self.has_majority(), is_off),
        };
        self.interruptions.iter().map(reason).collect()
    }

    fn add(&mut self, at: u64, event: Event) {
        self.added += 1;
        self.queue.insert((at, self.added), event);
    }

    fn has_majority(&self) -> bool {
        2 * self.count_left() > self.voters.len()
    }

    fn count_left(&self) -> usize {
        self.voters.iter().filter(|voter| !self.off.contains_key(voter) && !self.mute.contains(voter)).count()
    }

    fn count_voters(&mut self) {
        self.voters_left = self.voters_left.min(self.count_left());
    }

    /// Whether entries can be committed now.
    fn has_leader(&self) -> bool {
        self.has_majority() && self.now >= self.election_until
    }

    /// Passes an event to the leader, and queues the effects.
    fn decide(&mut self, event: leadership::Event) {
        if !self.has_leader() {
            return;
        }
        let mut effects = Vec::new();
        let view = RecoveryView { ledger: &self.ledger, live: &self.live };
        let inputs = Inputs { view, wall: self.wall(self.now), is_in_drill: &|_| false };
        let now = self.instant();
        let (term, timing, voters) = (self.term, self.timing, &self.voters);
        let leadership = self.leadership.get_or_insert_with(|| {
            let me = view.ledger.leader.or_else(|| voters.first().copied()).unwrap_or_default();
            let mut leadership = Leadership::for_prediction(me, timing, now);
            let config = VoterConfig { at: LogId::default(), groups: vec![voters.clone()] };
            leadership.step(now, &inputs, leadership::Event::Voters(config), &mut effects);
            leadership.step(now, &inputs, leadership::Event::Elected { term }, &mut effects);
            leadership
        });
        leadership.step(now, &inputs, event, &mut effects);
        for effect in effects {
            match effect {
                Effect::Propose { body, .. } => self.add(self.now + COMMIT_MS, Event::Commit(body)),
                Effect::Confirm { term, request } => {
                    self.add(self.now + ANSWER_MS, Event::Confirm { term, request });
                }
                Effect::AskPromises { epoch, voters, .. } => {
                    for voter in voters {
                        self.add(self.now + ANSWER_MS, Event::Promise(voter, epoch));
                    }
                }
                // The voters stay as they are, and when nodes are declared dead is an estimate.
                Effect::Found
                | Effect::Poll { .. }
                | Effect::Fetch { .. }
                | Effect::Send { .. }
                | Effect::Keep { .. }
                | Effect::PingWatchdog(_)
                | Effect::Maintain
                | Effect::ChangeVoters(_)
                | Effect::Note(_) => {}
            }
        }
    }

    fn process(&mut self, event: Event) {
        match event {
            Event::Step(step) => self.step(step),
            Event::Declare(nodes) => self.declare(nodes),
            Event::Commit(body) => _ = self.commit(&body),
            Event::Promise(voter, epoch) if !self.off.contains_key(&voter) => {
                let holder = self.ledger.revocations.get(&epoch).map(|revocation| revocation.node);
                let last_ack = holder.and_then(|node| self.off.get(&node)).copied().unwrap_or(self.now);
                let lease = length_of(epoch, Duration::from_millis(self.lease_ms));
                let remaining = lease.saturating_sub(Duration::from_millis(self.now - last_ack));
                let config = LogId::default();
                self.decide(leadership::Event::Promise { voter, epoch, config, remaining });
            }
            Event::Confirm { term, request } => {
                self.decide(leadership::Event::Confirmed { term, request });
            }
            Event::Promise(..) => {}
            Event::LeasesEnd { long } => self.end_leases(long),
            Event::Report { node, workload, index, generation, report } => {
                if !self.off.contains_key(&node) {
                    self.report(node, workload, index, generation, report);
                }
            }
        }
    }

    fn step(&mut self, Step { node, fault, .. }: Step) {
        self.changed_at = self.now;
        match fault {
            Fault::Lost => self.lose(node),
            Fault::Drained if !self.has_leader() => self.step_again(node, fault),
            Fault::Drained => _ = self.commit(&Body::NodeDraining { node }),
            Fault::Back => self.bring_back(node),
        }
    }

    /// An order without a leader is given again, as an operator would.
    fn step_again(&mut self, node: NodeId, fault: Fault) {
        if self.has_majority() {
            let after_ms = self.election_until;
            self.add(after_ms, Event::Step(Step { after_ms, node, fault }));
        }
    }

    fn lose(&mut self, node: NodeId) {
        if self.off.contains_key(&node) {
            return;
        }
        for report in snapshots::regular(&self.ledger, node, self.began, self.wall(self.now)) {
            self.commit(&report);
        }
        self.off.insert(node, self.now);
        self.observe_primaries();
        self.live.heard.insert(node, Heard::Suspect);
        self.count_voters();
        if !self.has_majority() {
            self.add(self.now + self.lease_ms, Event::LeasesEnd { long: false });
            self.add(self.now + LONG_LEASE_MS, Event::LeasesEnd { long: true });
        }
        if self.ledger.leader == Some(node) {
            let silence =
                self.timing.leader_silence + self.timing.leader_opinion + self.timing.raft_heartbeat;
            self.election_until = self.now + u64::try_from(silence.as_millis()).unwrap_or(u64::MAX);
            self.ledger.leader = self.voters.iter().find(|voter| !self.off.contains_key(voter)).copied();
            (self.leadership, self.term) = (None, self.term + 1);
        }
        let placed: Vec<(String, u32)> =
            self.ledger.placements_on(node).map(|(name, index, _)| (name.to_owned(), index)).collect();
        for (workload, index) in placed {
            self.interrupt(workload, index, node, false);
        }
        // What is lost together is declared dead in one entry.
        let due = self.now + self.detection.ms;
        let together = self.queue.range_mut((due, 0)..=(due, u64::MAX)).find_map(|(_, event)| match event {
            Event::Declare(nodes) => Some(nodes),
            _ => None,
        });
        match together {
            Some(nodes) => _ = nodes.insert(node),
            None => self.add(due, Event::Declare(BTreeSet::from([node]))),
        }
    }

    /// Without enough voters, all nodes stop the instances that need a lease of this length.
    fn end_leases(&mut self, long: bool) {
        if is_enough(&vec![self.voters.iter().copied().collect()], |voter| !self.off.contains_key(&voter)) {
            return;
        }
        self.changed_at = self.now;
        let ends = |epoch: LeaseEpoch| if long { epoch.is_long() } else { epoch.is_short() };
        let placed = self.ledger.placements().filter(|(_, _, placement)| ends(placement.epoch));
        let running: Vec<(String, u32, NodeId)> =
            placed.map(|(name, index, p)| (name.to_owned(), index, p.node)).collect();
        for (workload, index, node) in running {
            self.interrupt(workload, index, node, false);
        }
    }

    /// With a majority again, nodes that were up all the time start what they had to stop.
    fn renew_leases(&mut self) {
        for one in &mut self.interruptions {
            if one.serves_at.is_none() && !one.planned && !self.off.contains_key(&one.from) {
                let serves_at = self.now + self.starts.get(&one.workload).ms;
                (one.placed, one.serves_at) = (Some((one.from, self.now)), Some(serves_at));
            }
        }
    }

    fn interrupt(&mut self, workload: String, index: u32, from: NodeId, planned: bool) {
        if self.away(&workload, index).is_some() {
            return;
        }
        self.interruptions.push(Interruption {
            workload,
            index,
            from,
            planned,
            lost_at: self.now,
            declared_at: None,
            placed: None,
            serves_at: None,
            blocked: None,
            delayed_by: None,
            lost_writes_ms: None,
        });
    }

    /// The interruption of this instance that hasn't ended.
    fn away(&mut self, workload: &str, index: u32) -> Option<&mut Interruption> {
        let mut newest = self.interruptions.iter_mut().rev();
        newest.find(|one| one.serves_at.is_none() && one.index == index && one.workload == workload)
    }

    fn declare(&mut self, mut nodes: BTreeSet<NodeId>) {
        nodes.retain(|node| self.off.contains_key(node));
        if nodes.is_empty() {
            return;
        }
        if !self.has_leader() {
            return self.add(self.now + IDLE_TICK_MS, Event::Declare(nodes));
        }
        let (now, seen) = (self.wall(self.now), |at: &u64| self.wall(*at));
        let death = |id: &NodeId| {
            let node = self.ledger.nodes.get(id)?;
            let last_seen_at = self.off.get(id).map_or(now, seen);
            Some(Death {
                node: *id,
                epoch: node.epoch,
                incarnation: node.incarnation,
                last_seen_at,
                suspected_at: last_seen_at,
                observers: Vec::new(),
                evidence: Vec::new(),
            })
        };
        let deaths = nodes.iter().filter_map(death).collect();
        self.commit(&Body::NodesDead { deaths });
        self.switch_off(&nodes);
        for one in self.interruptions.iter_mut().filter(|one| nodes.contains(&one.from)) {
            if one.serves_at.is_none() && !one.planned {
                one.declared_at.get_or_insert(self.now);
            }
        }
        let state = circuit_breaker::state(&self.ledger);
        if state.engaged {
            self.circuit_breaker = Some(state);
        }
    }

    /// Has the hosts switched off whose lease isn't enough.
    fn switch_off(&mut self, nodes: &BTreeSet<NodeId>) {
        let wanted = fencing::wanted(&self.ledger);
        for node in nodes.iter().copied() {
            let has_device = self.ledger.nodes.get(&node).is_some_and(|node| node.profile.fence_required);
            if !(self.ledger.must_be_fenced(node) || (has_device && wanted.contains_key(&node))) {
                continue;
            }
            let Some(death) = self.ledger.nodes.get(&node).and_then(|node| node.death.as_ref()) else {
                continue;
            };
            let by = "fencing".to_owned();
            let off = Body::NodeConfirmedOff { node, epoch: death.epoch, by, evidence: Vec::new() };
            self.add(self.now + FENCE_MS, Event::Commit(off));
        }
    }

    fn bring_back(&mut self, id: NodeId) {
        let Some(node) = self.ledger.nodes.get(&id) else { return };
        if node.scheduling.is_drained() {
            if !self.has_leader() {
                return self.step_again(id, Fault::Back);
            }
            self.commit(&Body::NodeUndrained { node: id });
        }
        let had_majority = self.has_majority();
        self.mute.remove(&id);
        let was_off = self.off.remove(&id).is_some();
        if !had_majority && self.has_majority() {
            self.renew_leases();
        }
        if !was_off {
            return;
        }
        let Some(node) = self.ledger.nodes.get(&id) else { return };
        self.live.heard.insert(id, Heard::Alive);
        if node.state == NodeState::Alive {
            // Nobody declared it dead: what runs there was never stopped, unless its lease can't be renewed.
            let can_run = self.has_majority();
            let its_own = |one: &&mut Interruption| can_run && one.from == id && !one.planned;
            for one in self.interruptions.iter_mut().filter(its_own) {
                if one.serves_at.is_none() {
                    (one.placed, one.serves_at) = (Some((id, self.now)), Some(self.now));
                }
            }
            return;
        }
        let returns = Body::NodeUp {
            node: id,
            profile: node.profile.clone(),
            boot: node.boot,
            session: node.session,
            incarnation: Incarnation(node.incarnation.0 + 1),
            replaces: None,
            returning: None,
        };
        let hold = u64::try_from(HOLD_CLEAN.as_millis()).unwrap_or(u64::MAX);
        self.add(self.now + hold, Event::Commit(returns));
    }

    /// Instants begin late enough for the ages of what began before.
    fn instant(&self) -> Instant {
        Instant::from_millis(self.now) + Duration::from_secs(1 << 32)
    }

    fn wall(&self, at: u64) -> WallTime {
        WallTime(self.began.0 + at)
    }

    /// Returns whether the ledger accepted the entry. Without a leader nothing is committed; the leader's decisions are
    /// proposed again.
    fn commit(&mut self, body: &Body) -> bool {
        if !self.has_leader() {
            return false;
        }
        let before = self.ledger.applied;
        let command = Command {
            level: self.ledger.next_level(),
            actor: "simulation".to_owned(),
            request: RequestId(0),
            proposed_at: self.wall(self.now),
            caller: None,
            content: 0,
            body: body.clone(),
        };
        let reply = self.ledger.apply(LogId { term: self.term, index: before.index + 1 }, &command);
        let accepted = !matches!(reply, Err(_) | Ok(Reply::Rejected(_)));
        if accepted {
            self.changed_at = self.now;
            self.decides_at = self.decides_at.min(self.now + TICK_MS);
            if let Ok(reply) = reply {
                self.react(body, &reply);
            }
        }
        accepted
    }

    /// What the nodes do about an entry.
    fn react(&mut self, body: &Body, reply: &Reply) {
        match body {
            Body::Placed { workload, index, node, .. } => {
                let placed = (*node, self.now);
                if let Some(one) = self.away(workload, *index) {
                    one.placed = Some(placed);
                }
                if let Reply::Generation(generation) = reply {
                    self.start(*node, workload, *index, *generation);
                }
            }
            Body::NodeUp { node, .. } => self.resume(*node),
            Body::NodeDraining { node } => _ = self.drained.insert(*node),
            Body::NodeUndrained { node } => _ = self.drained.remove(node),
            Body::PreparationOrdered { workload, index, version, node } => {
                let (workload, index, version, node) = (workload.clone(), *index, *version, *node);
                let ready = Body::Prepared { workload, index, version, node, error: None };
                self.add(self.now + PREPARE_MS, Event::Commit(ready));
            }
            _ => {}
        }
    }

    /// The starts that are under way at the beginning succeed.
    fn finish_starts(&mut self) {
        let starting = self.ledger.placements().filter(|(.., placed)| placement::is_first_start(placed));
        let starting: Vec<_> =
            starting.map(|(name, index, p)| (p.node, name.to_owned(), index, p.generation)).collect();
        for (node, workload, index, generation) in starting {
            self.start(node, &workload, index, generation);
        }
    }

    fn start(&mut self, node: NodeId, workload: &str, index: u32, generation: Generation) {
        let runs_at = self.now + self.starts.get(workload).ms.max(1);
        let running = Report::Running { pid: 1, started_at: self.wall(runs_at), unconfined: false };
        let checks = self.ledger.workloads.get(workload).map(|w| w.spec.checks.clone());
        let passed = checks.into_iter().flatten().map(|check| Report::Checked {
            check: check.probe.to_string(),
            passing: true,
            output: Text::default(),
            starting: false,
            passed_ms_ago: None,
        });
        let started = [(self.now + 1, Report::Starting), (runs_at, running)];
        for (at, report) in started.into_iter().chain(passed.map(|report| (runs_at, report))) {
            self.add(at, Event::Report { node, workload: workload.to_owned(), index, generation, report });
        }
    }

    /// The instances that have waited for this node serve again, without a new placement.
    fn resume(&mut self, node: NodeId) {
        for one in self.interruptions.iter_mut().filter(|one| one.serves_at.is_none()) {
            let placement =
                self.ledger.slot(&one.workload, one.index).and_then(|slot| slot.placement.as_ref());
            if placement.is_some_and(|placement| placement.node == node && placement.evicted.is_none()) {
                one.placed = Some((node, self.now));
                one.serves_at = Some(self.now);
            }
        }
    }

    fn report(&mut self, node: NodeId, workload: String, index: u32, generation: Generation, report: Report) {
        if !self.has_leader() {
            if self.has_majority() {
                let event = Event::Report { node, workload, index, generation, report };
                self.add(self.election_until, event);
            }
            return;
        }
        let (instance, ended) = (InstanceId(generation.0), matches!(report, Report::Ended { .. }));
        let name = workload.clone();
        // A surplus replica isn't missed. Jobs never complete here, so a missed deadline says nothing either.
        let is_missed = self.ledger.slot(&name, index).is_some_and(|slot| {
            !slot.run.is_late && slot.placement.as_ref().is_some_and(|placed| placed.generation == generation)
        });
        let body = Body::InstanceReported { node, workload, index, generation, instance, report };
        if !self.commit(&body) {
            return;
        }
        if ended && is_missed {
            return self.interrupt(name, index, node, true);
        }
        let workload = self.ledger.workloads.get(&name);
        let placement = workload.and_then(|w| Some((w, w.slots.get(&index)?.placement.as_ref()?)));
        if placement.is_some_and(|(w, p)| p.serves_since(w.spec_of(p)).is_some()) {
            let now = self.now;
            let lost_writes_ms = workload.and_then(|workload| snapshots::lost_writes_ms(workload, index));
            if let Some(one) = self.away(&name, index).filter(|_| !ended) {
                one.lost_writes_ms = lost_writes_ms;
                one.serves_at = Some(now);
            }
        }
    }

    /// Nodes end instances that are evicted or no longer wanted.
    fn stop_instances(&mut self) {
        let away = self.ledger.all_away().map(|(name, away)| (name, away.index, &away.placement));
        let returned = away.filter(|(.., placement)| self.ledger.is_back(placement.node));
        let ends = self.ledger.placements().chain(returned).filter(|(name, index, placement)| {
            let wanted = self.ledger.workloads.get(*name).is_some_and(|workload| workload.wants(*index));
            (placement.evicted.is_some() || !wanted) && !self.ending.contains(&placement.generation)
        });
        let ends: Vec<(NodeId, String, u32, Generation)> =
            ends.map(|(name, index, p)| (p.node, name.to_owned(), index, p.generation)).collect();
        for (node, workload, index, generation) in ends {
            self.ending.insert(generation);
            let report = Report::Ended { exit: None };
            let ended = Event::Report { node, workload, index, generation, report };
            self.add(self.now + STOP_MS, ended);
        }
    }
}

/// How long a run takes is unknown, so cron workloads begin none during a scenario.
fn omit_future_runs(ledger: &mut Ledger) {
    let through = WallTime(ledger.clock.0 + 2 * HORIZON_MS);
    let names: Vec<String> =
        ledger.workloads.marked(Mark::Scheduled).map(|(name, _)| name.to_owned()).collect();
    for name in names {
        if let Some(workload) = ledger.workloads.get_mut(&name) {
            workload.scheduled_through = through;
        }
    }
}
