//! The leader of one term: when it evaluates what, and what it proposes again.

use super::{
    Effect, Inputs, Note, before, confirmations::Confirmations, long_leases::LongLeases, rests_on_silence,
};
use crate::{
    alerting::{self, Alerting},
    cut_detector::DeathVerdict,
    diagnosis::{self, Diagnoser, Recording},
    ids::{LeaseEpoch, LogId, NodeId},
    lease::{Account, LostLeases, Observed, VoterConfig},
    ledger::{Body, Death, DeathEvidence, FEATURE_LEVEL, Ledger, Node, NodeState},
    profile_change,
    recovery::{self, Heard, Recovery},
    text::{ToText, catalogue::evidence},
    time::{Instant, WallTime},
    time_source::{SET_BACK_MS, TOLERATED_MS},
    timing::Timing,
    voters::{RaftState, VoterPlanner},
};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, btree_map::Entry};

/// Interval at which the leader searches for nodes that died or left a day ago.
const FORGET_EVERY: Duration = Duration::from_secs(60);
/// Interval of evaluations while nothing is under way and nothing changes. The cost of an evaluation grows with the
/// number of nodes.
const EVALUATE_EVERY: Duration = Duration::from_millis(400);
/// What is proposed here is proposed again if the ledger doesn't show it after this time.
pub(super) const PROPOSE_AGAIN: Duration = Duration::from_secs(1);

/// What a new leader writes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Announcement {
    /// The cluster is founded. Only its first leader writes this.
    Founded,
    Elected,
}

#[derive(Debug)]
pub struct Leader {
    me: NodeId,
    term: u64,
    recovery: Recovery,
    /// These two are `None` in predictions.
    alerting: Option<Alerting>,
    diagnoser: Option<Diagnoser>,
    lost: LostLeases,
    /// The short lease of this agent's own profile. The ledger's is longer while the profile changes.
    own_lease: Duration,
    /// The last proposed step of a change of the profile, and when it was proposed.
    profile_step: Option<(profile_change::Step, Instant)>,
    long_leases: LongLeases,
    planner: VoterPlanner,
    confirmations: Confirmations,
    voters: BTreeSet<NodeId>,
    /// Epochs whose end was proposed because no majority acknowledged them, and when.
    lost_proposed: BTreeMap<LeaseEpoch, Instant>,
    /// See `CutDetector::is_settling`.
    pub(super) is_settling: bool,
    /// Whether the ledger shows that this node leads.
    is_announced: bool,
    /// What was proposed last to get there, and when.
    announced: Option<(Announcement, Instant)>,
    /// Cluster time at the last evaluation, and when that was.
    wall: (WallTime, Instant),
    /// When an entry may be proposed next only to set the ledger's clock back.
    set_back_due: Instant,
    /// When a higher feature level may be proposed next.
    raise_due: Instant,
    /// When to search next for nodes to remove from the ledger.
    forget_due: Instant,
    /// When the next evaluation is due if nothing changes.
    evaluation_due: Instant,
}

impl Leader {
    pub(super) fn new(
        me: NodeId,
        term: u64,
        timing: &Timing,
        (now, wall): (Instant, WallTime),
        informs: bool,
    ) -> Self {
        Self {
            me,
            term,
            recovery: Recovery::new(),
            alerting: informs.then(|| Alerting::new(me, term, now)),
            diagnoser: informs.then(Diagnoser::new),
            lost: LostLeases::new(timing.lease, Vec::new()),
            own_lease: timing.lease,
            profile_step: None,
            long_leases: LongLeases::new(),
            planner: VoterPlanner::new(now),
            confirmations: Confirmations::new(timing.answer_within),
            voters: BTreeSet::new(),
            lost_proposed: BTreeMap::new(),
            is_settling: false,
            is_announced: false,
            announced: None,
            wall: (wall, now),
            set_back_due: now,
            raise_due: now,
            forget_due: now,
            evaluation_due: now,
        }
    }

