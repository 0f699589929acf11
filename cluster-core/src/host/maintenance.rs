//! Tells the slots when their workload is in maintenance, and judges excused instances afterwards.

use super::{Effect, Host, Key, Now, Turn};
use crate::{ids::InstanceId, instance::Event as SlotEvent};

impl Host {
    /// The leader ends a maintenance that has expired. Without a leader, this host's clock does.
    pub(super) fn is_in_maintenance(&self, now: Now, key: &Key) -> bool {
        let until = self.wanted_or_stored(key).and_then(|wanted| wanted.maintenance_until);
        until.is_some_and(|until| self.leaderless_since.is_none() || now.wall < until)
    }

    /// Whether a failed check must not stop the instance now. A reload judges the instance itself.
    pub(super) fn is_excused(&self, now: Now, id: InstanceId) -> bool {
        self.key_of(id).is_some_and(|key| self.is_in_maintenance(now, key) || self.slots[key].is_reloading())
    }

    pub(super) fn follow_maintenance(&mut self, turn: &mut Turn<'_>) {
        let now = turn.now;
        self.step_slots(turn, |host, key, slot| {
            (slot.is_in_maintenance() != host.is_in_maintenance(now, key)).then_some(SlotEvent::Tick)
        });
        for id in self.instances.keys().copied().collect::<Vec<_>>() {
            self.suspend_checks_of_unit(turn, id);
            // A check reports only changes, so one that still fails must begin again.
            if self.instances[&id].health.was_excused && !self.is_excused(now, id) {
                self.instance_mut(id).health.was_excused = false;
                turn.emit(Effect::ResetChecks(id));
                turn.emit(Effect::ResetClient(id));
                turn.has_changes = true;
            }
        }
    }

    /// A probe could start a unit by its socket after the operator has stopped it. A new instance is checked until it is
    /// healthy, because it gets no clients before.
    fn suspend_checks_of_unit(&mut self, turn: &mut Turn<'_>, id: InstanceId) {
        let is_unit = self.wanted_of(id).is_some_and(|wanted| wanted.spec.driver.unit().is_some());
        let may_be_stopped =
            is_unit && self.key_of(id).is_some_and(|key| self.is_in_maintenance(turn.now, key));
        let health = &mut self.instance_mut(id).health;
        let is_unchecked = may_be_stopped && (health.is_unchecked || health.is_healthy());
        turn.has_changes |= health.is_unchecked != is_unchecked;
        health.is_unchecked = is_unchecked;
    }
}
