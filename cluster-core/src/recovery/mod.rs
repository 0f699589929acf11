//! The leader's decisions after a loss: which failures to record, when a revoked lease is safe, where a slot runs next,
//! and when to stop trying and alert a person.
//!
//! Each leader creates its own `Recovery`. All truth is in the ledger. What is remembered here (promises under way,
//! proposals that aren't committed yet) only avoids repetition, so a new leader finishes what another one began.
//!
//! A node that dies too often, or reports that it is sick, gets no work until it has been healthy for a while.
//!
//! Deciding which nodes are dead (`cut_detector`), leases (`lease`), restarts on the node itself (`instance`) and
//! alerts (`alerting`) are elsewhere.

mod addresses;
mod away;
mod choices;
pub mod circuit_breaker;
mod databases;
mod deadlines;
mod evictions;
mod groups;
#[cfg(test)]
pub(crate) mod harness;
mod jobs;
mod maintenance;
pub mod node_loads;
pub mod obstacles;
mod overdue;
pub mod placement;
pub mod places;
pub mod planned_stops;
mod promises;
mod quarantine;
mod rehearsals;
pub mod rejoin;
pub mod relations;
pub mod reservations;
mod restores;
mod runs;
pub mod slot_needs;
#[cfg(test)]
pub(crate) mod tests;
mod unit_nodes;
mod updates;
mod volumes;
pub mod waits_for_data;
pub mod what_if;

use crate::{
    calendar::Calendar,
    cut_detector::BrokenLinks,
    diagnosis::Sign,
    ids::{FailureId, Generation, LeaseEpoch, LogId, NodeId},
    lease::VoterConfig,
    ledger::{Body, Ledger, LossScope, Mark, Slot, Subject, Workload},
    limits::REVOCATIONS_MAX,
    membership::{Sickness, Vitals},
    time::{Instant, WallTime},
};
use choices::Choices;
use core::time::Duration;
use deadlines::{Deadlines, Overdue};
use evictions::Missing;
use node_loads::NodeLoads;
use placement::WhyNot;
use promises::Promises;
use quarantine::{Quarantine, QuarantineDecision};
use runs::Runs;
use slot_needs::Need;
use std::collections::{BTreeMap, BTreeSet};

pub use away::lease_for;
pub use updates::may_hold_rollback;

/// A proposal that the ledger doesn't show after this time is repeated. The ledger refuses the second of two.
pub const PROPOSE_AGAIN: Duration = Duration::from_secs(1);
/// Before an instance leaves its node, a snapshot is written while it still runs, unless one has just ended.
/// So a store that doesn't work is found before the instance stops, and its last snapshot is quick.
pub const SNAPSHOT_IS_RECENT: Duration = Duration::from_secs(1);
/// The pause after a snapshot that failed, until the next one before a move.
pub const SNAPSHOT_AGAIN: Duration = Duration::from_secs(30);
/// How much longer an instance waits for a lost host that is heard again, but hasn't got a new lease yet.
const RETURNS_WITHIN: Duration = Duration::from_secs(30);
/// Placements wait for a node with many starts under way, as long as one of these ends within this time.
pub const STARTS_STUCK_AFTER: Duration = Duration::from_secs(3);

/// The leader's state machine for recovery.
#[derive(Debug, Default)]
pub struct Recovery {
    promises: Promises,
    quarantine: Quarantine,
    deadlines: Deadlines,
    calendar: Calendar,
    /// The time of the first step.
    leads_since: Option<Instant>,
    runs: Runs,
    /// Proposals that the ledger doesn't show yet.
    proposed: BTreeMap<Key, Proposal>,
    /// Since when each wait has lasted, by the leader's clock.
    waits: BTreeMap<Wait, Instant>,
    shortest_wait: Option<Duration>,
    refused: Refused,
}

/// The workloads of which no instance is placed, and that no node could run. They aren't examined again until the ledger
/// changes, or the nodes that are heard.
#[derive(Debug, Default)]
struct Refused {
    found_from: Option<(LogId, BTreeMap<NodeId, Heard>)>,
    workloads: BTreeSet<String>,
}

impl Refused {
    /// The workloads that still needn't be examined.
    fn take(&mut self, view: &RecoveryView<'_>) -> BTreeSet<String> {
        let (applied, heard) = (view.ledger.applied, &view.live.heard);
        let workloads = core::mem::take(&mut self.workloads);
        if self.found_from.as_ref().is_some_and(|(at, by)| *at == applied && by == heard) {
            return workloads;
        }
        self.found_from = Some((applied, heard.clone()));
        BTreeSet::new()
    }
}

