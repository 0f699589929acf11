//! The client process of a single container.

use super::{Launch, Notification, Runtime, engine, own_step, run_client};
use crate::{abilities::Abilities, exec_check::Runner};
use cluster_core::{
    ledger::{DockerSpec, PortProtocol, ReloadSpec},
    text::Text,
};
use holdfast_docker::{Settings, VARIABLE};
use holdfast_guard::spec::{GuardSpec, Step};

impl Runtime for DockerSpec {
    fn is_examined(&self, abilities: &Abilities) -> bool {
        engine::is_examined(abilities)
    }

    fn complete(&self, guard: &mut GuardSpec, launch: &Launch<'_>) -> Result<Option<Step>, Text> {
        let Launch { spec, ports, host } = *launch;
        let inner = |(name, port): (&String, &u16)| (*port, self.ports.get(name).copied().unwrap_or(*port));
        let published =
            |protocol| ports.iter().filter(|(name, _)| spec.port_uses(name, protocol)).map(inner).collect();
        let own = ["WORKLOAD", "INSTANCE", "INDEX", "NODE", "GENERATION", "ADDR"];
        let own = own.into_iter().map(|name| format!("HOLDFAST_{name}"));
        let settings = Settings {
            name: format!("holdfast-{}-{}", guard.workload, guard.index),
            image: self.image.clone(),
            pull: self.pull,
            command: spec.exec.command.clone(),
            user: spec.exec.user.clone(),
            group: spec.exec.group.clone(),
            working_dir: spec.exec.working_dir.clone(),
            env: guard.env.keys().chain(guard.secrets.keys()).cloned().chain(own).collect(),
            volumes: self.volumes.clone(),
            network: self.network.clone(),
            ports: published(PortProtocol::Tcp),
            udp_ports: published(PortProtocol::Udp),
            resources: spec.resources,
            options: (*self.options).clone(),
            ignore_healthcheck: self.ignore_healthcheck || !spec.is_service(),
            ..engine::client_settings(guard, spec, host)?
        };
        let text = serde_json::to_string(&settings).map_err(|error| error.to_string())?;
        run_client(guard, host, "docker-client", VARIABLE, text);
        Ok(Some(own_step("image download", &["docker-prepare"], &host.exe)))
    }

    fn runner(&self) -> Runner {
        Runner::Engine
    }

    fn notification(&self, method: &ReloadSpec) -> Notification<'_> {
        method.signal.map_or(Notification::CommandInside, Notification::SignalToContainer)
    }

    fn images(&self) -> Option<Settings> {
        Some(Settings { image: self.image.clone(), pull: self.pull, ..Settings::default() })
    }
}
