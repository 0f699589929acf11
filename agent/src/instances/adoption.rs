//! Adopts the instances that an earlier agent left running, also those whose state file can't be read.

use super::{Instances, Key, desired};
use cluster_core::{
    ids::InstanceId,
    instance::{Event, Placement, Policy, Slot},
    ledger::Ledger,
    text::catalogue::status,
    time::Instant,
};
use holdfast_workload::supervisor::Adopted;

impl Instances {
    pub(super) fn adopt(&mut self, now: Instant, found: Adopted) {
        match found {
            Adopted::Instance(spec) => {
                tracing::info!(
                    workload = spec.workload,
                    instance = %spec.instance,
                    generation = spec.generation.0,
                    "adopted an instance"
                );
                let key = (spec.workload.clone(), spec.index);
                self.of_instance.insert(spec.instance, key.clone());
                self.adopted.insert(spec.instance);
                // It keeps its addresses until a check fails.
                self.serving.note_healthy(spec.instance);
                self.outside.insert(spec.instance, spec.outside.clone());
                self.may_pause.extend(spec.pauses_without().map(|epoch| (spec.instance, epoch)));
                let placement = Placement {
                    generation: spec.generation,
                    epoch: spec.epoch,
                    version: spec.version,
                    // Replaced once the ledger is known. A changed policy alone restarts nothing.
                    restart: Policy::default(),
                    completes: spec.completes,
                };
                self.step(now, key, Event::Adopted { instance: spec.instance, placement });
            }
            Adopted::Surplus(spec) => {
                tracing::warn!(
                    workload = spec.workload,
                    instance = %spec.instance,
                    "a second instance in one slot is stopped"
                );
                let _unknown = self.supervisor.kill(spec.instance);
            }
            Adopted::Damaged { instance, guarded, error } => {
                let state = if guarded { status::GUARD_RUNS.text() } else { status::GUARD_EXITED.text() };
                self.unreadable.insert(
                    instance,
                    status::INSTANCE_UNREADABLE.with(&[&instance, &error.to_string(), &state]),
                );
                self.unidentified.insert(instance);
                tracing::error!(%instance, guarded, %error, "the state of an instance can't be read");
            }
        }
    }

    /// Assigns instances whose state file can't be read to the slots that the ledger names for them. An instance that
    /// the ledger doesn't name is stopped, because nothing is known to need it.
    pub(super) fn identify(&mut self, now: Instant, ledger: &Ledger) {
        for instance in core::mem::take(&mut self.unidentified) {
            let mut placed = desired::instances_here(ledger, self.identity.node);
            let found = placed.find(|(_, _, placement)| placement.instance == instance);
            let found = found.map(|(name, index, placement)| ((name.to_owned(), index), placement));
            let holds = |key: &Key| self.slots.get(key).is_some_and(Slot::holds_instance);
            let Some((key, placement)) = found.filter(|(key, _)| !holds(key)) else {
                self.unidentified.insert(instance);
                if let Err(error) = self.supervisor.stop_with_default_timeout(instance) {
                    tracing::error!(%instance, %error, "can't stop an instance");
                }
                continue;
            };
            tracing::info!(workload = key.0, index = key.1, %instance, "the ledger identifies an instance");
            self.supervisor.identify(instance, &key.0, key.1);
            self.of_instance.insert(instance, key.clone());
            let placement = Placement {
                generation: placement.generation,
                epoch: placement.epoch,
                version: placement.version,
                restart: Policy::default(),
                completes: ledger.workloads.get(&key.0).is_some_and(|workload| workload.spec.completes()),
            };
            self.step(now, key, Event::Adopted { instance, placement });
        }
    }

    /// Handles the end of an unidentified instance. After the last one, the ends that were held are reported.
    pub(super) fn unidentified_ended(&mut self, instance: InstanceId) {
        if self.unidentified.remove(&instance) && self.unidentified.is_empty() {
            for (workload, index, generation) in core::mem::take(&mut self.held_ends) {
                self.report_never_ran(&workload, index, generation);
            }
        }
    }
}
