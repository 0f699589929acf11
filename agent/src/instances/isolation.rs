//! What this node does for its instances while it reaches no leader or has no lease, and when it is back.

use super::{Instances, Key, stored::StoredInstance};
use cluster_core::{
    ids::{InstanceId, LeaseEpoch},
    instance::{Event, Placement},
    ledger::{Feature, Report},
    text::{Text, catalogue::status},
    time::{Instant, WallTime},
};
use holdfast_common::clock;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// How long a new agent without a leader waits before it goes by the stored placements.
const STORED_AFTER: Duration = Duration::from_secs(5);
/// The same after a boot. The workloads may have changed much while the host was off, and its network may be late.
const STORED_AFTER_BOOT: Duration = Duration::from_secs(30);

impl Instances {
    /// Tells each slot whether it may start now, and notes which instances are paused. `holds`: whether an instance may
    /// start under an epoch.
    pub fn lease(&mut self, now: Instant, holds: &mut dyn FnMut(LeaseEpoch) -> bool) {
        let mut known = BTreeMap::new();
        let mut holds = |epoch: LeaseEpoch| *known.entry(epoch).or_insert_with(|| holds(epoch));
        let may_start = self.unidentified.is_empty() && !self.stopping;
        let needs: Vec<(Key, Option<LeaseEpoch>)> =
            self.slots.iter().map(|(key, slot)| (key.clone(), slot.needed_epoch())).collect();
        for (key, epoch) in needs {
            let epoch = epoch.filter(|epoch| may_start && holds(*epoch));
            self.step(now, key, Event::Lease(epoch));
        }
        let runs = self.may_pause.iter().filter(|(instance, _)| self.running.contains_key(instance));
        let paused: BTreeSet<InstanceId> =
            runs.filter(|(_, epoch)| !holds(**epoch)).map(|(instance, _)| *instance).collect();
        self.set_paused(now, &paused);
        for (instance, pause) in self.servers.pauses.update(now, holds) {
            self.report_of(
                instance,
                Report::Paused { ms: u64::try_from(pause.as_millis()).unwrap_or(u64::MAX) },
            );
        }
    }

    /// A paused instance isn't checked. One that goes on is reported.
    fn set_paused(&mut self, now: Instant, paused: &BTreeSet<InstanceId>) {
        if self.paused.keys().eq(paused) {
            return;
        }
        let before = core::mem::take(&mut self.paused);
        self.paused =
            paused.iter().map(|instance| (*instance, before.get(instance).copied().unwrap_or(now))).collect();
        for (instance, since) in before {
            if !paused.contains(&instance) && self.running.contains_key(&instance) {
                let ms = u64::try_from(now.since(since).as_millis()).unwrap_or(u64::MAX);
                self.report_of(instance, Report::Paused { ms });
            }
        }
        self.update_care();
    }

    pub(super) fn paused_since(&self, now: Instant, instance: InstanceId) -> Option<WallTime> {
        let paused_ms = now.as_millis().saturating_sub(self.paused.get(&instance)?.as_millis());
        Some(WallTime(clock::wall().0.saturating_sub(paused_ms)))
    }

    /// A sentence for `status`. Without a leader, the ledger still shows these instances as running.
    pub(super) fn isolation_note(&self) -> Option<Text> {
        let names = Vec::from_iter(self.leaderless_since.map(|_| self.cut_off())?);
        let names = (!names.is_empty()).then(|| names.join(", "))?;
        Some(status::INSTANCES_ISOLATED.with(&[&names]))
    }

    /// Called after each turn of the event loop.
    pub fn set_leaderless(&mut self, now: Instant, is_leaderless: bool) {
        if self.leaderless_since.is_some() != is_leaderless {
            self.leaderless_since = is_leaderless.then_some(now);
            for key in self.slots.keys().cloned().collect::<Vec<Key>>() {
                self.step(now, key, Event::Leaderless(is_leaderless));
            }
            self.order_addresses();
        }
        let Some((since, stored)) = self.leaderless_since.zip(self.earlier.as_ref()) else { return };
        let wait = if stored.boot == self.boot { STORED_AFTER } else { STORED_AFTER_BOOT };
        if now.since(since) >= wait && !self.stopping && self.unidentified.is_empty() {
            self.apply_stored(now);
        }
    }

    /// Goes by what an earlier agent stored, until the ledger is known. Stops nothing.
    fn apply_stored(&mut self, now: Instant) {
        let Some(stored) = self.earlier.take() else { return };
        (self.lease_ms, self.level) = (stored.lease_ms, stored.level);
        for StoredInstance { index, placement, wanted } in stored.instances {
            // While the host was off, an exclusive instance may have started elsewhere.
            let may_run = stored.boot == self.boot
                || (placement.epoch == LeaseEpoch::NONE && !wanted.spec.is_exclusive());
            let key = (wanted.spec.name.clone(), index);
            let live = self.slots.get(&key).and_then(|slot| slot.live_placement());
            let is_same = |live: Placement| {
                (live.generation, live.version) == (placement.generation, placement.version)
            };
            // A job that doesn't run may have ended.
            let may_begin = wanted.spec.is_service() || !Feature::JobAttempts.is_in(stored.level);
            if may_run && live.map_or(may_begin, is_same) {
                tracing::warn!(
                    workload = key.0,
                    index,
                    "no leader is known: this instance runs as it was last placed"
                );
                self.wanted.insert(key.clone(), wanted);
                self.step(now, key, Event::Desired(Some(placement)));
            }
        }
        self.update_care();
    }

    /// Reports again what runs here. The ledger rejects reports about an instance while that is away.
    pub(super) fn report_again(&mut self, now: Instant) {
        for (instance, started_at) in self.running.clone() {
            if let Some((key, pid)) =
                self.of_instance.get(&instance).cloned().zip(self.pids.get(&instance).copied())
            {
                self.step(now, key, Event::GuardStarted { instance, pid, started_at });
            }
        }
        // New checks report their first result.
        self.checks.set(&BTreeMap::new());
    }

    /// Whether the end of this slot's instance stays unreported, so that the next boot starts it again: the host shuts
    /// down, and no leader can place it elsewhere.
    pub(super) fn starts_after_boot(&self, key: &Key) -> bool {
        let is_kept = |stored: &StoredInstance| {
            (&stored.wanted.spec.name, stored.index) == (&key.0, key.1)
                && stored.placement.epoch == LeaseEpoch::NONE
                && !stored.wanted.spec.is_exclusive()
        };
        self.stopping
            && self.leaderless_since.is_some()
            && self.stored.content().instances.iter().any(is_kept)
    }

    /// Stops all instances, and forgets them: this node was removed from its cluster.
    pub fn end_for_good(&mut self, now: Instant) {
        self.stored.set(self.boot, (self.lease_ms, self.level), Vec::new());
        self.stop_all(now);
    }
}
