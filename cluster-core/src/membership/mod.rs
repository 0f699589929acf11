//! Membership: failure detection and gossip of one agent.
//!
//! Agents exchange heartbeats along an overlay (`overlay`), in which each node watches about ten others at any size of
//! the cluster. Heartbeats also carry gossip about members. When the silence of a peer becomes suspicious
//! (`phi_accrual`), the agent gathers evidence about it (`opinion`) before it reports a finding. Findings go to the
//! voters as a `Report`, and their cut detector (`crate::cut_detector`) decides which nodes are dead.
//!
//! Gossip lists a member as *suspect* when an observer finds its host gone. This is for people to see; no decision
//! depends on it. The member refutes it with a higher incarnation (SWIM, Das et al. 2002). Only a committed view makes
//! a member dead, or removes a member that an earlier view listed. So while there is no leader, all members stay listed
//! and no member dies.

mod committed_view;
mod duplicate;
mod event;
mod gossip;
mod link;
mod local_health;
mod opinion;
pub mod overlay;
mod phi_accrual;
mod receive;
mod record;
pub(crate) mod rng;
mod send;
mod silence_log;
mod table;
mod topology;
mod vitals;
mod watch;

#[cfg(test)]
mod lab;
#[cfg(test)]
mod merge_tests;
#[cfg(test)]
mod opinion_tests;
#[cfg(test)]
mod phi_accrual_tests;
#[cfg(test)]
mod tests;

pub use committed_view::{Committed, CommittedView, Member};
pub use event::{Effect, Event};
pub use gossip::{DELTAS_BYTES_MAX, DELTAS_MAX, EXCHANGE_MAX, FULL_MAX};
pub use local_health::{LocalHealth, SCORE_MAX, tick_every};
pub use record::{
    AgentState, DialOutcome, Exchange, Finding, Heartbeat, Hello, MemberRecord, MemberState, Opinion, Report,
    SICK_BYTES, Sickness, Trouble, View, ViewMember, Vitals, VitalsOf,
};
pub use table::MEMBERS_MAX;
pub use vitals::VITALS_MAX;
pub use watch::ASKING_MAX;

use crate::{
    ids::{Incarnation, NodeId, SessionId, ViewEpoch},
    time::Instant,
    timing::Timing,
};
use core::time::Duration;
use duplicate::Sessions;
use gossip::Gossip;
use link::Link;
use opinion::Inquiry;
use rng::Rng;
use silence_log::SilenceLog;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use table::{Change, Table};
use vitals::VitalsTable;

/// Seed addresses kept; further ones are dropped.
pub const SEEDS_MAX: usize = 64;
/// Interval between hellos to seeds and dead members, by which the parts of a split cluster find each other again.
const PROBE_EVERY: Duration = Duration::from_secs(5);
/// The same interval for an agent that has no stream with any peer.
const PROBE_ALONE_EVERY: Duration = Duration::from_secs(1);
/// Interval between full exchanges of records, each with one random peer.
const EXCHANGE_EVERY: Duration = Duration::from_secs(5);
/// A member that no committed view lists is removed after this time without news or heartbeats of it.
const FORGET_AFTER: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub struct Membership {
    me: MemberRecord,
    timing: Timing,
    rng: Rng,
    health: LocalHealth,
    silence_log: SilenceLog,
    table: Table,
    gossip: Gossip,
    vitals_table: VitalsTable,
    /// Records that each link gets with its next heartbeat. The vitals that go with them are in `vitals_table`.
    news: Vec<MemberRecord>,
    /// Rounds of news so far.
    rounds: u64,
    /// Random offset of this agent's heartbeats within the heartbeat interval.
    phase: Duration,
    /// Heartbeats sent in this session, from which they get their sequence numbers. This isn't counted per link: one
    /// end may drop a link and create it anew while the other end keeps it, and the numbers must go on.
    sent: u64,
    /// Peers with which this agent exchanges heartbeats, or should.
    links: BTreeMap<NodeId, Link>,
    voters: BTreeSet<NodeId>,
    /// At most one inquiry per subject.
    inquiries: BTreeMap<NodeId, Inquiry>,
    /// Nodes that exchanged hellos with this agent, unless the committed view lists both as alive: joiners, and the
    /// nodes through which they join.
    hello_peers: BTreeSet<NodeId>,
    /// Members that no committed view lists, and when there was last news of them.
    uncommitted: BTreeMap<NodeId, Instant>,
    seeds: Vec<String>,
    my_sessions: Sessions,
    leaving: bool,
    /// The set of peers to link with may have changed.
    rewire: bool,
    /// The findings may have changed, so a report may be due.
    found: bool,
    /// The last report had findings or open inquiries.
    reported: bool,
    heartbeat_at: Instant,
    probe_at: Instant,
    exchange_at: Instant,
}

