//! Tests what is replicated, what stays on a host, and what is refused.

use super::*;
use crate::{
    project::{Content, Coupling, MountKind},
    testing::{bind, config, project, read_only, translated, volume},
};
use serde_json::json;
use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

fn of(written: Value) -> Translation {
    translated(Path::new("/srv/shop"), written)
}

fn of_service(service: Value) -> Translation {
    of(json!({ "services": { "web": service } }))
}

#[test]
fn each_refusal_has_a_way_out() {
    for (service, way_out) in [
        (json!({ "image": null, "build": { "context": "." } }), "docker compose build --push"),
        (json!({ "volumes": [bind("/var/run/docker.sock", "/s")] }), "--allow-engine-socket"),
        (json!({ "volumes": [read_only("/run/", "/host")] }), "--allow-engine-socket"),
        (json!({ "post_start": [{ "command": ["true"] }] }), "entry point"),
        (json!({ "cgroup_parent": "other" }), "remove it"),
        (json!({ "key_of_the_future": 1 }), "remove it"),
        (json!({ "network_mode": "container:vpn" }), "make that a service"),
        (json!({ "ports": [{ "host_ip": "10.0.0.1", "published": "80", "target": 80 }] }), "--address"),
        (json!({ "security_opt": ["seccomp=./profile.json"] }), "absolute path"),
        (json!({ "scale": 2, "ports": [{ "published": "80", "target": 80 }] }), "use one replica"),
        (json!({ "volumes": [volume("", "v:/v")] }), "one letter"),
        (json!({ "cap_add": ["cap_chown", "NET_ADMN"], "cap_drop": ["all"] }), "like NET_ADMIN"),
        (json!({ "cap_drop": ["EVERYTHING"] }), "or ALL"),
        (json!({ "scale": 101 }), "profiles and replicas"),
    ] {
        let refusals = of_service(service.clone()).refusals;
        assert!(refusals.len() == 1 && refusals[0].contains(way_out), "{service}: {refusals:?}");
    }
    let services = json!({ "web": { "volumes": [volume("old", "/old")] } });
    let external =
        of(json!({ "services": services, "volumes": { "old": { "external": true, "name": "v" } } }));
    assert!(external.refusals[0].contains("`name: v`"), "{:?}", external.refusals);
}

#[test]
fn a_profile_that_no_service_has_is_refused() {
    let services = json!({ "web": {}, "queue": { "profiles": ["worker"] } });
    let config = config(Path::new("/srv/shop"), json!({ "services": services }));
    let named_profiles = ["worker", "*", "wroker"].map(str::to_owned).into();
    let refusals = translate(&config, &Options { named_profiles, ..Options::default() }).refusals;
    assert!(refusals.len() == 1 && refusals[0].contains("\"wroker\""), "{refusals:?}");
}

#[test]
fn mounts_are_replicated_or_a_part_of_the_version() {
    let place = tempfile::tempdir().unwrap();
    let directory = place.path().join("shop");
    fs::create_dir_all(directory.join("conf")).unwrap();
    fs::create_dir_all(directory.join("uploads")).unwrap();
    let large = vec![b'x'; 1 << 20];
    let files: [(&str, &[u8]); 5] = [
        ("conf/a.conf", b"a"),
        ("settings.ini", b"b"),
        ("app.db", b"SQLite format 3\0"),
        ("large.txt", &large),
        ("uploads/logo.svg", b"c"),
    ];
    for (name, content) in files {
        fs::write(directory.join(name), content).unwrap();
    }
    let expected = [
        (volume("db", "/0"), MountKind::Volume, "volumes/db"),
        (volume("", "/1/x"), MountKind::Volume, "anonymous/web/1%2Fx"),
        (read_only("./conf", "/2"), MountKind::ReadOnlyFiles, "project/conf"),
        (bind("./settings.ini", "/3"), MountKind::WritableFile, "project/settings.ini"),
        (bind("./app.db", "/4"), MountKind::Data, "project/app.db"),
        (read_only("./large.txt", "/5"), MountKind::Data, "project/large.txt"),
        (bind("../files/new", "/6"), MountKind::Data, "parent-1/files/new"),
        // Another service writes these.
        (read_only("./uploads", "/7"), MountKind::Data, "project/uploads"),
        (read_only("./uploads/logo.svg", "/8"), MountKind::Data, "project/uploads/logo.svg"),
    ];
    let mounts: Vec<&Value> = expected.iter().map(|(mount, ..)| mount).collect();
    let services =
        json!({ "web": { "volumes": mounts }, "worker": { "volumes": [bind("./uploads", "/u")] } });
    let result =
        translated(&directory, json!({ "services": services, "volumes": { "db": { "name": "shop_db" } } }));
    for (mount, kind, path) in &expected {
        let found = &result.project.services["web"].mounts[text(&mount["target"])];
        assert_eq!((found.kind, found.path.as_str()), (*kind, *path), "{mount}");
    }
    assert_eq!(result.sources["volumes/db"], Source::Volume("shop_db".to_owned()));
    assert!(!result.sources.contains_key("project/uploads/logo.svg"), "it is copied with its directory");
    assert_eq!(Vec::from_iter(result.installed.keys()), ["project/conf/a.conf", "project/settings.ini"]);
    let warnings = Vec::from_iter(result.notes.iter().filter(|note| note.contains("mounted as one file")));
    assert!(warnings.len() == 1 && warnings[0].contains("app.db"), "{warnings:?}");
}

