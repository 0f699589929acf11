//! Knows which instances on this node serve, and lets those that end by plan serve on until their clients have noticed.

use super::{Instances, Key};
use cluster_core::{
    ids::InstanceId,
    ledger::{Feature, READY_CHECK, Workload},
    time::Instant,
};
use holdfast_workload::drivers;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// How long a stop waits for those of the workloads that start after it.
const SUCCESSORS_STOP_WITHIN: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Serving {
    /// The instances that have been healthy, and haven't failed a check since. They stay until they have ended.
    healthy: BTreeSet<InstanceId>,
    unhealthy: BTreeSet<InstanceId>,
    /// When the instances are stopped that have left addresses, names and lists.
    draining: BTreeMap<InstanceId, Instant>,
}

impl Serving {
    pub fn note_healthy(&mut self, instance: InstanceId) {
        if !self.unhealthy.contains(&instance) {
            self.healthy.insert(instance);
        }
    }

    pub fn note_unhealthy(&mut self, instance: InstanceId) {
        self.healthy.remove(&instance);
        self.unhealthy.insert(instance);
    }

    pub fn is_healthy(&self, instance: InstanceId) -> bool {
        self.healthy.contains(&instance)
    }

    pub fn is_draining(&self) -> bool {
        !self.draining.is_empty()
    }

    pub fn forget(&mut self, instance: InstanceId) {
        self.healthy.remove(&instance);
        self.unhealthy.remove(&instance);
        self.draining.remove(&instance);
    }
}

impl Instances {
    /// Notes the instances that have passed all checks. The ledger says the same, but not without a leader.
    pub(super) fn update_serving(&mut self) {
        for instance in self.running.keys() {
            let wanted = self.of_instance.get(instance).and_then(|key| self.wanted.get(key));
            let Some(wanted) = wanted.filter(|_| !self.serving.is_healthy(*instance)) else { continue };
            let has_passed = |check: &str| self.passed.get(instance).is_some_and(|all| all.contains(check));
            let is_ready = !Feature::Readiness.is_in(self.level)
                || wanted.spec.driver.awaited(&wanted.spec).is_none()
                || has_passed(READY_CHECK);
            if is_ready && wanted.spec.checks.iter().all(|check| has_passed(&check.probe.to_string())) {
                self.serving.note_healthy(*instance);
            }
        }
    }

    /// Notes the instances of a workload that serve according to the ledger.
    pub(super) fn note_serving(&mut self, workload: &Workload, index: u32) {
        let placement = workload.slots.get(&index).and_then(|slot| slot.placement.as_ref());
        if let Some(placement) = placement.filter(|placement| self.running.contains_key(&placement.instance))
            && placement.serves_since(workload.spec_of(placement)).is_some()
        {
            self.serving.note_healthy(placement.instance);
        }
    }

    pub(super) fn serves(&self, instance: InstanceId) -> bool {
        self.serving.is_healthy(instance)
            && self.running.contains_key(&instance)
            && !self.paused.contains_key(&instance)
    }

    /// The slots of services that have no instance that serves.
    #[must_use]
    pub fn not_serving(&self) -> BTreeSet<Key> {
        let serving = self.of_instance.iter().filter(|(instance, _)| self.serves(**instance));
        let serving: BTreeSet<&Key> = serving.map(|(_, key)| key).collect();
        let services = self.wanted.iter().filter(|(_, wanted)| wanted.spec.is_service());
        services.map(|(key, _)| key).filter(|key| !serving.contains(key)).cloned().collect()
    }

    /// Stops an instance, after its `drain_wait` if it serves.
    pub(super) fn drain_and_stop(&mut self, now: Instant, key: &Key, instance: InstanceId) {
        let wanted = self.wanted.get(key).filter(|_| self.serves(instance));
        let wait = wanted.map(|wanted| wanted.spec.drain_wait(wanted.others_serve)).unwrap_or_default();
        if wait.is_zero() && !self.awaits_successors(instance) {
            return self.stop_instance(now, key, instance);
        }
        tracing::info!(workload = key.0, index = key.1, %instance, ?wait, "the instance serves on until its stop");
        self.running.remove(&instance);
        self.serving.draining.insert(instance, now + wait);
    }

    /// Stops go in the reverse order of `after`: in the cluster, and on this host when its agent stops everything.
    fn awaits_successors(&self, instance: InstanceId) -> bool {
        let Some(key) = self.of_instance.get(&instance).filter(|_| self.serving.is_healthy(instance)) else {
            return false;
        };
        let mut beside = self.of_instance.values().filter_map(|other| self.wanted.get(other));
        self.wanted.get(key).is_some_and(|wanted| wanted.awaits_successors)
            || (self.stopping && beside.any(|other| other.spec.after.contains(&key.0)))
    }

    pub(super) fn stop_drained(&mut self, now: Instant) {
        let is_due = |instance: InstanceId, at: Instant| {
            now >= at && (!self.awaits_successors(instance) || now >= at + SUCCESSORS_STOP_WITHIN)
        };
        let due: Vec<InstanceId> = self
            .serving
            .draining
            .iter()
            .filter(|(instance, at)| is_due(**instance, **at))
            .map(|(instance, _)| *instance)
            .collect();
        for instance in due {
            self.serving.draining.remove(&instance);
            if let Some(key) = self.of_instance.get(&instance).cloned() {
                self.stop_instance(now, &key, instance);
            }
        }
    }
}