impl Membership {
    /// `me.incarnation` must be higher than every incarnation that earlier processes of this node used.
    #[must_use]
    pub fn new(me: MemberRecord, timing: Timing, now: Instant, seed: u64) -> Self {
        assert!(me.state == MemberState::Alive, "the record of a starting agent is alive");
        let mut table = Table::default();
        table.set(me.clone());
        let mut rng = Rng::new(seed);
        let phase = timing.heartbeat * u32::try_from(rng.below(1_000)).expect("below 1,000") / 1_000;
        Self {
            timing,
            rng,
            health: LocalHealth::new(&timing, now),
            silence_log: SilenceLog::new(&timing, now),
            table,
            gossip: Gossip::default(),
            vitals_table: VitalsTable::default(),
            news: Vec::new(),
            rounds: 0,
            phase,
            sent: 0,
            links: BTreeMap::new(),
            voters: BTreeSet::new(),
            inquiries: BTreeMap::new(),
            hello_peers: BTreeSet::new(),
            uncommitted: BTreeMap::new(),
            seeds: Vec::new(),
            my_sessions: Sessions::new(me.session, now),
            leaving: false,
            rewire: false,
            found: false,
            reported: false,
            heartbeat_at: now,
            probe_at: now,
            exchange_at: now + EXCHANGE_EVERY,
            me,
        }
    }

    /// This agent's current record.
    #[must_use]
    pub fn me(&self) -> &MemberRecord {
        &self.me
    }

