//! Multi-node cut detector: decides on the leader which nodes are dead, from the reports of all observers, and for a
//! whole outage at once.
//!
//! Each node is watched by a few others (`membership::overlay`). An observer that finds a node gone, after a second
//! opinion, reports it to all voters and repeats the report while it holds. The distinct observers of each subject are
//! counted here against two watermarks (`watermarks`). At the high one the subject is dead. Between the two, the decision
//! waits, so that one outage becomes one decision and one bad observer kills no node (Rapid, Suresh et al., USENIX ATC
//! 2018, section 4.2). If a subject stays between them, the leader polls its other observers. Observers that are dead
//! themselves count as reporting what they should watch.
//!
//! A host that answers while its agent doesn't is counted in the same way, but kept apart: it isn't dead before
//! `agent_timeout`, and not at all if the agent was stopped in order (`stopped_agents`).
//!
//! The detector runs on every voter and receives every report, but it emits effects only while it leads. So a new
//! leader knows what the old one knew. Ages exclude the time that this process slept: sleep makes no report older.
//!
//! Committing the decision, electing the leader, and what an observer does before it reports are elsewhere. A leader
//! without a majority can't commit what it declares. It must confirm with a majority that it still leads before it
//! proposes a declaration.

mod broken_links;
mod group_delay;
mod reports;
mod roster;
mod stopped_agents;
mod suspicion;
#[cfg(test)]
mod tests;
mod verdict;
mod vote_count;
mod watermarks;

pub use broken_links::BrokenLinks;
pub use verdict::DeathVerdict;

use crate::{
    ids::{Incarnation, NodeId},
    lease::{Groups, is_majority},
    membership::{AgentState, CommittedView, LocalHealth, Report},
    text::{Text, catalogue::evidence},
    time::Instant,
    timing::Timing,
};
use core::time::Duration;
use group_delay::GroupDelay;
use reports::Reports;
use roster::Roster;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use stopped_agents::StoppedAgents;
use suspicion::{Finding, Suspicion};
use verdict::{EvidenceSource, agent_observers};
use vote_count::{Standing, VoteCount, outage_may_grow, vote_count};

/// A report expires if its observer doesn't repeat it within this many heartbeats.
const REPORT_LIVES_HEARTBEATS: u32 = 3;
/// How long dead nodes wait for subjects between the watermarks, in units of `cut_poll_after`: one until these are
/// polled, one for the answers, and one for subjects that appear meanwhile. The wait is limited because a chain of
/// failures may not end.
const HOLD_POLLS: u32 = 3;
/// After an outage of the whole network, links return one after the other. So no node is given up for this many lease
/// times.
const SETTLE_LEASES: u32 = 3;
/// `agent_timeout` until the ledger provides it.
const AGENT_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Due every `membership::tick_every(timing)`. After a `Rest`, due again once `is_busy` is true.
    Tick,
    /// What an observer found; this agent is one of them. The reports of one observer come in the order in which it
    /// sent them.
    Report(Report),
    /// An observer's answer to `Effect::Poll`. `hears`: whether it had any sign of the subject within
    /// `Timing::suspect_floor`.
    PollAnswer { observer: NodeId, subject: NodeId, hears: bool },
    /// The committed members, whenever they change.
    View(Arc<CommittedView>),
    /// What the ledger says of agents, whenever it changes: `agent_timeout`, the agents that aren't up, and those that
    /// were stopped in order.
    Agents { timeout: Duration, down: BTreeMap<NodeId, AgentState>, stopped: BTreeSet<NodeId> },
    /// The voters of the newest configuration: two groups while it is joint. Before this event no node is declared
    /// dead.
    Voters(Groups),
    /// Whether this process leads.
    Leading(bool),
    /// See `membership::Event::Late`.
    Late(Duration),
    /// See `membership::Event::Rest`.
    Rest(Instant),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Enough observers report this node gone to suspect it. Emitted once for each suspicion, to inform people.
    Suspected { node: NodeId, observers: Vec<NodeId> },
    /// These nodes are dead: one decision. Emitted again after a lease time if the view doesn't show it by then.
    Declare(Vec<DeathVerdict>),
    /// Ask each of these observers whether it hears the subject. This agent may be one of them. The answers come as
    /// `Event::PollAnswer`.
    Poll { subject: NodeId, observers: Vec<NodeId> },
    /// Enough observers agree that the node's host is alive while its agent is in this state; or the agent is up again,
    /// and no observer disagrees. Emitted again after a lease time if `Event::Agents` doesn't show it by then.
    AgentState {
        node: NodeId,
        incarnation: Incarnation,
        state: AgentState,
        last_seen: Duration,
        observers: Vec<NodeId>,
        evidence: Vec<Text>,
    },
}

