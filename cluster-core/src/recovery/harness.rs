//! A test harness: simulates the cluster around the real leadership, over a real ledger. The log commits after
//! 30 ms, voters promise, nodes start what is placed on them, and providers answer. What happened is recorded as text.
//!
//! The tests state what they expect. Their scripts decide which nodes are declared dead, and when.

mod script;

pub(crate) use crate::ledger::tests::{replicas, singleton};

use super::{Heard, LiveView, RecoveryView};
use crate::{
    diagnosis::Recording,
    ids::{
        BootId, ClusterId, FailureId, Generation, Incarnation, InstanceId, LeaseEpoch, LogId, NodeId,
        RequestId, SessionId,
    },
    leadership::{Effect, Event, Inputs, Leadership, Note},
    lease::LONG_LEASE_MS,
    lease::VoterConfig,
    ledger::{
        AgentState, AlertingConfig, Body, Channel, Command, DataPlace, Death, Exit, FEATURE_LEVEL, Failure,
        InstanceState, Ledger, Mark, Message, NodeProfile, Phase, Reply, Report, Role, Route, SendOutcome,
        Settings, Snapshot, Subject, WorkloadSpec,
    },
    time::{Instant, WallTime},
    timing::LAN,
};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

const TICK: u64 = 10;
/// After nothing has happened for this long, `run` skips ticks.
const IDLE_AFTER: u64 = 1_000;
/// It skips at most this part of the idle time so far, and of the time that is left to run.
const SKIPPED_PART: u64 = 12;
/// From proposal to commit.
const COMMIT: u64 = 30;
pub const WALL: u64 = 1_700_000_000_000;
/// How long the voters' last acknowledgements count after a node fell silent.
const LEASE: u64 = 2_000;

pub(crate) struct Play {
    pub now: u64,
    /// Milliseconds between two steps of the machines.
    pub tick: u64,
    /// Whether the leader evaluates at each tick even while nothing happens. That makes the times after long waits
    /// exact, and the test slow.
    pub never_idle: bool,
    pub ledger: Ledger,
    pub live: LiveView,
    pub leadership: Leadership,
    /// Whether diagnoses are committed.
    pub diagnoses: bool,
    /// What the observers of a node have recorded.
    pub recorded: BTreeMap<NodeId, Recording>,
    pub term: u64,
    /// The feature level of all nodes.
    pub level: u16,
    voters: BTreeSet<NodeId>,
    queue: Vec<(u64, Happens)>,
    last_ack: BTreeMap<NodeId, u64>,
    off: BTreeSet<NodeId>,
    ending: BTreeSet<Generation>,
    pub mute_voters: BTreeSet<NodeId>,
    /// Nodes that are alive but receive no news of the ledger.
    pub deaf: BTreeSet<NodeId>,
    /// Workloads whose instances don't exit when they are told to stop.
    pub hangs_at_stop: BTreeSet<String>,
    /// Workloads that never come up: their node gives up at once.
    pub broken: BTreeSet<String>,
    /// Workloads that run for this many milliseconds after each start. Then their node gives up.
    pub dies_after: BTreeMap<String, u64>,
    /// Milliseconds until a channel's provider answers; the default is 20.
    pub answers_after: BTreeMap<String, u64>,
    pub refuses: BTreeSet<String>,
    /// Channels that receive messages, and answer after the time-out.
    pub answers_too_late: BTreeSet<String>,
    /// Whether the providers that refuse call another attempt useless.
    pub for_good: bool,
    /// Channels that reach only some of their recipients.
    pub refuses_some: BTreeSet<String>,
    /// How long the providers that refuse want no further message, in milliseconds.
    pub asks_for_silence: Option<u64>,
    pub commits: bool,
    /// Whether snapshots can't be written.
    pub store_fails: bool,
    /// Data that nodes are saving although no instance uses it.
    saving: BTreeSet<Generation>,
    /// How far the hosts' clocks are ahead.
    pub clock_ahead: u64,
    pub trace: Vec<String>,
    /// What providers received: "CHANNEL PHASE SUMMARY", and "; PHASE SUMMARY" for each further alert.
    pub told: Vec<String>,
    pub got: Vec<Got>,
    /// Rejected proposals.
    pub refused: Vec<String>,
}

/// One message as a provider received it.
#[derive(Clone, Debug)]
pub(crate) struct Got {
    pub at: u64,
    pub id: u64,
    pub message: Message,
}

