//! Converts specifications of workloads between the messages of the API and the ledger's types. The ledger checks the
//! values.

use super::check::check_to_wire;
use cluster_core::ledger::{
    BackupSpec, CheckSpec, CronSchedule, DataSpec, DockerSpec, Driver, ExecSpec, Hook, Hooks, KeepLonger,
    Kind, MetricsSpec, MoveAfter, PlacementSpec, Probe, Pull, RecoverySpec, Resources, Restore, Secret,
    Spread, UpdateSpec, WorkloadSpec,
};
use holdfast_proto::v1;
use std::collections::BTreeMap;

#[must_use]
pub fn to_wire(spec: &WorkloadSpec) -> v1::WorkloadSpec {
    let (mut systemd, mut docker) = (None, None);
    match &spec.driver {
        Driver::Exec => {}
        Driver::Systemd { unit } => systemd = Some(v1::SystemdSpec { unit: unit.clone() }),
        Driver::Docker(spec) => docker = Some(docker_to_wire(spec)),
    }
    let Resources { cpu_millis, memory_bytes, tasks, open_files } = spec.resources;
    let hooks = &spec.hooks;
    v1::WorkloadSpec {
        name: spec.name.clone(),
        kind: kind_to_wire(spec.kind).into(),
        replicas: spec.replicas,
        priority: spec.priority.into(),
        ports: ports_to_wire(&spec.ports),
        exec: Some(v1::ExecSpec {
            command: spec.exec.command.clone(),
            user: spec.exec.user.clone(),
            working_dir: spec.exec.working_dir.clone(),
            env: spec.exec.env.iter().map(|(name, value)| (name.clone(), value.clone())).collect(),
            secrets: spec
                .exec
                .secrets
                .iter()
                .map(|(name, from)| (name.clone(), secret_to_wire(from)))
                .collect(),
        }),
        recovery: Some(recovery_to_wire(&spec.recovery)),
        checks: spec.checks.iter().map(check_to_wire).collect(),
        systemd,
        docker,
        resources: Some(v1::ResourceSpec { cpu_millis, memory_bytes, tasks, open_files }),
        placement: Some(v1::PlacementSpec {
            require: spec.placement.require.clone(),
            spread: match spec.placement.spread {
                Spread::Node => v1::Spread::Node,
                Spread::Zone => v1::Spread::Zone,
            }
            .into(),
        }),
        schedule: spec.schedule.as_ref().map(|schedule| v1::ScheduleSpec {
            cron: schedule.cron.clone(),
            timezone: schedule.timezone.clone(),
            run_missed: schedule.run_missed,
        }),
        update: Some(v1::UpdateSpec {
            max_unavailable: spec.update.max_unavailable,
            healthy_within_ms: spec.update.healthy_within_ms,
            rollback: spec.update.rollback,
        }),
        hooks: Some(v1::HookSpecs {
            pre_start: hooks.pre_start.as_ref().map(hook_to_wire),
            post_start: hooks.post_start.as_ref().map(hook_to_wire),
            pre_stop: hooks.pre_stop.as_ref().map(hook_to_wire),
            post_stop: hooks.post_stop.as_ref().map(hook_to_wire),
        }),
        metrics: spec.metrics.as_ref().map(|metrics| v1::MetricsSpec { url: metrics.url.clone() }),
        data: spec.data.as_ref().map(|data| v1::DataSpec {
            path: data.path.clone(),
            backup: Some(v1::BackupSpec {
                every_ms: data.backup.every_ms,
                keep: data.backup.keep,
                to: data.backup.to.clone(),
                password: data.backup.password.as_ref().map(secret_to_wire),
                before: data.backup.before.as_ref().map(hook_to_wire),
                after: data.backup.after.as_ref().map(hook_to_wire),
                keep_hourly: data.backup.keep_longer.hourly,
                keep_daily: data.backup.keep_longer.daily,
                keep_weekly: data.backup.keep_longer.weekly,
            }),
            may_lose_ms: data.may_lose_ms,
        }),
    }
}

