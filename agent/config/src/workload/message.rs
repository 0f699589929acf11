//! Declares how specifications of workloads correspond to the messages of the API. The ledger checks the values.

use crate::convert::{
    FromWire, InvalidValue, ToWire, convert_enum, convert_oneof, convert_struct, or_default,
};
use cluster_core::ledger::{
    AddressSpec, ArchiveSpec, BackupSpec, CheckSpec, ClientTls, CloudProvider, CloudSpec, ComposeSource,
    ComposeSpec, ContainerOptions, CronSchedule, DataSpec, DatabaseOrigin, DatabaseSpec, DockerSpec, Driver,
    ExecSpec, FileSource, FileSpec, Hook, Hooks, KeepLonger, Kind, Lose, MetricsSpec, MoveAfter, PinnedImage,
    PlacementSpec, PortProtocol, Probe, Pull, RecoverySpec, ReloadSpec, Resources, Restore, Secret,
    ServerSpec, Spread, StopSignal, Storage, StorageParts, SyncMode, Ulimit, UpdateSpec, VolumeSpec,
    WorkloadSpec,
};
use holdfast_proto::v1::{self, CheckFailureAction, StepAction, file_spec, secret_source::Source};
use std::collections::BTreeMap;

/// Has the values for the numbers that a check's message leaves at 0.
const USUAL_CHECK: CheckSpec = CheckSpec::new(Probe::Exec(Vec::new()));

#[must_use]
pub fn to_wire(spec: &WorkloadSpec) -> v1::WorkloadSpec {
    spec.to_wire()
}

/// # Errors
/// A value is missing, unknown or too large for the ledger's type.
pub fn from_wire(message: &v1::WorkloadSpec) -> Result<WorkloadSpec, InvalidValue> {
    WorkloadSpec::from_wire(message)
}

convert_struct! {
    WorkloadSpec(spec) <=> WorkloadSpec(message) {
        name,
        kind,
        replicas = match message.replicas {
            0 if message.kind() != v1::WorkloadKind::Replicas => 1,
            replicas => replicas,
        },
        priority = u8::try_from(message.priority).map_err(|_| InvalidValue::Priority(message.priority))?,
        exec = read_exec(message)?,
        ports = read_ports(&message.ports)?,
        recovery = match &message.recovery {
            Some(recovery) => RecoverySpec::from_wire(recovery)?,
            None => RecoverySpec::default_for(Kind::from_wire(&message.kind)?),
        },
        files,
        after,
        resources = or_default(message.resources.as_ref())?,
        placement = or_default(message.placement.as_ref())?,
        schedule,
        update = or_default(message.update.as_ref())?,
        hooks = or_default(message.hooks.as_ref())?,
        metrics,
        deadline_ms,
        addresses,
        drain_wait_ms,
        rehearse_every_ms,
        no_data,
        port_protocols,
    }
    read {
        driver = read_driver(message)?,
        checks = read_checks(message, |action| action != CheckFailureAction::Alert)?,
        alert_checks = read_checks(message, |action| action == CheckFailureAction::Alert)?,
        reload = message.reload.as_ref().map(ReloadSpec::from_wire).transpose()?.map(Box::new),
        storage = read_storage(message)?,
        ignored_paths = message.data.as_ref().map(|data| data.ignore.clone()).unwrap_or_default(),
    }
    write {
        data = write_data(spec),
        checks = write_checks(spec),
        reload = spec.reload.as_deref().map(ToWire::to_wire),
        postgresql = spec.storage.postgresql().map(ToWire::to_wire),
        systemd = spec.driver.unit().map(|unit| v1::SystemdSpec { unit: unit.to_owned() }),
        compose = spec.compose().map(ToWire::to_wire),
        docker = if let Driver::Docker(docker) = &spec.driver { docker.to_wire() } else { None },
    }
}