#[test]
fn absolute_paths_stay_on_the_host_with_a_warning() {
    let mounts = [bind("/mnt/photos", "/p"), read_only("/etc/localtime", "/t"), bind("/data/own", "/o")];
    let result = of_service(json!({ "volumes": mounts }));
    assert_eq!(Vec::from_iter(&result.project.host_paths), ["/mnt/photos"]);
    assert_eq!(result.notes.iter().filter(|note| note.starts_with("warning")).count(), 1);
    assert_eq!(result.project.services["web"].definition["volumes"], json!(mounts));
}

#[test]
fn ports_become_those_of_the_workload() {
    let ports = json!([
        { "published": "53", "target": 53, "protocol": "tcp" },
        { "published": "53", "target": 53, "protocol": "udp" },
        { "target": 8080, "protocol": "tcp" },
    ]);
    let result = of_service(json!({ "ports": ports }));
    let expected = [("web-53", (53, PortProtocol::TcpAndUdp)), ("web-to-8080", (0, PortProtocol::Tcp))];
    assert_eq!(result.ports, expected.map(|(name, port)| (name.to_owned(), port)).into());
    assert_eq!(result.project.services["web"].assigned_ports["web-to-8080"], [2]);

    let range: Vec<Value> = (1_000..1_100).map(|port| json!({ "published": port, "target": port })).collect();
    let result = of_service(json!({ "ports": range }));
    assert_eq!((result.ports.len(), result.refusals.len()), (32, 0));
    assert_eq!(items(&result.project.services["web"].definition["ports"]).count(), 100);
}

#[test]
fn only_services_that_are_no_servers_complete() {
    let project = project(json!({
        "job": {},
        "server": { "restart": "unless-stopped" },
        "published": { "ports": [{ "published": "80", "target": 80 }] },
        "swarm": { "deploy": { "restart_policy": { "condition": "any" } } },
        "awaited": { "restart": "always" },
        "waiting": { "restart": "always", "depends_on": {
            "awaited": { "condition": "service_completed_successfully" },
            "of-another-profile": { "condition": "service_started", "required": false },
        } },
    }));
    let completing = project.services.iter().filter(|(_, service)| service.completes);
    assert_eq!(completing.map(|(name, _)| name).collect::<Vec<_>>(), ["awaited", "job"]);
    assert_eq!(project.services["waiting"].depends_on.len(), 1);
}

#[test]
fn names_of_containers_keep_their_meaning() {
    let project = project(json!({
        "vpn": { "container_name": "tunnel" },
        "db": {},
        "client": { "network_mode": "container:tunnel", "networks": null },
    }));
    let aliases = |name: &str| &project.services[name].definition["networks"]["default"]["aliases"];
    assert_eq!((aliases("vpn"), aliases("db")), (&json!(["tunnel"]), &json!(["shop-db-1"])));
    assert_eq!(project.services["client"].definition["network_mode"], "service:vpn");
    assert_eq!(project.services["client"].depends_on["vpn"].coupling, Coupling::Namespace);
}

