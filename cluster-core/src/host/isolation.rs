//! What a host does while it reaches no leader, and when it is back.

use super::{Effect, Host, Key, Notice, Rules, Turn, Wanted};
use crate::{
    ids::{InstanceId, LeaseEpoch},
    instance::Event as SlotEvent,
    time::Instant,
};
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

/// How long a new agent without a leader waits before it goes by the stored placements.
const STORED_AFTER: Duration = Duration::from_secs(5);
/// The same after a boot. The workloads may have changed much while the host was off, and its network may be late.
const STORED_AFTER_BOOT: Duration = Duration::from_secs(30);

/// If no entry arrives within this time after a leader is heard again, this host has missed none.
const CAUGHT_UP_AFTER: Duration = Duration::from_secs(2);

/// A host hears the leader before it has the entries that it has missed. Meanwhile its ledger may still call it the owner of
/// an address that has moved.
#[derive(Clone, Copy, Debug)]
pub(super) struct CatchUp {
    /// The ledger's position when the leader was lost.
    position: Option<u64>,
    until: Instant,
}

/// What was placed here when an earlier agent last knew the ledger, without the generations that have ended since.
#[derive(Clone, Debug, Default)]
pub struct Stored {
    pub is_of_this_boot: bool,
    pub rules: Rules,
    pub wanted: BTreeMap<Key, Wanted>,
}

/// While the host was off, an exclusive instance may have started elsewhere.
fn is_resumed_after_boot(wanted: &Wanted) -> bool {
    wanted.placement.is_some_and(|placement| placement.epoch == LeaseEpoch::NONE)
        && !wanted.spec.is_exclusive()
}

pub(super) fn resumed_after_boot(all: &BTreeMap<Key, Wanted>) -> BTreeSet<Key> {
    all.iter().filter(|(_, wanted)| is_resumed_after_boot(wanted)).map(|(key, _)| key.clone()).collect()
}

impl Host {
    pub(super) fn set_leaderless(&mut self, turn: &mut Turn<'_>, is_leaderless: bool) {
        if self.leaderless_since.is_some() != is_leaderless {
            self.leaderless_since = is_leaderless.then_some(turn.now.raw);
            self.step_slots(turn, |_, _, _| Some(SlotEvent::Leaderless(is_leaderless)));
            turn.has_changes = true;
        }
        self.follow_catch_up(turn);
        let Some(since) = self.leaderless_since.filter(|_| !self.is_stopping && !self.has_unidentified())
        else {
            return;
        };
        let wait = |stored: &Stored| if stored.is_of_this_boot { STORED_AFTER } else { STORED_AFTER_BOOT };
        if let Some(stored) = self.earlier.take_if(|stored| turn.now.raw.since(since) >= wait(stored)) {
            self.apply_stored(turn, stored);
        }
    }

    fn follow_catch_up(&mut self, turn: &mut Turn<'_>) {
        let (now, seen) = (turn.now.raw, self.review.seen);
        if self.leaderless_since.is_some() {
            let position = self.catch_up.map_or(seen, |known| known.position);
            self.catch_up = Some(CatchUp { position, until: now + CAUGHT_UP_AFTER });
        } else if self.catch_up.take_if(|known| known.position != seen || now >= known.until).is_some() {
            turn.has_changes = true;
        }
    }

    /// Stops nothing.
    fn apply_stored(&mut self, turn: &mut Turn<'_>, stored: Stored) {
        self.rules = stored.rules;
        turn.has_changes = true;
        for (key, wanted) in stored.wanted {
            let may_run = stored.is_of_this_boot || is_resumed_after_boot(&wanted);
            let Some(placement) = wanted.placement.filter(|_| may_run) else { continue };
            let fits = match self.live_placement(&key) {
                Some(live) => live.generation == placement.generation && live.version == placement.version,
                // A job that doesn't run may have ended.
                None => wanted.spec.is_service(),
            };
            if fits {
                turn.note(Some(&key), InstanceId(0), Notice::RunsAsStored);
                self.wanted.insert(key.clone(), wanted);
                self.step_slot(turn, &key, SlotEvent::Desired(Some(placement)));
            }
        }
    }

    /// An instance may exit before a new agent knows the ledger. Then what the earlier agent has stored applies.
    #[must_use]
    pub fn wanted_or_stored(&self, key: &Key) -> Option<&Wanted> {
        self.earlier.as_ref().map_or(&self.wanted, |stored| &stored.wanted).get(key)
    }

    /// Reports again what runs here. The ledger rejects reports about an instance while that is away.
    pub(super) fn report_again(&mut self, turn: &mut Turn<'_>) {
        let running = self.instances.iter().filter_map(|(id, instance)| Some((*id, instance.running()?)));
        for (id, process) in running.collect::<Vec<_>>() {
            self.report_running(turn, id, process);
            turn.emit(Effect::ResetChecks(id));
        }
    }

    /// Whether the end of this slot's instance stays unreported, so that the next boot starts it again: the host shuts
    /// down, and no leader can place it elsewhere.
    pub(super) fn starts_after_boot(&self, key: &Key) -> bool {
        self.is_stopping && self.leaderless_since.is_some() && self.resumed_after_boot.contains(key)
    }
}
