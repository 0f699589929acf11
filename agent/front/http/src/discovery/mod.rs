//! What load balancers and Prometheus ask: the lists of the instances that serve, and whether one serves on this host.
//!
//! The answers come from this agent's own ledger, and need no leader.

mod cache;
mod prometheus;
mod scheme;
#[cfg(test)]
mod tests;
mod traefik;

pub use cache::Lists;

use crate::{Agent, text};
use axum::{
    extract::{Path, State},
    http::{StatusCode, Uri, header::CONTENT_TYPE},
    response::{IntoResponse, Response},
};
use cluster_core::ledger::{Workload, WorkloadSpec};
use holdfast_common::addresses::host_of;
use holdfast_node::directory::{Directory, Endpoint};
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

const NO_LEDGER: &str = "this agent has no copy of the ledger that it may use; see `holdfast status`\n";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    Traefik,
    Prometheus,
}

/// The parameters of a list. An empty set selects everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Selection {
    workloads: BTreeSet<String>,
    ports: BTreeSet<String>,
}

impl Selection {
    /// Each parameter may be repeated, and may have several names between commas. The error is a sentence.
    fn parse(query: Option<&str>) -> Result<Self, &'static str> {
        let mut selection = Self::default();
        for pair in query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            let (names, values) = match pair.split_once('=') {
                Some(("workload", values)) => (&mut selection.workloads, values),
                Some(("port", values)) => (&mut selection.ports, values),
                _ => return Err("the parameters of this list are workload=NAME and port=NAME\n"),
            };
            // Names have no other character that a client would encode.
            let values = values.to_ascii_lowercase().replace("%2c", ",");
            names.extend(values.split(',').filter(|name| !name.is_empty()).map(str::to_owned));
        }
        Ok(selection)
    }

    /// The selected workloads, by name.
    fn workloads<'a>(&self, directory: Directory<'a>) -> impl Iterator<Item = &'a Workload> {
        directory.ledger.listed_workloads().map(|(_, workload)| workload).filter(|workload| {
            !workload.deleted && (self.workloads.is_empty() || self.workloads.contains(&workload.spec.name))
        })
    }

    fn has_port(&self, name: &str) -> bool {
        self.ports.is_empty() || self.ports.contains(name)
    }
}

pub async fn traefik(State(agent): State<Agent>, uri: Uri) -> Response {
    list(&agent, Format::Traefik, &uri).await
}

pub async fn prometheus(State(agent): State<Agent>, uri: Uri) -> Response {
    list(&agent, Format::Prometheus, &uri).await
}

async fn list(agent: &Agent, format: Format, uri: &Uri) -> Response {
    let selection = match Selection::parse(uri.query()) {
        Ok(selection) => selection,
        Err(sentence) => return text(StatusCode::BAD_REQUEST, sentence),
    };
    // Its copy may be of any age. This lasts until it knows a leader, and a few seconds at most.
    if agent.backend.live.borrow().is_starting {
        return text(
            StatusCode::SERVICE_UNAVAILABLE,
            "this agent has just started; ask again in a few seconds\n",
        );
    }
    match agent.lists.get(&agent.backend, format, selection).await {
        Ok(Some(body)) => ([(CONTENT_TYPE, "application/json")], body).into_response(),
        // After an error, Traefik and Prometheus keep the list that they have.
        Ok(None) => text(StatusCode::SERVICE_UNAVAILABLE, NO_LEDGER),
        Err(cause) => {
            text(StatusCode::INTERNAL_SERVER_ERROR, format!("the list can't be created: {cause}\n"))
        }
    }
}

fn render(directory: Directory<'_>, format: Format, selection: &Selection) -> Vec<u8> {
    let json = match format {
        Format::Traefik => serde_json::to_vec(&traefik::configuration(directory, selection)),
        Format::Prometheus => serde_json::to_vec(&prometheus::groups(directory, selection)),
    };
    json.expect("text can always be serialized")
}

/// `/v1/healthy/NAME`: whether clients may be sent to this host.
///
/// With `?absent=404`, a balancer can tell "no instance here" from "unknown".
pub async fn healthy(State(agent): State<Agent>, Path(name): Path<String>, uri: Uri) -> Response {
    let asks_for_404 = uri.query().is_some_and(|query| query.split('&').any(|pair| pair == "absent=404"));
    let absent = if asks_for_404 { StatusCode::NOT_FOUND } else { StatusCode::SERVICE_UNAVAILABLE };
    let (backend, name) = (&agent.backend, name.to_ascii_lowercase());
    let (live, host) = (backend.live.borrow().clone(), &backend.identity.name);
    backend.read(|ledger| {
        let directory = Directory { ledger, live: &live, me: backend.identity.node };
        if !directory.is_known() {
            return text(StatusCode::SERVICE_UNAVAILABLE, NO_LEDGER);
        }
        let Some(workload) = ledger.workloads.get(&name).filter(|workload| !workload.deleted) else {
            return text(StatusCode::NOT_FOUND, "there is no such workload; see `holdfast workload list`\n");
        };
        if directory.endpoints(workload).iter().any(|endpoint| endpoint.node == directory.me) {
            return text(StatusCode::OK, format!("{name} serves on {host}\n"));
        }
        text(absent, format!("no instance of {name} serves on {host}\n"))
    })
}

/// `HOST:PORT`, with the service address, or what the instance's node announces. An IPv6 address is in brackets.
fn target(endpoint: &Endpoint<'_>, port: u16) -> String {
    if let Some(ip) = endpoint.service_address(port) {
        return SocketAddr::new(ip, port).to_string();
    }
    let announced = endpoint.host.address.as_str();
    format!("{}:{port}", announced.rsplit_once(':').map_or(announced, |(host, _)| host))
}

/// Whether a URL or `HOST:PORT` in a workload's file leads to the workload's own host.
fn is_local(spec: &WorkloadSpec, target: &str) -> bool {
    let is_own = |ip: IpAddr| ip.is_loopback() || spec.addresses.iter().any(|address| address.ip == ip);
    host_of(target).is_some_and(|host| host == "localhost" || host.parse().is_ok_and(is_own))
}
