//! What the guard of an instance runs, for each driver. A process of the host is the guard's child. For a container or
//! a unit, the child is a client process that the engine or systemd works for, and the guard also kills the control
//! group of the service.

mod compose;
mod docker;
mod engine;
mod exec;
mod systemd;

pub use engine::image_settings;

use crate::{abilities::Abilities, exec_check::Runner};
use cluster_core::{
    driver::exec::Process,
    host::OtherNetworks,
    ids::{BootId, Generation, InstanceId, LeaseEpoch, NodeId},
    lease::LONG_LEASE_MS,
    ledger::{Driver, Hook, ReloadSpec, Resources, Restoring, StopSignal, WorkloadSpec},
    text::Text,
};
use holdfast_common::private::secret_directory;
use holdfast_guard::{
    client_files::{ClientFiles, UNLIMITED_MS},
    spec::{GuardSpec, LogLimits, OutputSource, Step, Steps},
};
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

/// How long downloading an image, or restoring or saving data, may take.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);
/// What the drivers need to know about this host.
pub struct DriverHost {
    /// This program.
    pub exe: PathBuf,
    pub guards: PathBuf,
    pub abilities: Abilities,
    pub node: NodeId,
    /// `None` in a cluster without TLS.
    pub certificate: Option<holdfast_volume::Certificate>,
    /// The cluster's domain, and where this host asks for it. `None`: the agent answers no DNS.
    pub names: Option<(String, SocketAddr)>,
    /// Files of the workload were just replaced, so a unit that runs already has old ones.
    pub has_new_files: bool,
    pub other_networks: OtherNetworks,
}

impl DriverHost {
    /// The directory with the images of volumes.
    fn images(&self) -> PathBuf {
        self.guards.with_file_name("volumes")
    }
}

/// An instance that is about to start.
#[derive(Clone, Copy)]
pub struct Launch<'l> {
    pub spec: &'l WorkloadSpec,
    pub ports: &'l BTreeMap<String, u16>,
    pub host: &'l DriverHost,
}

/// How a service is told to read its files.
pub enum Notification<'d> {
    CommandOnHost,
    CommandInside,
    SignalToProcess(StopSignal),
    SignalToContainer(StopSignal),
    /// Without a signal, systemd reloads the unit.
    Unit(&'d str, Option<StopSignal>),
    OrderToClient,
}

/// How a driver acts on this host. `cluster_core::driver` has what the cluster knows of it.
pub trait Runtime {
    /// Whether it is known by now if this host has what the workload needs.
    fn is_examined(&self, abilities: &Abilities) -> bool;