convert_enum! { Kind <=> WorkloadKind { Singleton, Replicas, Daemon, Once, Cron } else Err(InvalidValue::Kind) }
convert_enum! { Pull <=> PullPolicy { Missing, Always, Never } else Ok(Self::Missing) }
convert_enum! { PortProtocol <=> PortProtocol { Tcp, Udp, TcpAndUdp } else Ok(Self::Tcp) }
convert_enum! { Spread <=> Spread { Node, Zone } else Ok(Self::Node) }
convert_enum! { ClientTls <=> ClientTls { Allowed, Required } else Ok(Self::Allowed) }
convert_struct! { ArchiveSpec <=> ArchiveSpec { to, every_ms, keep_ms, password, test_every_ms, no_password } }
convert_struct! { DatabaseOrigin <=> DatabaseOrigin { workload, to, password, at, path } }
convert_enum! { Lose <=> DatabaseLoss { Nothing, Seconds } else Ok(Self::Nothing) }
convert_struct! {
    DatabaseSpec <=> PostgresqlSpec { version, lose, strict, path, from, users, databases, allow, settings, image, backup, archive, origin, tls, logins }
}
convert_oneof! { Secret <=> SecretSource.source: Source { File, Env } renamed { Cluster <=> Secret } }
convert_struct! { ExecSpec <=> ExecSpec { command, user, working_dir, env, secrets, group } }
convert_struct! { Resources <=> ResourceSpec { cpu_millis, memory_bytes, tasks, open_files } }
convert_struct! { PlacementSpec <=> PlacementSpec { require, spread, with, apart, reserve } }
convert_struct! { UpdateSpec <=> UpdateSpec { max_unavailable, healthy_within_ms, rollback } }
convert_struct! { Hooks <=> HookSpecs { pre_start, post_start, pre_stop, post_stop } }
convert_struct! { Hook <=> HookSpec { command, timeout_ms } }
convert_struct! { MetricsSpec <=> MetricsSpec { url } }

convert_struct! {
    AddressSpec(address) <=> AddressSpec(message) {
        ip,
        interface,
        command,
        port = message.port.map(|port| {
            u16::try_from(port).map_err(|_| InvalidValue::Port { name: message.ip.clone(), port })
        }).transpose()?,
        probe,
        cloud,
    }
}

convert_enum! { CloudProvider <=> CloudProvider { Aws, Aliyun, Hetzner } else Err(InvalidValue::CloudProvider) }
convert_struct! {
    CloudSpec <=> CloudSpec {
        provider, route_tables, region, access_key_id, access_key_secret, token, url, metadata_url, timeout_ms
    }
}

convert_struct! {
    DockerSpec(docker) <=> DockerSpec(message) { image, pull, volumes, network, ports = read_ports(&message.ports)?, ignore_healthcheck }
    read {
        options = Box::new(ContainerOptions {
            entrypoint: message.entrypoint.as_ref().map(|entrypoint| entrypoint.command.clone()),
            cap_add: message.cap_add.clone(),
            cap_drop: message.cap_drop.clone(),
            shm_bytes: message.shm_bytes,
            ulimits: FromWire::from_wire(&message.ulimits)?,
        }),
    }
    write {
        entrypoint = docker.options.entrypoint.clone().map(|command| v1::Entrypoint { command }),
        cap_add = docker.options.cap_add.clone(),
        cap_drop = docker.options.cap_drop.clone(),
        shm_bytes = docker.options.shm_bytes,
        ulimits = docker.options.ulimits.to_wire(),
    }
}

convert_struct! { Ulimit <=> Ulimit { soft, hard } }
convert_struct! { PinnedImage <=> PinnedImage { name, digest, id, content, platform, pull, origin } }
convert_struct! { ComposeSource <=> ComposeSource { files, env_files, profiles, allow_engine_socket } }
convert_struct! {
    ComposeSpec(project) <=> ComposeSpec(message) { source = or_default(message.source.as_ref())?, images, host_paths, external_networks,
        as_compose, directories, networks, volumes, bound_ports, lenders, subnets, network_settings }
}

convert_struct! {
    CronSchedule(schedule) <=> ScheduleSpec(message) {
        cron,
        timezone = if message.timezone.is_empty() { "UTC".to_owned() } else { message.timezone.clone() },
        run_missed,
    }
}

fn read_snapshots(message: &v1::DataSpec) -> Result<DataSpec, InvalidValue> {
    let backup = BackupSpec::from_wire(message.backup.as_ref().ok_or(InvalidValue::NoBackup)?)?;
    Ok(DataSpec { path: message.path.clone(), backup, may_lose_ms: message.may_lose_ms })
}

fn read_volume(message: &v1::DataSpec) -> Result<Option<VolumeSpec>, InvalidValue> {
    let Some(copies) = message.copies else { return Ok(None) };
    let port = message.port();
    Ok(Some(VolumeSpec {
        path: message.path.clone(),
        copies,
        size_bytes: message.size_bytes,
        sync: match message.sync_ms {
            None => SyncMode::DEFAULT,
            Some(0) => SyncMode::Always,
            Some(ms) => SyncMode::EveryMs(ms),
        },
        strict: message.strict(),
        from: message.from.clone(),
        port: u16::try_from(port).map_err(|_| InvalidValue::Port { name: "data.port".to_owned(), port })?,
        expected_bytes: message.expected_bytes(),
        also: message.also.clone(),
    }))
}