    #[must_use]
    pub const fn term(&self) -> u64 {
        self.term
    }

    /// How long until the work of a revoked epoch may start elsewhere; `None` until enough voters have promised.
    #[must_use]
    pub fn safe_in(&self, now: Instant, epoch: LeaseEpoch) -> Option<Duration> {
        self.recovery.safe_in(now, epoch)
    }

    /// See [`Recovery::shortest_wait`].
    #[must_use]
    pub const fn shortest_wait(&self) -> Option<Duration> {
        self.recovery.shortest_wait()
    }

    /// How long each node's lease still lasts, by the acknowledgements that the voters reported.
    #[must_use]
    pub fn lease_remaining(&self, now: Instant) -> BTreeMap<LeaseEpoch, Duration> {
        self.lost.remaining(now)
    }

    /// Whether anything is under way that depends on time.
    #[must_use]
    pub fn is_busy(&self, ledger: &Ledger) -> bool {
        !self.is_announced
            || self.confirmations.are_pending()
            || self.recovery.is_busy()
            || self.alerting.as_ref().is_some_and(|alerting| alerting.is_busy(ledger))
            || self.diagnoser.as_ref().is_some_and(Diagnoser::is_busy)
    }

    pub(super) fn set_voters(
        &mut self,
        now: Instant,
        inputs: &Inputs<'_>,
        voters: &VoterConfig,
        effects: &mut Vec<Effect>,
    ) {
        self.voters = voters.groups.iter().flatten().copied().collect();
        self.diagnoser.iter_mut().for_each(|diagnoser| diagnoser.set_voters(&voters.groups));
        self.lost.step(now, Observed::Voters { groups: voters.groups.clone() });
        self.long_leases.observe(now, Observed::Voters { groups: voters.groups.clone() });
        self.recover(now, inputs, recovery::Input::Voters(voters.clone()), effects);
        self.alert(now, inputs, alerting::Input::Voters(voters.groups.clone()), effects);
    }

    pub(super) fn receive_account(&mut self, at: Instant, voter: NodeId, account: Account) {
        if self.voters.contains(&voter) {
            let (long, short) = account.ages.into_iter().partition(|(epoch, _)| epoch.is_long());
            let upto = account.upto;
            self.lost.step(at, Observed::Account { voter, account: Account { upto, ages: short } });
            self.long_leases.observe(at, Observed::Account { voter, account: Account { upto, ages: long } });
        }
    }

    /// Evaluates everything if that is due; otherwise only ends lost leases.
    pub(super) fn tick(&mut self, now: Instant, inputs: &Inputs<'_>, effects: &mut Vec<Effect>) {
        if now >= self.evaluation_due || self.is_busy(inputs.view.ledger) {
            self.evaluate(now, inputs, effects);
        } else {
            self.end_lost_leases(now, inputs, effects);
        }
    }

    pub(super) fn evaluate(&mut self, now: Instant, inputs: &Inputs<'_>, effects: &mut Vec<Effect>) {
        self.evaluation_due = now + EVALUATE_EVERY;
        self.announce(now, inputs.view.ledger, effects);
        self.raise_level(now, inputs.view.ledger, effects);
        self.end_lost_leases(now, inputs, effects);
        self.find_lost_hosts(now, inputs, effects);
        self.set_ledger_clock(now, inputs, effects);
        self.forget_gone_nodes(now, inputs, effects);
        self.change_profile(now, inputs.view.ledger, effects);
        effects.push(Effect::Maintain);
        self.recover(now, inputs, recovery::Input::Tick, effects);
        self.diagnose(now, inputs, diagnosis::Input::Tick, effects);
        self.alert(now, inputs, alerting::Input::Tick, effects);
    }

    /// Proposes an entry. What rests on the silence of nodes waits until a quorum has confirmed this leader.
    pub(super) fn propose(&mut self, body: Body, effects: &mut Vec<Effect>) {
        self.propose_at(WallTime::default(), body, effects);
    }

