//! What the guard of an instance runs, for each driver. A process of the host is the guard's child. For a container or
//! a unit, the child is a client process that the engine or systemd works for, and the guard also kills the control
//! group of the service.

mod containers;

pub use containers::image_settings;

use crate::{abilities::Abilities, units};
use cluster_core::{
    ids::{InstanceId, LeaseEpoch, NodeId},
    ledger::{
        DATABASE_PORT, Driver, Hook, Resources, Restoring, VOLUME_PORT, WorkloadSpec, service_of_volume,
    },
    text::{
        Text,
        catalogue::{checks, compose, starts},
    },
};
use holdfast_database::protocol;
use holdfast_guard::{
    client_files::{ClientFiles, UNLIMITED_MS},
    spec::{GuardSpec, Step, Steps},
};
use holdfast_systemd::Permission;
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
}

impl DriverHost {
    /// The directory with the images of volumes.
    fn images(&self) -> PathBuf {
        self.guards.with_file_name("volumes")
    }
}

/// Whether it is known by now if this host has what the workload needs.
#[must_use]
pub fn is_examined(spec: &WorkloadSpec, abilities: &Abilities) -> bool {
    let lacks = |what: &str| abilities.lacks.contains_key(what);
    match &spec.driver {
        Driver::Exec => true,
        Driver::Docker(_) | Driver::Compose(_) => abilities.docker.is_some() || lacks("docker"),
        Driver::Systemd { unit } => {
            abilities.units.contains_key(unit) || lacks("systemd") || lacks(&format!("systemd:{unit}"))
        }
    }
}

