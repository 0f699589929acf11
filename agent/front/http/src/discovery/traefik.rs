//! `/v1/discovery/traefik`: a service for each port of each workload, as a dynamic configuration of Traefik. Users keep
//! their routers in a file of their own.
//!
//! A service stays in the list without servers, so that its routers stay valid and answer 503.

use super::{Selection, port_of, target};
use axum::http::Uri;
use cluster_core::ledger::{Probe, Workload};
use holdfast_node::directory::{Directory, Endpoint};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// Names of ports that speak HTTP, also before a dash, with the scheme of their URLs.
const SCHEMES: [(&str, &str); 5] =
    [("http", "http"), ("web", "http"), ("https", "https"), ("h2c", "h2c"), ("grpc", "h2c")];

/// Traefik refuses the whole configuration if a section of it is empty.
#[derive(Default, Serialize)]
pub(super) struct Configuration {
    #[serde(skip_serializing_if = "Section::is_empty")]
    http: Section,
    #[serde(skip_serializing_if = "Section::is_empty")]
    tcp: Section,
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
        let targets = || endpoints.iter().filter_map(|one| Some(target(one, *one.ports.get(port)?)));
        let by_name = scheme_by_name(port);
        if let Some(scheme) = by_name.or_else(|| scheme_by_check(workload, port)) {
            let urls: Vec<Server> = targets().map(|to| Server::Url(format!("{scheme}://{to}"))).collect();
            self.http.add(&names, &urls);
        }
        // Routers may pass TLS through. And a new check must not take a service away from its routers.
        if matches!(by_name, None | Some("https")) {
            self.tcp.add(&names, &targets().map(Server::Address).collect::<Vec<_>>());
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

fn scheme_by_name(port: &str) -> Option<&'static str> {
    let first = port.split('-').next()?;
    SCHEMES.iter().find(|(name, _)| *name == first).map(|(_, scheme)| *scheme)
}

/// The scheme with which a health check asks this port.
fn scheme_by_check(workload: &Workload, port: &str) -> Option<&'static str> {
    let number = *workload.spec.ports.get(port)?;
    workload.spec.checks.iter().find_map(|check| {
        let (Probe::Http(url) | Probe::HttpHost { url, .. } | Probe::HttpPage { url, .. }) = &check.probe
        else {
            return None;
        };
        let url = url.parse::<Uri>().ok().filter(|url| port_of(url) == number)?;
        Some(if url.scheme_str() == Some("https") { "https" } else { "http" })
    })
}