#[derive(Clone, Debug)]
pub struct CutDetector {
    me: NodeId,
    timing: Timing,
    health: LocalHealth,
    /// How long this process has slept so far.
    slept: Duration,
    roster: Roster,
    reports: Reports,
    /// The subjects that observers report, and those whose announced agent state must still be taken back. All of them
    /// are alive in the view.
    suspicions: BTreeMap<NodeId, Suspicion>,
    voters: Groups,
    leading_since: Option<Instant>,
    /// Since when a dead node waits for others that may belong to the same outage.
    gone_since: Option<Instant>,
    /// Whether this process reports so many voters gone that no majority is left.
    is_cut_off: bool,
    /// Until when nodes may still be returning from such an outage. It includes sleep.
    settles_at: Instant,
    group_delay: GroupDelay,
    agent_timeout: Duration,
    agents_down: BTreeMap<NodeId, AgentState>,
    stopped_agents: StoppedAgents,
}

impl CutDetector {
    #[must_use]
    pub fn new(me: NodeId, timing: Timing, now: Instant) -> Self {
        Self {
            me,
            timing,
            health: LocalHealth::new(&timing, now),
            slept: Duration::ZERO,
            roster: Roster::default(),
            reports: Reports::default(),
            suspicions: BTreeMap::new(),
            voters: Groups::new(),
            leading_since: None,
            gone_since: None,
            is_cut_off: false,
            settles_at: now,
            group_delay: GroupDelay::default(),
            agent_timeout: AGENT_TIMEOUT,
            agents_down: BTreeMap::new(),
            stopped_agents: StoppedAgents::default(),
        }
    }