/// What an instance waits for until it is ready. `None` if only the checks of its file can tell, and for jobs.
#[must_use]
pub fn waits_for(spec: &WorkloadSpec) -> Option<Text> {
    match &spec.driver {
        Driver::Docker(_) if spec.is_service() => Some(checks::WAITS_FOR_CONTAINER.text()),
        Driver::Compose(_) => Some(compose::WAITS_FOR_SERVICES.text()),
        Driver::Systemd { unit } if spec.is_service() => Some(holdfast_systemd::waits_for(unit)),
        // A copy may take hours to catch up, and the roles of the volume show that.
        _ if spec.is_volume() => None,
        _ => spec.database.as_ref().map(|_| checks::WAITS_FOR_ROLE.text()),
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
        .volume
        .as_ref()
        .map(|volume| holdfast_volume::RunDirectory::of(host.node, &spec.name).mount_at(&volume.path));
    let mut prepare = Vec::new();
    match &spec.driver {
        Driver::Exec if spec.is_volume() => volume_server(guard, spec, ports, host)?,
        Driver::Exec => database(guard, spec, ports, host)?,
        Driver::Docker(docker) => prepare.push(containers::single(guard, spec, docker, ports, host)?),
        // It writes to the data, so it comes after a restore.
        Driver::Compose(_) => {
            let step = containers::project(guard, spec, ports, host)?;
            guard.steps.before_start.insert(0, step);
        }
        Driver::Systemd { unit } => systemd(guard, spec, unit, host)?,
    }
    if let Some(data) = data {
        let data = holdfast_backup::Settings {
            generation: guard.generation,
            stop_file: Some(stop_file(&host.guards, guard.instance)),
            ..data.clone()
        };
        let (command, snapshot) = match restore {
            None if spec.volume.is_some() => ("keep-volume", None),
            None => ("restore-if-needed", None),
            Some(Restoring::Newest) => ("restore", None),
            Some(Restoring::Keep) => ("keep", None),
            Some(Restoring::Snapshot(id)) => ("restore", Some(id.as_str())),
        };
        prepare.push(data_step("restore", command, snapshot, &data, spec, host));
        let save = data_step("backup", "last-backup", None, &data, spec, host);
        // A volume moves without a snapshot.
        if spec.volume.is_none() {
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

fn systemd(guard: &mut GuardSpec, spec: &WorkloadSpec, unit: &str, host: &DriverHost) -> Result<(), Text> {
    let Some(path) = host.abilities.units.get(unit) else {
        return Err(starts::UNIT_NOT_FOUND_YET.with(&[&unit]));
    };
    let settings = holdfast_systemd::Settings {
        unit: unit.to_owned(),
        stop_timeout_ms: spec.recovery.stop_timeout_ms,
        files: client_files(guard.instance, spec),
        permission: Permission {
            guards: host.guards.clone(),
            epoch: guard.epoch,
            boot: guard.boot,
            lease_ms: guard.lease_ms,
            unleased: (guard.epoch == LeaseEpoch::NONE).then_some(guard.instance),
            pauses: guard.pauses_without().map(|_| guard.instance),
        },
        adopt: units::may_adopt(spec) && !host.has_new_files,
        bus: None,
    };
    let text = serde_json::to_string(&settings).map_err(|error| error.to_string())?;
    run_client(guard, host, holdfast_systemd::CLIENT_COMMAND, holdfast_systemd::ENVIRONMENT, text);
    guard.outside = vec![path.clone()];
    Ok(())
}

/// Does nothing unless the workload is a database.
fn database(
    guard: &mut GuardSpec,
    spec: &WorkloadSpec,
    ports: &BTreeMap<String, u16>,
    host: &DriverHost,
) -> Result<(), Text> {
    let Some(database) = &spec.database else { return Ok(()) };
    let port = ports.get(DATABASE_PORT).copied().ok_or("it has no port")?;
    let settings = protocol::Settings {
        socket: client_files(guard.instance, spec).ok_or("/run/holdfast can't be written")?.socket(),
        engine: host.abilities.docker.as_ref().map(|engine| engine.socket.clone()),
        ..protocol::Settings::of(&spec.name, database, port, &host.guards)
    };
    guard.command = vec![host.exe.display().to_string(), protocol::COMMAND.to_owned()];
    guard.env.insert(
        protocol::VARIABLE.to_owned(),
        serde_json::to_string(&settings).map_err(|error| error.to_string())?,
    );
    (guard.asks_for_lease, guard.freeze_for_ms) = (true, spec.freeze_for_ms());
    Ok(())
}

fn volume_server(
    guard: &mut GuardSpec,
    spec: &WorkloadSpec,
    ports: &BTreeMap<String, u16>,
    host: &DriverHost,
) -> Result<(), Text> {
    let settings = holdfast_volume::Settings {
        service: service_of_volume(&spec.name).ok_or("it belongs to no service")?.to_owned(),
        node: host.node,
        images: host.images(),
        port: ports.get(VOLUME_PORT).copied().ok_or("it has no port")?,
        socket: client_files(guard.instance, spec).ok_or("/run/holdfast can't be written")?.socket(),
        certificate: host.certificate.clone(),
    };
    let text = serde_json::to_string(&settings).map_err(|error| error.to_string())?;
    guard.command = vec![host.exe.display().to_string(), holdfast_volume::SERVER_COMMAND.to_owned()];
    guard.env.insert(holdfast_volume::VARIABLE.to_owned(), text);
    guard.shares_mounts = true;
    Ok(())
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
    spec: &WorkloadSpec,
    host: &DriverHost,
) -> Step {
    let mut request = serde_json::to_value(settings).expect("texts and numbers become JSON");
    request["snapshot"] = snapshot.into();
    Step {
        env: [(holdfast_backup::VARIABLE.to_owned(), request.to_string())].into(),
        inherit: store_variables(spec),
        ..own_step(name, &["data", command], &host.exe)
    }
}

/// The variables of the agent's environment that reading and writing snapshots needs.
#[must_use]
pub fn store_variables(spec: &WorkloadSpec) -> Vec<String> {
    backup_variables(spec.backup().and_then(|backup| backup.password.as_ref()))
}

/// As [`store_variables`], for backups with this password.
#[must_use]
pub fn backup_variables(password: Option<&cluster_core::ledger::Secret>) -> Vec<String> {
    let password = password.and_then(|secret| match secret {
        cluster_core::ledger::Secret::Env(name) => Some(name.clone()),
        cluster_core::ledger::Secret::File(_) | cluster_core::ledger::Secret::Cluster(_) => None,
    });
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    names.filter(|name| holdfast_backup::is_store_variable(name)).chain(password).collect()
}

/// The file that tells a guard whether and where to write the last snapshot. See `Settings::stop_file`.
#[must_use]
pub fn stop_file(guards: &Path, instance: InstanceId) -> PathBuf {
    guards.join(format!("{instance}.stop"))
}