fn ports_to_wire(ports: &BTreeMap<String, u16>) -> BTreeMap<String, u32> {
    ports.iter().map(|(name, port)| (name.clone(), u32::from(*port))).collect()
}

fn docker_to_wire(docker: &DockerSpec) -> v1::DockerSpec {
    v1::DockerSpec {
        image: docker.image.clone(),
        pull: match docker.pull {
            Pull::Missing => v1::PullPolicy::Missing,
            Pull::Always => v1::PullPolicy::Always,
            Pull::Never => v1::PullPolicy::Never,
        }
        .into(),
        volumes: docker.volumes.clone(),
        network: docker.network.clone(),
        ports: ports_to_wire(&docker.ports),
    }
}

#[must_use]
pub const fn kind_to_wire(kind: Kind) -> v1::WorkloadKind {
    match kind {
        Kind::Singleton => v1::WorkloadKind::Singleton,
        Kind::Replicas => v1::WorkloadKind::Replicas,
        Kind::Daemon => v1::WorkloadKind::Daemon,
        Kind::Once => v1::WorkloadKind::Once,
        Kind::Cron => v1::WorkloadKind::Cron,
    }
}

fn hook_to_wire(hook: &Hook) -> v1::HookSpec {
    v1::HookSpec { command: hook.command.clone(), timeout_ms: hook.timeout_ms }
}

fn secret_to_wire(secret: &Secret) -> v1::SecretSource {
    let source = match secret {
        Secret::File(path) => v1::secret_source::Source::File(path.clone()),
        Secret::Env(name) => v1::secret_source::Source::Env(name.clone()),
    };
    v1::SecretSource { source: Some(source) }
}

#[must_use]
pub fn recovery_to_wire(recovery: &RecoverySpec) -> v1::RecoverySpec {
    let migrate = recovery.migrate.then_some(v1::StepAction::Migrate);
    let restore = (recovery.restore != Restore::Never).then_some(v1::StepAction::Restore);
    let then = match recovery.restore {
        Restore::AfterMigrate => [migrate, restore],
        Restore::Never | Restore::BeforeMigrate => [restore, migrate],
    };
    v1::RecoverySpec {
        restart_attempts: recovery.restart_attempts,
        restart_within_ms: recovery.restart_window_ms,
        backoff_min_ms: recovery.backoff_min_ms,
        backoff_max_ms: recovery.backoff_max_ms,
        migrate: recovery.migrate,
        stop_timeout_ms: recovery.stop_timeout_ms,
        isolation_grace_ms: recovery.isolation_grace_ms,
        keep_on_isolation: recovery.keep_on_isolation,
        trust_diagnosis: Some(recovery.trust_diagnosis),
        then: then.into_iter().flatten().map(i32::from).collect(),
        move_after_ms: match recovery.move_after {
            MoveAfter::Lost(ms) => Some(ms),
            MoveAfter::Usual | MoveAfter::ConfirmedOff => None,
        },
        move_after_confirmed: recovery.move_after == MoveAfter::ConfirmedOff,
        freeze_for_ms: recovery.freeze_for_ms,
    }
}

