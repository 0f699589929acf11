//! `/v1/discovery/traefik`: a service for each port of each workload, as a dynamic configuration of Traefik. Users keep
//! their routers in a file of their own.
//!
//! A service stays in the list without servers, so that its routers stay valid and answer 503.

use super::{Selection, scheme::Scheme, target};
use cluster_core::ledger::{PortProtocol, Workload};
use holdfast_node::directory::{Directory, Endpoint};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// Traefik refuses the whole configuration if a section of it is empty.
#[derive(Default, Serialize)]
pub(super) struct Configuration {
    #[serde(skip_serializing_if = "Section::is_empty")]
    http: Section,
    #[serde(skip_serializing_if = "Section::is_empty")]
    tcp: Section,
    #[serde(skip_serializing_if = "Section::is_empty")]
    udp: Section,
}

#[derive(Default, Serialize)]
struct Section {
    services: BTreeMap<String, Service>,
}

impl Section {
    fn is_empty(&self) -> bool {
        self.services.is_empty()
    }

    fn add(&mut self, names: &[String], servers: &[Server]) {
        for name in names {
            let load_balancer = LoadBalancer { servers: servers.to_vec() };
            self.services.insert(name.clone(), Service { load_balancer });
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Service {
    load_balancer: LoadBalancer,
}

#[derive(Serialize)]
struct LoadBalancer {
    servers: Vec<Server>,
}

#[derive(Clone, Serialize)]
#[serde(rename_all = "lowercase")]
enum Server {
    Url(String),
    Address(String),
}

pub(super) fn configuration(directory: Directory<'_>, selection: &Selection) -> Configuration {
    let mut configuration = Configuration::default();
    for workload in selection.workloads(directory).filter(|workload| workload.spec.is_service()) {
        let endpoints = directory.endpoints(workload);
        // During an update, old instances may have other ports.
        let of_instances = endpoints.iter().flat_map(|endpoint| endpoint.ports.keys());
        let ports: BTreeSet<&String> = workload.spec.ports.keys().chain(of_instances).collect();
        for port in ports.into_iter().filter(|port| selection.has_port(port)) {
            configuration.add_port(workload, port, &endpoints);
        }
    }
    configuration
}

impl Configuration {
    fn add_port(&mut self, workload: &Workload, port: &str, endpoints: &[Endpoint<'_>]) {
        let names = service_names(workload, port);
        let addresses = |protocol| -> Vec<Server> {
            endpoints
                .iter()
                .filter_map(|one| Some(Server::Address(target(one, one.port(port, protocol)?))))
                .collect()
        };
        let specs = || [&workload.spec].into_iter().chain(endpoints.iter().map(|one| one.spec));
        let uses =
            |protocol| specs().any(|spec| spec.ports.contains_key(port) && spec.port_uses(port, protocol));
        if uses(PortProtocol::Udp) {
            self.udp.add(&names, &addresses(PortProtocol::Udp));
        }
        if !uses(PortProtocol::Tcp) {
            return;
        }
        if let Some(newest) = specs().find_map(|spec| Scheme::of_port(spec, port)) {
            let url = |one: &Endpoint<'_>| {
                let scheme = Scheme::of_port(one.spec, port).unwrap_or(newest).word();
                Some(Server::Url(format!("{scheme}://{}", target(one, one.port(port, PortProtocol::Tcp)?))))
            };
            self.http.add(&names, &endpoints.iter().filter_map(url).collect::<Vec<_>>());
        }
        // Routers may pass TLS through. And a new check must not take a service away from its routers.
        if matches!(Scheme::by_name(port), None | Some(Scheme::Https)) {
            self.tcp.add(&names, &addresses(PortProtocol::Tcp));
        }
    }
}

/// `WORKLOAD_PORT`, and `WORKLOAD` for the port `http` or the only port. Names have no underscore, so these are unique.
fn service_names(workload: &Workload, port: &str) -> Vec<String> {
    let (name, ports) = (&workload.spec.name, &workload.spec.ports);
    if port == "http" {
        return vec![name.clone()];
    }
    let is_only = ports.len() == 1 && ports.contains_key(port);
    is_only.then(|| name.clone()).into_iter().chain([format!("{name}_{port}")]).collect()
}
