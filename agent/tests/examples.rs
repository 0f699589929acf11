//! The sites in deploy/examples, and the files of the playbook there, are valid. Ansible itself isn't needed.

#![allow(clippy::unwrap_used, reason = "a test that can't go on fails")]

use cluster_core::ledger::Body;
use holdfast_config::{Context, alerting, load_text, workload};
use holdfast_node::testing::TestCluster;
use std::{fs, path::Path};

const PLAYBOOK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/examples/ansible");

fn read(name: &str) -> String {
    fs::read_to_string(Path::new(PLAYBOOK).join(name)).unwrap()
}

#[test]
fn the_workloads_and_the_alerting_file_are_accepted() {
    let staged = tempfile::tempdir().unwrap();
    for made_by_playbook in ["app.py", "hosts", "nginx.conf"] {
        assert!(read("tasks/cluster.yml").contains(&format!(" {made_by_playbook}: ")));
        fs::write(staged.path().join(made_by_playbook), "").unwrap();
    }
    let mut names = Vec::new();
    for file in fs::read_dir(Path::new(PLAYBOOK).join("files/workloads")).unwrap().flatten() {
        let specs = workload::parse(
            &staged.path().join(file.file_name()).to_string_lossy(),
            &fs::read_to_string(file.path()).unwrap(),
        );
        names.extend(specs.unwrap().into_iter().map(|spec| spec.name));
    }
    names.sort();
    assert_eq!(names, ["app", "db", "web"]);
    alerting::parse("alerts.toml", &read("files/alerts.toml")).unwrap();
}

#[test]
fn the_settings_of_the_first_host_are_accepted() {
    let template = read("templates/agent.toml.j2");
    let (first_host, _) = template.split_once("{% if joins").unwrap();
    let lines: Vec<&str> = first_host.lines().filter(|line| !line.starts_with("{%")).collect();
    let mut text = lines.join("\n");
    for (name, value) in
        [("inventory_hostname", "shop-1"), ("holdfast_zone", "cellar"), ("holdfast_address", "127.0.0.1")]
    {
        text = text.replace(&format!("{{{{ {name} }}}}"), value);
    }
    assert_eq!(load_text(Path::new("agent.toml"), &text, &Context::default()).unwrap().name, "shop-1");
}

#[test]
fn the_ledger_accepts_the_sites() {
    for (name, workloads) in [("../shop/shop.toml", 3), ("../wordpress/workloads.toml", 6)] {
        let specs = workload::parse(&format!("{PLAYBOOK}/{name}"), &read(name)).unwrap();
        let specs = specs.iter().map(|spec| workload::message::from_wire(spec).unwrap()).collect();
        let mut cluster = TestCluster::founded();
        cluster.play(Body::WorkloadsApplied { specs, if_version: None });
        assert_eq!(cluster.ledger.listed_workloads().count(), workloads, "{name}");
    }
}
