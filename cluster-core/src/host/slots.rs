//! Runs the state machine of each slot, and carries out what it decides.

use super::{Effect, Host, Key, Turn, exits::Ending, reloads::Reload};
use crate::{
    ids::{Generation, InstanceId},
    instance::{Effect as SlotEffect, Event, Placement, Slot},
};

/// What outlasts the instances of a slot.
#[derive(Debug, Default)]
pub(super) struct SlotRecord {
    pub machine: Slot,
    /// The last generation that was restarted here, and how often.
    restarted: Generation,
    restarts: u32,
    /// Its instance was killed when the lease expired, and hasn't started again.
    pub has_lost_lease: bool,
    /// The workload that it waits for, as the output of its last instance names it.
    pub awaited: Option<String>,
    pub reload: Option<Reload>,
}

impl SlotRecord {
    pub fn restarts_of(&self, generation: Generation) -> u32 {
        if self.restarted == generation { self.restarts } else { 0 }
    }

    pub fn count_restart(&mut self, generation: Generation) -> u32 {
        self.restarts = self.restarts_of(generation) + 1;
        self.restarted = generation;
        self.restarts
    }
}

impl Host {
    pub(super) fn step_slot(&mut self, turn: &mut Turn<'_>, key: &Key, event: Event) {
        self.step_slot_with(turn, key, event, &Ending::default());
    }

    /// `ending` has what the ledger is told about an exit, beside its outcome.
    pub(super) fn step_slot_with(&mut self, turn: &mut Turn<'_>, key: &Key, event: Event, ending: &Ending) {
        let in_maintenance = self.is_in_maintenance(turn.now, key);
        let is_new = !self.slots.contains_key(key);
        if is_new {
            let machine = Slot::after(self.ends.of(key).generation);
            self.slots.insert(key.clone(), SlotRecord { machine, ..SlotRecord::default() });
        }
        let machine = &mut self.slots.get_mut(key).expect("it was just inserted").machine;
        let leaderless = is_new.then_some(Event::Leaderless(self.leaderless_since.is_some()));
        let halted = match event {
            Event::Desired(Some(placement))
                if self.wanted.get(key).is_some_and(|wanted| wanted.is_halted) =>
            {
                Some(Event::Halted(placement))
            }
            _ => None,
        };
        // Maintenance begins before the event and ends after it, so that nothing starts that the event would forbid.
        let begins = (in_maintenance && !machine.is_in_maintenance()).then_some(Event::Maintenance(true));
        let ends = (!in_maintenance && machine.is_in_maintenance()).then_some(Event::Maintenance(false));
        let mut effects = Vec::new();
        for event in [leaderless, begins, halted, Some(event), ends].into_iter().flatten() {
            machine.step(turn.now.raw, event, InstanceId(self.rng.next()), &mut effects);
        }
        turn.has_changes |= !effects.is_empty();
        for effect in effects {
            match effect {
                SlotEffect::Start { instance, .. } => self.begin_start(turn, key, instance),
                SlotEffect::Stop { instance } => self.drain_and_stop(turn, instance),
                SlotEffect::Forget { instance } => self.forget(turn, instance),
                SlotEffect::Report(report) => self.report_for_slot(turn, key, report, ending),
            }
        }
    }

    /// Gives each slot the event that `choose` returns for it.
    pub(super) fn step_slots(
        &mut self,
        turn: &mut Turn<'_>,
        choose: impl Fn(&Self, &Key, &Slot) -> Option<Event>,
    ) {
        let chosen = self
            .slots
            .iter()
            .filter_map(|(key, slot)| choose(self, key, &slot.machine).map(|event| (key.clone(), event)));
        for (key, event) in chosen.collect::<Vec<_>>() {
            self.step_slot(turn, &key, event);
        }
    }

    /// Restarts the instances whose back-off is over.
    pub(super) fn wake_slots(&mut self, turn: &mut Turn<'_>) {
        let now = turn.now.raw;
        self.step_slots(turn, |_, _, slot| slot.wake_at().filter(|at| *at <= now).map(|_| Event::Tick));
    }

    pub(super) fn slot_mut(&mut self, key: &Key) -> &mut SlotRecord {
        self.slots
            .get_mut(key)
            .expect("a slot stays until its instance is forgotten, and everything is reported")
    }

    /// Of the slot's instance, until its exit is proven.
    pub(super) fn live_placement(&self, key: &Key) -> Option<Placement> {
        self.slots.get(key)?.machine.live_placement()
    }

    pub(super) fn forget(&mut self, turn: &mut Turn<'_>, id: InstanceId) {
        self.instances.remove(&id);
        turn.emit(Effect::Forget(id));
    }
}
