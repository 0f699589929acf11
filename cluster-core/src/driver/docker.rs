//! A container of a Docker engine, or of one with the same API.

use super::{Capabilities, Driver, Interface};
use crate::{
    ledger::{ContainerOptions, Rejection, WorkloadSpec, ensure, is_default, is_text},
    limits::{PORTS_MAX, VOLUMES_MAX},
    text::{
        Text,
        catalogue::{checks, rejections},
    },
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DockerSpec {
    pub image: String,
    pub pull: Pull,
    /// Each is the text of a `BindMount`.
    pub volumes: Vec<String>,
    /// The engine's usual network if it isn't set.
    pub network: Option<String>,
    /// The container's port for a named port of the host. Ports that aren't listed have the same number in both.
    pub ports: BTreeMap<String, u16>,
    /// The HEALTHCHECK of the image doesn't count. From feature level 3 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ignore_healthcheck: bool,
    /// From feature level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub options: Box<ContainerOptions>,
}

/// When a node downloads an image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Pull {
    #[default]
    Missing,
    Always,
    Never,
}

impl Interface for DockerSpec {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            uses_containers: true,
            limits_resources: true,
            publishes_ports: true,
            checks_files_inside: true,
            stop_defaults: Some("image"),
            ..Capabilities::basic("docker")
        }
    }

    fn validate(&self, spec: &WorkloadSpec) -> Result<(), Rejection> {
        let name = &spec.name;
        let volumes = self.volumes.len() <= VOLUMES_MAX && self.volumes.iter().all(|volume| is_text(volume));
        let network = self.network.iter().all(|network| is_text(network));
        let ports = self.ports.len() <= PORTS_MAX && self.ports.values().all(|port| *port != 0);
        ensure(is_text(&self.image) && volumes && network && ports, || {
            format!(
                "workload {name}: its image, a volume, its network or a port of its container isn't usable"
            )
        })?;
        ensure(self.options.are_valid(), || rejections::INVALID_CONTAINER_OPTIONS.with(&[name]))
    }

    fn needs(&self, _spec: &WorkloadSpec) -> Vec<String> {
        vec!["docker".to_owned()]
    }

    fn texts(&self) -> Vec<&String> {
        let Self { image, volumes, network, ports, options, pull: _, ignore_healthcheck: _ } = self;
        [image].into_iter().chain(volumes).chain(network).chain(ports.keys()).chain(options.texts()).collect()
    }

    fn identity<'s>(&'s self, _spec: &'s WorkloadSpec) -> Vec<&'s String> {
        // The image may change with each release.
        self.volumes.iter().collect()
    }

    fn runs_same_program(&self, new: &Driver) -> bool {
        let Driver::Docker(new) = new else { return false };
        let Self { image, volumes, network, ports, options, pull: _, ignore_healthcheck: _ } = self;
        *image == new.image
            && *volumes == new.volumes
            && *network == new.network
            && *ports == new.ports
            && *options == new.options
    }

    fn awaited(&self, spec: &WorkloadSpec) -> Option<Text> {
        spec.is_service().then(|| checks::WAITS_FOR_CONTAINER.text())
    }

    fn has_own_network(&self) -> bool {
        self.network.as_deref() != Some("host")
    }

    fn container(&self) -> Option<&DockerSpec> {
        Some(self)
    }

    fn bind_mounts(&self) -> &[String] {
        &self.volumes
    }
}