/// A time that must pass before the next decision about a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Wait {
    /// The slot was given up at this time, and is tried again.
    Retry(FailureId, WallTime),
    /// The instance has run again since this time.
    Prove(FailureId, WallTime),
    /// The oldest start that is under way on a busy node.
    Start(NodeId, Generation),
    /// All instances have been healthy since this time, after the change to this version.
    Settle(u64, WallTime),
    /// An instance hasn't been healthy since this time, after the change to this version.
    Unhealthy(u64, WallTime),
    /// A replaced instance without health checks runs since then.
    Healthy(Generation),
    /// An instance has served with new values of secrets since this time.
    Trial(Generation, WallTime),
    /// This host, which has the newest data of an instance, was lost at this time.
    Host(NodeId, WallTime),
    /// The last snapshot of a running instance, or the last attempt to write one.
    Snapshot(Generation, WallTime),
    /// The last order to a node to get ready for this instance.
    Ready(Generation, WallTime),
    /// The instance that makes this one surplus has served since this time.
    Surplus(Generation, WallTime),
    /// This instance under a long lease has been away since this time.
    Lease(Generation, WallTime),
    /// The run of a job began at this time.
    Run(WallTime),
    /// At this time an operator limited how long a drain waits for this job.
    Job(Generation, WallTime),
    /// A change of the roles of the database that was created at this time, in this generation of its primary.
    Role(WallTime, Generation, (u8, u64)),
    /// A maintenance began at this time.
    Maintenance(WallTime),
    /// The hosts examine this version of a workload.
    Examination(u64),
    /// This instance lets the workloads that start after it leave its drained node first.
    Successors(Generation),
    /// At this time a rehearsal began or ended, or its service began to serve.
    Rehearsal(WallTime),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The ledger changed, or the nodes that are heard, or time passed. To be sent every 20 to 50 ms while the leader
    /// is busy, otherwise at least every half second.
    Tick,
    /// The newest configuration of voters in the leader's log.
    Voters(VoterConfig),
    /// A voter's promise, received now, that acknowledgements of `epoch` expire in `remaining`. It was asked for under
    /// the configuration `config`.
    Promise { voter: NodeId, epoch: LeaseEpoch, config: LogId, remaining: Duration },
}

#[allow(clippy::large_enum_variant, reason = "most effects are proposals, and each is moved once")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    Propose(Body),
    /// Ask these voters for their promises. A voter answers only once it has the entry `at` on its disk, and while
    /// `config` is the newest configuration of voters in its log.
    AskPromises {
        epoch: LeaseEpoch,
        at: LogId,
        config: LogId,
        voters: Vec<NodeId>,
    },
}

/// How gossip sees a node at this moment. A node that isn't listed isn't heard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Heard {
    Alive,
    /// It is heard, and reports that it isn't fit for more work.
    Sick,
    Suspect,
}

/// Values by workload and variable.
pub type Facts = BTreeMap<(String, String), f64>;

/// What the leader observes itself, in addition to the ledger.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LiveView {
    pub heard: BTreeMap<NodeId, Heard>,
    /// Host metrics of the members, as far as they were received here.
    pub vitals: BTreeMap<NodeId, Vitals>,
    /// Why the nodes with `Heard::Sick` are sick, by their own reports.
    pub sick: BTreeMap<NodeId, Sickness>,
    /// What the living nodes report about themselves that may explain a failure.
    pub signs: BTreeMap<NodeId, Vec<Sign>>,
    /// What nodes measure for users' rules: of themselves, with an empty name of a workload, and of instances.
    pub facts: BTreeMap<NodeId, Facts>,
    /// The nodes that the leader itself doesn't hear at this moment, whatever other nodes report. They are the last
    /// choice for new work.
    pub silent: BTreeSet<NodeId>,
    /// As their observers report them.
    pub broken_links: BrokenLinks,
}

/// The input of all decisions.
#[derive(Clone, Copy, Debug)]
pub struct RecoveryView<'a> {
    pub ledger: &'a Ledger,
    pub live: &'a LiveView,
}

