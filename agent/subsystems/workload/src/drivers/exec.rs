//! A process of the host: the workload's own command, or the server of a database or a volume.

use super::{Launch, Notification, Runtime, client_files};
use crate::{abilities::Abilities, exec_check::Runner};
use cluster_core::{
    driver::exec::Process,
    ledger::{DATABASE_PORT, DatabaseSpec, ReloadSpec, ServerSpec, Storage, VOLUME_PORT, listed_name},
    text::Text,
};
use holdfast_database::protocol;
use holdfast_guard::spec::{GuardSpec, Step, StopMethod};

impl Runtime for Process {
    fn is_examined(&self, _abilities: &Abilities) -> bool {
        true
    }

    fn complete(&self, guard: &mut GuardSpec, launch: &Launch<'_>) -> Result<Option<Step>, Text> {
        guard.group.clone_from(&launch.spec.exec.group);
        guard.stop_method = Some(StopMethod::of(&launch.spec.recovery));
        match &launch.spec.storage {
            Storage::Servers(ServerSpec::Postgresql(database)) => database_server(guard, launch, database)?,
            Storage::Servers(ServerSpec::Volume(_)) => volume_server(guard, launch)?,
            Storage::None | Storage::Snapshots(_) | Storage::Volume { .. } | Storage::Conflicting(_) => {}
        }
        Ok(None)
    }

    fn runner(&self) -> Runner {
        Runner::Guard
    }

    fn notification(&self, method: &ReloadSpec) -> Notification<'_> {
        method.signal.map_or(Notification::CommandInside, Notification::SignalToProcess)
    }
}

fn database_server(guard: &mut GuardSpec, launch: &Launch<'_>, database: &DatabaseSpec) -> Result<(), Text> {
    let Launch { spec, ports, host } = *launch;
    let port = ports.get(DATABASE_PORT).copied().ok_or("it has no port")?;
    let settings = protocol::Settings {
        socket: client_files(guard.instance, spec).ok_or("/run/holdfast can't be written")?.socket(),
        engine: host.abilities.docker.as_ref().map(|engine| engine.socket.clone()),
        ..protocol::Settings::of(&spec.name, database, port, &host.guards)
    };
    guard.command = vec![host.exe.display().to_string(), protocol::COMMAND.to_owned()];
    guard.env.insert(
        protocol::VARIABLE.to_owned(),
        serde_json::to_string(&settings).map_err(|error| error.to_string())?,
    );
    guard.asks_for_lease = true;
    guard.freeze_for_ms = spec.freeze_for_ms();
    Ok(())
}

fn volume_server(guard: &mut GuardSpec, launch: &Launch<'_>) -> Result<(), Text> {
    let Launch { spec, ports, host } = *launch;
    // The copy may have been placed here before the agent's unit was changed.
    holdfast_volume::check_shared_mounts().map_err(|error| error.to_string())?;
    let settings = holdfast_volume::Settings {
        service: listed_name(&spec.name).to_owned(),
        node: host.node,
        images: host.images(),
        port: ports.get(VOLUME_PORT).copied().ok_or("it has no port")?,
        socket: client_files(guard.instance, spec).ok_or("/run/holdfast can't be written")?.socket(),
        certificate: host.certificate.clone(),
    };
    let text = serde_json::to_string(&settings).map_err(|error| error.to_string())?;
    guard.command = vec![host.exe.display().to_string(), holdfast_volume::SERVER_COMMAND.to_owned()];
    guard.env.insert(holdfast_volume::VARIABLE.to_owned(), text);
    guard.shares_mounts = true;
    Ok(())
}
