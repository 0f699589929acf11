//! Converts the settings to the engine's description of a container.

use crate::{error::Error, image::Defaults, settings::Settings};
use bollard::models::{
    ContainerCreateBody, HostConfig, HostConfigLogConfig, Mount, MountType, PortBinding, PortMap,
    ResourcesUlimits, RestartPolicy, RestartPolicyNameEnum,
};
use cluster_core::ledger::{BindMount, Ulimit};
use std::{collections::HashMap, ffi::OsString, path::Path, time::Duration};

/// Marks the containers that Holdfast created and may remove.
pub const LABEL: &str = "holdfast.managed";
/// Names the instance that a container belongs to.
pub const INSTANCE_LABEL: &str = "holdfast.instance";
/// Names the workload that a container or a network of a Compose project belongs to.
pub const WORKLOAD_LABEL: &str = "holdfast.workload";
/// The period in which a container may use its part of the processors, in microseconds.
const CPU_PERIOD: i64 = 100_000;
/// The smallest part that the kernel accepts.
const CPU_QUOTA_MIN: i64 = 1_000;
/// The engine's own files with the output, from which it is copied. Output is lost if a container writes a whole file
/// before the last one has been copied.
pub const LOG_FILE_SIZE: &str = "16m";
pub const LOG_FILES: &str = "2";

/// `variable` reads this process's environment.
pub fn body(
    settings: &Settings,
    image: &Defaults,
    variable: impl Fn(&str) -> Option<OsString>,
) -> Result<ContainerCreateBody, Error> {
    let mut labels: HashMap<_, _> = settings.labels.clone().into_iter().collect();
    labels.insert(LABEL.into(), "true".into());
    let options = &settings.options;
    let (ports, stop) = (ports(settings), settings.stop());
    let stop_timeout_ms = stop.timeout_ms.or(image.stop_timeout_ms).unwrap_or(settings.stop_timeout_ms);
    let volumes = settings.volumes.iter().map(|volume| existing(volume)).collect::<Result<Vec<_>, _>>()?;
    // Engines relabel only `binds`. Otherwise `mounts` are safer, because they never create a directory.
    let (binds, mounts): (Vec<_>, Vec<_>) = volumes.into_iter().partition(|volume| volume.relabel.is_some());
    Ok(ContainerCreateBody {
        image: Some(settings.image.clone()),
        cmd: (!settings.command.is_empty()).then(|| settings.command.clone()),
        // The engine takes an empty list for the image's entry point.
        entrypoint: options
            .entrypoint
            .clone()
            .map(|words| if words.is_empty() { vec![String::new()] } else { words }),
        user: user(settings, image),
        working_dir: settings.working_dir.clone(),
        env: Some(environment(&settings.env, variable)?),
        labels: Some(labels),
        exposed_ports: Some(ports.keys().cloned().collect()),
        // Also when someone else stops the container, or the engine ends.
        stop_timeout: Some(whole_seconds(Duration::from_millis(stop_timeout_ms)).into()),
        stop_signal: stop.signal.map(|signal| signal.name().to_owned()),
        host_config: Some(HostConfig {
            port_bindings: Some(ports),
            mounts: Some(mounts.into_iter().map(mount).collect()),
            binds: (!binds.is_empty()).then(|| binds.iter().map(ToString::to_string).collect()),
            // Holdfast restarts instances. The engine would do it without a lease.
            restart_policy: Some(RestartPolicy {
                name: Some(RestartPolicyNameEnum::NO),
                maximum_retry_count: None,
            }),
            cap_add: (!options.cap_add.is_empty()).then(|| options.cap_add.clone()),
            cap_drop: (!options.cap_drop.is_empty()).then(|| options.cap_drop.clone()),
            shm_size: options.shm_bytes.map(|bytes| i64::try_from(bytes).unwrap_or(i64::MAX)),
            network_mode: settings.network.clone(),
            cgroup_parent: settings.cgroup_parent.clone(),
            log_config: Some(HostConfigLogConfig {
                typ: Some("json-file".into()),
                config: Some(
                    [("max-size", LOG_FILE_SIZE), ("max-file", LOG_FILES)]
                        .map(|(name, value)| (name.to_owned(), value.to_owned()))
                        .into(),
                ),
            }),
            ..limits(settings)
        }),
        ..ContainerCreateBody::default()
    })
}

