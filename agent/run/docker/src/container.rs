//! Converts the settings to the engine's description of a container.

use crate::{error::Error, image::Defaults, settings::Settings};
use bollard::models::{
    ContainerCreateBody, HostConfig, HostConfigLogConfig, Mount, MountType, PortBinding, PortMap,
    ResourcesUlimits, RestartPolicy, RestartPolicyNameEnum,
};
use std::{collections::HashMap, ffi::OsString, path::Path, time::Duration};

/// Marks the containers that Holdfast created and may remove.
pub const LABEL: &str = "holdfast.managed";
/// Names the instance that a container belongs to.
pub const INSTANCE_LABEL: &str = "holdfast.instance";
/// The period in which a container may use its part of the processors, in microseconds.
const CPU_PERIOD: i64 = 100_000;
/// The smallest part that the kernel accepts.
const CPU_QUOTA_MIN: i64 = 1_000;
/// The engine's own files with the output, from which it is copied. Output is lost if a container writes a whole file
/// before the last one has been copied.
const LOG_FILE_SIZE: &str = "16m";
const LOG_FILES: &str = "2";

/// `variable` reads this process's environment.
pub fn body(
    settings: &Settings,
    image: &Defaults,
    variable: impl Fn(&str) -> Option<OsString>,
) -> Result<ContainerCreateBody, Error> {
    let mut labels: HashMap<_, _> = settings.labels.clone().into_iter().collect();
    labels.insert(LABEL.into(), "true".into());
    let (ports, stop) = (ports(settings), settings.stop());
    let stop_timeout_ms = stop.timeout_ms.or(image.stop_timeout_ms).unwrap_or(settings.stop_timeout_ms);
    Ok(ContainerCreateBody {
        image: Some(settings.image.clone()),
        cmd: (!settings.command.is_empty()).then(|| settings.command.clone()),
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
            mounts: Some(settings.volumes.iter().map(|volume| mount(volume)).collect::<Result<_, _>>()?),
            // Holdfast restarts instances. The engine would do it without a lease.
            restart_policy: Some(RestartPolicy {
                name: Some(RestartPolicyNameEnum::NO),
                maximum_retry_count: None,
            }),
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

/// With `volumes` the engine would create a missing directory, and a service would start without its data.
fn mount(volume: &str) -> Result<Mount, Error> {
    let invalid = || Error::Volume(volume.to_owned());
    let mut parts = volume.split(':');
    let (host, container) = parts.next().zip(parts.next()).ok_or_else(invalid)?;
    let read_only = match (parts.next(), parts.next()) {
        (None, None) => false,
        (Some("ro"), None) => true,
        _ => return Err(invalid()),
    };
    if !host.starts_with('/') || !container.starts_with('/') {
        return Err(invalid());
    }
    if !Path::new(host).exists() {
        return Err(Error::VolumeMissing { volume: volume.to_owned(), host: host.into() });
    }
    Ok(Mount {
        typ: Some(MountType::BIND),
        source: Some(host.to_owned()),
        target: Some(container.to_owned()),
        read_only: Some(read_only),
        ..Mount::default()
    })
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
        ulimits: limited(resources.open_files.into()).map(|limit| {
            vec![ResourcesUlimits { name: Some("nofile".into()), soft: Some(limit), hard: Some(limit) }]
        }),
        ..HostConfig::default()
    }
}

#[cfg(test)]
#[path = "container_tests.rs"]
mod tests;