#[derive(Clone, Debug)]
#[allow(clippy::large_enum_variant, reason = "most of them are commits")]
enum Happens {
    Commit(Body, WallTime),
    Confirmed {
        term: u64,
        request: u64,
    },
    Promise(NodeId, LeaseEpoch),
    Report(NodeId, String, u32, Generation, Report),
    Answer {
        message: u64,
        attempt: u32,
        outcome: SendOutcome,
    },
    Fetched(NodeId),
    /// The node tries to save data that no instance uses any more.
    Save(NodeId, String, u32, Generation),
}

impl Play {
    /// A cluster with nodes n1, n2, … in the given zones. The first five, at most, vote, and n1 leads.
    pub fn new(zones: &[&str]) -> Self {
        Self::of_level(FEATURE_LEVEL, zones)
    }

    pub fn of_level(level: u16, zones: &[&str]) -> Self {
        let now = 1_000;
        let mut play = Self {
            now,
            tick: TICK,
            never_idle: false,
            ledger: Ledger::default(),
            live: LiveView::default(),
            leadership: Leadership::new(NodeId(1), LAN, Instant::from_millis(now)),
            diagnoses: false,
            recorded: BTreeMap::new(),
            term: 1,
            level,
            voters: (1..=5.min(zones.len() as u64)).map(NodeId).collect(),
            queue: Vec::new(),
            last_ack: BTreeMap::new(),
            off: BTreeSet::new(),
            ending: BTreeSet::new(),
            mute_voters: BTreeSet::new(),
            deaf: BTreeSet::new(),
            hangs_at_stop: BTreeSet::new(),
            broken: BTreeSet::new(),
            dies_after: BTreeMap::new(),
            answers_after: BTreeMap::new(),
            refuses: BTreeSet::new(),
            answers_too_late: BTreeSet::new(),
            for_good: false,
            refuses_some: BTreeSet::new(),
            asks_for_silence: None,
            commits: true,
            store_fails: false,
            saving: BTreeSet::new(),
            clock_ahead: 0,
            trace: Vec::new(),
            told: Vec::new(),
            got: Vec::new(),
            refused: Vec::new(),
        };
        let settings =
            Settings { profile: "lan".to_owned(), lease_ms: LEASE, voters: 5, ..Settings::default() };
        play.commit(Body::Founded { cluster: ClusterId(7), name: "shop".to_owned(), settings });
        play.commit(Body::LeaderElected { node: NodeId(1) });
        for (i, zone) in zones.iter().enumerate() {
            play.node_up(i as u64 + 1, zone, None);
        }
        play.give_voters();
        play.step(Event::Elected { term: 1 });
        play
    }

    fn node_up(&mut self, n: u64, zone: &str, replaces: Option<LeaseEpoch>) {
        let profile = NodeProfile {
            feature_level: self.level,
            name: format!("n{n}"),
            address: format!("10.0.0.{n}:7400"),
            zone: zone.to_owned(),
            role: Role::Member,
            ..NodeProfile::default()
        };
        let (node, boot) = (NodeId(n), BootId(self.now));
        let (session, incarnation) = (SessionId(self.now), Incarnation(1));
        self.commit(Body::NodeUp { node, profile, boot, session, incarnation, replaces, returning: None });
        self.off.remove(&node);
        self.live.heard.insert(node, Heard::Alive);
    }

    fn give_voters(&mut self) {
        self.step(Event::Voters(VoterConfig { at: LogId::default(), groups: vec![self.voters.clone()] }));
    }

    pub fn id(&self, name: &str) -> NodeId {
        self.ledger.node_by_name(name).expect("a listed node").0
    }

    pub fn name(&self, id: NodeId) -> String {
        self.ledger.node_name(id)
    }

    pub fn commit(&mut self, body: Body) -> Reply {
        self.commit_at(body, WallTime(0))
    }

    /// Commits the entry as of `as_of`, or of the hosts' clocks if they are later.
    fn commit_at(&mut self, body: Body, as_of: WallTime) -> Reply {
        let at = LogId { term: self.term, index: self.ledger.applied.index + 1 };
        let command = Command {
            level: self.level,
            actor: "node:n1".to_owned(),
            request: RequestId(0),
            proposed_at: as_of.max(WallTime(WALL + self.now + self.clock_ahead)),
            caller: None,
            content: 0,
            body: body.clone(),
        };
        let reply = self.ledger.apply(at, &command).expect("a level that this build knows");
        match &reply {
            Reply::Rejected(why) => {
                self.refused.push(format!("{}: {}", why.reason, why.message));
                self.record(format!("refused {}", why.reason));
            }
            _ => self.committed(&body, &reply),
        }
        reply
    }

    fn record(&mut self, what: String) {
        self.trace.push(format!("{} {what}", self.now));
    }

