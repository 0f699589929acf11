//! The process `holdfast compose-client`, which stands for all containers of a Compose project, and what the agent and the
//! command line ask the engine about a project.
//!
//! Compose only creates the containers. This process starts them, in the instance's control group, so that the guard can
//! pause and kill them like a single container.

mod caveats;
mod containers;
mod edited;
mod examine;
mod exits;
mod give_back;
pub(crate) mod images;
mod imports;
mod mount_users;
mod names;
pub(crate) mod networks;
mod original;
mod output;
mod provision;
mod strays;
mod supervision;
mod survey;
mod unused_sources;
mod update;
mod volumes;

pub use edited::EditedSource;
pub use examine::{
    ExistingContainer, ExistingSource, Findings, HostState, Question, directories_of_volumes, examine,
    examine_host, host_identity,
};
pub use give_back::GiveBack;
pub use holdfast_mirror::marks::copied_with_parent_to as former_copy_of;
pub(crate) use names::name_of;
pub(crate) use original::ONE_OFF_LABEL;

use crate::{
    client::{TERMINATED, process},
    settings::Settings,
};
use cluster_core::host::OtherNetworks;
use holdfast_compose::{networks::PROJECT_LABEL, project::Installation};
use provision::Provider;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, path::PathBuf, process::ExitCode};
use supervision::Supervision;
use tokio::select;

pub const CLIENT_COMMAND: &str = "compose-client";
pub const PREPARE_COMMAND: &str = "compose-prepare";

/// Compose's own labels.
const NUMBER_LABEL: &str = "com.docker.compose.container-number";
pub(crate) const SERVICE_LABEL: &str = "com.docker.compose.service";

/// One instance of a project. Contains no secrets.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ProjectSettings {
    /// What a single container has, too. `name` is Compose's name of the project on this host.
    pub client: Settings,
    pub workload: String,
    pub node: String,
    pub installation: Installation,
    pub data: PathBuf,
    /// The file that tells the agent what was copied in on this host.
    pub originals: PathBuf,
    /// Those of the workload, by name.
    pub ports: BTreeMap<String, u16>,
    pub other_networks: OtherNetworks,
}

impl AsRef<Settings> for ProjectSettings {
    fn as_ref(&self) -> &Settings {
        &self.client
    }
}

/// Does what may take long before the start: pulls the images, and makes the first pass of an adoption.
pub fn prepare() -> ExitCode {
    process(async |settings: &ProjectSettings, docker, terminate| {
        let work = async { Provider::new(settings, docker)?.prepare().await };
        select! {
            _ = terminate.recv() => Ok(TERMINATED),
            prepared = work => prepared.map(|()| 0),
        }
    })
}

/// Runs the project of the settings in `HOLDFAST_DRIVER` until SIGTERM, or until the supervisor gives it up.
pub fn run() -> ExitCode {
    process(async |settings: &ProjectSettings, docker, terminate| {
        let provider = Provider::new(settings, docker)?;
        let plan = select! {
            _ = terminate.recv() => return Ok(TERMINATED),
            plan = provider.plan() => plan?,
        };
        // A stop waits for this, because an adoption must never end between the two sets of containers.
        let fresh = provider.create_all(&plan).await?;
        Supervision::new(provider, plan, &fresh).run(terminate).await
    })
}
