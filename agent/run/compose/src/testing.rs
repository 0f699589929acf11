//! Projects for tests, from what Compose would print.

use crate::{
    config::Config,
    plan::{LocalImage, Plan, Site, Version},
    project::{Content, Limits, Project},
    translate::{Options, Translation, translate},
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use std::path::Path;

pub const LIMITS: Limits = Limits {
    restart_attempts: 2,
    restart_window_ms: 300_000,
    backoff_min_ms: 500,
    backoff_max_ms: 30_000,
    healthy_within_ms: 120_000,
};

/// `written` has the sources of binds as the file has them. A service needs no image or network.
pub fn config(directory: &Path, mut written: Value) -> Config {
    written["name"] = "shop".into();
    if written["networks"].is_null() {
        written["networks"] = json!({ "default": { "name": "shop_default" } });
    }
    for service in written["services"].as_object_mut().unwrap().values_mut() {
        let service = service.as_object_mut().unwrap();
        service.entry("image").or_insert("app".into());
        service.entry("networks").or_insert(json!({ "default": null }));
    }
    let mut resolved = written.clone();
    let services = resolved["services"].as_object_mut().unwrap().values_mut();
    let mounts = services.filter_map(|service| service.get_mut("volumes")?.as_array_mut()).flatten();
    for mount in mounts.filter(|mount| mount["type"] == "bind") {
        let source = mount["source"].as_str().unwrap();
        let absolute = match source.strip_prefix("../") {
            Some(rest) => directory.parent().unwrap().join(rest),
            None => directory.join(source.trim_start_matches("./")),
        };
        mount["source"] = absolute.to_str().into();
    }
    Config { directory: directory.to_owned(), resolved, unresolved: written, ..Config::default() }
}

pub fn translated(directory: &Path, written: Value) -> Translation {
    translate(&config(directory, written), &Options { data_path: "/data".to_owned(), ..Options::default() })
}

pub fn project(services: Value) -> Project {
    version(Path::new("/srv/shop"), services).project
}

/// As a host would load it.
pub fn version(directory: &Path, services: Value) -> Version {
    let translation = translated(directory, json!({ "services": services }));
    assert_eq!(translation.refusals, [""; 0]);
    let content = |path: &String, content: &Content| match content {
        Content::Installed(_) => translation.installed[path].content().unwrap().to_vec(),
        Content::Inline(encoded) => BASE64_STANDARD.decode(encoded).unwrap(),
        Content::Directory | Content::Secret(_) => Vec::new(),
    };
    let files = translation.project.files.iter();
    let contents = files.map(|(path, file)| (path.clone(), content(path, &file.content))).collect();
    Version { project: Project { limits: LIMITS, ..translation.project.clone() }, contents }
}

pub fn bind(source: &str, target: &str) -> Value {
    json!({ "type": "bind", "source": source, "target": target })
}

pub fn read_only(source: &str, target: &str) -> Value {
    json!({ "type": "bind", "source": source, "target": target, "read_only": true })
}

pub fn volume(source: &str, target: &str) -> Value {
    json!({ "type": "volume", "source": source, "target": target })
}

pub fn site(data: &Path) -> Site {
    Site {
        name: "holdfast-shop-9".to_owned(),
        node: "n1".to_owned(),
        labels: [("holdfast.workload".to_owned(), "shop".to_owned())].into(),
        cgroup_parent: Some("/holdfast/9".to_owned()),
        data: data.to_owned(),
        memory: data.with_extension("memory"),
        ..Site::default()
    }
}

/// Each image has its name as its id. The image `db` has a `VOLUME`.
pub fn plan(version: Version, site: &Site) -> Plan {
    let image = |name: &str| LocalImage {
        id: name.to_owned(),
        reference: name.to_owned(),
        volumes: Vec::from_iter((name == "db").then(|| "/var/lib/db/".to_owned())),
        exposes_dns: false,
    };
    let services = version.project.services.iter();
    let images = services.map(|(name, service)| (name.clone(), image(&service.image.name))).collect();
    Plan::new(version, site, &images)
}
