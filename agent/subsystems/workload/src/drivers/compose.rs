//! The client process of a Compose project.

use super::{Launch, Notification, Runtime, engine, own_step, run_client};
use crate::{abilities::Abilities, exec_check::Runner};
use cluster_core::{
    ledger::{ComposeSpec, ReloadSpec},
    text::Text,
};
use holdfast_compose::project::Installation;
use holdfast_docker::{
    Settings, VARIABLE,
    project::{CLIENT_COMMAND, PREPARE_COMMAND, ProjectSettings},
};
use holdfast_guard::spec::{GuardSpec, Step};

impl Runtime for ComposeSpec {
    fn is_examined(&self, abilities: &Abilities) -> bool {
        engine::is_examined(abilities)
    }

    fn complete(&self, guard: &mut GuardSpec, launch: &Launch<'_>) -> Result<Option<Step>, Text> {
        let Launch { spec, ports, host } = *launch;
        let name = format!("holdfast-{}-{}", guard.workload, guard.instance);
        let settings = ProjectSettings {
            client: Settings { name, ..engine::client_settings(guard, spec, host)? },
            workload: spec.name.clone(),
            node: guard.node.clone(),
            installation: Installation::of(&spec.name),
            data: spec.data_directory().ok_or("it has no data directory")?.into(),
            originals: holdfast_volume::originals_file(&host.images(), &spec.name),
            ports: ports.clone(),
            other_networks: host.other_networks.clone(),
        };
        let text = serde_json::to_string(&settings).map_err(|error| error.to_string())?;
        run_client(guard, host, CLIENT_COMMAND, VARIABLE, text);
        // It also copies what the project adopts into the data, so it comes after a restore.
        guard
            .steps
            .before_start
            .insert(0, own_step("preparation of the project", &[PREPARE_COMMAND], &host.exe));
        Ok(None)
    }

    fn runner(&self) -> Runner {
        Runner::Project
    }

    fn notification(&self, _method: &ReloadSpec) -> Notification<'_> {
        Notification::OrderToClient
    }

    fn images(&self) -> Option<Settings> {
        Some(Settings { project_images: self.images.values().cloned().collect(), ..Settings::default() })
    }
}
