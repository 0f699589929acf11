//! Adopts the instances that an earlier agent has left running, also those whose state file can't be read.

use super::{
    Effect, Found, Host, Turn,
    desired::instances_here,
    instance::{Instance, Provenance, State},
};
use crate::{
    ids::InstanceId,
    instance::{Event as SlotEvent, Placement, Policy},
    ledger::Ledger,
};

impl Host {
    pub(super) fn adopt(&mut self, turn: &mut Turn<'_>, id: InstanceId, found: Found) {
        assert!(self.earlier.is_some(), "instances are adopted before any is started");
        match found {
            Found::InSlot { key, placement, pauses_without, may_run_elsewhere } => {
                if may_run_elsewhere {
                    self.ends.leave_to_lease(&key, placement);
                }
                let mut instance = Instance::new(Some(key.clone()), Provenance::Adopted, State::Launched);
                instance.pauses_without = pauses_without;
                // It keeps its addresses until a check fails.
                instance.health.note_healthy();
                self.instances.insert(id, instance);
                self.step_slot(turn, &key, SlotEvent::Adopted { instance: id, placement });
            }
            Found::Surplus => {
                self.instances
                    .insert(id, Instance::new(None, Provenance::Surplus, State::Stopping { process: None }));
                turn.emit(Effect::Kill(id));
            }
            Found::Unreadable { note, may_run_elsewhere } => {
                let origin = Provenance::Unreadable { note, may_run_elsewhere };
                self.instances.insert(id, Instance::new(None, origin, State::Launched));
            }
        }
    }

    /// Assigns unidentified instances to the slots that the ledger names for them. An instance that the ledger doesn't name
    /// is stopped, because nothing is known to need it.
    pub(super) fn identify(&mut self, turn: &mut Turn<'_>, ledger: &Ledger) {
        for id in self.unidentified() {
            let named = instances_here(ledger, self.node).find(|(_, placement)| placement.instance == id);
            let Some((key, placement)) = named.filter(|(key, _)| self.live_placement(key).is_none()) else {
                self.stop(turn, id);
                continue;
            };
            turn.emit(Effect::Identify(id, key.clone()));
            self.instance_mut(id).key = Some(key.clone());
            let placement = Placement {
                generation: placement.generation,
                epoch: placement.epoch,
                version: placement.version,
                restart: Policy::default(),
                completes: ledger.workloads.get(&key.0).is_some_and(|workload| workload.spec.completes()),
            };
            if matches!(self.instances[&id].origin, Provenance::Unreadable { may_run_elsewhere: true, .. }) {
                self.ends.leave_to_lease(&key, placement);
            }
            self.step_slot(turn, &key, SlotEvent::Adopted { instance: id, placement });
        }
    }

    pub(super) fn has_unidentified(&self) -> bool {
        self.instances.values().any(Instance::is_unidentified)
    }

    pub(super) fn unidentified(&self) -> Vec<InstanceId> {
        self.instances.iter().filter(|(_, instance)| instance.is_unidentified()).map(|(id, _)| *id).collect()
    }
}