/// Identifies a decision. A repeated one has the same key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Safe(LeaseEpoch),
    Open(Subject),
    Overdue(String, u32),
    Place(String, u32),
    Evict(String, u32, Generation),
    Abandon(FailureId),
    Recovered(FailureId),
    HoldBack(NodeId),
    Release(NodeId),
    EndLease(LeaseEpoch),
    Update(String, u64),
    AcceptSecrets(String, Generation),
    Run(String),
    FailRun(String),
    Keep(String, u32, u64),
    Prepare(String, u32, u64),
    Backup(String, u32),
    AcceptLoss(String, u32),
    Role(String, (u8, u64)),
    Switch(String),
    Rehearsal(String),
    EndMaintenance(Option<String>),
    /// The round of the cluster's stop that follows this many stopped workloads.
    AdvanceStop(usize),
}

#[derive(Clone, Copy, Debug)]
struct Proposal {
    at: Instant,
    /// Where a placement goes, so that the next choice already counts it.
    node: Option<NodeId>,
}

/// A slot that should run and may be placed, but finds no node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unplaceable {
    pub workload: String,
    pub index: u32,
    pub why: WhyNot,
    /// Whether it can only run on a node that is unfit for the moment, as the alerts about this node say.
    pub waits_for_its_node: bool,
}

impl Recovery {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// The only entry point. `now` is the leader's own monotonic clock and must not go backwards.
    pub fn step(&mut self, now: Instant, view: &RecoveryView<'_>, input: Input, effects: &mut Vec<Effect>) {
        match input {
            Input::Tick => {}
            Input::Voters(voters) => self.promises.set_voters(voters),
            Input::Promise { voter, epoch, config, remaining } => {
                self.promises.answered(now, voter, epoch, config, remaining);
            }
        }
        self.proposed.retain(|_, proposal| now.since(proposal.at) < PROPOSE_AGAIN);
        let choices = Choices::new(view);
        let mut round = Round {
            now,
            view,
            choices: &choices,
            proposed: &mut self.proposed,
            before: core::mem::take(&mut self.waits),
            waits: BTreeMap::new(),
            shortest_wait: None,
            wanted: BTreeSet::new(),
            refused: self.refused.take(view),
            effects,
        };
        for (epoch, promises) in self.promises.step(now, view.ledger, round.effects) {
            round.propose(Key::Safe(epoch), Body::EpochSafe { epoch, promises });
        }
        for word in self.quarantine.step(now, view) {
            match word {
                QuarantineDecision::HoldBack { node, drain, evidence } => {
                    round.propose(Key::HoldBack(node), Body::NodeHeldBack { node, drain, evidence });
                }
                QuarantineDecision::Release { node, evidence } => {
                    round.propose(Key::Release(node), Body::NodeReleased { node, evidence });
                }
            }
        }
        if let Some(Overdue { node, epoch, evidence }) = self.deadlines.step(now, view) {
            let last_seen_at = view.ledger.clock;
            let body = match epoch.is_long() {
                true => Body::LongLeaseRevoked { node, epoch, evidence },
                false => Body::LeaseLost { node, epoch, last_seen_at, evidence },
            };
            round.propose(Key::EndLease(epoch), body);
        }
        let wall = self.calendar.at(now, view.ledger.clock);
        for (name, body) in self.runs.step(wall, view.ledger) {
            round.propose(Key::Run(name), body);
        }
        round.expire_maintenance();
        round.advance_cluster_stop();
        round.decide_databases();
        round.decide_volumes();
        round.decide_groups();
        round.decide_addresses();
        round.open_node_failures();
        round.decide_updates();
        round.decide_rotations();
        round.decide_rehearsals();
        round.decide_deadlines();
        round.decide_slots();
        round.record_missed_deadlines(wall, *self.leads_since.get_or_insert(now));
        let wanted = round.wanted;
        self.shortest_wait = round.shortest_wait;
        (self.waits, self.refused.workloads) = (round.waits, round.refused);
        self.proposed.retain(|key, _| wanted.contains(key));
    }

    /// Whether proposals or promises are outstanding, so that ticks must be frequent.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        !self.proposed.is_empty() || self.promises.are_wanted()
    }

    /// The time from the last step until the next wait is over, such as `move_after` or a maintenance.
    #[must_use]
    pub const fn shortest_wait(&self) -> Option<Duration> {
        self.shortest_wait
    }

    /// How long until nothing can run under `epoch`, according to the promises so far. `None` if that isn't known yet.
    #[must_use]
    pub fn safe_in(&self, now: Instant, epoch: LeaseEpoch) -> Option<Duration> {
        self.promises.safe_at(epoch).map(|at| at.since(now))
    }
}

