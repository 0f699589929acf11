//! What the drivers with a container engine have in common.

use super::{DriverHost, client_files, runtime};
use crate::abilities::Abilities;
use cluster_core::{
    ledger::{STOP_TIMEOUT_MS, WorkloadSpec},
    text::{Text, catalogue::starts},
};
use holdfast_docker::{ClusterNames, INSTANCE_LABEL, Settings};
use holdfast_guard::spec::GuardSpec;

pub(super) fn is_examined(abilities: &Abilities) -> bool {
    abilities.docker.is_some() || abilities.lacks.contains_key("docker")
}

/// What a node needs to download the images of a workload, if it has any.
///
/// # Errors
/// A sentence: this node has no engine.
pub fn image_settings(spec: &WorkloadSpec, abilities: &Abilities) -> Result<Option<Settings>, Text> {
    let Some(images) = runtime(&spec.driver).images() else { return Ok(None) };
    let engine = abilities.docker.as_ref().ok_or(starts::ENGINE_NOT_FOUND_YET.text())?;
    Ok(Some(Settings { socket: Some(engine.socket.clone()), ..images }))
}

/// The settings that both clients have. Also tells the guard the control group of the containers.
pub(super) fn client_settings(
    guard: &mut GuardSpec,
    spec: &WorkloadSpec,
    host: &DriverHost,
) -> Result<Settings, Text> {
    let engine = host.abilities.docker.as_ref().ok_or(starts::ENGINE_NOT_FOUND_YET.text())?;
    let (parent, path) = holdfast_docker::cgroup(engine, &guard.instance.to_string());
    guard.outside = vec![path];
    let files = client_files(guard.instance, spec);
    let is_podman = engine.name == "Podman";
    Ok(Settings {
        socket: Some(engine.socket.clone()),
        cgroup_parent: Some(parent),
        stop_timeout_ms: if files.is_some() { STOP_TIMEOUT_MS } else { spec.recovery.stop_timeout_ms },
        files,
        labels: [(INSTANCE_LABEL.to_owned(), guard.instance.to_string())].into(),
        names: host.names.clone().map(|(domain, server)| ClusterNames { domain, server, is_podman }),
        ..Settings::default()
    })
}
