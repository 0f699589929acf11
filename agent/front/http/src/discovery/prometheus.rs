//! `/v1/discovery/prometheus`: a target for each port of each instance that serves, in the format of Prometheus's HTTP
//! service discovery.

use super::{Selection, port_of, target};
use axum::http::Uri;
use holdfast_node::directory::Directory;
use serde::Serialize;

#[derive(Serialize)]
pub(super) struct Group<'a> {
    targets: [String; 1],
    labels: Labels<'a>,
}

#[derive(Serialize)]
struct Labels<'a> {
    cluster: &'a str,
    workload: &'a str,
    index: String,
    /// The name of the port.
    port: &'a str,
    node: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    zone: &'a str,
    #[serde(rename = "__scheme__", skip_serializing_if = "Option::is_none")]
    scheme: Option<String>,
    #[serde(rename = "__metrics_path__", skip_serializing_if = "Option::is_none")]
    path: Option<String>,
}

/// Ordered by workload, index and the name of the port.
pub(super) fn groups<'a>(directory: Directory<'a>, selection: &Selection) -> Vec<Group<'a>> {
    let cluster = directory.ledger.cluster.as_ref().map_or("", |cluster| cluster.name.as_str());
    let mut groups = Vec::new();
    for workload in selection.workloads(directory) {
        let metrics = workload.spec.metrics.as_ref().and_then(|metrics| metrics.url.parse::<Uri>().ok());
        for endpoint in directory.endpoints(workload) {
            for (name, port) in endpoint.ports.iter().filter(|(name, _)| selection.has_port(name)) {
                let metrics = metrics.as_ref().filter(|url| port_of(url) == *port);
                let labels = Labels {
                    cluster,
                    workload: &workload.spec.name,
                    index: endpoint.index.to_string(),
                    port: name,
                    node: &endpoint.host.name,
                    zone: &endpoint.host.zone,
                    scheme: metrics.and_then(Uri::scheme_str).map(str::to_owned),
                    path: metrics.map(|url| url.path().to_owned()),
                };
                groups.push(Group { targets: [target(&endpoint, *port)], labels });
            }
        }
    }
    groups
}