    /// Records what was committed, and lets the nodes act on it.
    fn committed(&mut self, body: &Body, reply: &Reply) {
        match body {
            Body::EpochSafe { .. } => self.record("safe".to_owned()),
            Body::LongLeaseRevoked { .. } => self.record("long lease revoked".to_owned()),
            Body::NodeUp { node, .. } => {
                // It starts what it gets back after a boot, and its earlier reports may be lost.
                for (name, index, p) in
                    self.ledger.placements_on(*node).filter(|(_, _, p)| p.state == InstanceState::Pending)
                {
                    let running = Report::Running {
                        pid: 4_711,
                        started_at: WallTime(WALL + self.now + 40),
                        unconfined: false,
                    };
                    self.queue.push((
                        self.now + 40,
                        Happens::Report(*node, name.to_owned(), index, p.generation, running),
                    ));
                }
                for (_, away) in self.ledger.away_on(*node) {
                    self.ending.remove(&away.placement.generation);
                }
            }
            Body::FailureOpened { subject, caused_by } => {
                let cause = if caused_by.is_some() { " (caused)" } else { "" };
                let line = format!("failure {}{cause}", self.subject(subject));
                self.record(line);
            }
            Body::FailureUnrecoverable { reason, .. } => self.record(format!("abandoned: {reason}")),
            Body::Placed { workload, index, node, .. } => {
                let line = format!("placed {workload}/{index} on {}", self.name(*node));
                self.record(line);
                let Reply::Generation(generation) = reply else { panic!("placed without a generation") };
                let spec = &self.ledger.workloads[workload].spec;
                let broken =
                    self.broken.contains(workload) || spec.exec.command.iter().any(|word| word == "broken");
                let dies = spec.exec.command.iter().any(|word| word == "dies");
                let dies_after = self.dies_after.get(workload).copied().or(dies.then_some(1_000));
                let mut soon = |after, report| {
                    let report = Happens::Report(*node, workload.clone(), *index, *generation, report);
                    self.queue.push((self.now + after, report));
                };
                soon(10, Report::Starting);
                if let Some(after) = dies_after {
                    soon(after, Report::GaveUp { exit: Exit::Code(1), detail: "it can't go on".into() });
                }
                if broken {
                    soon(40, Report::GaveUp { exit: Exit::Code(1), detail: "it is broken".into() });
                } else {
                    let started_at = WallTime(WALL + self.now + 40);
                    soon(40, Report::Running { pid: 4_711, started_at, unconfined: false });
                }
            }
            Body::BackupOrdered { name, index } => {
                let slot = self.ledger.slot(name, *index).cloned().unwrap_or_default();
                let (Some(placement), Some(order)) = (slot.placement, slot.backup.and_then(|b| b.ordered_at))
                else {
                    return;
                };
                let report = if self.store_fails {
                    Report::BackupFailed { reason: "the store is full".into(), order: Some(order) }
                } else {
                    let newest = Box::new(self.snapshot(&format!("regular-{}", self.now)));
                    Report::BackedUp { newest, order: Some(order) }
                };
                let report =
                    Happens::Report(placement.node, name.clone(), *index, placement.generation, report);
                self.queue.push((self.now + 200, report));
            }
            Body::Evicted { workload, index, reason, .. } => {
                self.record(format!("evicted {workload}/{index}: {reason}"));
            }
            Body::AlertRaised { summary, name, .. } => self.record(format!("alert {name}: {summary}")),
            Body::AlertPosted { summary, name, .. } => self.record(format!("alert {name}: {summary}")),
            Body::AlertEnded { summary, .. } => self.record(format!("ended: {summary}")),
            _ => {}
        }
    }

    fn subject(&self, subject: &Subject) -> String {
        match subject {
            Subject::Node(id) => self.name(*id),
            Subject::Workload(name, index) => format!("{name}/{index}"),
        }
    }

    pub fn apply(&mut self, specs: Vec<WorkloadSpec>) {
        self.commit(Body::WorkloadsApplied { specs, if_version: None });
    }

    pub fn alerting(&mut self, config: AlertingConfig) {
        let reply = self.commit(Body::AlertingApplied { config: Box::new(config), link_key: None });
        assert_eq!(reply, Reply::Done);
    }

    pub fn channels(&mut self, names: &[&str]) {
        let channels =
            names.iter().map(|name| ((*name).to_owned(), Channel::new("console", 5_000))).collect();
        let routes = vec![Route::to(names.iter().map(|name| (*name).to_owned()).collect())];
        self.commit(Body::AlertingApplied {
            config: Box::new(AlertingConfig { channels, routes, ..AlertingConfig::default() }),
            link_key: None,
        });
    }