/// The message has the snapshots and the copies together, as files do.
fn write_data(spec: &WorkloadSpec) -> Option<v1::DataSpec> {
    let mut message = v1::DataSpec {
        path: spec.data_directory()?.to_owned(),
        ignore: spec.ignored_paths.clone(),
        ..v1::DataSpec::default()
    };
    if let Some(data) = spec.storage.snapshots() {
        message.backup = data.backup.to_wire();
        message.may_lose_ms = data.may_lose_ms;
    }
    if let Some(volume) = spec.storage.volume() {
        message.copies = Some(volume.copies);
        message.size_bytes = volume.size_bytes;
        message.sync_ms = Some(match volume.sync {
            SyncMode::EveryMs(ms) => ms,
            SyncMode::Always => 0,
        });
        message.strict = Some(volume.strict);
        message.from.clone_from(&volume.from);
        message.port = (volume.port != 0).then_some(volume.port.into());
        message.expected_bytes = (volume.expected_bytes != 0).then_some(volume.expected_bytes);
        message.also.clone_from(&volume.also);
    }
    Some(message)
}

convert_struct! {
    BackupSpec(backup) <=> BackupSpec(message) { every_ms, keep, to, password, before, after, no_password }
    read {
        keep_longer = KeepLonger {
            hourly: message.keep_hourly,
            daily: message.keep_daily,
            weekly: message.keep_weekly,
            monthly: message.keep_monthly,
            yearly: message.keep_yearly,
        },
    }
    write {
        keep_hourly = backup.keep_longer.hourly,
        keep_daily = backup.keep_longer.daily,
        keep_weekly = backup.keep_longer.weekly,
        keep_monthly = backup.keep_longer.monthly,
        keep_yearly = backup.keep_longer.yearly,
    }
}

convert_struct! {
    CheckSpec(check) <=> CheckSpec(message) {
        interval_ms = if message.interval_ms == 0 { USUAL_CHECK.interval_ms } else { message.interval_ms },
        timeout_ms = if message.timeout_ms == 0 { USUAL_CHECK.timeout_ms } else { message.timeout_ms },
        failures = if message.failures == 0 { USUAL_CHECK.failures } else { message.failures },
        start_period_ms,
    }
    read { probe = read_probe(message)? }
    write {
        kind = check.probe.to_wire(),
        target = if matches!(check.probe, Probe::Exec(_)) { String::new() } else { check.probe.target() },
        command = if let Probe::Exec(command) = &check.probe { command.clone() } else { Vec::new() },
        host = check.probe.host().map(str::to_owned),
        contains = check.probe.contains().map(str::to_owned),
        on_failure = CheckFailureAction::Restart.into(),
    }
}

convert_struct! {
    RecoverySpec(recovery) <=> RecoverySpec(message) {
        restart_attempts,
        backoff_min_ms,
        backoff_max_ms,
        migrate = read_steps(message)?.0,
        stop_timeout_ms,
        isolation_grace_ms,
        keep_on_isolation,
        freeze_for_ms,
        stop_timeout_is_set,
        stop_signal,
        stop_all,
        restart_on_failure_only,
    }
    read {
        restart_window_ms = message.restart_within_ms,
        restore = read_steps(message)?.1,
        trust_diagnosis = message.trust_diagnosis.unwrap_or(true),
        move_after = match message.move_after_ms {
            _ if message.move_after_confirmed => MoveAfter::ConfirmedOff,
            ms => ms.map_or(MoveAfter::Usual, MoveAfter::Lost),
        },
    }
    write {
        restart_within_ms = recovery.restart_window_ms,
        then = write_steps(recovery),
        trust_diagnosis = Some(recovery.trust_diagnosis),
        move_after_ms = if let MoveAfter::Lost(ms) = recovery.move_after { Some(ms) } else { None },
        move_after_confirmed = recovery.move_after == MoveAfter::ConfirmedOff,
    }
}

convert_struct! {
    ReloadSpec(reload) <=> ReloadSpec(message) {
        check,
        signal,
        command,
        timeout_ms = if message.timeout_ms == 0 { ReloadSpec::default().timeout_ms } else { message.timeout_ms },
    }
}