#[test]
fn passwords_are_only_in_the_project() {
    let place = tempfile::tempdir().unwrap();
    fs::write(place.path().join("app.ini"), "password = sesame").unwrap();
    fs::write(place.path().join("token"), "other").unwrap();
    let service = json!({
        "volumes": [read_only("./app.ini", "/app.ini"), bind("/mnt/sesame", "/m")],
        "secrets": [{ "source": "token", "uid": "33", "mode": "0400" }, { "source": "shared" }],
    });
    let secrets = json!({ "token": { "file": place.path().join("token") }, "shared": { "external": true } });
    let mut config = config(place.path(), json!({ "services": { "web": service }, "secrets": secrets }));
    let variables = [("DB_PASSWORD", "sesame"), ("ADMIN_PASSWORD", "postgres")];
    config.variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    config.text = "image: postgres".to_owned();
    let result = translate(&config, &Options { data_path: "/data".to_owned(), ..Options::default() });

    assert_eq!(Vec::from_iter(&result.project.hidden), ["sesame"]);
    assert_eq!(
        result.installed,
        [("secrets/web/shared".to_owned(), FileSource::Secret("shared".into()))].into()
    );
    assert!(!result.notes.concat().contains("sesame"), "{:?}", result.notes);
    let token = &result.project.files["secrets/web/token"];
    assert!(matches!(token.content, Content::Inline(_)) && (token.user, token.mode) == (33, 0o400));
    assert!(result.project.services["web"].mounts.contains_key("/run/secrets/token"));
}

#[test]
fn a_source_keeps_its_data_however_the_file_spells_it() {
    let written = |key: &str, directory: &str| {
        let mounts = [volume(key, "/db"), bind(directory, "/files")];
        json!({ "services": { "web": { "volumes": mounts } }, "volumes": { key: { "name": "store" } } })
    };
    let first = of(written("db", "./files")).project;
    let options =
        Options { data_path: "/data".to_owned(), sources: first.sources.clone(), ..Options::default() };
    for (directory, respelled) in
        [("/srv/shop/deploy", written("renamed", "../files")), ("/home/checkout", written("db", "./files"))]
    {
        assert_eq!(translate(&config(Path::new(directory), respelled), &options).project, first);
    }
    let mut both = written("renamed", "./files");
    both["volumes"]["db"] = json!({ "name": "other" });
    both["services"]["new"] = json!({ "volumes": [volume("db", "/db")] });
    let refusals = translate(&config(Path::new("/srv/shop"), both), &options).refusals;
    assert!(refusals[0].contains("would get the data of"), "{refusals:?}");
}

#[test]
fn dynamic_addresses_keep_clear_of_fixed_ones() {
    let pool_with = |addresses: [&str; 2]| {
        let [dns, proxy] =
            addresses.map(|address| json!({ "networks": { "default": { "ipv4_address": address } } }));
        let networks = json!({ "default": { "ipam": { "config": [{ "subnet": "172.29.7.0/24" }] } } });
        let result =
            of(json!({ "services": { "db": {}, "dns": dns, "proxy": proxy }, "networks": networks }));
        result.project.networks["default"]["ipam"]["config"][0].clone()
    };
    assert_eq!(
        pool_with(["172.29.7.2", "172.29.7.254"]),
        json!({ "subnet": "172.29.7.0/24", "ip_range": "172.29.7.128/26", "gateway": "172.29.7.1" })
    );
    assert_eq!(pool_with(["172.29.7.3", "172.29.7.254"]), json!({ "subnet": "172.29.7.0/24" }));
}

#[test]
fn an_adopted_secret_keeps_the_mode_of_its_file() {
    let place = tempfile::tempdir().unwrap();
    let (source, path) = (place.path().join("token"), "secrets/web/token");
    fs::write(&source, "sesame").unwrap();
    fs::set_permissions(&source, fs::Permissions::from_mode(0o644)).unwrap();
    let services = json!({ "web": { "secrets": [{ "source": "token", "mode": "0400" }] } });
    let config =
        config(place.path(), json!({ "services": services, "secrets": { "token": { "file": source } } }));
    assert_eq!(translate(&config, &Options::default()).project.files[path].mode, 0o400);
    let adopted = translate(&config, &Options { is_adoption: true, ..Options::default() }).project;
    assert_eq!(adopted.files[path].mode, 0o644);
    let again = Options { ignored_access: adopted.ignored_access.clone(), ..Options::default() };
    assert_eq!(translate(&config, &again).project, adopted);
}
