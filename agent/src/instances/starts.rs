//! Starts instances: makes the specification of a guard, and waits for what this host doesn't know yet.

use super::{Instances, Key, Wanted, files::Job};
use cluster_core::{
    ids::InstanceId,
    instance::{Event, Outcome, Placement},
    lease::LONG_LEASE_MS,
    ledger::{Feature, Report},
    text::{Text, ToText, catalogue::starts},
    time::Instant,
};
use holdfast_common::private::secret_directory;
use holdfast_guard::spec::{GuardSpec, LogLimits, Origin, Steps, StopMethod};
use holdfast_workload::{
    drivers::{self, DriverHost},
    files::Installed,
    units,
};
use std::time::Duration;

/// An agent that has just started, or sees a unit for the first time, examines the host first. A start waits for that,
/// but not for longer.
const EXAMINED_WITHIN: Duration = Duration::from_secs(10);

/// How long a first start waits on a host that lacks something. Meanwhile the leader gives the instance to another host,
/// if one has everything.
const CALLED_BACK_WITHIN: Duration = Duration::from_secs(2);

/// A start that waits until the host is examined, the ledger has assigned free ports, its addresses are set, and its files
/// are installed.
pub(super) struct Deferred {
    key: Key,
    instance: InstanceId,
    placement: Placement,
    since: Instant,
    installation: Option<Job<Installed>>,
}

impl Instances {
    pub(super) fn start(&mut self, now: Instant, key: &Key, instance: InstanceId, placement: Placement) {
        self.of_instance.insert(instance, key.clone());
        self.cut_off.remove(key);
        let taken = self.taken_ports(key);
        let start = Deferred { key: key.clone(), instance, placement, since: now, installation: None };
        let waiting = if taken.is_empty() {
            self.advance(now, start)
        } else {
            self.propose_ports(key, placement.generation, instance, taken);
            Some(start)
        };
        if let Some(start) = waiting {
            self.deferred.push(start);
            self.order_addresses();
        }
    }

    /// Carries out the starts that needn't wait any longer.
    pub(super) fn start_deferred(&mut self, now: Instant) {
        for start in core::mem::take(&mut self.deferred) {
            let waiting = self.advance(now, start);
            self.deferred.extend(waiting);
        }
    }

    /// Returns the start if it still has to wait.
    fn advance(&mut self, now: Instant, mut start: Deferred) -> Option<Deferred> {
        let wanted = self.wanted.get(&start.key);
        if start.installation.is_none() {
            if !self.may_launch(now, &start) {
                return Some(start);
            }
            start.installation = wanted.and_then(|wanted| self.files.install(wanted));
        }
        let installed = match start.installation.as_mut().map(Job::result) {
            Some(Some(result)) => result,
            Some(None) => return Some(start),
            None => Ok(wanted.map(|wanted| self.files.nothing_installed(&wanted.spec)).unwrap_or_default()),
        };
        if let Err(reason) = installed.and_then(|installed| self.launch(&start, installed)) {
            let Deferred { key, instance, .. } = start;
            tracing::error!(
                workload = key.0,
                index = key.1,
                reason = reason.as_str(),
                "can't start an instance"
            );
            let outcome = Outcome::StartFailed(reason);
            self.step(now, key, Event::GuardEnded { instance, outcome, confirmed: true });
            self.order_addresses();
        }
        None
    }

    fn may_launch(&self, now: Instant, Deferred { key, placement, since, .. }: &Deferred) -> bool {
        let Some(wanted) = self.wanted.get(key) else { return true };
        let waited = now.since(*since);
        let findings = self.findings.borrow();
        let is_restart =
            self.restarts.get(key).is_some_and(|(generation, _)| *generation == placement.generation);
        let may_be_called_back =
            findings.through < wanted.examined_through || findings.blocked.contains(&key.0);
        if (may_be_called_back && !is_restart && waited < CALLED_BACK_WITHIN)
            || self.files.is_reloading(wanted)
        {
            return false;
        }
        let is_ready = drivers::runtime(&wanted.spec.driver).is_examined(&self.abilities.borrow())
            && self.files.has_secrets(&wanted.spec, wanted.secrets_through)
            && self.has_addresses(key)
            && self.taken_ports(key).is_empty();
        (is_ready || waited >= EXAMINED_WITHIN) && self.has_volume(key)
    }

    /// A start without its volume would only use up the restarts. It waits until the leader places the instance again.
    fn has_volume(&self, key: &Key) -> bool {
        let needs_volume = self.wanted.get(key).is_some_and(|wanted| wanted.spec.storage.has_volume());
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

    fn launch(&mut self, start: &Deferred, installed: Installed) -> Result<(), Text> {
        let Deferred { ref key, instance, placement, .. } = *start;
        self.confirm_ports(key, placement.generation, instance);
        let wanted = self.wanted.get(key).ok_or(starts::SPECIFICATION_UNKNOWN.text())?;
        let spec = self.guard_spec(wanted, key.1, instance, placement, installed)?;
        self.outside.insert(instance, spec.outside.clone());
        self.may_pause.extend(spec.pauses_without().map(|epoch| (instance, epoch)));
        self.data_paths.extend(wanted.data.as_ref().map(|data| (instance, data.path.clone())));
        self.supervisor.start(spec).map_err(|error| error.to_text())?;
        if installed.secrets_through > 0 {
            let report = Report::SecretsLoaded { through: installed.secrets_through };
            self.report(&key.0, key.1, placement.generation, instance, report);
        }
        Ok(())
    }

    fn guard_spec(
        &self,
        Wanted { created_at, spec, process, ports, restore, data, .. }: &Wanted,
        index: u32,
        instance: InstanceId,
        placement: Placement,
        installed: Installed,
    ) -> Result<GuardSpec, Text> {
        let is_process = spec.driver.capabilities().runs_host_command;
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
            origin: Origin { created_at: *created_at, in_journal: spec.driver.unit().is_some() },
            secrets: spec
                .exec
                .secrets
                .iter()
                .map(|(name, secret)| (name.clone(), secret_directory::resolved(secret)))
                .collect(),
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
            has_new_files: installed.has_changed_files,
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