    fn propose_at(&mut self, at: WallTime, body: Body, effects: &mut Vec<Effect>) {
        if rests_on_silence(&body) {
            self.confirmations.add(body);
        } else {
            effects.push(Effect::Propose { body, at });
        }
    }

    /// Ends each step: asks a quorum to confirm this leader if a decision of the step needs that.
    pub(super) fn ask_for_confirmation(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        if let Some(request) = self.confirmations.ask(now) {
            effects.push(Effect::Confirm { term: self.term, request });
        }
    }

    pub(super) fn confirmed(&mut self, now: Instant, term: u64, request: u64, effects: &mut Vec<Effect>) {
        if term == self.term {
            let confirmed = self.confirmations.take(now, request).into_iter();
            effects.extend(confirmed.map(|body| Effect::Propose { body, at: WallTime::default() }));
        }
    }

    /// Writes to the ledger that this node leads. The first leader of a cluster first writes that it is founded.
    fn announce(&mut self, now: Instant, ledger: &Ledger, effects: &mut Vec<Effect>) {
        self.is_announced |= ledger.leader == Some(self.me) && ledger.applied.term == self.term;
        let next = if ledger.cluster.is_none() { Announcement::Founded } else { Announcement::Elected };
        let is_proposed = |(last, at)| last == next && now.since(at) < PROPOSE_AGAIN;
        if self.is_announced || self.announced.is_some_and(is_proposed) {
            return;
        }
        self.announced = Some((next, now));
        match next {
            Announcement::Founded => effects.push(Effect::Found),
            Announcement::Elected => self.propose(Body::LeaderElected { node: self.me }, effects),
        }
    }

    /// Brings a feature level into force as soon as the last node is upgraded. The next other entry may be hours away.
    fn raise_level(&mut self, now: Instant, ledger: &Ledger, effects: &mut Vec<Effect>) {
        let body = Body::LevelRaised;
        let may_rise = ledger.level < FEATURE_LEVEL && ledger.next_level() > ledger.level;
        if self.is_announced && may_rise && now >= self.raise_due && ledger.check_writable(&body).is_ok() {
            self.raise_due = now + PROPOSE_AGAIN;
            self.propose(body, effects);
        }
    }

    /// Proposes to declare these nodes dead, all in one entry.
    pub(super) fn declare(
        &mut self,
        inputs: &Inputs<'_>,
        verdicts: Vec<DeathVerdict>,
        effects: &mut Vec<Effect>,
    ) {
        let death = |v: DeathVerdict| {
            // The alert and the failure record show the evidence.
            let evidence = if (inputs.is_in_drill)(v.node) {
                DeathEvidence::of_drill(v.evidence).into()
            } else {
                v.evidence
            };
            Death {
                epoch: inputs.view.ledger.nodes.get(&v.node).map_or(LeaseEpoch(0), |n| n.epoch),
                node: v.node,
                incarnation: v.incarnation,
                last_seen_at: before(inputs.wall, v.last_seen),
                suspected_at: before(inputs.wall, v.suspected),
                observers: v.observers,
                evidence,
            }
        };
        let deaths: Vec<Death> = verdicts.into_iter().map(death).collect();
        if !deaths.is_empty() {
            self.propose(Body::NodesDead { deaths }, effects);
        }
    }

