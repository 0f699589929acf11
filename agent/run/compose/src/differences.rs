//! Says what a new version changes. It names keys, and never values.

use crate::project::{File, Project, Service, is_within};
use serde_json::Value;
use std::collections::BTreeSet;

/// One line for each service that is added, removed or replaced.
#[must_use]
pub fn between(old: &Project, new: &Project) -> Vec<String> {
    let mut lines = Vec::new();
    let mut changed = BTreeSet::new();
    for name in new.services.keys() {
        if !old.services.contains_key(name) {
            lines.push(format!("service {name} is added"));
            continue;
        }
        let keys = changed_keys(old, new, name);
        if !keys.is_empty() {
            lines.push(format!("service {name} is replaced, for its {}", keys.join(", ")));
            changed.insert(name.clone());
        }
    }
    for name in new.with_coupled(changed.clone()).difference(&changed) {
        lines.push(format!("service {name} is replaced with a service that it depends on"));
    }
    let removed = old.services.keys().filter(|name| !new.services.contains_key(*name));
    lines.extend(removed.map(|name| format!("service {name} is removed; its data is kept")));
    lines
}

fn changed_keys(old: &Project, new: &Project, name: &str) -> Vec<String> {
    let (before, after) = (&old.services[name], &new.services[name]);
    let keys: BTreeSet<&String> = before.definition.keys().chain(after.definition.keys()).collect();
    let differs = |key: &&String| before.definition.get(*key) != after.definition.get(*key);
    let mut changed: Vec<String> = keys.into_iter().filter(differs).cloned().collect();
    let networks = after.definition.get("networks").and_then(Value::as_object).into_iter().flatten();
    let others = [
        ("image", before.image != after.image),
        ("replicas", before.replicas != after.replicas),
        ("mounts", before.mounts != after.mounts),
        ("files", !files_of(old, before).eq(files_of(new, after))),
        ("network", networks.map(|(key, _)| key).any(|key| old.networks.get(key) != new.networks.get(key))),
    ];
    changed.extend(others.into_iter().filter(|(_, differs)| *differs).map(|(key, _)| key.to_owned()));
    changed
}

fn files_of<'p>(project: &'p Project, service: &'p Service) -> impl Iterator<Item = (&'p String, &'p File)> {
    project.files.iter().filter(|(path, _)| service.mounts.values().any(|mount| is_within(path, &mount.path)))
}
