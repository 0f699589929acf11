//! The generations that have ended on this host.
//!
//! The report of an end lets the cluster start the next generation elsewhere at once. So this host never starts that
//! generation again, and reports an end only if no process of it can be left.

use super::{Host, Key, Turn, desired::instances_here};
use crate::{
    ids::{Generation, InstanceId, LeaseEpoch},
    instance::Placement,
    ledger::{self, Ledger, Report},
    time::Instant,
};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

/// An end that the ledger doesn't show by then is reported again.
const REPORT_AGAIN: Duration = Duration::from_secs(30);

/// The highest generation of a slot that has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordedEnd {
    pub generation: Generation,
    /// It was the completed run of a job.
    pub is_completed: bool,
}

#[derive(Debug)]
pub(super) struct Ends {
    /// Kept while the ledger has an instance in that slot on this host.
    recorded: BTreeMap<Key, RecordedEnd>,
    reported_at: BTreeMap<(Key, Generation), Instant>,
    /// These can't be reported yet, because an unidentified instance may be one of them.
    held: BTreeSet<(Key, Generation)>,
    /// These may still run on the host of which this one is a clone. Only the end of their lease proves their end.
    left_to_lease: BTreeSet<(Key, Generation)>,
}

impl Ends {
    pub const fn new(recorded: BTreeMap<Key, RecordedEnd>) -> Self {
        Self { recorded, reported_at: BTreeMap::new(), held: BTreeSet::new(), left_to_lease: BTreeSet::new() }
    }

    /// Does nothing for an instance without a lease.
    pub fn leave_to_lease(&mut self, key: &Key, placement: Placement) {
        if placement.epoch != LeaseEpoch::NONE {
            self.left_to_lease.insert((key.clone(), placement.generation));
        }
    }

    pub fn of(&self, key: &Key) -> RecordedEnd {
        self.recorded.get(key).copied().unwrap_or_default()
    }
}

impl Host {
    /// `report` says that the generation has ended, in one of the ways.
    pub(super) fn report_end(
        &mut self,
        turn: &mut Turn<'_>,
        key: &Key,
        generation: Generation,
        instance: InstanceId,
        report: Report,
    ) {
        if report != Report::Completed && self.ends.left_to_lease.contains(&(key.clone(), generation)) {
            return;
        }
        let end = RecordedEnd { generation, is_completed: report == Report::Completed };
        self.ends.recorded.insert(key.clone(), end.max(self.ends.of(key)));
        self.ends.reported_at.insert((key.clone(), generation), turn.now.raw);
        self.report(turn, key, generation, instance, report);
    }

    /// Reports the ends that no slot will report.
    pub(super) fn report_ends_without_slot(&mut self, turn: &mut Turn<'_>, ledger: &Ledger) {
        let here: Vec<(Key, &ledger::Placement)> = instances_here(ledger, self.node).collect();
        let keys: BTreeSet<&Key> = here.iter().map(|(key, _)| key).collect();
        self.ends.recorded.retain(|key, _| keys.contains(key));
        self.ends.left_to_lease.retain(|(key, _)| keys.contains(key) || self.slots.contains_key(key));
        self.ends.reported_at.retain(|_, at| turn.now.raw.since(*at) < REPORT_AGAIN);
        self.ends.held.clear();
        for (key, placement) in here {
            let generation = placement.generation;
            if self.live_placement(&key).is_some_and(|live| live.generation == generation) {
                continue;
            }
            // An earlier agent may have been killed between its record and its report.
            let is_recorded = self.ends.of(&key).generation >= generation;
            let never_ran = self.is_unwanted_and_absent(ledger, &key, placement);
            if is_recorded || (never_ran && !self.has_unidentified()) {
                self.report_absence(turn, &key, generation);
            } else if never_ran {
                self.ends.held.insert((key, generation));
            }
        }
    }

    fn is_unwanted_and_absent(&self, ledger: &Ledger, key: &Key, placement: &ledger::Placement) -> bool {
        let wanted = self.wanted.get(key);
        let is_replaced = wanted.is_some_and(|wanted| wanted.generation != placement.generation);
        let is_in_use =
            wanted.is_some_and(|wanted| wanted.placement.is_some()) || self.slots.contains_key(key);
        // The long lease of another boot may be that of a clone of this host.
        let long_epoch = ledger.nodes.get(&self.node).map(|node| node.long_epoch).unwrap_or_default();
        let is_own = !placement.epoch.is_long() || [placement.epoch, LeaseEpoch::NONE].contains(&long_epoch);
        (is_replaced || !is_in_use) && is_own && !self.starts_after_boot(key)
    }

    /// Once no instance is unidentified any more.
    pub(super) fn report_held_ends(&mut self, turn: &mut Turn<'_>) {
        assert!(!self.has_unidentified(), "an unidentified instance may be of any generation");
        for (key, generation) in core::mem::take(&mut self.ends.held) {
            self.report_absence(turn, &key, generation);
        }
    }

    fn report_absence(&mut self, turn: &mut Turn<'_>, key: &Key, generation: Generation) {
        if !self.ends.reported_at.contains_key(&(key.clone(), generation)) {
            let is_completed = self.ends.of(key) == RecordedEnd { generation, is_completed: true };
            let report = if is_completed { Report::Completed } else { Report::Ended { exit: None } };
            self.report_end(turn, key, generation, InstanceId(0), report);
        }
    }
}