    /// Ends the short leases of live nodes that hold work and that no majority of voters has acknowledged for a lease time.
    fn end_lost_leases(&mut self, now: Instant, inputs: &Inputs<'_>, effects: &mut Vec<Effect>) {
        let ledger = inputs.view.ledger;
        let holds = |(id, node): &(&NodeId, &Node)| {
            let is_current = node.state == NodeState::Alive && node.epoch != LeaseEpoch(0);
            is_current && ledger.placements_on(**id).next().is_some()
        };
        let epochs: BTreeMap<LeaseEpoch, NodeId> =
            ledger.nodes.iter().filter(holds).map(|(id, node)| (node.epoch, *id)).collect();
        let held = !epochs.is_empty();
        self.lost.step(now, Observed::Length(ledger.short_lease().max(self.own_lease)));
        self.lost.step(now, Observed::Holding { epochs });
        self.lost_proposed.retain(|_, at| now.since(*at) < PROPOSE_AGAIN);
        if !held || self.is_settling {
            return;
        }
        let heard = |id: &NodeId| matches!(inputs.view.live.heard.get(id), Some(Heard::Alive | Heard::Sick));
        let unheard: BTreeSet<NodeId> = ledger.nodes.keys().filter(|id| !heard(id)).copied().collect();
        for loss in self.lost.losses(now, &unheard) {
            let age = loss.last_acked.map(|at| now.since(at));
            let last_seen_at = before(inputs.wall, age.unwrap_or_default());
            let name = ledger.node_name(loss.node);
            let since = age.map_or_else(|| evidence::THIS_TERM.text(), |age| age.to_text());
            let evidence = vec![evidence::NO_LEASE.with(&[&name, &since])];
            let (node, epoch) = (loss.node, loss.epoch);
            self.propose_for_epoch(
                now,
                epoch,
                Body::LeaseLost { node, epoch, last_seen_at, evidence },
                effects,
            );
        }
    }

    fn find_lost_hosts(&mut self, now: Instant, inputs: &Inputs<'_>, effects: &mut Vec<Effect>) {
        for (epoch, body) in self.long_leases.evaluate(now, inputs.wall, inputs.view.ledger) {
            self.propose_for_epoch(now, epoch, body, effects);
        }
    }

    /// Proposes an entry about a lease, unless one was proposed within `PROPOSE_AGAIN`. The repetition is needed,
    /// because an entry is dropped if the quorum confirms this leader too late.
    fn propose_for_epoch(&mut self, now: Instant, epoch: LeaseEpoch, body: Body, effects: &mut Vec<Effect>) {
        if let Entry::Vacant(proposed) = self.lost_proposed.entry(epoch) {
            proposed.insert(now);
            self.propose(body, effects);
        }
    }

    /// Lets the ledger's clock follow when cluster time was moved. Each entry does that, but the next one may be hours
    /// away, and schedules go by the ledger's clock.
    fn set_ledger_clock(&mut self, now: Instant, inputs: &Inputs<'_>, effects: &mut Vec<Effect>) {
        let (ledger, wall) = (inputs.view.ledger, inputs.wall);
        let (before, at) = core::mem::replace(&mut self.wall, (wall, now));
        let passed_ms = now.as_millis().saturating_sub(at.as_millis());
        let was_moved = wall.0.abs_diff(before.0.saturating_add(passed_ms)) > TOLERATED_MS.unsigned_abs();
        // A clock that is behind may only stand still, as nothing was written.
        let ahead_ms = ledger.clock.since_ms(wall);
        let is_ahead = ahead_ms > SET_BACK_MS && now >= self.set_back_due;
        if !was_moved && !is_ahead {
            return;
        }
        if is_ahead {
            self.set_back_due = now + PROPOSE_AGAIN;
            effects.push(Effect::Note(Note::ClockSetBack { ahead_ms }));
        }
        // It changes nothing but the clock.
        self.propose(Body::ExportsAdvanced { next: BTreeMap::new() }, effects);
    }

    /// Removes nodes from the ledger a day after they died or left. Voters stay: consensus still counts on them, and
    /// they are asked for promises at the address in the ledger.
    fn forget_gone_nodes(&mut self, now: Instant, inputs: &Inputs<'_>, effects: &mut Vec<Effect>) {
        if now < self.forget_due {
            return;
        }
        self.forget_due = now + FORGET_EVERY;
        let gone = inputs.view.ledger.forgettable(inputs.wall);
        let nodes: Vec<NodeId> = gone.filter(|id| !self.voters.contains(id)).collect();
        if !nodes.is_empty() {
            self.propose(Body::NodesForgotten { nodes }, effects);
        }
    }