    /// Lets time pass. Long waits are evaluated in growing steps, and finely again towards the end. So what is due
    /// within `ms` happens, but after a wait it may happen a few percent late, unless `never_idle` is set.
    pub fn run(&mut self, ms: u64) {
        let end = self.now + ms;
        let (mut happened_at, mut evaluated_at) = (self.now, self.now);
        while self.now < end {
            self.now += self.tick;
            if self.never_idle || self.queue.iter().any(|(at, _)| *at <= self.now) {
                happened_at = self.now;
            }
            let idle_for = (self.now - happened_at).saturating_sub(IDLE_AFTER);
            if self.now - evaluated_at < idle_for.min(end.saturating_sub(self.now)) / SKIPPED_PART {
                continue;
            }
            evaluated_at = self.now;
            let (due, later): (Vec<_>, Vec<_>) =
                core::mem::take(&mut self.queue).into_iter().partition(|(at, _)| *at <= self.now);
            self.queue = later;
            for (_, happens) in due {
                self.process(happens);
            }
            self.stop_instances();
            self.save_data();
            self.step(Event::Changed);
        }
    }

    /// Nodes end instances that are evicted or no longer wanted, within 30 ms.
    fn stop_instances(&mut self) {
        let ending = self.ledger.placements().filter(|(name, index, placement)| {
            placement.evicted.is_some() || !self.ledger.workloads[*name].wants(*index)
        });
        let mut reports = Vec::new();
        for (name, away) in self.ledger.all_away() {
            let placement = &away.placement;
            let hears = !self.off.contains(&placement.node) && !self.deaf.contains(&placement.node);
            if placement.evicted.is_some() && hears && self.ending.insert(placement.generation) {
                let ended = Report::Ended { exit: None };
                reports.push((
                    self.now + 30,
                    Happens::Report(placement.node, name.to_owned(), away.index, placement.generation, ended),
                ));
            }
        }
        for (name, index, placement) in ending {
            if !self.hangs_at_stop.contains(name) && self.ending.insert(placement.generation) {
                if self.ledger.workloads[name].spec.storage.has_snapshots() && !placement.stays {
                    let (node, generation) = (placement.node, placement.generation);
                    reports.push((self.now + 30, Happens::Save(node, name.to_owned(), index, generation)));
                }
                let ended = Report::Ended { exit: None };
                let report =
                    Happens::Report(placement.node, name.to_owned(), index, placement.generation, ended);
                reports.push((self.now + 30, report));
            }
        }
        self.queue.extend(reports);
    }

    fn process(&mut self, happens: Happens) {
        match happens {
            Happens::Commit(body, at) if self.commits => {
                self.commit_at(body, at);
            }
            Happens::Commit(..) => {}
            Happens::Confirmed { term, request } => self.step(Event::Confirmed { term, request }),
            Happens::Promise(voter, epoch) => {
                let holder = self.ledger.revocations.get(&epoch).map(|revocation| revocation.node);
                let ends = holder.and_then(|node| self.last_ack.get(&node)).copied().unwrap_or(0)
                    + if epoch.is_long() { LONG_LEASE_MS } else { LEASE };
                let remaining = Duration::from_millis(ends.saturating_sub(self.now));
                let config = LogId::default();
                self.step(Event::Promise { voter, epoch, config, remaining });
            }
            Happens::Report(node, workload, index, generation, report) => {
                if !self.off.contains(&node) && !self.deaf.contains(&node) {
                    let instance = InstanceId(generation.0);
                    self.commit(Body::InstanceReported {
                        node,
                        workload,
                        index,
                        generation,
                        instance,
                        report,
                    });
                }
            }
            Happens::Save(node, workload, index, generation) => {
                self.saving.remove(&generation);
                if !self.off.contains(&node) {
                    self.save(node, workload, index, generation);
                }
            }
            Happens::Answer { message, attempt, outcome } => {
                self.step(Event::SendFinished { message, attempt, outcome, dice: 0 });
            }
            Happens::Fetched(node) => {
                if let Some(recording) = self.recorded.get(&node).cloned() {
                    self.step(Event::Recording { node, recording });
                }
            }
        }
    }

    /// A snapshot that is taken now.
    pub fn snapshot(&self, id: &str) -> Snapshot {
        let (taken_at, node) = (WallTime(WALL + self.now), "n1".to_owned());
        Snapshot { id: id.to_owned(), taken_at, bytes: 1, verified: true, node }
    }