/// # Errors
/// A sentence: a value is missing, unknown or too large for the ledger's type.
pub fn from_wire(spec: v1::WorkloadSpec) -> Result<WorkloadSpec, String> {
    let kind = match spec.kind() {
        v1::WorkloadKind::Singleton => Kind::Singleton,
        v1::WorkloadKind::Replicas => Kind::Replicas,
        v1::WorkloadKind::Daemon => Kind::Daemon,
        v1::WorkloadKind::Once => Kind::Once,
        v1::WorkloadKind::Cron => Kind::Cron,
        v1::WorkloadKind::Unspecified => return Err("its kind is missing or unknown".to_owned()),
    };
    let priority = u8::try_from(spec.priority)
        .map_err(|_| format!("priority {} is out of range: 0 to 100", spec.priority))?;
    let driver = match (spec.systemd, spec.docker) {
        (None, None) => Driver::Exec,
        (Some(systemd), None) => Driver::Systemd { unit: systemd.unit },
        (None, Some(docker)) => Driver::Docker(docker_spec(docker)?),
        (Some(_), Some(_)) => {
            return Err("it has a systemd and a docker section; keep one of them".to_owned());
        }
    };
    let exec = match spec.exec {
        Some(exec) => exec_spec(exec)?,
        None if driver == Driver::Exec => {
            return Err("the exec section is missing; give its command".to_owned());
        }
        None => ExecSpec::default(),
    };
    let resources = spec.resources.unwrap_or_default();
    let v1::PlacementSpec { require, spread } = spec.placement.unwrap_or_default();
    let hooks = spec.hooks.unwrap_or_default();
    Ok(WorkloadSpec {
        name: spec.name,
        kind,
        replicas: if kind != Kind::Replicas && spec.replicas == 0 { 1 } else { spec.replicas },
        priority,
        ports: ports(spec.ports)?,
        exec,
        recovery: match &spec.recovery {
            Some(recovery) => recovery_spec(recovery)?,
            None => RecoverySpec::default_for(kind),
        },
        checks: spec.checks.into_iter().map(check_spec).collect::<Result<_, _>>()?,
        driver,
        resources: Resources {
            cpu_millis: resources.cpu_millis,
            memory_bytes: resources.memory_bytes,
            tasks: resources.tasks,
            open_files: resources.open_files,
        },
        placement: PlacementSpec {
            require,
            spread: if spread == i32::from(v1::Spread::Zone) { Spread::Zone } else { Spread::Node },
        },
        schedule: spec.schedule.map(|schedule| CronSchedule {
            cron: schedule.cron,
            timezone: if schedule.timezone.is_empty() { "UTC".to_owned() } else { schedule.timezone },
            run_missed: schedule.run_missed,
        }),
        update: spec.update.map_or_else(UpdateSpec::default, |update| UpdateSpec {
            max_unavailable: update.max_unavailable,
            healthy_within_ms: update.healthy_within_ms,
            rollback: update.rollback,
        }),
        metrics: spec.metrics.map(|metrics| MetricsSpec { url: metrics.url }),
        hooks: Hooks {
            pre_start: hooks.pre_start.map(hook),
            post_start: hooks.post_start.map(hook),
            pre_stop: hooks.pre_stop.map(hook),
            post_stop: hooks.post_stop.map(hook),
        },
        data: spec.data.map(data_spec).transpose()?,
    })
}

fn ports(ports: BTreeMap<String, u32>) -> Result<BTreeMap<String, u16>, String> {
    let number = |(name, port): (String, u32)| match u16::try_from(port) {
        Ok(port) => Ok((name, port)),
        Err(_) => Err(format!("port {name} = {port} is above 65535")),
    };
    ports.into_iter().map(number).collect()
}

fn docker_spec(docker: v1::DockerSpec) -> Result<DockerSpec, String> {
    Ok(DockerSpec {
        pull: match docker.pull() {
            v1::PullPolicy::Always => Pull::Always,
            v1::PullPolicy::Never => Pull::Never,
            v1::PullPolicy::Missing | v1::PullPolicy::Unspecified => Pull::Missing,
        },
        image: docker.image,
        volumes: docker.volumes,
        network: docker.network,
        ports: ports(docker.ports)?,
    })
}

fn exec_spec(exec: v1::ExecSpec) -> Result<ExecSpec, String> {
    let secrets = exec.secrets.into_iter().map(|(name, from)| Ok((name, secret(from)?)));
    Ok(ExecSpec {
        command: exec.command,
        user: exec.user,
        working_dir: exec.working_dir,
        env: exec.env.into_iter().collect(),
        secrets: secrets.collect::<Result<_, String>>()?,
    })
}

