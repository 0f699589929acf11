//! What the agent tells the process that runs a container.

use crate::error::Error;
use cluster_core::ledger::{ContainerOptions, PinnedImage, Pull, Resources};
use holdfast_guard::client_files::{ClientFiles, StopSettings};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf};

/// The environment variable with the settings as JSON.
pub const VARIABLE: &str = "HOLDFAST_DRIVER";

/// One container. Contains no secrets: of environment variables only the names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// The engine's socket. `None`: the first of `DOCKER_HOST`, Docker's and Podman's usual sockets that exists.
    /// `DOCKER_HOST` may be a variable for the container, so the agent should set the one that `engine` returned.
    pub socket: Option<PathBuf>,
    /// The container's name. A leftover container of this name is removed if it was made by Holdfast.
    pub name: String,
    pub image: String,
    pub pull: Pull,
    /// Docker's file with the credentials for registries. `None`: `.docker/config.json` in the home directory.
    pub credentials: Option<PathBuf>,
    /// The arguments for the image's entry point. Empty: the image's own.
    pub command: Vec<String>,
    pub user: Option<String>,
    /// `None`: the primary group of the user.
    pub group: Option<String>,
    pub working_dir: Option<String>,
    /// Names of variables that this process passes on to the container, if they are set. Everyone with access to the
    /// engine can read their values.
    pub env: Vec<String>,
    /// Each is the text of a `BindMount`. The path on the host must exist.
    pub volumes: Vec<String>,
    /// `None`: the engine's usual network.
    pub network: Option<String>,
    /// TCP ports of the container by ports of the host. Not used with networks that have no ports of their own, such as
    /// `host`.
    pub ports: BTreeMap<u16, u16>,
    /// The same for UDP.
    pub udp_ports: BTreeMap<u16, u16>,
    pub resources: Resources,
    /// The first part of what `cgroup` returns.
    pub cgroup_parent: Option<String>,
    /// Time between the stop signal and SIGKILL, unless `files` or the image has one.
    pub stop_timeout_ms: u64,
    /// Where the client reads how to stop the container, and writes whether it is ready.
    pub files: Option<ClientFiles>,
    /// The container is ready once it runs.
    pub ignore_healthcheck: bool,
    pub labels: BTreeMap<String, String>,
    /// `None`: the agent answers no DNS.
    pub names: Option<ClusterNames>,
    pub options: ContainerOptions,
    /// Those of a Compose project. `prepare` provides them instead of `image`.
    pub project_images: Vec<PinnedImage>,
}

/// Where a container's questions for the cluster's names go.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterNames {
    /// In lower case, without a dot at its end.
    pub domain: String,
    /// The agent's port on the host's loopback interface.
    pub server: SocketAddr,
    pub is_podman: bool,
}

impl Settings {
    /// The settings for a stop that are in force now.
    pub(crate) fn stop(&self) -> StopSettings {
        self.files.as_ref().and_then(ClientFiles::stop_settings).unwrap_or_default()
    }
}

pub(crate) fn from_environment<S: serde::de::DeserializeOwned>() -> Result<S, Error> {
    let text = std::env::var(VARIABLE).map_err(|e| Error::Settings(e.to_string()))?;
    serde_json::from_str(&text).map_err(|e| Error::Settings(e.to_string()))
}

impl AsRef<Self> for Settings {
    fn as_ref(&self) -> &Self {
        self
    }
}