convert_struct! {
    FileSpec(file) <=> FileSpec(message) { owner, group }
    read {
        source = read_file_source(message)?,
        mode = message.mode.as_deref().map(super::files::mode).transpose()?,
    }
    write {
        source = Some(match &file.source {
            FileSource::Content(content) | FileSource::Substituted { content, .. } => {
                file_spec::Source::Content(content.to_vec())
            }
            FileSource::Secret(name) => file_spec::Source::Secret(name.clone()),
            FileSource::Download { url, .. } => file_spec::Source::Url(url.clone()),
        }),
        sha256 = file.sha256().map(str::to_owned),
        substitute = matches!(file.source, FileSource::Substituted { .. }),
        mode = file.mode.map(|mode| format!("{mode:04o}")),
        hidden = false,
    }
}

fn read_file_source(message: &v1::FileSpec) -> Result<FileSource, InvalidValue> {
    use file_spec::Source::{Content, Secret, Url};
    match (&message.source, &message.sha256, message.substitute) {
        (Some(Content(content)), None, false) => Ok(FileSource::Content(content.as_slice().into())),
        (Some(Content(content)), None, true) => Ok(FileSource::substituted(content.as_slice().into())),
        (Some(Secret(name)), None, false) => Ok(FileSource::Secret(name.clone())),
        (Some(Url(url)), Some(sum), false) => {
            Ok(FileSource::Download { url: url.clone(), sha256: sum.to_ascii_lowercase() })
        }
        _ => Err(InvalidValue::FileSource),
    }
}

fn read_checks(
    message: &v1::WorkloadSpec,
    is_wanted: fn(CheckFailureAction) -> bool,
) -> Result<Vec<CheckSpec>, InvalidValue> {
    message.checks.iter().filter(|check| is_wanted(check.on_failure())).map(CheckSpec::from_wire).collect()
}

fn write_checks(spec: &WorkloadSpec) -> Vec<v1::CheckSpec> {
    let alerting =
        |check: &CheckSpec| v1::CheckSpec { on_failure: CheckFailureAction::Alert.into(), ..check.to_wire() };
    spec.checks.iter().map(ToWire::to_wire).chain(spec.alert_checks.iter().map(alerting)).collect()
}

fn read_storage(message: &v1::WorkloadSpec) -> Result<Storage, InvalidValue> {
    let with_snapshots = message.data.as_ref().filter(|data| data.backup.is_some() || data.copies.is_none());
    let parts = StorageParts {
        data: with_snapshots.map(read_snapshots).transpose()?,
        volume: message.data.as_ref().map(read_volume).transpose()?.flatten().map(Box::new),
        database: message
            .postgresql
            .as_ref()
            .map(DatabaseSpec::from_wire)
            .transpose()?
            .map(Box::new)
            .map(ServerSpec::Postgresql),
    };
    Ok(parts.into())
}

fn read_driver(message: &v1::WorkloadSpec) -> Result<Driver, InvalidValue> {
    match (&message.systemd, &message.docker, &message.compose) {
        (None, None, None) => Ok(Driver::Exec),
        (Some(systemd), None, None) => Ok(Driver::of_unit(systemd.unit.clone())),
        (None, Some(docker), None) => DockerSpec::from_wire(docker).map(Driver::Docker),
        (None, None, Some(project)) => Ok(Driver::Compose(Box::new(ComposeSpec::from_wire(project)?))),
        _ => Err(InvalidValue::TwoDrivers),
    }
}

fn read_exec(message: &v1::WorkloadSpec) -> Result<ExecSpec, InvalidValue> {
    if read_driver(message)? == Driver::Exec && message.exec.is_none() && message.postgresql.is_none() {
        return Err(InvalidValue::NoExec);
    }
    or_default(message.exec.as_ref())
}

fn read_ports(ports: &BTreeMap<String, u32>) -> Result<BTreeMap<String, u16>, InvalidValue> {
    let read = |(name, &port): (&String, &u32)| match u16::try_from(port) {
        Ok(port) => Ok((name.clone(), port)),
        Err(_) => Err(InvalidValue::Port { name: name.clone(), port }),
    };
    ports.iter().map(read).collect()
}

fn read_probe(message: &v1::CheckSpec) -> Result<Probe, InvalidValue> {
    let target = message.target.clone();
    match message.kind() {
        v1::CheckKind::Http => Ok(Probe::http(target, message.host.clone(), message.contains.clone())),
        v1::CheckKind::Tcp => Ok(Probe::Tcp(target)),
        v1::CheckKind::Grpc => Ok(Probe::Grpc(target)),
        v1::CheckKind::Exec => Ok(Probe::Exec(message.command.clone())),
        v1::CheckKind::Unspecified => Err(InvalidValue::CheckKind { target }),
    }
}

impl ToWire<String> for StopSignal {
    fn to_wire(&self) -> String {
        self.name().to_owned()
    }
}

