//! The public part of a project, and the states of its services.

use crate::{
    ledger::{Pull, is_default},
    text::{Text, catalogue::compose},
};
use core::net::SocketAddr;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComposeSpec {
    pub source: ComposeSource,
    /// By the name of the service.
    pub images: BTreeMap<String, PinnedImage>,
    /// What the project mounts from its host. It doesn't move with the project.
    pub host_paths: Vec<String>,
    pub external_networks: Vec<String>,
    /// Its names, mounts and restart rules are those of Compose. From feature level 5 on, as are the fields below.
    #[serde(default, skip_serializing_if = "is_default")]
    pub as_compose: bool,
    /// For each replicated directory or volume, its place in the data. That is an absolute path if a lender has it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub directories: BTreeMap<String, String>,
    /// The networks that it creates, by their names in the engine.
    #[serde(default, skip_serializing_if = "is_default")]
    pub networks: Vec<String>,
    /// The volumes and paths that it mounts, and that aren't replicated because of `data.ignore`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub volumes: Vec<String>,
    /// The addresses of the ports that it publishes only on single addresses. Its other ports take all addresses of the host.
    #[serde(default, skip_serializing_if = "is_default")]
    pub bound_ports: Vec<SocketAddr>,
    /// The other workloads whose replicated directories it mounts.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lenders: Vec<String>,
    /// The subnets that its networks must have, in CIDR notation.
    #[serde(default, skip_serializing_if = "is_default")]
    pub subnets: Vec<String>,
    /// The settings of each network that it defines, as JSON.
    #[serde(default, skip_serializing_if = "is_default")]
    pub network_settings: BTreeMap<String, String>,
}

/// How the command line has read the project. Hosts don't use it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComposeSource {
    pub files: Vec<String>,
    pub env_files: Vec<String>,
    pub profiles: Vec<String>,
    pub allow_engine_socket: bool,
}

/// An image that is the same on each host. Without `digest` and `id`, each host decides what the name means.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PinnedImage {
    /// As the Compose file has it.
    pub name: String,
    /// Identifies the image in its registry.
    pub digest: Option<String>,
    /// Identifies the image in an engine, also if it was built or loaded there.
    pub id: Option<String>,
    /// A checksum of its layers and settings. Hosts that import the same archive have other ids, but the same content.
    pub content: Option<String>,
    pub platform: Option<String>,
    pub pull: Pull,
    /// The node that had the image at `apply`, if no registry may have it. The agents then copy it to each other.
    /// Only with `ComposeSpec::as_compose`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub origin: Option<String>,
}

impl ComposeSpec {
    /// The images that the agents copy to each other.
    pub fn local_images(&self) -> impl Iterator<Item = &PinnedImage> {
        self.images.values().filter(|image| image.is_local())
    }
}

impl PinnedImage {
    #[must_use]
    pub const fn is_local(&self) -> bool {
        self.origin.is_some() && self.id.is_some()
    }

    #[must_use]
    pub const fn is_pinned(&self) -> bool {
        self.digest.is_some() || self.id.is_some()
    }
}

/// One container of a project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceStatus {
    pub name: String,
    /// Counts the replicas of the service from 1.
    pub number: u32,
    pub state: ServiceState,
    pub restarts: u32,
    /// Why it has last exited, or was unhealthy.
    pub last_failure: Option<Text>,
    /// Only with `ComposeSpec::as_compose`, as is `problem`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub role: ServiceRole,
    #[serde(default, skip_serializing_if = "is_default")]
    pub problem: Option<ServiceProblem>,
}

/// What a service means for the clients of its project.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceRole {
    /// Clients reach it: it publishes ports, or uses the host's network or an external one.
    Entry,
    /// An entry depends on it.
    #[default]
    Needed,
    Side,
}

/// What people are told about a container, because it may not pass by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceProblem {
    CrashLoop,
    /// It keeps running.
    Unhealthy,
    /// Its restart policy doesn't start it again.
    Exited,
    /// An operator has stopped or paused it.
    Stopped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceState {
    /// For the services that it depends on, or for `docker unpause`.
    Waiting,
    Starting,
    /// It has no health check.
    Running,
    Healthy,
    Completed,
    /// It hasn't been up since its last failure.
    Restarting,
}

impl ServiceStatus {
    /// What the first service that isn't up waits for. A failure says more than the services that wait for it.
    ///
    /// While an entry works, side services and those with a problem are left out. They are reported by themselves.
    #[must_use]
    pub fn why_not_ready(services: &[Self]) -> Option<Text> {
        use ServiceState::{Restarting, Starting, Waiting};
        let serves = Self::has_working_entry(services);
        let has_problem = services.iter().any(|service| service.problem.is_some());
        let is_left_out = |service: &Self| {
            let may_wait_for_problem = service.state == Waiting && has_problem;
            serves && (service.role == ServiceRole::Side || service.problem.is_some() || may_wait_for_problem)
        };
        let late = services.iter().filter(|service| {
            matches!(service.state, Waiting | Starting | Restarting) && !is_left_out(service)
        });
        let first = late.min_by_key(|service| {
            (service.role == ServiceRole::Side, service.last_failure.is_none(), service.state == Waiting)
        })?;
        Some(first.last_failure.clone().unwrap_or_else(|| compose::WAITS_FOR_SERVICE.with(&[&first.name])))
    }

    #[must_use]
    pub fn has_working_entry(services: &[Self]) -> bool {
        services.iter().any(|service| {
            service.role == ServiceRole::Entry
                && matches!(service.state, ServiceState::Running | ServiceState::Healthy)
        })
    }

    /// A clause that names the service. Empty without a problem.
    #[must_use]
    pub fn describe_problem(&self) -> Text {
        let failure = self.last_failure.clone().unwrap_or_default();
        match self.problem {
            None => Text::default(),
            Some(ServiceProblem::CrashLoop) => compose::SERVICE_KEEPS_FAILING.with(&[&failure]),
            Some(ServiceProblem::Unhealthy) => failure,
            Some(ServiceProblem::Exited) => compose::SERVICE_NOT_RESTARTED.with(&[&failure]),
            Some(ServiceProblem::Stopped) => compose::SERVICE_STOPPED.with(&[&self.name]),
        }
    }
}