    fn save(&mut self, node: NodeId, workload: String, index: u32, generation: Generation) {
        let error = self.store_fails.then(|| "the store is full".into());
        let snapshot = (!self.store_fails).then(|| Box::new(self.snapshot(&format!("end-{generation}"))));
        self.commit(Body::DataSaved { workload, index, node, generation, snapshot, error });
    }

    /// Nodes save the newest data of instances that are to start elsewhere.
    fn save_data(&mut self) {
        let mut found = Vec::new();
        for (name, workload) in self.ledger.workloads.marked(Mark::Data) {
            for (index, slot) in &workload.slots {
                let newest = slot.data.as_ref().filter(|_| slot.placement.is_none());
                let waits = matches!(self.ledger.data_place(workload, slot), DataPlace::AfterSave(_));
                found.extend(
                    newest.filter(|_| waits).map(|n| (n.node, name.to_owned(), *index, n.generation)),
                );
            }
        }
        for (node, name, index, generation) in found {
            if self.saving.insert(generation) {
                self.queue.push((self.now + 100, Happens::Save(node, name, index, generation)));
            }
        }
    }

    fn step(&mut self, event: Event) {
        let now = Instant::from_millis(self.now);
        let view = RecoveryView { ledger: &self.ledger, live: &self.live };
        let wall = WallTime(WALL + self.now + self.clock_ahead);
        let inputs = Inputs { view, wall, is_in_drill: &|_| false };
        let mut effects = Vec::new();
        self.leadership.step(now, &inputs, event, &mut effects);
        for effect in effects {
            self.carry_out(effect);
        }
    }

    fn carry_out(&mut self, effect: Effect) {
        let (after, happens) = match effect {
            Effect::Propose { body: Body::FailureDiagnosed { .. }, .. } if !self.diagnoses => return,
            Effect::Propose { body, at } => (COMMIT, Happens::Commit(body, at)),
            Effect::Confirm { term, request } => (TICK, Happens::Confirmed { term, request }),
            Effect::AskPromises { epoch, voters, .. } => {
                for voter in voters {
                    if !self.mute_voters.contains(&voter) && !self.off.contains(&voter) {
                        self.queue.push((self.now + TICK, Happens::Promise(voter, epoch)));
                    }
                }
                return;
            }
            Effect::Fetch { node } => (TICK, Happens::Fetched(node)),
            Effect::Send { message, attempt, .. } => return self.send(message, attempt),
            Effect::Keep { channel, alerts } => {
                return self.record(format!("keep {channel}: {} alerts", alerts.len()));
            }
            Effect::PingWatchdog(_) => return self.record("sign of life".to_owned()),
            Effect::Note(Note::Alerting(what)) => return self.record(format!("warn: {what}")),
            // The scripts decide which nodes are dead, and which ones vote.
            Effect::Found
            | Effect::Poll { .. }
            | Effect::Maintain
            | Effect::ChangeVoters(_)
            | Effect::Note(_) => {
                return;
            }
        };
        self.queue.push((self.now + after, happens));
    }

    /// A provider receives the message at once and answers later. It may have received a message whose answer is lost.
    fn send(&mut self, id: u64, attempt: u32) {
        let message = self.ledger.messages[&id].clone();
        let channel = message.channel.clone();
        let told: Vec<String> =
            message.told.iter().map(|(alert, phase)| self.words(*alert, *phase)).collect();
        let phase =
            if message.told.iter().any(|(_, phase)| *phase == Phase::Firing) { "firing" } else { "resolved" };
        self.record(format!("send {channel} {phase} #{attempt}"));
        let after = self.answers_after.get(&channel).copied().unwrap_or(20);
        let outcome = if self.refuses.contains(&channel) {
            let after_ms = self.asks_for_silence;
            let (reason, retry) = ("refused".to_owned(), !self.for_good);
            SendOutcome::Failed { reason: reason.into(), retry, after_ms, heard: false }
        } else {
            self.told.push(format!("{channel} {}", told.join("; ")));
            self.got.push(Got { at: self.now, id, message });
            if self.answers_too_late.contains(&channel) {
                let reason = "no answer".to_owned();
                SendOutcome::Failed { reason: reason.into(), retry: true, after_ms: None, heard: true }
            } else if self.refuses_some.contains(&channel) {
                SendOutcome::SentToSome { reason: "1 of 2 accepted; not b: no such user".into() }
            } else {
                SendOutcome::Sent
            }
        };
        self.queue.push((self.now + after, Happens::Answer { message: id, attempt, outcome }));
    }

    fn words(&self, alert: u64, phase: Phase) -> String {
        let phase = if phase == Phase::Firing { "firing" } else { "resolved" };
        format!("{phase} {}", self.ledger.alerts[&alert].summary)
    }
}
