//! Finds the containers that a sandbox can't hold, because they would get the host's devices or its privileges.

use crate::{plan::host_paths, sandbox::HOST_CAPABILITIES};
use cluster_core::{
    ledger::{FileSource, WorkloadSpec},
    text::{Text, catalogue::rehearsals},
};
use holdfast_compose::{
    project::{Project, definition_of},
    translate::is_engine_socket,
};
use holdfast_secrets::Values;
use rustix::thread::CapabilitySet;
use std::path::Path;

/// The sandbox has these, too.
const HARMLESS_DEVICES: [&str; 6] =
    ["/dev/null", "/dev/zero", "/dev/random", "/dev/urandom", "/dev/shm", "/dev/log"];
/// The keys of a Compose service that give it devices.
const DEVICE_KEYS: [&str; 3] = ["devices", "device_cgroup_rules", "gpus"];

pub fn find(spec: &WorkloadSpec, secrets: &Values) -> Option<Text> {
    of_host_paths(&spec.name, host_paths(spec).into_iter())
        .or_else(|| of_services(&spec.name, &project_of(spec, secrets)?))
}

/// `None` for another driver, and if this host lacks the project's secret. Then it can't start either.
pub fn project_of(spec: &WorkloadSpec, secrets: &Values) -> Option<Project> {
    let encoded = match definition_of(spec)? {
        FileSource::Secret(name) => &secrets.get(name).ok()?[..],
        other => other.content()?,
    };
    Project::decode(encoded).ok()
}

fn of_host_paths<'p>(workload: &str, mut paths: impl Iterator<Item = &'p str>) -> Option<Text> {
    paths.find_map(|text| {
        let path = Path::new(text);
        if is_engine_socket(path) {
            return Some(rehearsals::USES_ENGINE.with(&[&workload]));
        }
        let is_device =
            path.starts_with("/dev") && !HARMLESS_DEVICES.iter().any(|known| path.starts_with(known));
        is_device.then(|| rehearsals::USES_DEVICE.with(&[&workload, &text]))
    })
}

fn of_services(workload: &str, project: &Project) -> Option<Text> {
    project.services.iter().find_map(|(name, service)| {
        let definition = &service.definition;
        if definition.get("privileged").is_some_and(|privileged| privileged == true) {
            return Some(rehearsals::PRIVILEGED.with(&[&workload, name]));
        }
        let mut added = service.list("cap_add").filter_map(|capability| capability.as_str());
        if let Some(capability) = added.find(|capability| acts_on_host(capability)) {
            return Some(rehearsals::NEEDS_CAPABILITY.with(&[&workload, name, &capability]));
        }
        let reserved =
            definition.get("deploy").and_then(|deploy| deploy.pointer("/resources/reservations/devices"));
        let mut lists = DEVICE_KEYS.iter().filter_map(|key| definition.get(*key)).chain(reserved);
        let devices = lists.find(|list| list.as_array().is_none_or(|devices| !devices.is_empty()))?;
        let first = devices.pointer("/0/source").or(devices.get(0)).unwrap_or(devices);
        let device = first.as_str().map_or_else(|| first.to_string(), str::to_owned);
        Some(rehearsals::USES_DEVICE.with(&[&workload, &device]))
    })
}

fn acts_on_host(capability: &str) -> bool {
    let name = capability.to_ascii_uppercase();
    let known = CapabilitySet::from_name(name.trim_start_matches("CAP_"));
    name == "ALL" || known.is_some_and(|known| HOST_CAPABILITIES.contains(&known))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_compose::project::Service;
    use serde_json::{Value, json};

    fn refusal_of(definition: &Value) -> Option<String> {
        let service = Service { definition: definition.as_object().unwrap().clone(), ..Service::default() };
        let project = Project { services: [("web".to_owned(), service)].into(), ..Project::default() };
        of_services("shop", &project).map(String::from)
    }

    #[test]
    fn privileges_and_devices_are_refused() {
        for (definition, named) in [
            (json!({ "privileged": true }), "web of shop is privileged"),
            (json!({ "devices": [{ "source": "/dev/ttyUSB0" }] }), "device /dev/ttyUSB0,"),
            (json!({ "devices": ["/dev/dri:/dev/dri"] }), "/dev/dri"),
            (json!({ "cap_add": ["NET_ADMIN", "cap_sys_time"] }), "capability cap_sys_time"),
            (json!({ "gpus": "all" }), "device all"),
            (
                json!({ "deploy": { "resources": { "reservations": { "devices": [{ "count": 1 }] } } } }),
                "count",
            ),
        ] {
            assert!(refusal_of(&definition).is_some_and(|why| why.contains(named)), "{definition}");
        }
        assert_eq!(refusal_of(&json!({ "privileged": false, "devices": [], "network_mode": "host" })), None);
    }

    #[test]
    fn mounts_of_devices_and_of_the_engine_are_refused() {
        let refusal = |path| of_host_paths("shop", ["/etc/localtime", path].into_iter());
        assert!(refusal("/var/run/docker.sock").unwrap().has(rehearsals::USES_ENGINE));
        assert!(refusal("/dev/sdb").unwrap().has(rehearsals::USES_DEVICE));
        assert!(refusal("/dev").unwrap().has(rehearsals::USES_DEVICE));
        assert_eq!((refusal("/dev/shm/cache"), refusal("/development")), (None, None));
    }
}
