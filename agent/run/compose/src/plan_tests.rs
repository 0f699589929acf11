//! Tests the file that Compose gets on a host, and which services an update replaces.

use super::*;
use crate::{
    differences,
    project::Original,
    testing::{plan, read_only, site, version, volume},
};

fn of(services: Value) -> Plan {
    plan(version(Path::new("/srv/shop"), services), &site(Path::new("/data")))
}

#[test]
fn the_engine_never_starts_a_container_by_itself() {
    let policy = json!({ "restart_policy": { "condition": "any" } });
    let plan = of(json!({ "a": { "restart": "always" }, "b": { "deploy": policy } }));
    for name in ["a", "b"] {
        let service = &plan.file["services"][name];
        assert_eq!((&service["restart"], &service["deploy"]), (&json!("no"), &json!({ "replicas": 1 })));
        assert_eq!(service["cgroup_parent"], "/holdfast/9");
        assert_eq!(service["labels"]["holdfast.workload"], "shop");
    }
    assert_eq!(plan.file["networks"]["default"], json!({ "labels": { "holdfast.workload": "shop" } }));
}

#[test]
fn compose_replaces_no_variable_a_second_time() {
    let plan =
        of(json!({ "a": { "environment": { "HASH": "$2y$10$abc" }, "command": ["echo", "${HOME}"] } }));
    assert_eq!(plan.file["services"]["a"]["environment"]["HASH"], "$$2y$$10$$abc");
    assert_eq!(plan.file["services"]["a"]["command"][1], "$${HOME}");
}

#[test]
fn a_volume_of_the_image_is_in_the_data_unless_something_else_is_mounted_there() {
    let plan = of(json!({
        "plain": { "image": "db" },
        "named": { "image": "db", "volumes": [volume("db", "/var/lib/db")] },
        "memory": { "image": "db", "tmpfs": ["/var/lib/db:size=1m"] },
        "borrower": { "image": "db", "volumes_from": ["named:ro"] },
    }));
    let sources =
        |name: &str| Vec::from_iter(plan.services[name].mounts.values().map(|one| one.source.clone()));
    assert_eq!(sources("plain"), [Path::new("/data/anonymous/plain/var%2Flib%2Fdb")]);
    assert_eq!(sources("named"), [Path::new("/data/volumes/db")]);
    assert!(sources("memory").is_empty() && sources("borrower").is_empty());
}

#[test]
fn host_names_and_assigned_ports_are_filled_in() {
    let services =
        json!({ "web_1": { "ports": [{ "target": 80 }] }, "queue": {}, "own": { "hostname": "x" } });
    let mut version = version(Path::new("/srv/shop"), services);
    let hostnames = [("queue".to_owned(), "3f70b2eadcff".to_owned())].into();
    version.project.original = Some(Original { node: "n1".to_owned(), runs: true, hostnames });
    let site = Site { ports: [("web-1-to-80".to_owned(), 20_001)].into(), ..site(Path::new("/data")) };
    let services = &plan(version, &site).file["services"];
    assert_eq!(
        ["web_1", "queue", "own"].map(|name| &services[name]["hostname"]),
        ["web-1", "3f70b2eadcff", "x"]
    );
    assert_eq!(services["web_1"]["ports"][0]["published"], "20001");
}

#[test]
fn an_update_replaces_the_changed_services_and_those_coupled_to_them() {
    let services = |password: &str, extra: &str| {
        json!({
            "db": { "environment": { "PASSWORD": password } },
            "web": { "depends_on": { "db": { "condition": "service_started" } } },
            "pool": { "depends_on": { "db": { "condition": "service_started", "restart": true } } },
            "sidecar": { "network_mode": "service:pool", "networks": null },
            extra: {},
        })
    };
    let (old, new) = (of(services("sesame", "gone")), of(services("sesame2", "added")));
    assert!(old.changed_by(&of(services("sesame", "gone"))).is_empty());
    assert_eq!(Vec::from_iter(old.changed_by(&new)), ["added", "db", "gone", "pool", "sidecar"]);
    assert_eq!(
        differences::between(&old.version.project, &new.version.project),
        [
            "service added is added",
            "service gone is removed; the data is kept",
            "service db is replaced (changed: environment)",
            "services pool and sidecar are replaced together with a dependency",
        ]
    );
}

#[test]
fn an_edited_file_replaces_its_service_and_a_confidential_one_stays_in_memory() {
    let place = tempfile::tempdir().unwrap();
    let with = |content: &str| {
        fs::write(place.path().join("web.conf"), content).unwrap();
        let services = json!({ "web": { "volumes": [read_only("./web.conf", "/web.conf")] }, "db": {} });
        plan(version(place.path(), services), &site(Path::new("/data")))
    };
    let (old, new) = (with("one"), with("BEGIN PRIVATE KEY"));
    assert_eq!(Vec::from_iter(old.changed_by(&new)), ["web"]);
    assert!(old.services["web"].mounts["/web.conf"].source.starts_with("/data"));
    assert!(new.services["web"].mounts["/web.conf"].source.starts_with("/data.memory"));
}

#[test]
fn a_project_of_format_1_is_read_whole() {
    let stored = include_bytes!("../fixtures/project-1.json");
    let written_again: Value = serde_json::from_slice(&Project::decode(stored).unwrap().encode()).unwrap();
    assert_eq!(written_again, serde_json::from_slice::<Value>(stored).unwrap());
    let error = |bytes: &[u8]| Project::decode(bytes).unwrap_err().to_string();
    assert!(error(br#"{"version": 3}"#).contains("a newer release"));
    assert!(!error(br#"{"version": 1, "name": ["sesame"]}"#).contains("sesame"));
}

#[test]
fn a_namesake_renames_only_the_default_networks_that_nobody_joins() {
    let mut version = version(Path::new("/srv/shop"), json!({ "web": { "image": "web" } }));
    version.project.as_compose = true;
    let name = format!("{}_default", version.project.name);
    version
        .project
        .networks
        .insert("default".to_owned(), [("name".to_owned(), json!(name))].into_iter().collect());
    let site = Site { has_namesake: true, ..site(Path::new("/data")) };
    assert!(plan(version.clone(), &site).networks.is_empty());
    let site = Site { joined_networks: [name.clone()].into(), ..site };
    assert_eq!(plan(version, &site).networks["default"].name, name);
}