/// Slots that should run and may be placed, but find no node; for `status` and alerts. Slots that wait for their turn,
/// for the end of a lease or for the circuit breaker aren't among them.
#[must_use]
pub fn unplaceable(view: &RecoveryView<'_>) -> Vec<Unplaceable> {
    let ledger = view.ledger;
    // A volume reports its missing copies itself.
    let unsettled =
        ledger.workloads.marked(Mark::Unsettled).filter(|(_, workload)| !workload.spec.is_volume());
    let slots = unsettled.flat_map(|(name, w)| w.indexes().map(move |i| (name, w, i)));
    let mut to_place = slots.filter(|(_, w, i)| slot_needs::need(ledger, w, *i).is_placement()).peekable();
    // The usual case.
    if to_place.peek().is_none() {
        return Vec::new();
    }
    let loads = NodeLoads::of(ledger);
    let braked = circuit_breaker::state(ledger).engaged;
    let held = |w: &Workload, i: u32| braked && w.slots.get(&i).is_some_and(slot_needs::is_move);
    let unplaceable = |(name, workload, index): (&str, &Workload, u32)| {
        let why = placement::choose(view, &loads, name, index).err()?;
        if why.is_busy() && !why.is_unexamined() {
            return None;
        }
        let pinned = workload.slots.get(&index).filter(|slot| slot.pinned.is_some());
        // A new host may still be getting its packages, while the daemon runs on the others.
        let is_being_set_up =
            |slot: &Slot| slot.home.is_none() && why.is_unequipped() && workload.placed().next().is_some();
        let waits_for_its_node = pinned.is_some_and(|slot| why.may_pass() || is_being_set_up(slot));
        Some(Unplaceable { workload: name.to_owned(), index, why, waits_for_its_node })
    };
    to_place.filter(|(_, w, i)| !held(w, *i)).filter_map(unplaceable).collect()
}

/// The node that each slot to be placed now would get, by workload and index, if nothing else changes meanwhile.
#[must_use]
pub fn plan(view: &RecoveryView<'_>) -> BTreeMap<(String, u32), Result<NodeId, WhyNot>> {
    let ledger = view.ledger;
    let mut turns = Vec::new();
    for (_, workload) in ledger.workloads.marked(Mark::Unsettled) {
        for index in workload.indexes().filter(|index| workload.wants(*index)) {
            if slot_needs::need(ledger, workload, index).is_placement() {
                turns.push(slot_needs::turn(ledger, workload, index));
            }
        }
    }
    turns.sort();
    let mut loads = NodeLoads::of(ledger);
    let place = |turn: slot_needs::Turn| {
        let found = placement::choose(view, &loads, &turn.workload, turn.index);
        if let Ok(node) = found {
            loads.reserve(&ledger.workloads[&turn.workload], node);
            loads.take_path(&ledger.workloads[&turn.workload], turn.index, node);
        }
        ((turn.workload, turn.index), found)
    };
    turns.into_iter().map(place).collect()
}

/// The state of one call of `step`: its input, and its decisions so far.
struct Round<'a, 'v> {
    now: Instant,
    view: &'a RecoveryView<'v>,
    choices: &'a Choices<'a, 'v>,
    proposed: &'a mut BTreeMap<Key, Proposal>,
    /// The waits of the previous step. Those that continue are copied to `waits`.
    before: BTreeMap<Wait, Instant>,
    waits: BTreeMap<Wait, Instant>,
    shortest_wait: Option<Duration>,
    /// Decisions that the ledger doesn't show yet, proposed now or before.
    wanted: BTreeSet<Key>,
    /// Workloads that no node can run, as `Refused` has them.
    refused: BTreeSet<String>,
    effects: &'a mut Vec<Effect>,
}

impl Round<'_, '_> {
    fn propose(&mut self, key: Key, body: Body) {
        if !self.proposed.contains_key(&key) {
            self.proposed.insert(key.clone(), Proposal { at: self.now, node: None });
            self.effects.push(Effect::Propose(body));
        }
        self.wanted.insert(key);
    }

