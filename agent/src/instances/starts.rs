//! Starts instances: makes the specification of a guard, and waits for what this host doesn't know yet.

use super::{Instances, Key, Wanted};
use cluster_core::{
    ids::InstanceId,
    instance::{Event, Outcome, Placement},
    lease::LONG_LEASE_MS,
    ledger::{Driver, Feature},
    text::{Text, ToText, catalogue::starts},
    time::Instant,
};
use holdfast_guard::spec::{GuardSpec, LogLimits, Origin, Steps, StopMethod};
use holdfast_workload::{
    drivers::{self, DriverHost},
    units,
};
use std::time::Duration;

/// An agent that has just started, or sees a unit for the first time, examines the host first. A start waits for that,
/// but not for longer.
const EXAMINED_WITHIN: Duration = Duration::from_secs(10);

/// A start that waits until the host is examined, the ledger has assigned free ports, and its addresses are set.
pub(super) struct Deferred {
    key: Key,
    instance: InstanceId,
    placement: Placement,
    since: Instant,
}

impl Instances {
    pub(super) fn start(&mut self, now: Instant, key: &Key, instance: InstanceId, placement: Placement) {
        self.of_instance.insert(instance, key.clone());
        self.cut_off.remove(key);
        let is_examined = |wanted: &Wanted| drivers::is_examined(&wanted.spec, &self.abilities.borrow());
        let taken = self.taken_ports(key);
        let has_ports = taken.is_empty();
        if !has_ports {
            self.propose_ports(key, placement.generation, instance, taken);
        }
        if has_ports
            && self.has_volume(key)
            && self.has_addresses(key)
            && self.wanted.get(key).is_none_or(is_examined)
        {
            self.launch(now, key, instance, placement);
        } else {
            self.deferred.push(Deferred { key: key.clone(), instance, placement, since: now });
            self.order_addresses();
        }
    }

    /// Carries out the starts that needn't wait any longer.
    pub(super) fn start_deferred(&mut self, now: Instant) {
        for start in core::mem::take(&mut self.deferred) {
            let is_examined = self
                .wanted
                .get(&start.key)
                .is_none_or(|wanted| drivers::is_examined(&wanted.spec, &self.abilities.borrow()));
            let is_ready =
                is_examined && self.has_addresses(&start.key) && self.taken_ports(&start.key).is_empty();
            if (is_ready || now.since(start.since) >= EXAMINED_WITHIN) && self.has_volume(&start.key) {
                self.launch(now, &start.key, start.instance, start.placement);
            } else {
                self.deferred.push(start);
            }
        }
    }

    /// A start without its volume would only use up the restarts. It waits until the leader places the instance again.
    fn has_volume(&self, key: &Key) -> bool {
        let needs_volume = self.wanted.get(key).is_some_and(|wanted| wanted.spec.volume.is_some());
        !needs_volume || holdfast_volume::RunDirectory::of(self.identity.node, &key.0).is_served()
    }

    /// Takes back a start that waits. Returns whether there was one.
    pub(super) fn cancel_deferred(&mut self, now: Instant, instance: InstanceId) -> bool {
        let Some(at) = self.deferred.iter().position(|start| start.instance == instance) else {
            return false;
        };
        let key = self.deferred.remove(at).key;
        let outcome = Outcome::StartFailed(starts::START_CANCELLED.text());
        self.step(now, key, Event::GuardEnded { instance, outcome, confirmed: true });
        true
    }

    fn launch(&mut self, now: Instant, key: &Key, instance: InstanceId, placement: Placement) {
        self.confirm_ports(key, placement.generation, instance);
        let failed = match self.wanted.get(key) {
            Some(wanted) => {
                let spec = self.guard_spec(wanted, key.1, instance, placement);
                if let Ok(spec) = &spec {
                    self.outside.insert(instance, spec.outside.clone());
                    self.may_pause.extend(spec.pauses_without().map(|epoch| (instance, epoch)));
                    let path = wanted.data.as_ref().map(|data| data.path.clone());
                    self.data_paths.extend(path.map(|path| (instance, path)));
                }
                let started = spec.and_then(|spec| self.supervisor.start(spec).map_err(|e| e.to_text()));
                started.err()
            }
            None => Some(starts::SPECIFICATION_UNKNOWN.text()),
        };
        if let Some(reason) = failed {
            tracing::error!(
                workload = key.0,
                index = key.1,
                reason = reason.as_str(),
                "can't start an instance"
            );
            let outcome = Outcome::StartFailed(reason);
            self.step(now, key.clone(), Event::GuardEnded { instance, outcome, confirmed: true });
            self.order_addresses();
        }
    }

    fn guard_spec(
        &self,
        Wanted { created_at, spec, process, ports, restore, data, .. }: &Wanted,
        index: u32,
        instance: InstanceId,
        placement: Placement,
    ) -> Result<GuardSpec, Text> {
        let is_process = spec.driver == Driver::Exec;
        let mut guard = GuardSpec {
            instance,
            workload: spec.name.clone(),
            index,
            generation: placement.generation,
            epoch: placement.epoch,
            boot: self.boot,
            version: placement.version,
            node: self.identity.name.clone(),
            agent_addr: self.identity.address.get(),
            command: spec.exec.command.clone(),
            env: process.env.clone(),
            user: spec.exec.user.clone(),
            working_dir: spec.exec.working_dir.clone(),
            stop_timeout_ms: spec.recovery.stop_timeout_ms,
            isolation_grace_ms: spec.recovery.isolation_grace_ms,
            lease_ms: if placement.epoch.is_long() { LONG_LEASE_MS } else { self.lease_ms },
            logs: LogLimits::default(),
            origin: Origin { created_at: *created_at, in_journal: units::unit_of(spec).is_some() },
            secrets: spec.exec.secrets.clone(),
            resources: spec.resources,
            steps: Steps::default(),
            outside: Vec::new(),
            completes: placement.completes,
            // A recovery at an earlier level doesn't revoke the leases of the nodes that are left.
            freeze_for_ms: if placement.epoch.is_short() && Feature::Pausing.is_in(self.level) {
                spec.freeze_for_ms()
            } else {
                0
            },
            ends_with: self.dev.then(std::process::id),
            group: spec.exec.group.clone().filter(|_| is_process),
            stop_method: is_process.then(|| StopMethod::of(&spec.recovery)),
            asks_for_lease: false,
            volume: None,
            shares_mounts: false,
        };
        let host = DriverHost {
            node: self.identity.node,
            certificate: self.certificate.clone(),
            exe: self.exe.clone(),
            guards: self.supervisor.dir().to_owned(),
            abilities: self.abilities.borrow().clone(),
            names: self
                .identity
                .dns
                .map(|at| (holdfast_node::directory::domain(&self.identity.cluster_name), at)),
        };
        drivers::complete(&mut guard, spec, ports, &host, restore.as_ref(), data.as_ref())?;
        Ok(guard)
    }
}