    /// All members including this agent, sorted by id.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.table.iter()
    }

    #[must_use]
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.table.get(node)
    }

    /// The newest known vitals of a member.
    #[must_use]
    pub fn vitals(&self, node: NodeId) -> Option<&Vitals> {
        self.vitals_table.get(node)
    }

    /// The newest known vitals of all members, including this agent. Vitals that are older than the member's committed
    /// incarnation are left out: the member died or restarted since.
    pub fn all_vitals(&self) -> impl Iterator<Item = (NodeId, Vitals)> {
        let committed =
            |node| self.table.committed_view().get(node).and_then(|m| m.committed).map(|c| c.incarnation);
        let present =
            move |of: &&VitalsOf| committed(of.node).is_none_or(|committed| of.incarnation >= committed);
        let others = self.vitals_table.all().filter(present).map(|of| (of.node, of.vitals));
        others.chain(self.vitals_table.own().map(|own| (self.me.node, own)))
    }

    /// Time since the last heartbeat of the peer, not counting this agent's own stalls. `None` if this agent doesn't
    /// watch the peer: over a stream that is left from an earlier view no heartbeats are due.
    #[must_use]
    pub fn silence(&self, now: Instant, peer: NodeId) -> Option<Duration> {
        let watched = |link: &&Link| link.wanted || link.retire_at.is_some();
        self.links.get(&peer).filter(watched).map(|link| link.phi_accrual.silence(now))
    }

    /// How long ago each of the latest silences of peers began, whether or not it is over.
    #[must_use]
    pub fn silences(&self, now: Instant) -> Vec<Duration> {
        self.silence_log.began(now).into_iter().map(|began| now.since(began)).collect()
    }

    /// The hello to send when a stream opens, and in answer to a peer's hello.
    #[must_use]
    pub fn hello(&self) -> Hello {
        let members = gossip::everything(&self.table, FULL_MAX, &mut self.rng.clone());
        Hello { record: self.me.clone(), members }
    }

    /// The newest view that a peer's heartbeats name.
    #[must_use]
    pub fn newest_view(&self) -> ViewEpoch {
        self.links.values().filter_map(|link| link.view).max().unwrap_or_default()
    }

    /// When the next `Event::Tick` is due if no other event comes. `None` if all remaining work, such as a new round of
    /// news, can wait for whatever wakes the caller next, provided that this happens within a heartbeat interval.
    #[must_use]
    pub fn next_tick(&self) -> Option<Instant> {
        let links = self.links.iter().filter_map(|(peer, link)| self.link_due(*peer, link)).min();
        let inquiries = self.inquiries.values().filter_map(|i| i.due(&self.timing)).min();
        let report = self.found.then(|| self.health.grace_until());
        let repeat = self.reported.then_some(self.heartbeat_at);
        [links, inquiries, report, repeat].into_iter().flatten().min()
    }

    /// Handles one event and appends its effects. `now` must not decrease from call to call.
    pub fn step(&mut self, now: Instant, event: Event, effects: &mut Vec<Effect>) {
        let slept = self.health.observe(now);
        self.exclude_stall(slept);
        if let Some(peer) = event.sender() {
            self.silence_log.record_contact(now, peer);
        }
        match event {
            Event::Tick => self.tick(now, effects),
            Event::Heartbeat(heartbeat) => self.receive(now, &heartbeat, effects),
            Event::Hello(hello) => self.receive_hello(now, &hello, effects),
            Event::StreamOpened { peer } => self.stream_opened(now, peer, effects),
            Event::StreamEnded { peer } => self.stream_ended(now, peer, effects),
            Event::View(committed_view) => self.commit(now, &committed_view, effects),
            Event::Voters(voters) => {
                self.voters = voters;
                self.schedule_heartbeats(now);
            }
            Event::Seeds(mut seeds) => {
                seeds.truncate(SEEDS_MAX);
                self.seeds = seeds;
                self.probe_at = now;
            }
            Event::Moved(address) => self.moved(now, address, effects),
            Event::Late(by) => {
                let slept = self.health.late(now, by);
                self.exclude_stall(slept);
            }
            // The caller only announces its sleep. There is nothing to evaluate.
            Event::Rest(until) => return self.health.promise(until),
            Event::ProbeAnswered { peer, nonce, agent } => {
                self.probe_answered(now, peer, nonce, agent, effects);
            }
            Event::Dialled { peer, outcome } => self.dialled(now, peer, outcome, effects),
            Event::HelpAsked { by, subject } => self.help(now, by, subject, effects),
            Event::HelpAnswered { helper, subject, opinion } => {
                self.helped(now, helper, subject, opinion, effects);
            }
            Event::Polled { by, subject } => self.polled(now, by, subject, effects),
            Event::Vitals(vitals) => {
                self.vitals_table.set_own(Vitals { health: self.health.score(), ..vitals })
            }
            Event::Pressure(per_mille) => self.health.record_pressure(now, per_mille),
            Event::Sick(sick) => {
                self.sick(sick.map(|s| Sickness { why: s.why.clipped(SICK_BYTES), ..s }), effects);
            }
            Event::Leave => self.leave(now, effects),
        }
        if core::mem::take(&mut self.rewire) {
            self.rewire(now, effects);
        }
        if self.found {
            self.report_findings(now, effects);
        }
    }

    /// Excludes a stall of this agent from the silence of its peers.
    fn exclude_stall(&mut self, slept: Duration) {
        if !slept.is_zero() {
            self.links.values_mut().for_each(|link| link.phi_accrual.credit(slept));
        }
    }

    fn tick(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        self.check_peers(now, effects);
        self.advance_inquiries(now, effects);
        self.dial(now, effects);
        self.retire(now, effects);
        if now >= self.exchange_at {
            self.exchange_at = now + EXCHANGE_EVERY;
            self.choose_exchange();
            self.forget(now, effects);
        }
        if now >= self.heartbeat_at {
            // A round lasts at least as long as the interval between two heartbeats to a peer, so each peer gets every
            // round.
            self.heartbeat_at = now + self.timing.heartbeat;
            self.next_round(now);
            self.found |= self.reported || self.links.values().any(|link| link.found.is_some());
        }
        self.send_due_heartbeats(now, effects);
        if now >= self.probe_at {
            let alone = self.is_alone();
            self.probe_at = now + if alone { PROBE_ALONE_EVERY } else { PROBE_EVERY };
            effects.extend(self.probe(alone));
        }
    }

    fn is_open(&self, peer: NodeId) -> bool {
        self.links.get(&peer).is_some_and(|link| link.phi_accrual.is_open())
    }

    fn choose_exchange(&mut self) {
        let mut open: Vec<&mut Link> =
            self.links.values_mut().filter(|link| link.phi_accrual.is_open()).collect();
        if !open.is_empty() {
            let chosen = self.rng.below(open.len());
            open[chosen].exchange = Exchange::Ask;
        }
    }

    /// Removes members that no committed view lists and that have been silent for `FORGET_AFTER`.
    fn forget(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        let (committed_view, table) = (Arc::clone(self.table.committed_view()), &self.table);
        self.uncommitted.retain(|node, _| table.get(*node).is_some_and(|m| m.committed.is_none()));
        self.hello_peers.retain(|node| {
            table.get(*node).is_some() && !(committed_view.lives(*node) && committed_view.lives(self.me.node))
        });
        if committed_view.epoch().0 == 0 {
            return;
        }
        let silent = |node: &NodeId| {
            self.links.get(node).is_none_or(|link| link.phi_accrual.silence(now) >= FORGET_AFTER)
        };
        let old = |(node, since): &(&NodeId, &Instant)| now.since(**since) >= FORGET_AFTER && silent(node);
        let gone: Vec<NodeId> = self
            .uncommitted
            .iter()
            .filter(old)
            .map(|(node, _)| *node)
            .filter(|n| *n != self.me.node)
            .collect();
        for node in gone {
            self.uncommitted.remove(&node);
            let change = self.table.forget(node);
            self.apply_change(now, change, true, effects);
        }
    }

    fn commit(&mut self, now: Instant, committed_view: &Arc<CommittedView>, effects: &mut Vec<Effect>) {
        self.rewire = true;
        let committed_before = self.table.committed_view().get(self.me.node).and_then(|me| me.committed);
        for change in self.table.commit(committed_view) {
            match change {
                Change::Updated { node, .. } if node == self.me.node => {
                    let listed =
                        self.table.get(node).expect("an updated member is in the table").record.clone();
                    self.table.set(self.me.clone());
                    self.refute_if_wrong(now, &listed, effects);
                }
                // All agents get the view from the ledger, so the change isn't gossiped.
                change => self.apply_change(now, Some(change), false, effects),
            }
        }
        let me = self.table.committed_view().get(self.me.node);
        if committed_before.is_some() && me.is_some_and(|me| me.is_dead() || me.committed != committed_before)
        {
            // The view declared this node dead or lists a new incarnation of it, so it was cut off or restarted. The
            // other agents know better than its suspicions from that time.
            for change in self.table.withdraw_suspicions() {
                self.apply_change(now, Some(change), false, effects);
            }
        }
        if committed_view.epoch().0 > 0 && !committed_view.lives(self.me.node) {
            self.probe_at = now;
        }
    }

    fn sick(&mut self, sick: Option<Sickness>, effects: &mut Vec<Effect>) {
        if self.me.sick != sick {
            self.me.sick = sick;
            self.me.revision += 1;
            self.publish_own_record();
            let (node, state) = (self.me.node, self.me.state);
            effects.push(Effect::Changed { node, before: Some(state), state });
        }
    }

    fn leave(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        self.leaving = true;
        self.me.state = MemberState::Left;
        self.publish_own_record();
        let (node, state) = (self.me.node, MemberState::Left);
        effects.push(Effect::Changed { node, before: Some(MemberState::Alive), state });
        self.next_round(now);
        self.send_all(effects);
    }
}