    /// Whether `wait` has lasted for `long`. When this leader first sees it, its age is taken from the ledger's times.
    /// From then on the leader's own clock counts, because the ledger's clock stands still while nothing is written.
    fn has_lasted(&mut self, wait: Wait, since: WallTime, long: Duration) -> bool {
        let age = Duration::from_millis(self.view.ledger.clock.since_ms(since));
        let begun = self.before.get(&wait).copied().unwrap_or(self.now - age);
        self.waits.insert(wait, begun);
        let left = long.saturating_sub(self.now.since(begun).max(age));
        if !left.is_zero() {
            self.shortest_wait = Some(self.shortest_wait.map_or(left, |earlier| earlier.min(left)));
        }
        left.is_zero()
    }

    fn advance_cluster_stop(&mut self) {
        let ledger = self.view.ledger;
        if let Some(stop) = &ledger.cluster_stop
            && ledger.can_cluster_stop_advance()
        {
            self.propose(Key::AdvanceStop(stop.workloads.len()), Body::ClusterStopAdvanced);
        }
    }

    fn open_node_failures(&mut self) {
        // A host has failed only if it is still missing when the cluster is started.
        if self.view.ledger.cluster_stop.is_some() {
            return;
        }
        for (id, node) in &self.view.ledger.nodes {
            if node.death.is_some() && node.failure.is_none() {
                let subject = Subject::Node(*id);
                let body = Body::FailureOpened { subject: subject.clone(), caused_by: None };
                self.propose(Key::Open(subject), body);
            }
        }
    }

    fn decide_slots(&mut self) {
        let ledger = self.view.ledger;
        let braked = circuit_breaker::state(ledger).engaged;
        let (mut to_place, mut awaited) = (Vec::new(), BTreeSet::new());
        for (name, workload) in slot_needs::may_need_something(ledger) {
            if self.refused.contains(name) {
                continue;
            }
            let mut is_refused = workload.slots.values().all(|slot| slot.placement.is_none());
            let known = workload.slots.keys().copied();
            let indices: BTreeSet<u32> = workload.indexes().chain(known).collect();
            // Found once, if an instance is to be replaced.
            let mut missing = Missing::default();
            for index in indices {
                let need = slot_needs::need(ledger, workload, index);
                is_refused &= need == Need::Place && !braked;
                match need {
                    Need::Nothing
                    | Need::AwaitJob { limit: None, .. }
                    | Need::AwaitMaintenance
                    | Need::AwaitWorkload(_) => {}
                    need @ (Need::Place | Need::Restore) => {
                        if !(braked && workload.slots.get(&index).is_some_and(slot_needs::is_move)) {
                            let mut turn = slot_needs::turn(ledger, workload, index);
                            turn.restore = need == Need::Restore;
                            to_place.push(turn);
                        }
                    }
                    Need::OpenFailure { caused_by } => {
                        let subject = Subject::Workload(name.to_owned(), index);
                        let body = Body::FailureOpened { subject: subject.clone(), caused_by };
                        self.propose(Key::Open(subject), body);
                    }
                    Need::Abandon { failure, reason } => {
                        let body = Body::FailureUnrecoverable { failure, reason };
                        self.propose(Key::Abandon(failure), body);
                    }
                    Need::Retry { failure, since, pause } => {
                        let is_due = self.has_lasted(Wait::Retry(failure, since), since, pause);
                        if is_due && !braked {
                            to_place.push(slot_needs::turn(ledger, workload, index));
                        }
                    }
                    Need::Prove { failure, started_at, wait } => {
                        let lasted = self.has_lasted(Wait::Prove(failure, started_at), started_at, wait);
                        if lasted {
                            self.propose(Key::Recovered(failure), Body::FailureRecovered { failure });
                        }
                    }
                    Need::AwaitHost { node, since, pause } => {
                        // A host that is heard again is about to return.
                        let is_heard = self.view.live.heard.get(&node) == Some(&Heard::Alive);
                        let pause = if is_heard && !pause.is_zero() { pause + RETURNS_WITHIN } else { pause };
                        if self.has_lasted(Wait::Host(node, since), since, pause) && !braked {
                            let scope = LossScope::HostLost(name.to_owned(), index);
                            self.propose(Key::AcceptLoss(name.to_owned(), index), Body::LossAccepted(scope));
                        }
                    }
                    Need::AwaitEnd(_) | Need::Evict { .. } if braked => {}
                    Need::AwaitEnd(epoch) => _ = awaited.insert(epoch),
                    Need::CallBack { generation, reason } => {
                        let workload = name.to_owned();
                        // A snapshot of its older data would count as the newest one.
                        let body = Body::Evicted { workload, index, generation, reason, stays: true };
                        self.propose(Key::Evict(name.to_owned(), index, generation), body);
                    }
                    Need::Evict { generation, reason } => {
                        self.evict(workload, (index, generation), reason, &mut missing)
                    }
                    Need::Keep { generation } => self.keep(workload, (index, generation), &mut missing),
                    Need::Reload { generation } => self.reload(workload, (index, generation), &mut missing),
                    Need::AwaitJob { generation, limit: Some(limit), reason } => {
                        self.end_job_after(limit, name, generation, reason);
                    }
                    Need::FailRun { began_at, reason } => {
                        let body = Body::RunFailed { name: name.to_owned(), began_at, reason };
                        self.propose(Key::FailRun(name.to_owned()), body);
                    }
                }
            }
            if is_refused {
                self.refused.insert(name.to_owned());
            }
        }
        self.decide_away(&awaited);
        to_place.sort();
        self.place_slots(to_place);
    }

