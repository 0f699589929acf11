//! Keeps the lease of one node alive by sending renewals to the voters, and computes until when it lasts.
//!
//! The renewals of one round have the same nonce and are dated by the moment *before* they were sent. A round goes to
//! as many voters as a majority takes, the leader last. If some of them don't answer, the next round goes to all voters
//! that didn't. The lease runs from the newest date that enough voters acknowledged (`quorum`): the time that network and
//! voters take shortens the lease and never extends it. So late, duplicate and reordered answers do no harm; they are only old. A
//! voter's refusal doesn't end the lease, since the voter's log may still be truncated. The deadline ends it.
//!
//! The network, the page that guards read, and what to do when the lease is lost are elsewhere. This module depends on
//! nothing else of the agent, so that a small process can run it alone.

use super::{
    Groups, VoterConfig,
    acknowledgements::Refusal,
    quorum::{is_enough, is_majority, reached_by_enough},
};
use crate::{
    ids::{BootId, LeaseEpoch, LogId, NodeId, SessionId},
    time::{Clocks, Instant},
    timing::Timing,
};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The most rounds that may still be answered. At the limit the oldest is forgotten, and answers to it are ignored. A
/// lease of any profile lasts for no more than 40 hurried rounds, except while the profile changes.
const MAX_ROUNDS: usize = 64;
/// Every this many rounds all voters are asked, so that a voter that came back is used again.
const ALL_EVERY: u64 = 16;

/// Nonces begin here, and carry a flag in their lowest bit: see [`Renewal::is_lapsed`].
const FLAGGED: u64 = 1 << 62;

/// What the ledger granted this node, and the voters that must acknowledge it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub epoch: LeaseEpoch,
    pub voters: Groups,
    pub voter_config: LogId,
    pub lease: Duration,
}

/// A renewal, as sent to one voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Renewal {
    pub node: NodeId,
    pub epoch: LeaseEpoch,
    pub boot: BootId,
    pub session: SessionId,
    pub nonce: u64,
    pub voter_config: LogId,
    pub lease_ms: u64,
}

impl Renewal {
    /// Whether the sender had no lease when it sent this, although it had asked for a whole lease time: no majority's
    /// acknowledgements arrived.
    #[must_use]
    pub const fn is_lapsed(&self) -> bool {
        self.nonce >= FLAGGED && self.nonce & 1 == 1
    }
}

/// The nonce of a round. It increases with each round, whether the lease lapsed or not: voters refuse nonces that
/// don't.
const fn nonce_of(round: u64, lapsed: bool) -> u64 {
    FLAGGED + round * 2 + lapsed as u64
}

