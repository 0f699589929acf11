//! Which revocations still need promises of voters, and which voters to ask (again).
//!
//! What a voter promises, and when a majority of promises is a proof, is in `lease`.

use super::Effect;
use crate::{
    ids::{LeaseEpoch, LogId, NodeId},
    lease::{Collector, LONG_LEASE, VoterConfig, on_any_clock},
    ledger::{Ledger, Promise},
    time::Instant,
};
use core::time::Duration;
use std::collections::BTreeMap;

/// Voters that didn't answer are asked again after this time.
pub const ASK_AGAIN: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub struct Promises {
    voters: VoterConfig,
    open: BTreeMap<LeaseEpoch, Collection>,
}

/// The promises for one epoch.
#[derive(Debug)]
struct Collection {
    /// Lost voters may have renewed a long lease until they were confirmed to be off. That was before the collection began.
    not_before: Instant,
    asked: Option<Instant>,
    collector: Collector,
}

impl Promises {
    /// Sets the voter configuration. A new one has other majorities, so promises under the old one prove nothing and
    /// are dropped.
    pub fn set_voters(&mut self, voters: VoterConfig) {
        if self.voters != voters {
            self.voters = voters;
            self.open.clear();
        }
    }

    /// Records a voter's promise, given under the configuration `config`. It is ignored if the epoch needs none.
    pub fn answered(
        &mut self,
        now: Instant,
        voter: NodeId,
        epoch: LeaseEpoch,
        config: LogId,
        remaining: Duration,
    ) {
        if let Some(collection) = self.open.get_mut(&epoch) {
            collection.collector.step(now, voter, config, remaining);
        }
    }

    /// Asks for missing promises. Returns the epochs that are safe now, each with the promises that prove it.
    pub fn step(
        &mut self,
        now: Instant,
        ledger: &Ledger,
        effects: &mut Vec<Effect>,
    ) -> Vec<(LeaseEpoch, Vec<Promise>)> {
        self.update_collections(now, ledger);
        let mut safe = Vec::new();
        for (epoch, Collection { not_before, asked, collector }) in &mut self.open {
            if collector.safe_at().is_some_and(|at| at.max(*not_before) <= now) {
                safe.push((*epoch, collector.promises()));
                continue;
            }
            let voters = collector.pending();
            if !voters.is_empty() && asked.is_none_or(|at| now.since(at) >= ASK_AGAIN) {
                *asked = Some(now);
                let (at, config) = (collector.revoked_at(), self.voters.at);
                effects.push(Effect::AskPromises { epoch: *epoch, at, config, voters });
            }
        }
        safe
    }

    pub fn are_wanted(&self) -> bool {
        !self.open.is_empty()
    }

    pub fn safe_at(&self, epoch: LeaseEpoch) -> Option<Instant> {
        let collection = self.open.get(&epoch)?;
        Some(collection.collector.safe_at()?.max(collection.not_before))
    }

    /// Keeps one collection for each revocation that isn't safe yet, so there are no more than the ledger has.
    fn update_collections(&mut self, now: Instant, ledger: &Ledger) {
        let pending = |epoch: &LeaseEpoch| {
            ledger.revocations.get(epoch).filter(|revocation| revocation.needs_promises())
        };
        self.open.retain(|epoch, c| pending(epoch).is_some_and(|r| r.at == c.collector.revoked_at()));
        for (epoch, revocation) in &ledger.revocations {
            if revocation.needs_promises() {
                let voters = &self.voters;
                let waits = epoch.is_long() && revocation.is_of_recovery();
                self.open.entry(*epoch).or_insert_with(|| Collection {
                    not_before: if waits { now + on_any_clock(LONG_LEASE) } else { now },
                    asked: None,
                    collector: Collector::new(revocation.at, voters.clone()),
                });
            }
        }
    }
}