    /// The nodes that have as many starts under way as they may, none of which ends.
    fn find_stuck_nodes(&mut self, loads: &NodeLoads) -> BTreeSet<NodeId> {
        let mut oldest: BTreeMap<NodeId, (Generation, WallTime)> = BTreeMap::new();
        let ledger = self.view.ledger;
        let unsettled =
            ledger.workloads.marked(Mark::Unsettled).flat_map(|(_, workload)| workload.slots.values());
        let placed = unsettled.filter_map(|slot| slot.placement.as_ref());
        for p in placed.filter(|p| placement::is_first_start(p)) {
            let first = oldest.entry(p.node).or_insert((p.generation, p.placed_at));
            *first = (*first).min((p.generation, p.placed_at));
        }
        let busy = oldest.into_iter().filter(|(node, _)| loads.is_busy(*node));
        busy.filter(|(node, (generation, placed_at))| {
            self.has_lasted(Wait::Start(*node, *generation), *placed_at, STARTS_STUCK_AFTER)
        })
        .map(|(node, _)| node)
        .collect()
    }

    /// Places the slots in this order. Each choice counts the ones before it.
    fn place_slots(&mut self, turns: Vec<slot_needs::Turn>) {
        let ledger = self.view.ledger;
        // At this limit the ledger refuses every placement.
        if turns.is_empty() {
            return;
        }
        if ledger.revocations.len() >= REVOCATIONS_MAX {
            self.refused.clear();
            return;
        }
        let mut loads = NodeLoads::of(ledger);
        loads.set_stuck(self.find_stuck_nodes(&loads));
        let (under_way, new): (Vec<_>, Vec<_>) = turns
            .into_iter()
            .map(|turn| (Key::Place(turn.workload.clone(), turn.index), turn))
            .partition(|(key, _)| self.proposed.contains_key(key));
        for (key, turn) in under_way {
            if let Some(node) = self.proposed.get(&key).and_then(|proposal| proposal.node) {
                loads.add(&ledger.workloads[&turn.workload], node);
                loads.take_path(&ledger.workloads[&turn.workload], turn.index, node);
            }
            self.refused.remove(&turn.workload);
            self.wanted.insert(key);
        }
        for (key, turn) in new {
            if loads.is_full() {
                self.refused.clear();
                break;
            }
            let found = placement::choose(self.view, &loads, &turn.workload, turn.index);
            if found.as_ref().map_or_else(WhyNot::is_busy, |_| true) {
                self.refused.remove(&turn.workload);
            }
            let Ok(node) = found else { continue };
            let workload = &ledger.workloads[&turn.workload];
            let Some(epoch) = ledger.nodes[&node].epoch_of(lease_for(ledger, &workload.spec)) else {
                continue;
            };
            loads.take_path(workload, turn.index, node);
            if loads.is_busy(node) {
                loads.reserve(workload, node);
                continue;
            }
            loads.add(workload, node);
            let body = Body::Placed {
                version: workload.version,
                workload: turn.workload,
                index: turn.index,
                node,
                epoch,
                restore: turn.restore,
            };
            self.effects.push(Effect::Propose(body));
            self.proposed.insert(key.clone(), Proposal { at: self.now, node: Some(node) });
            self.wanted.insert(key);
        }
    }
}