impl FromWire<String> for StopSignal {
    fn from_wire(name: &String) -> Result<Self, InvalidValue> {
        Self::from_name(name).ok_or_else(|| InvalidValue::StopSignal(name.clone()))
    }
}

/// The probe's `CheckKind`.
impl ToWire<i32> for Probe {
    fn to_wire(&self) -> i32 {
        match self {
            Self::Http(_) | Self::HttpHost { .. } | Self::HttpPage { .. } => v1::CheckKind::Http.into(),
            Self::Tcp(_) => v1::CheckKind::Tcp.into(),
            Self::Grpc(_) => v1::CheckKind::Grpc.into(),
            Self::Exec(_) => v1::CheckKind::Exec.into(),
        }
    }
}

/// Whether the instance moves, and whether its data is restored.
fn read_steps(message: &v1::RecoverySpec) -> Result<(bool, Restore), InvalidValue> {
    match message.then().collect::<Vec<_>>()[..] {
        [] => Ok((message.migrate, Restore::Never)),
        [StepAction::Migrate] => Ok((true, Restore::Never)),
        [StepAction::Restore] => Ok((false, Restore::BeforeMigrate)),
        [StepAction::Restore, StepAction::Migrate] => Ok((true, Restore::BeforeMigrate)),
        [StepAction::Migrate, StepAction::Restore] => Ok((true, Restore::AfterMigrate)),
        _ => Err(InvalidValue::Steps),
    }
}

fn write_steps(recovery: &RecoverySpec) -> Vec<i32> {
    let migrate = recovery.migrate.then_some(StepAction::Migrate);
    let restore = (recovery.restore != Restore::Never).then_some(StepAction::Restore);
    let steps = match recovery.restore {
        Restore::AfterMigrate => [migrate, restore],
        Restore::Never | Restore::BeforeMigrate => [restore, migrate],
    };
    steps.into_iter().flatten().map(i32::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Has only what a message must have.
    fn shortest() -> v1::WorkloadSpec {
        v1::WorkloadSpec {
            name: "web".to_owned(),
            kind: v1::WorkloadKind::Daemon.into(),
            priority: 50,
            exec: Some(v1::ExecSpec { command: vec!["/bin/true".to_owned()], ..v1::ExecSpec::default() }),
            ..v1::WorkloadSpec::default()
        }
    }

    #[test]
    fn parts_and_values_that_are_left_out_get_their_defaults() {
        let mut usual = WorkloadSpec::new("web", Kind::Daemon, &["/bin/true"]);
        let mut message = shortest();
        assert_eq!(from_wire(&message).unwrap(), usual);

        message.placement = Some(v1::PlacementSpec { spread: 77, ..v1::PlacementSpec::default() });
        message.schedule = Some(v1::ScheduleSpec::default());
        usual.schedule =
            Some(CronSchedule { cron: String::new(), timezone: "UTC".to_owned(), run_missed: false });
        message.checks = vec![v1::CheckSpec { kind: v1::CheckKind::Tcp.into(), ..v1::CheckSpec::default() }];
        usual.checks = vec![CheckSpec { start_period_ms: 0, ..CheckSpec::new(Probe::Tcp(String::new())) }];
        (message.exec, message.docker) = (None, Some(v1::DockerSpec::default()));
        (usual.exec, usual.driver) = (ExecSpec::default(), Driver::Docker(DockerSpec::default()));
        assert_eq!(from_wire(&message).unwrap(), usual);
    }

    #[test]
    fn each_invalid_value_has_its_error() {
        let error = |change: fn(&mut v1::WorkloadSpec)| {
            let mut message = shortest();
            change(&mut message);
            from_wire(&message).unwrap_err()
        };
        assert_eq!(error(|m| (m.kind, m.priority) = (77, 300)), InvalidValue::Kind);
        assert_eq!(error(|m| (m.priority, m.exec) = (300, None)), InvalidValue::Priority(300));
        assert_eq!(error(|m| m.exec = None), InvalidValue::NoExec);
        let both = error(|m| (m.systemd, m.docker) = (Some(Default::default()), Some(Default::default())));
        assert_eq!(both, InvalidValue::TwoDrivers);
        assert_eq!(error(|m| m.data = Some(v1::DataSpec::default())), InvalidValue::NoBackup);
        let secret =
            error(|m| m.exec.as_mut().unwrap().secrets = [(String::new(), Default::default())].into());
        assert_eq!(secret, InvalidValue::NoSource);
        let twice = error(|m| m.recovery.get_or_insert_default().then = vec![StepAction::Migrate.into(); 2]);
        assert_eq!(twice, InvalidValue::Steps);
    }
}
