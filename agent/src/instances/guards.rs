//! Starts, adopts and stops the guards of instances, and removes what is left of them.

use cluster_core::{
    host::{Event, Found, Launch, Wanted},
    ids::{BootId, InstanceId},
    instance::{Placement, Policy},
    lease::longest_grace_ms,
    ledger::{RecoverySpec, WorkloadSpec},
    text::{Text, ToText as _, catalogue::status},
};
use holdfast_backup::Settings;
use holdfast_common::files;
use holdfast_guard::{
    client_files::ClientFiles,
    spec::{GuardSpec, OutputSource, StopMethod},
    sys::OWN_PROGRAM,
};
use holdfast_node::{Identity, directory};
use holdfast_volume::RunDirectory;
use holdfast_workload::{
    abilities::Abilities,
    drivers::{self, DriverHost},
    exec_check::Target,
    supervisor::{Adopted, Supervisor},
};
use std::{path::PathBuf, sync::Arc, time::Duration};
use tokio::sync::watch;

/// How long a stop waits for the file with the settings of its last snapshot.
const STOP_FILE_WITHIN: Duration = Duration::from_secs(2);

pub(super) struct Guards {
    pub identity: Identity,
    pub boot: BootId,
    pub supervisor: Arc<Supervisor>,
    /// This program.
    pub exe: PathBuf,
    /// For the servers of volumes.
    pub certificate: Option<holdfast_volume::Certificate>,
    pub abilities: watch::Receiver<Abilities>,
    /// With `--dev` the instances stop with the agent.
    pub dev: bool,
}

impl Guards {
    pub fn launch(&self, launch: &Launch, wanted: &Wanted, data: Option<&Settings>) -> Result<(), Text> {
        let host = DriverHost {
            has_new_files: launch.has_new_files,
            other_networks: wanted.provision.networks.clone(),
            node: self.identity.node,
            certificate: self.certificate.clone(),
            exe: self.exe.clone(),
            guards: self.supervisor.dir().to_owned(),
            abilities: self.abilities.borrow().clone(),
            names: self.identity.dns.map(|at| (directory::domain(&self.identity.cluster_name), at)),
        };
        let mut guard = self.spec_without_driver(launch, wanted);
        drivers::complete(&mut guard, &wanted.spec, &wanted.ports, &host, wanted.restore.as_ref(), data)?;
        self.supervisor.start(guard).map_err(|error| error.to_text())
    }

    fn spec_without_driver(&self, launch: &Launch, wanted: &Wanted) -> GuardSpec {
        let (spec, placement) = (&wanted.spec, launch.placement);
        let mount = |(service, path): (&String, &String)| {
            RunDirectory::of(self.identity.node, service).mount_at(path)
        };
        GuardSpec {
            instance: launch.instance,
            index: launch.key.1,
            generation: placement.generation,
            epoch: placement.epoch,
            boot: self.boot,
            version: placement.version,
            node: self.identity.name.clone(),
            agent_addr: self.identity.address.get(),
            // A rollback can bring back a version that was written for the lease of another profile.
            isolation_grace_ms: spec.recovery.isolation_grace_ms.min(longest_grace_ms(launch.lease_ms)),
            lease_ms: launch.lease_ms,
            origin: OutputSource { created_at: wanted.created_at, in_journal: false },
            completes: placement.completes,
            freeze_for_ms: launch.freeze_for_ms,
            ends_with: self.dev.then(std::process::id),
            used_volumes: wanted.provision.used_volumes.iter().map(mount).collect(),
            ..drivers::without_placement(spec, &wanted.ports, &launch.earlier_secrets)
        }
    }

    /// Where commands for a running instance run.
    pub fn target(&self, instance: InstanceId, spec: &WorkloadSpec) -> Option<Target> {
        let state = self.supervisor.started(instance)?;
        Some(Target { exe: OWN_PROGRAM.into(), state, runner: drivers::runtime(&spec.driver).runner() })
    }

    pub fn set_stop(&self, instance: InstanceId, recovery: &RecoverySpec, sets_signal: bool) {
        let method = sets_signal.then(|| StopMethod::of(recovery));
        let _not_started =
            self.supervisor.set_stop(instance, method, Duration::from_millis(recovery.stop_timeout_ms));
    }

    /// `stop_file`: the content of `Settings::stop_file`.
    pub fn stop(&self, instance: InstanceId, timeout: Option<Duration>, stop_file: Option<Vec<u8>>) {
        let supervisor = self.supervisor.clone();
        let stop = move || {
            let stopped = match timeout {
                Some(timeout) => supervisor.stop(instance, timeout),
                None => supervisor.stop_with_default_timeout(instance),
            };
            if let Err(error) = stopped {
                tracing::error!(%instance, %error, "can't stop an instance");
            }
        };
        let Some(text) = stop_file else { return stop() };
        let file = drivers::stop_file(self.supervisor.dir(), instance);
        tokio::spawn(async move {
            let write = tokio::task::spawn_blocking(move || files::replace(&file, &[&text]));
            // A disk that hangs must not keep the instance running.
            if !matches!(tokio::time::timeout(STOP_FILE_WITHIN, write).await, Ok(Ok(Ok(())))) {
                tracing::warn!(%instance, "the last snapshot has the settings of the instance's start");
            }
            stop();
        });
    }

    pub fn forget(&self, instance: InstanceId) {
        let supervisor = self.supervisor.clone();
        let stop_file = drivers::stop_file(supervisor.dir(), instance);
        // Not awaited, but bounded: one small removal for each instance that has exited.
        tokio::spawn(async move {
            let _none = tokio::fs::remove_file(stop_file).await;
            // They are in memory. A start that was cancelled has them, too.
            let _none = ClientFiles::of(instance).remove();
            if let Err(error) = supervisor.forget(instance).await {
                tracing::debug!(%instance, %error, "can't remove the files of an ended instance");
            }
        });
    }
}

/// The event for an instance that an earlier agent has left. `boot` is the current boot. `may_be_clone` tells whether
/// the data directory may be a copy from a host that still runs.
pub(super) fn found(adopted: Adopted, boot: BootId, may_be_clone: bool) -> Event<'static> {
    match adopted {
        Adopted::Instance(spec) => {
            let (workload, instance) = (&spec.workload, spec.instance);
            tracing::info!(workload, %instance, generation = spec.generation.0, "adopted an instance");
            let placement = Placement {
                generation: spec.generation,
                epoch: spec.epoch,
                version: spec.version,
                // Replaced once the ledger is known. A changed policy alone restarts nothing.
                restart: Policy::default(),
                completes: spec.completes,
            };
            let key = (workload.clone(), spec.index);
            let pauses_without = spec.pauses_without();
            let may_run_elsewhere = may_be_clone && spec.boot != boot;
            Event::Found(instance, Found::InSlot { key, placement, pauses_without, may_run_elsewhere })
        }
        Adopted::Surplus(spec) => {
            let (workload, instance) = (&spec.workload, spec.instance);
            tracing::warn!(workload, %instance, "a second instance in one slot is stopped");
            Event::Found(instance, Found::Surplus)
        }
        Adopted::Damaged { instance, guarded, error } => {
            tracing::error!(%instance, guarded, %error, "the state of an instance can't be read");
            let state = if guarded { status::GUARD_RUNS.text() } else { status::GUARD_EXITED.text() };
            let note = status::INSTANCE_UNREADABLE.with(&[&instance, &error.to_string(), &state]);
            // Only a guard that runs shows that the instance is of this boot.
            Event::Found(instance, Found::Unreadable { note, may_run_elsewhere: may_be_clone && !guarded })
        }
    }
}
