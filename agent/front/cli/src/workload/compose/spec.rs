//! Adds what the ledger must know of a project to its workload.

use cluster_core::ledger::{
    ComposeSource, ComposeSpec, Driver, FileSource, FileSpec, PortProtocol, WorkloadSpec,
};
use holdfast_compose::{networks::Network, project::Installation, translate::Translation};

/// Only the client reads the installed files. It gives the containers copies with the right modes.
const INSTALLED_MODE: u32 = 0o600;

pub fn complete(
    mut spec: WorkloadSpec,
    source: ComposeSource,
    translation: Translation,
    project_file: FileSource,
) -> WorkloadSpec {
    let installation = Installation::of(&spec.name);
    let installed =
        translation.installed.into_iter().map(|(path, source)| (installation.file(&path), source));
    for (path, source) in installed.chain([(installation.project(), project_file)]) {
        spec.files.insert(
            path.display().to_string(),
            FileSpec { mode: Some(INSTALLED_MODE), ..FileSpec::new(source) },
        );
    }
    for (name, (number, protocol)) in translation.ports {
        spec.port_protocols.extend((protocol != PortProtocol::Tcp).then(|| (name.clone(), protocol)));
        spec.ports.insert(name, number);
    }
    let project = translation.project;
    let created = project.named_networks().into_values().filter(Network::is_created_by_holdfast);
    let networks = created.map(|network| network.name).collect();
    spec.driver = Driver::Compose(Box::new(ComposeSpec {
        source,
        images: project.services.into_iter().map(|(name, service)| (name, service.image)).collect(),
        host_paths: project.host_paths.into_iter().collect(),
        external_networks: translation.external_networks.into_iter().collect(),
        networks,
        as_compose: project.as_compose,
        ..ComposeSpec::default()
    }));
    spec
}
