//! `/v1/discovery/prometheus`: a target for each TCP port of each instance that serves, in the format of Prometheus's
//! HTTP service discovery.

use super::{Selection, is_local, scheme::Scheme, target};
use axum::http::Uri;
use cluster_core::ledger::{PortProtocol, WorkloadSpec};
use holdfast_node::directory::{Directory, Endpoint, port_of};
use percent_encoding::percent_decode_str;
use serde::Serialize;
use std::collections::BTreeMap;

/// The name for the port of `metrics.url`, if `ports` doesn't list that port.
const METRICS_PORT: &str = "metrics";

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
    #[serde(flatten)]
    request: BTreeMap<String, String>,
}

/// Ordered by workload, index and the name of the port.
pub(super) fn groups<'a>(directory: Directory<'a>, selection: &Selection) -> Vec<Group<'a>> {
    let cluster = directory.ledger.cluster.as_ref().map_or("", |cluster| cluster.name.as_str());
    let mut groups = Vec::new();
    for workload in selection.workloads(directory) {
        for endpoint in directory.endpoints(workload) {
            for (name, port) in ports(&endpoint).into_iter().filter(|(name, _)| selection.has_port(name)) {
                let labels = Labels {
                    cluster,
                    workload: &workload.spec.name,
                    index: endpoint.index.to_string(),
                    port: name,
                    node: &endpoint.host.name,
                    zone: &endpoint.host.zone,
                    request: request_labels(endpoint.spec, name, port),
                };
                groups.push(Group { targets: [target(&endpoint, port)], labels });
            }
        }
    }
    groups
}

fn ports<'a>(endpoint: &Endpoint<'a>) -> BTreeMap<&'a str, u16> {
    let with_number = |name: &'a String| Some((name.as_str(), endpoint.port(name, PortProtocol::Tcp)?));
    let mut ports: BTreeMap<&str, u16> = endpoint.ports.keys().filter_map(with_number).collect();
    if let Some(metrics) = &endpoint.spec.metrics
        && is_local(endpoint.spec, &metrics.url)
        && !ports.values().any(|port| *port == port_of(&metrics.url))
    {
        ports.entry(METRICS_PORT).or_insert(port_of(&metrics.url));
    }
    ports
}

/// Anyone who reaches the port can read the list, so it leaves out the parameters whose names have one of these words.
const CREDENTIALS: [&str; 8] = ["auth", "credential", "key", "pass", "pwd", "secret", "sig", "token"];

/// The labels from which Prometheus builds the URL that it scrapes.
fn request_labels(spec: &WorkloadSpec, name: &str, port: u16) -> BTreeMap<String, String> {
    let mut labels = BTreeMap::new();
    let metrics = spec.metrics.as_ref().filter(|metrics| port_of(&metrics.url) == port);
    let Some(url) = metrics.and_then(|metrics| metrics.url.parse::<Uri>().ok()) else {
        if Scheme::of_port(spec, name) == Some(Scheme::Https) {
            labels.insert("__scheme__".into(), Scheme::Https.word().into());
        }
        return labels;
    };
    // Prometheus encodes the values again.
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    labels.insert("__scheme__".into(), url.scheme_str().unwrap_or("http").into());
    labels.insert("__metrics_path__".into(), decode(url.path()));
    for (key, value) in url.query().unwrap_or_default().split('&').filter_map(|pair| pair.split_once('=')) {
        // Prometheus 2 refuses the whole list if one label has another character in its name.
        let is_credential = CREDENTIALS.iter().any(|word| key.to_ascii_lowercase().contains(word));
        if key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') && !is_credential {
            labels.entry(format!("__param_{key}")).or_insert_with(|| decode(&value.replace('+', " ")));
        }
    }
    labels
}
