//! Tells each slot whether it may start, and notes which instances their guards have paused.

use super::{Host, Turn, conditions, instance::State};
use crate::{
    ids::{InstanceId, LeaseEpoch},
    instance::Event as SlotEvent,
    ledger::Report,
    time::Instant,
};
use std::collections::BTreeSet;

impl Host {
    /// The leases that matter now. `LeaseEpoch::NONE` stands for a start without one.
    #[must_use]
    pub fn epochs(&self) -> BTreeSet<LeaseEpoch> {
        let of_slots = self.slots.values().filter_map(|slot| slot.machine.needed_epoch());
        let of_instances =
            self.instances.values().flat_map(|instance| [instance.pauses_without, instance.server.epoch()]);
        of_slots.chain(of_instances.flatten()).collect()
    }

    pub(super) fn set_leases(&mut self, turn: &mut Turn<'_>, held: BTreeSet<LeaseEpoch>) {
        self.around.leases = held;
        self.step_slots(turn, |host, _, slot| {
            let lease = slot.needed_epoch().filter(|epoch| conditions::may_begin(host, *epoch));
            (lease != slot.lease()).then_some(SlotEvent::Lease(lease))
        });
        for (id, since) in self.update_pauses(turn) {
            let ms = turn.now.raw.as_millis().saturating_sub(since.as_millis());
            self.report_of(turn, id, Report::Paused { ms });
        }
    }

    /// Returns the pauses that have just ended, each with its beginning.
    fn update_pauses(&mut self, turn: &mut Turn<'_>) -> Vec<(InstanceId, Instant)> {
        let (now, held) = (turn.now.raw, &self.around.leases);
        let mut ended = Vec::new();
        for (id, instance) in &mut self.instances {
            ended.extend(instance.server.update_pause(now, held).map(|since| (*id, since)));
            let State::Running { process, paused_since } = *instance.state() else { continue };
            let is_paused = instance.pauses_without.is_some_and(|epoch| !held.contains(&epoch));
            if is_paused != paused_since.is_some() {
                instance.enter(State::Running { process, paused_since: is_paused.then_some(now) });
                ended.extend(paused_since.map(|since| (*id, since)));
                turn.has_changes = true;
            }
        }
        ended
    }
}