    fn change_profile(&mut self, now: Instant, ledger: &Ledger, effects: &mut Vec<Effect>) {
        let Some(step) = profile_change::next_step(ledger, self.me, &self.voters) else { return };
        let is_proposed = self
            .profile_step
            .as_ref()
            .is_some_and(|(last, at)| *last == step && now.since(*at) < PROPOSE_AGAIN);
        if !is_proposed {
            self.profile_step = Some((step.clone(), now));
            self.propose(Body::ProfileChanged(step), effects);
        }
    }

    pub(super) fn plan_voters(
        &mut self,
        now: Instant,
        inputs: &Inputs<'_>,
        raft: &RaftState,
        effects: &mut Vec<Effect>,
    ) {
        let step = self.planner.next_step(now, inputs.wall, &inputs.view, raft);
        effects.extend(step.map(Effect::ChangeVoters));
    }

    pub(super) fn promised(
        &mut self,
        now: Instant,
        inputs: &Inputs<'_>,
        (voter, epoch, config, remaining): (NodeId, LeaseEpoch, LogId, Duration),
        effects: &mut Vec<Effect>,
    ) {
        let promise = recovery::Input::Promise { voter, epoch, config, remaining };
        self.recover(now, inputs, promise, effects);
    }

    fn recover(
        &mut self,
        now: Instant,
        inputs: &Inputs<'_>,
        input: recovery::Input,
        effects: &mut Vec<Effect>,
    ) {
        let mut decided = Vec::new();
        self.recovery.step(now, &inputs.view, input, &mut decided);
        for effect in decided {
            match effect {
                recovery::Effect::Propose(body) => self.propose(body, effects),
                recovery::Effect::AskPromises { epoch, at, config, voters } => {
                    effects.push(Effect::AskPromises { epoch, at, config, voters });
                }
            }
        }
    }

    pub(super) fn recorded(
        &mut self,
        now: Instant,
        inputs: &Inputs<'_>,
        node: NodeId,
        recording: Recording,
        effects: &mut Vec<Effect>,
    ) {
        self.diagnose(now, inputs, diagnosis::Input::Recording { node, recording }, effects);
    }

    fn diagnose(
        &mut self,
        now: Instant,
        inputs: &Inputs<'_>,
        input: diagnosis::Input,
        effects: &mut Vec<Effect>,
    ) {
        let Some(diagnoser) = &mut self.diagnoser else { return };
        let mut decided = Vec::new();
        diagnoser.step(now, &inputs.view, input, &mut decided);
        for effect in decided {
            match effect {
                diagnosis::Effect::Propose(body) => self.propose(body, effects),
                diagnosis::Effect::Fetch { node } => effects.push(Effect::Fetch { node }),
            }
        }
    }

    pub(super) fn alert(
        &mut self,
        now: Instant,
        inputs: &Inputs<'_>,
        input: alerting::Input,
        effects: &mut Vec<Effect>,
    ) {
        let Some(alerting) = &mut self.alerting else { return };
        let mut decided = Vec::new();
        alerting.step(now, &inputs.view, input, &mut decided);
        for effect in decided {
            match effect {
                alerting::Effect::Propose(body, at) => self.propose_at(at, body, effects),
                alerting::Effect::Send { message, attempt, deadline } => {
                    effects.push(Effect::Send { message, attempt, deadline });
                }
                alerting::Effect::Keep { channel, alerts } => effects.push(Effect::Keep { channel, alerts }),
                alerting::Effect::PingWatchdog(watchdog) => effects.push(Effect::PingWatchdog(watchdog)),
                alerting::Effect::Warn(what) => effects.push(Effect::Note(Note::Alerting(what))),
            }
        }
    }
}
