//! The client processes of a single container and of a Compose project.

use super::{DriverHost, client_files, own_step, run_client};
use crate::abilities::Abilities;
use cluster_core::{
    ledger::{DockerSpec, Driver, PortProtocol, STOP_TIMEOUT_MS, WorkloadSpec},
    text::{Text, catalogue::starts},
};
use holdfast_compose::project::Installation;
use holdfast_docker::{
    ClusterNames, INSTANCE_LABEL, Settings, VARIABLE,
    project::{CLIENT_COMMAND, PREPARE_COMMAND, ProjectSettings},
};
use holdfast_guard::spec::{GuardSpec, Step};
use std::collections::BTreeMap;

/// What a node needs to download the images of a workload, if it has any.
///
/// # Errors
/// A sentence: this node has no engine.
pub fn image_settings(spec: &WorkloadSpec, abilities: &Abilities) -> Result<Option<Settings>, Text> {
    let images = match &spec.driver {
        Driver::Docker(docker) => {
            Settings { image: docker.image.clone(), pull: docker.pull, ..Settings::default() }
        }
        Driver::Compose(project) => {
            Settings { project_images: project.images.values().cloned().collect(), ..Settings::default() }
        }
        Driver::Exec | Driver::Systemd { .. } => return Ok(None),
    };
    let engine = abilities.docker.as_ref().ok_or(starts::ENGINE_NOT_FOUND_YET.text())?;
    Ok(Some(Settings { socket: Some(engine.socket.clone()), ..images }))
}

/// The settings that both clients have. Also tells the guard the control group of the containers.
fn common(guard: &mut GuardSpec, spec: &WorkloadSpec, host: &DriverHost) -> Result<Settings, Text> {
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

/// Returns the step that downloads the image.
pub(super) fn single(
    guard: &mut GuardSpec,
    spec: &WorkloadSpec,
    docker: &DockerSpec,
    ports: &BTreeMap<String, u16>,
    host: &DriverHost,
) -> Result<Step, Text> {
    let inner = |(name, port): (&String, &u16)| (*port, docker.ports.get(name).copied().unwrap_or(*port));
    let published =
        |protocol| ports.iter().filter(|(name, _)| spec.port_uses(name, protocol)).map(inner).collect();
    let own = ["WORKLOAD", "INSTANCE", "INDEX", "NODE", "GENERATION", "ADDR"];
    let own = own.into_iter().map(|name| format!("HOLDFAST_{name}"));
    let settings = Settings {
        name: format!("holdfast-{}-{}", guard.workload, guard.index),
        image: docker.image.clone(),
        pull: docker.pull,
        command: spec.exec.command.clone(),
        user: spec.exec.user.clone(),
        group: spec.exec.group.clone(),
        working_dir: spec.exec.working_dir.clone(),
        env: guard.env.keys().chain(guard.secrets.keys()).cloned().chain(own).collect(),
        volumes: docker.volumes.clone(),
        network: docker.network.clone(),
        ports: published(PortProtocol::Tcp),
        udp_ports: published(PortProtocol::Udp),
        resources: spec.resources,
        options: (*docker.options).clone(),
        ignore_healthcheck: docker.ignore_healthcheck || !spec.is_service(),
        ..common(guard, spec, host)?
    };
    let text = serde_json::to_string(&settings).map_err(|error| error.to_string())?;
    run_client(guard, host, "docker-client", VARIABLE, text);
    Ok(own_step("image download", &["docker-prepare"], &host.exe))
}

/// Returns the step that downloads the images, and copies what the project adopts.
pub(super) fn project(
    guard: &mut GuardSpec,
    spec: &WorkloadSpec,
    ports: &BTreeMap<String, u16>,
    host: &DriverHost,
) -> Result<Step, Text> {
    let name = format!("holdfast-{}-{}", guard.workload, guard.instance);
    let settings = ProjectSettings {
        client: Settings { name, ..common(guard, spec, host)? },
        workload: spec.name.clone(),
        node: guard.node.clone(),
        installation: Installation::of(&spec.name),
        data: spec.data_directory().ok_or("it has no data directory")?.into(),
        originals: holdfast_volume::originals_file(&host.images(), &spec.name),
        ports: ports.clone(),
    };
    let text = serde_json::to_string(&settings).map_err(|error| error.to_string())?;
    run_client(guard, host, CLIENT_COMMAND, VARIABLE, text);
    Ok(own_step("preparation of the project", &[PREPARE_COMMAND], &host.exe))
}