/// The round that an answer with this nonce belongs to.
pub(super) const fn round_of(nonce: u64) -> u64 {
    nonce.saturating_sub(FLAGGED) / 2
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A new epoch, or new voters or a new length for the same one. Repeating it changes nothing.
    Granted(Grant),
    /// The ledger no longer grants this node an epoch.
    Withdrawn,
    /// Whether this node needs the lease. A node that holds no instances sends no renewals.
    Wanted(bool),
    /// The leader, as far as it is known. It has the most work, so it isn't asked where other voters suffice.
    Led(NodeId),
    Tick,
    Ack {
        voter: NodeId,
        session: SessionId,
        nonce: u64,
    },
    Refused {
        voter: NodeId,
        session: SessionId,
        nonce: u64,
        reason: Refusal,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send it now. If it can't be sent at once, drop it: a later renewal has a better date.
    Renew { voter: NodeId, renewal: Renewal },
    /// Guards of this epoch may let their instances run until this deadline. It is never earlier than the previous one
    /// of the same epoch.
    Extend { epoch: LeaseEpoch, deadline: Clocks },
    /// The deadline passed, and guards have killed their instances. Emitted once. If voters acknowledge again, `Extend`
    /// follows.
    Expired { epoch: LeaseEpoch },
    /// So many voters report the epoch as revoked that not enough are left: ask the ledger for another epoch.
    Revoked { epoch: LeaseEpoch },
}

/// The state of one lease epoch, as this process knows it.
#[derive(Debug)]
struct EpochState {
    grant: Grant,
    /// Rounds that may still be answered, with the moment before each was sent; oldest first.
    rounds: VecDeque<(u64, Clocks)>,
    /// The newest round that each voter acknowledged, with its date.
    acked: BTreeMap<NodeId, (u64, Clocks)>,
    /// The newest round that was sent to each voter.
    asked: BTreeMap<NodeId, u64>,
    /// Since when renewals have been sent without a pause.
    asking_since: Option<Instant>,
    /// The date that `deadline` counts from.
    held_since: Option<Clocks>,
    deadline: Option<Clocks>,
    /// The newest round that each voter refused as revoked.
    refused: BTreeMap<NodeId, u64>,
    reported_revoked: bool,
    /// The configuration of voters that each voter named last, if it refused another one since its last
    /// acknowledgement.
    named: BTreeMap<NodeId, VoterConfig>,
}

impl EpochState {
    const fn new(grant: Grant) -> Self {
        Self {
            grant,
            rounds: VecDeque::new(),
            acked: BTreeMap::new(),
            asked: BTreeMap::new(),
            asking_since: None,
            held_since: None,
            deadline: None,
            refused: BTreeMap::new(),
            reported_revoked: false,
            named: BTreeMap::new(),
        }
    }

    /// Asks other voters, or for another length, from now on. The deadline remains valid. Answers to earlier renewals
    /// count neither towards a majority of the new voters, nor for the new length.
    fn change_grant(&mut self, grant: Grant) {
        self.grant = grant;
        self.rounds.clear();
        self.acked.clear();
        self.asked.clear();
        self.refused.clear();
    }

    /// The configuration to follow, from what voters named when they refused. `None` while enough voters for a majority
    /// don't refuse: a single voter may know of a change that never takes effect.
    ///
    /// A configuration that a majority of its own voters names comes first, and then the newest one.
    fn newer_voters(&self) -> Option<VoterConfig> {
        let current = self.grant.voter_config;
        let accepts = |voter| self.named.get(&voter).is_none_or(|config| config.at == current);
        if is_majority(&self.grant.voters, accepts) {
            return None;
        }
        let in_force = |config: &VoterConfig| {
            is_majority(&config.groups, |voter| self.named.get(&voter) == Some(config))
        };
        let other = |config: &&VoterConfig| !config.groups.is_empty() && config.at != current;
        self.named.values().filter(other).max_by_key(|config| (in_force(config), config.at)).cloned()
    }

    fn may_be_renewed(&self) -> bool {
        is_enough(&self.grant.voters, |v| !self.refused.contains_key(&v))
    }

    /// Whether the voter acknowledged the last round that it was sent. A voter that was never asked counts as
    /// answering.
    fn answers(&self, voter: NodeId) -> bool {
        self.asked.get(&voter) <= self.acked.get(&voter).map(|(round, _)| round)
    }

    /// Whether renewals were sent for a whole lease time, and no majority's acknowledgements arrived.
    fn is_lapsed(&self, now: Instant) -> bool {
        let since = self.asking_since.max(self.held_since.map(|held| held.boot));
        since.is_some_and(|since| now.since(since) >= self.grant.lease)
    }

    /// From when on the newest acknowledgement of a majority is too old.
    fn hurried_from(&self, timing: &Timing) -> Instant {
        self.held_since.map_or(Instant::ZERO, |since| since.boot + timing.renew_hurry_after)
    }
}

/// One per process of a node.
#[derive(Debug)]
pub struct Holder {
    node: NodeId,
    boot: BootId,
    session: SessionId,
    timing: Timing,
    wanted: bool,
    last_round: u64,
    last_sent: Option<Instant>,
    leader: Option<NodeId>,
    state: Option<EpochState>,
}

impl Holder {
    /// `session` must be new with each process: answers to renewals of another process are ignored.
    #[must_use]
    pub fn new(node: NodeId, boot: BootId, session: SessionId, timing: Timing) -> Self {
        Self {
            node,
            boot,
            session,
            timing,
            wanted: false,
            last_round: 0,
            last_sent: None,
            leader: None,
            state: None,
        }
    }

    /// The only entry point. Read `now` before any of the effects is sent.
    pub fn step(&mut self, now: Clocks, event: Event, effects: &mut Vec<Effect>) {
        self.expire(now, effects);
        match event {
            Event::Granted(grant) => self.granted(grant),
            Event::Withdrawn => self.state = None,
            Event::Wanted(wanted) => self.want(wanted),
            Event::Led(leader) => self.leader = Some(leader),
            Event::Tick => {}
            Event::Ack { voter, session, nonce } if session == self.session => {
                self.acked(now, voter, round_of(nonce), effects);
            }
            Event::Refused { voter, session, nonce, reason } if session == self.session => {
                self.refused(voter, round_of(nonce), reason, effects);
            }
            Event::Ack { .. } | Event::Refused { .. } => {}
        }
        if self.next_round().is_some_and(|at| at <= now.boot) {
            self.send_round(now, effects);
        }
    }

    /// Until when the lease lasts. `None` if there is none or it has expired.
    #[must_use]
    pub fn deadline(&self, now: Clocks) -> Option<Clocks> {
        self.state.as_ref()?.deadline.filter(|d| !d.is_over(now))
    }

    #[must_use]
    pub fn epoch(&self) -> Option<LeaseEpoch> {
        self.state.as_ref().map(|t| t.grant.epoch)
    }

    /// When the next `Tick` is due, on CLOCK_BOOTTIME. A late one does no harm beyond the delay.
    #[must_use]
    pub fn next_tick(&self) -> Option<Instant> {
        let deadline = self.state.as_ref().and_then(|t| t.deadline).map(|d| d.boot);
        [self.next_round(), deadline].into_iter().flatten().min()
    }

    fn want(&mut self, wanted: bool) {
        self.wanted = wanted;
        if let Some(state) = self.state.as_mut().filter(|_| !wanted) {
            state.asking_since = None;
        }
    }

    fn granted(&mut self, grant: Grant) {
        match &mut self.state {
            Some(state) if state.grant == grant => return,
            Some(state) if state.grant.epoch == grant.epoch => {
                // The voters have told of newer ones already.
                if grant.voter_config < state.grant.voter_config {
                    return;
                }
                state.change_grant(grant);
            }
            _ => self.state = Some(EpochState::new(grant)),
        }
        self.last_sent = None;
    }

    fn acked(&mut self, now: Clocks, voter: NodeId, round: u64, effects: &mut Vec<Effect>) {
        let Some(state) = &mut self.state else { return };
        let Some(&(_, sent)) = state.rounds.iter().find(|(n, _)| *n == round) else { return };
        if !state.grant.voters.iter().any(|g| g.contains(&voter)) {
            return;
        }
        let newest = state.acked.entry(voter).or_insert((round, sent));
        if newest.0 > round {
            return;
        }
        *newest = (round, sent);
        state.named.remove(&voter);
        if state.refused.get(&voter).is_some_and(|refused| *refused < round) {
            state.refused.remove(&voter);
            state.reported_revoked = !state.may_be_renewed();
        }
        let by_round = |v: NodeId| state.acked.get(&v).map(|(round, _)| *round);
        let Some(reached) = reached_by_enough(&state.grant.voters, by_round) else { return };
        let date = state.acked.values().find(|(n, _)| *n == reached).map(|(_, sent)| *sent);
        let date = date.expect("a voter acknowledged the round that a majority reached");
        let deadline = date.after(state.grant.lease);
        if state.held_since.is_none_or(|held| held.boot < date.boot) {
            state.held_since = Some(date);
        }
        if state.deadline.is_none_or(|d| d.boot < deadline.boot) && !deadline.is_over(now) {
            state.deadline = Some(deadline);
            effects.push(Effect::Extend { epoch: state.grant.epoch, deadline });
        }
    }

    fn refused(&mut self, voter: NodeId, round: u64, reason: Refusal, effects: &mut Vec<Effect>) {
        let Some(state) = &mut self.state else { return };
        if !state.rounds.iter().any(|(n, _)| *n == round) {
            return;
        }
        match reason {
            Refusal::Revoked => {
                let older = state.acked.get(&voter).is_none_or(|(acked, _)| *acked < round);
                if older && state.grant.voters.iter().any(|g| g.contains(&voter)) {
                    state.refused.insert(voter, round);
                }
                if !state.may_be_renewed() && !state.reported_revoked {
                    state.reported_revoked = true;
                    effects.push(Effect::Revoked { epoch: state.grant.epoch });
                }
            }
            Refusal::OtherVoters(config) => {
                state.named.insert(voter, config);
                if let Some(VoterConfig { at, groups }) = state.newer_voters() {
                    state.change_grant(Grant { voters: groups, voter_config: at, ..state.grant.clone() });
                    self.last_sent = None;
                }
            }
            // The voter hasn't caught up yet, or is still reading its log. The next round asks it again.
            Refusal::NotCurrent | Refusal::Recovering => {}
        }
    }

    fn expire(&mut self, now: Clocks, effects: &mut Vec<Effect>) {
        let Some(state) = &mut self.state else { return };
        if state.deadline.is_some_and(|d| d.is_over(now)) {
            state.deadline = None;
            effects.push(Effect::Expired { epoch: state.grant.epoch });
        }
    }

    /// When the next round is due. Rounds are hurried while the newest majority is too old or there is none.
    fn next_round(&self) -> Option<Instant> {
        let state = self.state.as_ref().filter(|_| self.wanted)?;
        let Some(last) = self.last_sent else { return Some(Instant::ZERO) };
        let calm = last + self.timing.renew_every;
        Some(calm.min(state.hurried_from(&self.timing).max(last + self.timing.renew_hurry)))
    }

    /// The voters that the next round goes to: as many as a majority takes. If some voters acknowledged recently and
    /// others didn't, or if the round is late, it goes to all that didn't. Nodes differ in which voters they prefer, so
    /// that voters share the work.
    ///
    /// Of an even group, one voter fewer would be enough. But leaders of feature level 2 revoke a lease that no majority
    /// acknowledges.
    fn to_ask(&self, now: Instant) -> Vec<NodeId> {
        let Some(state) = &self.state else { return Vec::new() };
        let groups = &state.grant.voters;
        let all: BTreeSet<NodeId> = groups.iter().flatten().copied().collect();
        let mut voters: Vec<NodeId> = all.into_iter().collect();
        if state.held_since.is_none() || self.last_round.is_multiple_of(ALL_EVERY) {
            return voters;
        }
        let is_recent = |(_, sent): &(u64, Clocks)| now.since(sent.boot) < self.timing.renew_hurry_after / 2;
        let counts = |voter: &NodeId| state.acked.get(voter).is_some_and(is_recent);
        if now >= state.hurried_from(&self.timing) || voters.iter().any(counts) {
            voters.retain(|voter| !counts(voter));
        } else {
            let (me, leader) = (self.node, self.leader);
            voters.sort_by_key(|v| (!state.answers(*v), *v != me, Some(*v) == leader, v.0 ^ me.0));
            let enough = (1..voters.len()).find(|n| is_majority(groups, |v| voters[..*n].contains(&v)));
            voters.truncate(enough.unwrap_or(voters.len()));
        }
        voters
    }

    fn send_round(&mut self, now: Clocks, effects: &mut Vec<Effect>) {
        self.last_round += 1;
        self.last_sent = Some(now.boot);
        let voters = self.to_ask(now.boot);
        let Some(state) = &mut self.state else { return };
        while state.rounds.front().is_some_and(|(_, sent)| sent.after(state.grant.lease).is_over(now))
            || state.rounds.len() == MAX_ROUNDS
        {
            state.rounds.pop_front();
        }
        state.rounds.push_back((self.last_round, now));
        state.asking_since.get_or_insert(now.boot);
        let renewal = Renewal {
            node: self.node,
            epoch: state.grant.epoch,
            boot: self.boot,
            session: self.session,
            nonce: nonce_of(self.last_round, state.is_lapsed(now.boot)),
            voter_config: state.grant.voter_config,
            lease_ms: u64::try_from(state.grant.lease.as_millis()).unwrap_or(u64::MAX),
        };
        state.asked.extend(voters.iter().map(|voter| (*voter, self.last_round)));
        effects.extend(voters.into_iter().map(|voter| Effect::Renew { voter, renewal }));
    }
}

#[cfg(test)]
#[path = "holder_tests.rs"]
mod tests;