    /// Sets what the guard runs. Returns a step that precedes the restore of the data, such as a download.
    ///
    /// # Errors
    /// A sentence: why the instance can't run on this host.
    fn complete(&self, guard: &mut GuardSpec, launch: &Launch<'_>) -> Result<Option<Step>, Text>;

    /// Where the commands of health checks run.
    fn runner(&self) -> Runner;

    fn notification(&self, method: &ReloadSpec) -> Notification<'_>;

    /// What a host downloads before it gets the workload.
    fn images(&self) -> Option<holdfast_docker::Settings> {
        None
    }
}

#[must_use]
pub fn runtime(driver: &Driver) -> &dyn Runtime {
    match driver {
        Driver::Exec => &Process,
        Driver::Systemd(unit) => unit,
        Driver::Docker(container) => container,
        Driver::Compose(project) => &**project,
    }
}

/// The specification of a guard, as far as the workload decides it. It has no lease, and no identity yet.
#[must_use]
pub fn without_placement(
    spec: &WorkloadSpec,
    ports: &BTreeMap<String, u16>,
    earlier_secrets: &BTreeMap<String, u64>,
) -> GuardSpec {
    let variables = crate::files::variables_with(spec, earlier_secrets);
    GuardSpec {
        instance: InstanceId(0),
        workload: spec.name.clone(),
        index: 0,
        generation: Generation(0),
        epoch: LeaseEpoch::NONE,
        boot: BootId(0),
        version: 0,
        node: String::new(),
        agent_addr: String::new(),
        command: spec.exec.command.clone(),
        env: spec.environment(ports),
        user: spec.exec.user.clone(),
        working_dir: spec.exec.working_dir.clone(),
        stop_timeout_ms: spec.recovery.stop_timeout_ms,
        isolation_grace_ms: 0,
        lease_ms: LONG_LEASE_MS,
        logs: LogLimits::default(),
        origin: OutputSource::default(),
        secrets: variables
            .iter()
            .map(|(name, secret)| (name.clone(), secret_directory::resolved(secret)))
            .collect(),
        resources: spec.resources,
        steps: Steps::default(),
        outside: Vec::new(),
        completes: false,
        freeze_for_ms: 0,
        ends_with: None,
        group: None,
        stop_method: None,
        asks_for_lease: false,
        volume: None,
        used_volumes: Vec::new(),
        shares_mounts: false,
    }
}

/// Completes the specification of a guard, which has the workload's own command.
///
/// # Errors
/// A sentence: why the instance can't run on this host.
pub fn complete(
    guard: &mut GuardSpec,
    spec: &WorkloadSpec,
    ports: &BTreeMap<String, u16>,
    host: &DriverHost,
    restore: Option<&Restoring>,
    data: Option<&holdfast_backup::Settings>,
) -> Result<(), Text> {
    guard.steps = steps(spec);
    guard.volume = spec
        .storage
        .volume()
        .map(|volume| holdfast_volume::RunDirectory::of(host.node, &spec.name).mount_at(&volume.path));
    let mut prepare = Vec::from_iter(runtime(&spec.driver).complete(guard, &Launch { spec, ports, host })?);
    if let Some(data) = data {
        let data = holdfast_backup::Settings {
            generation: guard.generation,
            stop_file: Some(stop_file(&host.guards, guard.instance)),
            ..data.clone()
        };
        let (command, snapshot) = match restore {
            None if spec.storage.has_volume() => ("keep-volume", None),
            None => ("restore-if-needed", None),
            Some(Restoring::Newest) => ("restore", None),
            Some(Restoring::Keep) => ("keep", None),
            Some(Restoring::Snapshot(id)) => ("restore", Some(id.as_str())),
        };
        prepare.push(data_step("restore", command, snapshot, &data, host));
        let save = data_step("backup", "last-backup", None, &data, host);
        // A volume moves without a snapshot.
        if !spec.storage.has_volume() {
            // The workload must be stopped for a last snapshot, and after a crash it would replace a good one.
            guard.steps.after_stop.push(Step { only_if_asked: true, ..save });
        }
    }
    guard.steps.before_start.splice(0..0, prepare);
    Ok(())
}

fn steps(spec: &WorkloadSpec) -> Steps {
    let step = |name: &str, hook: &Option<Hook>| -> Vec<Step> {
        let step = hook.as_ref().map(|hook| Step {
            name: name.to_owned(),
            command: hook.command.clone(),
            timeout_ms: hook.timeout_ms,
            ..Step::default()
        });
        step.into_iter().collect()
    };
    Steps {
        before_start: step("pre_start", &spec.hooks.pre_start),
        after_start: step("post_start", &spec.hooks.post_start),
        before_stop: step("pre_stop", &spec.hooks.pre_stop),
        after_stop: step("post_stop", &spec.hooks.post_stop),
    }
}

/// A step that runs this program, as the agent's user.
fn own_step(name: &str, arguments: &[&str], exe: &Path) -> Step {
    let words =
        [exe.display().to_string()].into_iter().chain(arguments.iter().map(|word| (*word).to_owned()));
    Step {
        name: name.to_owned(),
        command: words.collect(),
        timeout_ms: u64::try_from(TRANSFER_TIMEOUT.as_millis()).expect("a day"),
        privileged: true,
        ..Step::default()
    }
}

/// Creates the files that the agent shares with the client process. Without them, the instance counts as ready once it
/// runs, and has the time of the workload's file to stop.
fn client_files(instance: InstanceId, spec: &WorkloadSpec) -> Option<ClientFiles> {
    let files = ClientFiles::of(instance);
    let written = files.write_stop_settings((&spec.recovery).into());
    if let Err(error) = &written {
        tracing::warn!(%instance, %error, "can't write to /run/holdfast: the readiness of this instance isn't known");
    }
    written.is_ok().then_some(files)
}

/// Makes the guard run a client process with these settings, as the agent's user and without limits of its own.
fn run_client(guard: &mut GuardSpec, host: &DriverHost, command: &str, variable: &str, settings: String) {
    guard.command = vec![host.exe.display().to_string(), command.to_owned()];
    guard.env.insert(variable.to_owned(), settings);
    (guard.user, guard.working_dir, guard.resources) = (None, None, Resources::default());
    // The client keeps the time limit of a stop. It may change while the instance runs, and a unit can extend it.
    guard.stop_timeout_ms = UNLIMITED_MS;
}

fn data_step(
    name: &str,
    command: &str,
    snapshot: Option<&str>,
    settings: &holdfast_backup::Settings,
    host: &DriverHost,
) -> Step {
    let mut request = serde_json::to_value(settings).expect("texts and numbers become JSON");
    request["snapshot"] = snapshot.into();
    Step {
        env: [(holdfast_backup::VARIABLE.to_owned(), request.to_string())].into(),
        inherit: settings.variables(),
        ..own_step(name, &["data", command], &host.exe)
    }
}

/// The file that tells a guard whether and where to write the last snapshot. See `Settings::stop_file`.
#[must_use]
pub fn stop_file(guards: &Path, instance: InstanceId) -> PathBuf {
    guards.join(format!("{instance}.stop"))
}
