//! Adds what the ledger must know of a project to its workload.

use cluster_core::{
    ledger::{ComposeSource, ComposeSpec, Driver, FileSource, FileSpec, PortProtocol, WorkloadSpec},
    limits::VALUE_BYTES,
};
use holdfast_compose::{
    networks::Network,
    project::{Installation, Project},
    translate::Translation,
};
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
};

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
    let bound_ports = if project.as_compose { bound_ports(&project, &spec) } else { Vec::new() };
    let network_settings = network_settings(&project);
    let subnets = project.fixed_subnets().into_iter().collect();
    let lenders: BTreeSet<String> = project.loans.into_values().map(|loan| loan.lender).collect();
    spec.driver = Driver::Compose(Box::new(ComposeSpec {
        source,
        images: project.services.into_iter().map(|(name, service)| (name, service.image)).collect(),
        host_paths: project.host_paths.into_iter().collect(),
        external_networks: translation.external_networks.into_iter().collect(),
        networks,
        as_compose: project.as_compose,
        bound_ports,
        subnets,
        network_settings,
        lenders: lenders.into_iter().collect(),
        ..ComposeSpec::default()
    }));
    spec
}

/// A project that joins a network with very long settings keeps to its own record of them.
fn network_settings(project: &Project) -> BTreeMap<String, String> {
    let own = project.named_networks().into_iter().filter(|(_, network)| !network.external);
    let settings = own
        .map(|(key, network)| (network.name.clone(), json!(project.with_labels(key, network)).to_string()));
    settings.filter(|(_, text)| text.len() <= VALUE_BYTES).collect()
}

/// The ledger has one port for a number. So one wildcard with that number, for TCP or UDP, takes all addresses.
fn bound_ports(project: &Project, spec: &WorkloadSpec) -> Vec<SocketAddr> {
    let mut addresses: BTreeMap<u16, BTreeSet<Option<IpAddr>>> = BTreeMap::new();
    for port in project.services.values().flat_map(|service| service.list("ports")) {
        let published = &port["published"];
        let number = published.as_str().map_or_else(|| published.to_string().parse(), str::parse::<u16>);
        let ip = port["host_ip"].as_str().and_then(|ip| ip.parse::<IpAddr>().ok());
        if let Ok(number @ 1..) = number {
            addresses.entry(number).or_default().insert(ip.filter(|ip| !ip.is_unspecified()));
        }
    }
    let mut bound = Vec::new();
    for (number, ips) in addresses {
        let is_reserved = spec.ports.values().any(|reserved| *reserved == number);
        if is_reserved && !ips.contains(&None) && bound.len() + ips.len() <= ComposeSpec::BOUND_PORTS_MAX {
            bound.extend(ips.into_iter().flatten().map(|ip| SocketAddr::new(ip, number)));
        }
    }
    bound
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::Kind;
    use holdfast_compose::project::Service;
    use serde_json::from_value;

    #[test]
    fn a_port_is_bound_only_if_none_of_its_uses_is_a_wildcard() {
        let ports = json!({ "ports": [
            { "published": "80", "host_ip": "10.0.0.100" },
            { "published": 80, "host_ip": "::1" },
            { "published": "53", "host_ip": "10.0.0.100" },
            { "published": "53", "protocol": "udp" },
            { "published": "443", "host_ip": "0.0.0.0" },
            { "target": 81, "host_ip": "10.0.0.100" },
        ] });
        let service = Service { definition: from_value(ports).unwrap(), ..Service::default() };
        let project = Project { services: [("web".to_owned(), service)].into(), ..Project::default() };
        let mut spec = WorkloadSpec::new("shop", Kind::Singleton, &[]);
        spec.ports.extend([0, 53, 80, 443].map(|number| (format!("web-{number}"), number)));
        let bound: Vec<String> = bound_ports(&project, &spec).iter().map(ToString::to_string).collect();
        assert_eq!(bound, ["10.0.0.100:80", "[::1]:80"]);
    }
}
