//! Files that users write. They are written by hand, or by programs that take values from elsewhere.

use super::{Target, cluster::Cluster, texts};
use cluster_core::{
    cron::Times,
    ledger::{Body, WorkloadSpec},
    time::WallTime,
};
use holdfast_common::text_file;
use holdfast_config::{
    Context,
    alerting::{self, findings, message},
    alertmanager::{self, Secrets},
    load_text, scenario, workload,
};
use holdfast_notify::preview;
use std::{fs, path::Path};

pub const AGENT: Target =
    Target { name: "agent_file", run: agent_file, examples: || files("deploy/examples/agent.toml") };
pub const WORKLOADS: Target = Target { name: "workload_file", run: workload_file, examples: workloads };
pub const ALERTING: Target = Target { name: "alerting_file", run: alerting_file, examples: alerts };
pub const ALERTMANAGER: Target =
    Target { name: "alertmanager_file", run: alertmanager_file, examples: alertmanagers };
pub const SCENARIO: Target = Target { name: "scenario_file", run: scenario_file, examples: scenarios };

const NOW: WallTime = WallTime(1_700_000_100_000);

fn text(data: &[u8]) -> Option<String> {
    text_file::decode(data.to_vec()).ok()
}

pub fn agent_file(data: &[u8]) {
    let Some(text) = text(data) else { return };
    let context = Context { host_name: "web-1".to_owned(), ..Context::default() };
    let _ = load_text(Path::new("agent.toml"), &text, &context);
}

/// The workloads are applied, and the leader places them.
pub fn workload_file(data: &[u8]) {
    let Some(specs) = text(data).and_then(|text| workload::parse("f", &text).ok()) else { return };
    let specs: Vec<WorkloadSpec> =
        specs.iter().filter_map(|spec| workload::message::from_wire(spec).ok()).collect();
    for times in specs.iter().filter_map(|spec| Times::of(spec.schedule.as_ref()?).ok()) {
        let (_, _) = (times.after(NOW), times.last_until(NOW));
    }
    let mut cluster = Cluster::new();
    cluster.apply(Body::WorkloadsApplied { specs, if_version: None }, NOW);
    cluster.lead();
}

/// The file is checked and applied. Then an alert is raised, and each channel renders a message.
pub fn alerting_file(data: &[u8]) {
    let Some(text) = text(data) else { return };
    let host = findings::Host { now: NOW, variable: &|_| None };
    let _ = findings::findings("f", &text, &host);
    let Ok(request) = alerting::parse("f", &text) else { return };
    let config = message::from_wire(request).expect("what the file's reader accepts can be applied");
    for channel in config.channels.values() {
        let _ = preview::of(channel, preview::sample(), NOW);
    }
    let mut cluster = Cluster::new();
    cluster.apply(Body::AlertingApplied { config: Box::new(config), link_key: None }, NOW);
    let raised = serde_json::from_str(
        r#"{"AlertRaised":{"name":"NodeDead","severity":"Critical","dedup_key":"NodeDead/n2","failure":null,
            "labels":{"node":"n2"},"summary":"n2 is dead","description":""}}"#,
    );
    cluster.apply(raised.expect("an entry"), NOW);
    cluster.lead();
}

/// The translation must be a valid alerting file.
pub fn alertmanager_file(data: &[u8]) {
    let Some(text) = text(data) else { return };
    let translated = alertmanager::translate("f", Path::new("/etc"), &text, Secrets::Written);
    let Ok(translated) = translated else { return };
    let _ = alerting::parse("f", &translated.text);
}

pub fn scenario_file(data: &[u8]) {
    let _ = text(data).map(|text| scenario::faults("f", &text));
}

/// A file of the repository, and each of its parts between empty lines.
fn files(path: &str) -> Vec<Vec<u8>> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    let file = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let parts = file.split("\n\n").map(|part| part.as_bytes().to_vec());
    [file.as_bytes().to_vec()].into_iter().chain(parts).collect()
}

fn workloads() -> Vec<Vec<u8>> {
    ["workloads.toml", "batch.toml", "mariadb.toml", "wordpress/workloads.toml", "shop/shop.toml"]
        .iter()
        .flat_map(|name| files(&format!("deploy/examples/{name}")))
        .collect()
}

fn alerts() -> Vec<Vec<u8>> {
    ["alerts.toml", "alerts-all.toml"]
        .iter()
        .flat_map(|name| files(&format!("deploy/examples/{name}")))
        .collect()
}

fn alertmanagers() -> Vec<Vec<u8>> {
    files("tests/tests/peers/alertmanager-import.yml")
}

fn scenarios() -> Vec<Vec<u8>> {
    texts(&["# a rack\nnode web-2 lost\n\n  zone a   lost # with its switch\nafter 30s node web-2 back\r\n"])
}