fn secret(secret: v1::SecretSource) -> Result<Secret, String> {
    match secret.source {
        Some(v1::secret_source::Source::File(path)) => Ok(Secret::File(path)),
        Some(v1::secret_source::Source::Env(name)) => Ok(Secret::Env(name)),
        None => Err("a secret has neither a file nor a variable".to_owned()),
    }
}

fn hook(hook: v1::HookSpec) -> Hook {
    Hook { command: hook.command, timeout_ms: hook.timeout_ms }
}

fn data_spec(data: v1::DataSpec) -> Result<DataSpec, String> {
    let backup = data.backup.ok_or("its data has no backup")?;
    Ok(DataSpec { path: data.path, backup: backup_spec(backup)?, may_lose_ms: data.may_lose_ms })
}

/// # Errors
/// The password has no source.
pub fn backup_spec(backup: v1::BackupSpec) -> Result<BackupSpec, String> {
    Ok(BackupSpec {
        every_ms: backup.every_ms,
        keep: backup.keep,
        to: backup.to,
        password: backup.password.map(secret).transpose()?,
        before: backup.before.map(hook),
        after: backup.after.map(hook),
        keep_longer: KeepLonger {
            hourly: backup.keep_hourly,
            daily: backup.keep_daily,
            weekly: backup.keep_weekly,
        },
    })
}

/// Values that aren't set get the documented defaults.
fn check_spec(check: v1::CheckSpec) -> Result<CheckSpec, String> {
    let kind = check.kind();
    let target = check.target;
    let usual = CheckSpec::new(match kind {
        v1::CheckKind::Http => Probe::Http(target),
        v1::CheckKind::Tcp => Probe::Tcp(target),
        v1::CheckKind::Grpc => Probe::Grpc(target),
        v1::CheckKind::Exec => Probe::Exec(check.command),
        v1::CheckKind::Unspecified => {
            return Err(format!("the kind of its check {target} is missing or unknown"));
        }
    });
    let or = |given: u64, usual: u64| if given == 0 { usual } else { given };
    Ok(CheckSpec {
        interval_ms: or(check.interval_ms, usual.interval_ms),
        timeout_ms: or(check.timeout_ms, usual.timeout_ms),
        failures: if check.failures == 0 { usual.failures } else { check.failures },
        start_period_ms: check.start_period_ms,
        ..usual
    })
}

fn recovery_spec(recovery: &v1::RecoverySpec) -> Result<RecoverySpec, String> {
    let steps: Vec<v1::StepAction> = recovery.then().collect();
    let (migrate, restore) = match steps[..] {
        [] => (recovery.migrate, Restore::Never),
        [v1::StepAction::Migrate] => (true, Restore::Never),
        [v1::StepAction::Restore] => (false, Restore::BeforeMigrate),
        [v1::StepAction::Restore, v1::StepAction::Migrate] => (true, Restore::BeforeMigrate),
        [v1::StepAction::Migrate, v1::StepAction::Restore] => (true, Restore::AfterMigrate),
        _ => return Err("recovery.then may have the steps restore and migrate, each once".to_owned()),
    };
    Ok(RecoverySpec {
        restart_attempts: recovery.restart_attempts,
        restart_window_ms: recovery.restart_within_ms,
        backoff_min_ms: recovery.backoff_min_ms,
        backoff_max_ms: recovery.backoff_max_ms,
        migrate,
        stop_timeout_ms: recovery.stop_timeout_ms,
        isolation_grace_ms: recovery.isolation_grace_ms,
        keep_on_isolation: recovery.keep_on_isolation,
        restore,
        trust_diagnosis: recovery.trust_diagnosis.unwrap_or(true),
        freeze_for_ms: recovery.freeze_for_ms,
        move_after: match (recovery.move_after_confirmed, recovery.move_after_ms) {
            (true, _) => MoveAfter::ConfirmedOff,
            (false, Some(ms)) => MoveAfter::Lost(ms),
            (false, None) => MoveAfter::Usual,
        },
    })
}
