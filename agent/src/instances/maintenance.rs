//! Tells slots and client processes when their workload is in maintenance, and judges excused instances afterwards.

use super::{Instances, Key, Wanted};
use cluster_core::{ids::InstanceId, instance::Event, time::Instant};
use holdfast_common::clock;
use holdfast_workload::units;

impl Instances {
    /// An instance may exit before a new agent knows the ledger. Then what the earlier agent stored applies.
    pub(super) fn wanted_or_stored(&self, key: &Key) -> Option<&Wanted> {
        let Some(stored) = &self.earlier else { return self.wanted.get(key) };
        let found = stored.instances.iter().find(|one| (&one.wanted.spec.name, one.index) == (&key.0, key.1));
        found.map(|one| &one.wanted)
    }

    /// The leader ends a maintenance that has expired. Without a leader, this host's clock does.
    pub(super) fn is_in_maintenance(&self, key: &Key) -> bool {
        let until = self.wanted_or_stored(key).and_then(|wanted| wanted.maintenance_until);
        until.is_some_and(|until| self.leaderless_since.is_none() || clock::wall() < until)
    }

    /// Whether a failed check must not stop the instance now. A reload judges the instance itself.
    pub(super) fn is_excused(&self, instance: InstanceId) -> bool {
        self.of_instance.get(&instance).is_some_and(|key| {
            self.is_in_maintenance(key)
                || self.wanted.get(key).is_some_and(|wanted| self.files.is_reloading(wanted))
        })
    }

    /// A probe could start a unit by its socket after the operator has stopped it. A new instance is checked until it is
    /// healthy, because it gets no clients before.
    fn suspend_checks_of_units(&mut self) {
        let is_suspended = |(instance, key): &(&InstanceId, &Key)| {
            self.is_in_maintenance(key)
                && self.wanted.get(*key).is_some_and(|wanted| wanted.spec.driver.unit().is_some())
                && (self.unchecked.contains(instance) || self.serving.is_healthy(**instance))
        };
        let unchecked = self.of_instance.iter().filter(is_suspended).map(|(instance, _)| *instance).collect();
        if self.unchecked != unchecked {
            self.unchecked = unchecked;
            self.update_care();
        }
    }

    pub(super) fn follow_maintenance(&mut self, now: Instant) {
        let changed =
            self.slots.iter().filter(|(key, slot)| slot.is_in_maintenance() != self.is_in_maintenance(key));
        for key in changed.map(|(key, _)| key.clone()).collect::<Vec<Key>>() {
            self.step(now, key, Event::Tick);
        }
        for (instance, key) in &self.of_instance {
            self.clients.set_maintenance(*instance, self.is_in_maintenance(key));
        }
        self.suspend_checks_of_units();
        // A check reports only changes, so one that still fails must begin again.
        let judged: Vec<InstanceId> =
            self.excused.iter().copied().filter(|instance| !self.is_excused(*instance)).collect();
        for instance in judged {
            self.excused.remove(&instance);
            self.checks.reset(instance);
            self.clients.report_again(instance);
            self.update_care();
        }
    }
}