/// `USER` or `USER:GROUP`. With only a group, the user is that of the image.
fn user(settings: &Settings, image: &Defaults) -> Option<String> {
    let Some(group) = &settings.group else { return settings.user.clone() };
    let user = settings.user.as_deref().or(image.user.as_deref()).unwrap_or("0");
    Some(format!("{}:{group}", user.split_once(':').map_or(user, |(user, _)| user)))
}

/// `duration` in seconds, rounded up, as engines want it.
pub fn whole_seconds(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis().div_ceil(1000)).unwrap_or(i32::MAX)
}

fn environment(names: &[String], variable: impl Fn(&str) -> Option<OsString>) -> Result<Vec<String>, Error> {
    let values = names.iter().filter_map(|name| Some((name, variable(name)?)));
    values
        .map(|(name, value)| {
            let value = value.into_string().map_err(|_| Error::Variable(name.clone()))?;
            Ok(format!("{name}={value}"))
        })
        .collect()
}

/// If the engine created a missing directory, a service would start without its data.
fn existing(volume: &str) -> Result<BindMount<'_>, Error> {
    let mount = BindMount::parse(volume).ok_or_else(|| Error::Volume(volume.to_owned()))?;
    if !Path::new(mount.host).exists() {
        return Err(Error::VolumeMissing { volume: volume.to_owned(), host: mount.host.into() });
    }
    Ok(mount)
}

fn mount(volume: BindMount<'_>) -> Mount {
    Mount {
        typ: Some(MountType::BIND),
        source: Some(volume.host.to_owned()),
        target: Some(volume.container.to_owned()),
        read_only: Some(volume.read_only),
        ..Mount::default()
    }
}

fn ports(settings: &Settings) -> PortMap {
    let mut map = PortMap::new();
    let network = settings.network.as_deref().unwrap_or_default();
    if matches!(network, "host" | "none") || network.starts_with("container:") {
        return map;
    }
    for (protocol, ports) in [("tcp", &settings.ports), ("udp", &settings.udp_ports)] {
        for (host, container) in ports {
            let binding = PortBinding { host_ip: None, host_port: Some(host.to_string()) };
            map.entry(format!("{container}/{protocol}")).or_default().get_or_insert_default().push(binding);
        }
    }
    map
}

fn limits(settings: &Settings) -> HostConfig {
    let resources = &settings.resources;
    let limited = |limit: u64| (limit > 0).then(|| i64::try_from(limit).unwrap_or(i64::MAX));
    let memory = limited(resources.memory_bytes);
    let cpu = limited(resources.cpu_millis.into());
    HostConfig {
        // With `nano_cpus`, engines refuse containers on hosts that can't limit processors. With a quota they warn.
        cpu_period: cpu.map(|_| CPU_PERIOD),
        cpu_quota: cpu.map(|millis| (millis * CPU_PERIOD / 1000).max(CPU_QUOTA_MIN)),
        memory,
        // Memory and swap together. By default engines allow as much swap again.
        memory_swap: memory,
        pids_limit: limited(resources.tasks.into()),
        ulimits: Some(ulimits(settings)).filter(|ulimits| !ulimits.is_empty()),
        ..HostConfig::default()
    }
}

fn ulimits(settings: &Settings) -> Vec<ResourcesUlimits> {
    const UNLIMITED: i64 = -1;
    let mut limits = settings.options.ulimits.clone();
    if let files @ 1.. = u64::from(settings.resources.open_files) {
        limits.entry("nofile".to_owned()).or_insert(Ulimit { soft: Some(files), hard: Some(files) });
    }
    let number =
        |limit: Option<u64>| Some(limit.and_then(|limit| i64::try_from(limit).ok()).unwrap_or(UNLIMITED));
    let ulimit = |(name, Ulimit { soft, hard })| ResourcesUlimits {
        name: Some(name),
        soft: number(soft),
        hard: number(hard),
    };
    limits.into_iter().map(ulimit).collect()
}

#[cfg(test)]
#[path = "container_tests.rs"]
mod tests;
