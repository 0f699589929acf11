//! What one voter acknowledged to which node, which renewals it refuses, and what it may promise to a leader.
//!
//! A voter acknowledges an epoch only while it is the node's current one in the ledger as applied here, and while no
//! entry in this voter's log ends it, committed or not. It remembers until when each acknowledgement counts. After a
//! start it remembers nothing, so it assumes that it acknowledged every epoch at that moment. It promises only after
//! the revocation is on its own disk: if a crash removed the revocation, it would acknowledge the epoch again.
//!
//! Changes of log and ledger come in through `step`, in the order of the log. `renew` answers a renewal and remembers
//! the answer; `promise` only answers. Reading the log, answering over the network, and deciding to revoke are
//! elsewhere.

use super::{Groups, LeaseLimits, VoterConfig, announced_by, holder::Renewal, on_any_clock};
use crate::{
    ids::{BootId, LeaseEpoch, LogId, NodeId, SessionId},
    ledger::{Body, Ledger},
    profile_change::Step,
    time::Instant,
};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

/// A change of this voter's log or ledger.
#[derive(Clone, Copy, Debug)]
pub enum Fact<'a> {
    /// An entry is in the log. To be passed in before its append is acknowledged to any node. At the start: each entry
    /// found in the log.
    Appended { at: LogId, body: &'a Body },
    /// An entry that this build can't read is in the log. It may end any epoch.
    Unreadable { at: LogId },
    /// A configuration of voters is in the log (or in the snapshot, at the start).
    Configured { at: LogId, voters: &'a Groups },
    /// The entries from this index on were removed.
    Truncated { from: u64 },
    /// Entries up to this index are synced to disk.
    Durable { upto: u64 },
    /// The ledger after entries were applied. Needed only after entries for which `affects_leases` is true.
    Applied { ledger: &'a Ledger },
    /// A snapshot on disk replaced the log up to its index. At the start: the snapshot found there.
    Installed { ledger: &'a Ledger },
    /// The log and snapshot that were found at the start are passed in completely, and are on disk.
    Opened,
}

/// Why a voter refuses a renewal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// An entry in this voter's log or snapshot ends the epoch.
    Revoked,
    /// The ledger, as far as it is applied here, didn't issue this epoch to this node and boot, or issued it for a
    /// shorter lease.
    NotCurrent,
    /// The renewal names another configuration of voters than the newest one in this voter's log, which this is.
    OtherVoters(VoterConfig),
    /// This voter hasn't read its log to the end, or can't read an entry.
    Recovering,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RenewalVerdict {
    Acked,
    Refused(Refusal),
}

/// A voter's answer to a renewal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RenewalAnswer {
    pub voter: NodeId,
    pub session: SessionId,
    pub nonce: u64,
    pub verdict: RenewalVerdict,
}

/// Whether applying this entry may change what a voter acknowledges. `Fact::Applied` is needed after such an entry.
#[must_use]
pub fn affects_leases(body: &Body) -> bool {
    matches!(
        body,
        Body::Founded { .. }
            | Body::NodeUp { .. }
            | Body::EpochSafe { .. }
            | Body::NodeConfirmedOff { .. }
            | Body::ProfileChanged(Step::Ordered { .. } | Step::Refused { .. } | Step::Advanced { .. })
    ) || !body.revokes().is_empty()
}

/// A voter's report to the leader about its acknowledgements. The default one reports nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Account {
    /// The voter knows the epochs that were issued up to this index of the log.
    pub upto: u64,
    /// How long ago it last acknowledged each epoch, without acknowledgements that didn't arrive according to the
    /// holder. It never acknowledged an epoch that it knows and that isn't listed.
    pub ages: Vec<(LeaseEpoch, Duration)>,
}

#[derive(Clone, Copy, Debug)]
struct Acked {
    /// When it last acknowledged the epoch, without acknowledgements that didn't reach the holder.
    at: Instant,
    /// Until when its acknowledgements count if they arrive.
    until: Instant,
    /// Whether the holder had no lease according to its last renewal.
    lapsed: bool,
}

/// One per voter process. Instants are read from CLOCK_MONOTONIC_RAW.
#[derive(Debug)]
pub struct Acknowledgements {
    opened: bool,
    /// The moment at which it may have acknowledged any epoch: its start, or the last change of the voters.
    assumed_at: Instant,
    /// The longest leases that the applied ledger allows.
    limits: LeaseLimits,
    /// The short leases that entries of the log announce which aren't applied here yet, by index.
    announced: BTreeMap<u64, Duration>,
    acked: BTreeMap<LeaseEpoch, Acked>,
    /// Entries of the log that end epochs and aren't applied to the ledger here yet, by index.
    pending: BTreeMap<u64, (LogId, Vec<LeaseEpoch>)>,
    /// Indexes of entries in the log that this build can't read. While there are any, no renewal is acknowledged.
    unreadable: BTreeSet<u64>,
    /// The current epochs in the applied ledger, short and long, each with its node and boot.
    current: BTreeMap<LeaseEpoch, (NodeId, BootId)>,
    applied: u64,
    ended: BTreeMap<LeaseEpoch, LogId>,
    durable: u64,
    /// Configurations in the log, oldest first; the first may be from before the snapshot.
    configs: Vec<VoterConfig>,
}

impl Acknowledgements {
    /// `now` is when the voter process started.
    #[must_use]
    pub const fn new(now: Instant) -> Self {
        Self {
            opened: false,
            assumed_at: now,
            limits: LeaseLimits::NONE,
            announced: BTreeMap::new(),
            acked: BTreeMap::new(),
            pending: BTreeMap::new(),
            unreadable: BTreeSet::new(),
            current: BTreeMap::new(),
            applied: 0,
            ended: BTreeMap::new(),
            durable: 0,
            configs: Vec::new(),
        }
    }

    /// Processes one fact. Call it before anything that follows from the fact is sent to another host.
    pub fn step(&mut self, now: Instant, fact: Fact<'_>) {
        match fact {
            Fact::Appended { at, body } => self.appended(at, body),
            Fact::Unreadable { at } => {
                self.unreadable.insert(at.index);
            }
            Fact::Configured { at, voters } => self.configured(now, at, voters),
            Fact::Truncated { from } => self.truncated(from),
            Fact::Durable { upto } => self.durable = self.durable.max(upto),
            Fact::Applied { ledger } => self.applied(now, ledger),
            Fact::Installed { ledger } => {
                self.durable = self.durable.max(ledger.applied.index);
                self.applied(now, ledger);
            }
            Fact::Opened => self.opened = true,
        }
    }

    /// Answers a renewal, and remembers an acknowledgement. Read `now` after the renewal was received.
    pub fn renew(&mut self, now: Instant, renewal: &Renewal) -> RenewalVerdict {
        if let Some(refusal) = self.refusal(renewal) {
            return RenewalVerdict::Refused(refusal);
        }
        let lease = Duration::from_millis(renewal.lease_ms);
        let until = now + on_any_clock(lease);
        let kept = self.acked.get(&renewal.epoch);
        let lapsed = renewal.is_lapsed();
        // The holder got none of this voter's acknowledgements of the last lease time. It may get this one, so this one
        // counts for promises.
        let at = if lapsed { kept.map_or(now, |a| a.at).min(now - lease) } else { now };
        let until = kept.map_or(until, |a| a.until.max(until));
        self.acked.insert(renewal.epoch, Acked { at, until, lapsed });
        RenewalVerdict::Acked
    }

    /// How long, from `now` on, acknowledgements of the revoked epoch still count, as far as this voter knows. `None`
    /// until the revocation is on its disk, and while `config` isn't the newest configuration of voters in its log.
    /// Round up when sending it.
    #[must_use]
    pub fn promise(
        &self,
        now: Instant,
        epoch: LeaseEpoch,
        revoked_at: LogId,
        config: LogId,
    ) -> Option<Duration> {
        if config != self.voter_config() {
            return None;
        }
        let in_log = self.pending.get(&revoked_at.index);
        let in_log = in_log.is_some_and(|(at, epochs)| *at == revoked_at && epochs.contains(&epoch));
        let known = in_log || self.ended.get(&epoch) == Some(&revoked_at);
        if !self.opened || !known || revoked_at.index > self.durable {
            return None;
        }
        let assumed = self.assumed_at + on_any_clock(self.longest(epoch));
        let until = self.acked.get(&epoch).map_or(assumed, |a| a.until.max(assumed));
        Some(until.since(now))
    }

    /// How long this voter's acknowledgements of living epochs still count, for those that arrived.
    #[must_use]
    pub fn remaining(&self, now: Instant) -> BTreeMap<LeaseEpoch, Duration> {
        let living = self.current.keys().copied();
        let counting = |epoch| self.acked.get(&epoch).filter(|a| a.until > now && !a.lapsed);
        living.filter_map(|epoch| Some((epoch, counting(epoch)?.until.since(now)))).collect()
    }

    /// How long ago it last acknowledged each living epoch. An epoch that it never acknowledged is listed only while
    /// this voter is so young that it may have forgotten: with the voter's own age. That protects a short lease from
    /// its revocation. A long one isn't listed then, or a host that is off would seem to renew it.
    #[must_use]
    pub fn account(&self, now: Instant) -> Account {
        let is_young = |epoch| self.opened && now.since(self.assumed_at) < 2 * self.longest(epoch);
        let age = |epoch: LeaseEpoch| match self.acked.get(&epoch) {
            Some(acked) => Some((epoch, now.since(acked.at))),
            None => (epoch.is_short() && is_young(epoch)).then(|| (epoch, now.since(self.assumed_at))),
        };
        let ages = self.current.keys().copied().filter_map(age).collect();
        Account { upto: self.applied, ages }
    }

    /// The log id of the newest configuration of voters in this voter's log.
    #[must_use]
    pub fn voter_config(&self) -> LogId {
        self.configs.last().map_or(LogId::default(), |config| config.at)
    }

    /// The longest lease that this voter's log and snapshot allow the epoch.
    fn longest(&self, epoch: LeaseEpoch) -> Duration {
        let announced = self.announced.values().copied().filter(|_| epoch.is_short());
        announced.fold(self.limits.of(epoch), Duration::max)
    }

    fn refusal(&self, renewal: &Renewal) -> Option<Refusal> {
        if !self.opened || !self.unreadable.is_empty() {
            return Some(Refusal::Recovering);
        }
        let in_log = self.pending.values().any(|(_, epochs)| epochs.contains(&renewal.epoch));
        if in_log || self.ended.contains_key(&renewal.epoch) {
            return Some(Refusal::Revoked);
        }
        let current = self.current.get(&renewal.epoch) == Some(&(renewal.node, renewal.boot));
        // A longer lease than the log here knows would outlast what this voter assumes after a restart.
        if !current || Duration::from_millis(renewal.lease_ms) > self.longest(renewal.epoch) {
            return Some(Refusal::NotCurrent);
        }
        let other = renewal.voter_config != self.voter_config();
        other.then(|| Refusal::OtherVoters(self.configs.last().cloned().unwrap_or_default()))
    }

    fn appended(&mut self, at: LogId, body: &Body) {
        if let Some(lease) = announced_by(body) {
            self.announced.insert(at.index, lease);
        }
        let epochs = body.revokes();
        if !epochs.is_empty() {
            self.pending.insert(at.index, (at, epochs));
        }
    }

    fn configured(&mut self, now: Instant, at: LogId, voters: &Groups) {
        if self.configs.iter().any(|known| known.at == at) {
            return;
        }
        // A configuration of the snapshot may come while newer ones are in the log behind it.
        self.configs.retain(|known| known.at.index != at.index);
        let place = self.configs.partition_point(|known| known.at.index < at.index);
        let before = self.configs[..place].last().map(|known| &known.groups);
        if voters.len() == 1 && before != Some(voters) {
            // From now on a majority of these voters proves the end of an epoch. Others may have acknowledged it until
            // now, and this voter doesn't know of that. This holds for a voter that stays as well: it may be the only
            // one that does.
            self.assumed_at = self.assumed_at.max(now);
        }
        self.configs.insert(place, VoterConfig { at, groups: voters.clone() });
    }

    fn truncated(&mut self, from: u64) {
        self.pending.retain(|index, _| *index < from);
        self.announced.retain(|index, _| *index < from);
        self.unreadable.retain(|index| *index < from);
        self.configs.retain(|known| known.at.index < from);
        self.durable = self.durable.min(from.saturating_sub(1));
    }

    fn applied(&mut self, now: Instant, ledger: &Ledger) {
        self.limits = LeaseLimits::new(ledger);
        self.announced.retain(|index, _| *index > ledger.applied.index);
        let epochs = ledger
            .nodes
            .iter()
            .flat_map(|(id, n)| [n.epoch, n.long_epoch].map(|epoch| (epoch, (*id, n.boot))));
        self.current = epochs.filter(|(epoch, _)| *epoch != LeaseEpoch::NONE).collect();
        self.applied = ledger.applied.index;
        self.ended = ledger.revocations.iter().map(|(epoch, r)| (*epoch, r.at)).collect();
        // Applied entries count through the ledger: it lists the epochs that they ended.
        self.pending.retain(|index, _| *index > ledger.applied.index);
        self.unreadable.retain(|index| *index > ledger.applied.index);
        // Of the applied configurations only the newest can still be in force.
        let settled = self.configs.iter().rposition(|known| known.at.index <= ledger.applied.index);
        self.configs.drain(..settled.unwrap_or(0));
        let (living, ended) = (&self.current, &self.ended);
        self.acked.retain(|e, a| a.until > now || living.contains_key(e) || ended.contains_key(e));
    }
}

#[cfg(test)]
#[path = "acknowledgements_tests.rs"]
mod tests;