    /// Whether ticks are needed: there are reports, or states to take back.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        !(self.reports.is_empty() && self.suspicions.is_empty() && self.agents_down.is_empty())
            || self.is_cut_off
    }

    /// Whether this process has only just heard a majority again, so that the silence of other nodes means little.
    #[must_use]
    pub fn is_settling(&self, now: Instant) -> bool {
        now < self.settles_at
    }

    #[must_use]
    pub fn broken_links(&self) -> BrokenLinks {
        BrokenLinks::reported_in(&self.reports)
    }

    /// The only entry point. `now` must not go backwards.
    pub fn step(&mut self, now: Instant, event: Event, effects: &mut Vec<Effect>) {
        self.slept += self.health.observe(now);
        if let Event::Late(by) = event {
            self.slept += self.health.late(now, by);
        }
        // All times below exclude sleep. After a `Late`, `at` may lie a little before the time of the previous step.
        let at = now - self.slept;
        match event {
            Event::Tick => self.tick(now, at, effects),
            Event::Report(report) => {
                if self.roster.get(report.observer).is_some() {
                    self.reports.receive(at, report);
                }
            }
            Event::PollAnswer { observer, subject, hears } => {
                if let Some(suspicion) = self.suspicions.get_mut(&subject) {
                    suspicion.answered(at, observer, hears);
                }
            }
            Event::View(committed_view) => self.update_view(committed_view),
            Event::Agents { timeout, down, stopped } => {
                (self.agent_timeout, self.agents_down) = (timeout, down);
                self.stopped_agents.update(at, stopped, timeout);
            }
            Event::Voters(groups) => self.voters = groups,
            Event::Leading(true) => _ = self.leading_since.get_or_insert(at),
            Event::Leading(false) => self.step_down(),
            Event::Late(_) => {}
            Event::Rest(until) => self.health.promise(until),
        }
    }

    fn step_down(&mut self) {
        (self.leading_since, self.gone_since) = (None, None);
        self.group_delay.over();
        for suspicion in self.suspicions.values_mut() {
            (suspicion.poll, suspicion.declared_at, suspicion.said) = (None, None, None);
        }
    }

    fn update_view(&mut self, committed_view: Arc<CommittedView>) {
        let Some(changed) = self.roster.commit(committed_view) else { return };
        for node in changed {
            self.suspicions.remove(&node);
        }
        self.reports.keep(|observer| self.roster.get(observer).is_some());
    }

    fn tick(&mut self, now: Instant, at: Instant, effects: &mut Vec<Effect>) {
        self.reports.expire(at, self.timing.heartbeat * REPORT_LIVES_HEARTBEATS);
        let vote_counts = vote_count(self.me, &self.reports, &self.roster);
        self.update_cases(at, &vote_counts, effects);
        self.watch_majority(now, &vote_counts);

        // After a long sleep, the reports that arrived meanwhile must be processed first.
        if self.leading_since.is_some() && !self.health.in_grace(now) {
            self.announce_suspicions(&vote_counts, effects);
            self.announce_agent_states(at, &vote_counts, effects);
            if !self.is_settling(now) {
                self.declare(at, &vote_counts, effects);
            }
        }
    }

    fn watch_majority(&mut self, now: Instant, vote_counts: &BTreeMap<NodeId, VoteCount>) {
        let is_heard = |voter| vote_counts.get(&voter).is_none_or(|count| !count.accusers.contains(&self.me));
        let is_cut_off = !self.voters.is_empty() && !is_majority(&self.voters, is_heard);
        if core::mem::replace(&mut self.is_cut_off, is_cut_off) && !is_cut_off {
            self.settles_at = now + self.timing.lease * SETTLE_LEASES;
        }
    }

    fn update_cases(
        &mut self,
        at: Instant,
        vote_counts: &BTreeMap<NodeId, VoteCount>,
        effects: &mut Vec<Effect>,
    ) {
        for (&subject, vote_count) in vote_counts {
            let suspicion = self.suspicions.entry(subject).or_default();
            let leads = self.leading_since.is_some() && subject != self.me;
            if let Some(observers) = suspicion.update(at, vote_count, &self.timing, leads) {
                effects.push(Effect::Poll { subject, observers });
            }
        }
        self.time_silent_agents(at, vote_counts);
        for (_, suspicion) in
            self.suspicions.iter_mut().filter(|(subject, _)| !vote_counts.contains_key(subject))
        {
            suspicion.reset(at);
        }
        self.suspicions
            .retain(|subject, suspicion| vote_counts.contains_key(subject) || !suspicion.is_over());
    }

    /// Records since when the agents that aren't up have been silent. The earliest known time is kept: the observers of
    /// a node change whenever another node joins or returns, and new observers count only from then on.
    fn time_silent_agents(&mut self, at: Instant, vote_counts: &BTreeMap<NodeId, VoteCount>) {
        for (node, vote_count) in vote_counts {
            let is_down = self.suspicions[node].agent != AgentState::Up && vote_count.agent().is_some();
            let silence =
                is_down.then(|| self.evidence_source(at).times(*node, &agent_observers(vote_count)).0);
            let suspicion = self.suspicions.get_mut(node).expect("every reported node has a suspicion");
            suspicion.silent_since = silence.map(|silence| {
                let since = at - silence;
                suspicion.silent_since.map_or(since, |before| before.min(since))
            });
        }
    }

    fn announce_suspicions(&mut self, vote_counts: &BTreeMap<NodeId, VoteCount>, effects: &mut Vec<Effect>) {
        for (node, vote_count) in
            vote_counts.iter().filter(|(_, vote_count)| vote_count.standing() != Standing::Clear)
        {
            let suspicion = self.suspicions.get_mut(node).expect("every reported node has a suspicion");
            if !core::mem::replace(&mut suspicion.suspected, true) {
                effects.push(Effect::Suspected { node: *node, observers: vote_count.accusers.clone() });
            }
        }
    }

    /// Emits the agent states that the ledger doesn't show yet.
    fn announce_agent_states(
        &mut self,
        at: Instant,
        vote_counts: &BTreeMap<NodeId, VoteCount>,
        effects: &mut Vec<Effect>,
    ) {
        let named: BTreeSet<NodeId> =
            self.suspicions.keys().chain(self.agents_down.keys()).copied().collect();
        for node in named {
            let vote_count = vote_counts.get(&node);
            if self.roster.get(node).is_some() && self.must_announce_agent(at, node, vote_count) {
                effects.push(self.agent_state(at, node, vote_count));
            }
        }
    }

    /// Whether the observers agree on another state of the node's agent than the ledger shows, and it wasn't emitted
    /// recently.
    fn must_announce_agent(&mut self, at: Instant, node: NodeId, vote_count: Option<&VoteCount>) -> bool {
        // A new leader that never received a report of trouble may declare the trouble over only after all observers
        // had time to report it.
        let report_time = self.timing.heartbeat * (REPORT_LIVES_HEARTBEATS + 1);
        let settled = self.leading_since.is_some_and(|since| at.since(since) >= report_time);
        let suspicion = self.suspicions.entry(node).or_default();
        let uncertain =
            suspicion.agent == AgentState::Up && (!settled || vote_count.is_some_and(VoteCount::is_troubled));
        // A leader never calls its own agent down, but it takes back what an earlier leader has said of it.
        let accuses_itself = node == self.me && suspicion.agent != AgentState::Up;
        if uncertain
            || accuses_itself
            || suspicion.agent == self.agents_down.get(&node).copied().unwrap_or_default()
        {
            suspicion.said = None;
            return false;
        }
        let fresh = |(state, said)| state == suspicion.agent && at.since(said) < self.timing.lease;
        let due = !suspicion.said.is_some_and(fresh);
        if due {
            suspicion.said = Some((suspicion.agent, at));
        }
        due
    }

    fn agent_state(&self, at: Instant, node: NodeId, vote_count: Option<&VoteCount>) -> Effect {
        let (evidence_source, state) = (self.evidence_source(at), self.suspicions[&node].agent);
        let observers = vote_count.map(agent_observers).unwrap_or_default();
        let evidence = match vote_count {
            Some(vote_count) if state != AgentState::Up => {
                let (last_seen, _) = evidence_source.times(node, &observers);
                evidence_source.agent_trouble(node, vote_count, state, last_seen)
            }
            _ => evidence::AGENT_UNREPORTED.text(),
        };
        let incarnation =
            self.roster.get(node).expect("only agents of living nodes are reported").incarnation;
        let (last_seen, _) = evidence_source.times(node, &observers);
        Effect::AgentState { node, incarnation, state, last_seen, observers, evidence: vec![evidence] }
    }

    /// Declares all dead nodes at once, after no other node is left that may still turn out to belong to the same
    /// outage.
    fn declare(&mut self, at: Instant, vote_counts: &BTreeMap<NodeId, VoteCount>, effects: &mut Vec<Effect>) {
        let (mut due, mut half_connected, mut pending) = (Vec::new(), Vec::new(), false);
        for (&node, vote_count) in vote_counts.iter().filter(|(node, _)| **node != self.me) {
            let suspicion = self.suspicions.get_mut(&node).expect("every reported node has a suspicion");
            let finding = suspicion.finding(at, vote_count, &self.timing);
            suspicion.remember(finding);
            let undeclared = suspicion.may_declare(at, &self.timing);
            match finding {
                Finding::Pending => pending = true,
                Finding::HalfConnected => half_connected.extend(undeclared.then_some(node)),
                Finding::Gone => due.extend(undeclared.then_some(node)),
                Finding::Nothing | Finding::Contested => {
                    let timed_out = self.agent_timed_out(at, node, vote_count);
                    due.extend((timed_out && undeclared).then_some(node));
                }
            }
        }
        let ripe = self.group_delay.ends(at, &half_connected);
        if ripe || !due.is_empty() {
            // Half-connected nodes join any decision that is made now.
            due.append(&mut half_connected);
        }
        self.keep_confirmable(vote_counts, &mut due);
        if due.is_empty() {
            self.gone_since = None;
            return;
        }
        let waited = at.since(*self.gone_since.get_or_insert(at));
        let hold = self.timing.cut_poll_after * HOLD_POLLS;
        if waited < self.timing.cut_coalesce || (pending && waited < hold) {
            return;
        }
        // Second opinions that were under way when the first node was due have arrived by then.
        let answers = self.timing.opinion + self.timing.cut_coalesce;
        if waited < answers && outage_may_grow(self.me, &self.reports, &self.roster, vote_counts) {
            return;
        }
        self.gone_since = None;
        self.group_delay.over();
        let verdicts = due.iter().map(|&node| self.verdict(at, node, &vote_counts[&node])).collect();
        for node in due {
            self.suspicions.get_mut(&node).expect("every due node has a suspicion").declared_at = Some(at);
        }
        effects.push(Effect::Declare(verdicts));
    }

    /// Drops the nodes whose death can't be confirmed. Without the nodes that are declared dead, and without those that
    /// this process itself reports gone, a majority of the voters must remain. Otherwise the decision can't be
    /// committed, or only with the help of a node that it declares dead, or this process was disconnected until just
    /// now and hasn't received anything yet, so that its reports are wrong.
    fn keep_confirmable(&self, vote_counts: &BTreeMap<NodeId, VoteCount>, due: &mut Vec<NodeId>) {
        let confirms = |due: &[NodeId], voter: NodeId| {
            let said = self.suspicions.get(&voter).is_some_and(|suspicion| suspicion.declared_at.is_some());
            let accused =
                vote_counts.get(&voter).is_some_and(|vote_count| vote_count.accusers.contains(&self.me));
            self.roster.get(voter).is_some() && !said && !accused && !due.contains(&voter)
        };
        if !is_majority(&self.voters, |voter| confirms(due, voter)) {
            due.retain(|node| !self.voters.iter().any(|group| group.contains(node)));
            if !is_majority(&self.voters, |voter| confirms(due, voter)) {
                due.clear();
            }
        }
    }

    /// Whether the node's agent has been down for longer than `agent_timeout`, according to the observers that report
    /// it.
    fn agent_timed_out(&self, at: Instant, node: NodeId, vote_count: &VoteCount) -> bool {
        let suspicion = &self.suspicions[&node];
        suspicion.agent != AgentState::Up
            && vote_count.agent().is_some()
            && !self.stopped_agents.is_exempt(at, node, self.agent_timeout)
            && suspicion.silent_since.is_some_and(|since| at.since(since) >= self.agent_timeout)
    }

    fn verdict(&self, at: Instant, node: NodeId, vote_count: &VoteCount) -> DeathVerdict {
        let (evidence_source, suspicion) = (self.evidence_source(at), &self.suspicions[&node]);
        match suspicion.finding(at, vote_count, &self.timing) {
            Finding::Gone | Finding::HalfConnected => evidence_source.host_gone(node, vote_count, suspicion),
            _ => {
                let silence = suspicion.silent_since.map_or(Duration::ZERO, |since| at.since(since));
                evidence_source.agent_gone(node, vote_count, suspicion.agent, silence, self.agent_timeout)
            }
        }
    }

    fn evidence_source(&self, at: Instant) -> EvidenceSource<'_> {
        EvidenceSource { at, roster: &self.roster, reports: &self.reports, timing: &self.timing }
    }
}
