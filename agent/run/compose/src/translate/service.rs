//! Translates one service, apart from its mounts and ports.

use super::{
    Translator, fields, items,
    keys::{self, Treatment},
    mounts::Binds,
    text,
};
use crate::{
    project::{Condition, Coupling, Dependency, Service},
    supervisor::rules::{self, UnknownPolicy},
};
use cluster_core::ledger::{ContainerOptions, PinnedImage, Pull};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The keys whose value may be `service:NAME` or `container:NAME`.
const NAMESPACES: [&str; 3] = ["network_mode", "pid", "ipc"];

impl Translator<'_> {
    pub(super) fn service(&mut self, name: &str, written: &Value, binds: &Binds) -> Service {
        let replicas = written["deploy"]["replicas"].as_u64().or(written["scale"].as_u64()).unwrap_or(1);
        let mut service = Service {
            image: self.image(name, written),
            replicas: u32::try_from(replicas).unwrap_or(u32::MAX),
            completes: completes(written),
            depends_on: self.dependencies(written),
            container_name: written["container_name"]
                .as_str()
                .filter(|_| self.options.as_compose)
                .map(str::to_owned),
            ..Service::default()
        };
        for (key, value) in fields(written).filter(|(_, value)| !value.is_null()) {
            match keys::of_service(key) {
                Treatment::Passed => drop(service.definition.insert(key.clone(), value.clone())),
                Treatment::Replaced => {}
                Treatment::Refused(way_out) => {
                    self.refuse(format!("service {name}: `{key}` isn't supported; {way_out}"))
                }
            }
        }
        if self.options.as_compose
            && let Err(UnknownPolicy(policy)) = rules::record(written, &mut service.definition)
        {
            self.refuse(format!(
                "service {name}: \"{policy}\" isn't a restart policy; write no, always, unless-stopped or on-failure[:N]"
            ));
        }
        self.deploy(name, &written["deploy"], &mut service);
        self.shared_namespaces(name, written, &mut service);
        self.add_aliases(name, written, &mut service);
        self.mounts(name, written, binds, &mut service);
        self.secrets_and_configs(name, written, &mut service);
        self.ports(name, written, &mut service);
        self.check_capabilities(name, written);
        self.check_privileges(name, written);
        service
    }

    fn image(&mut self, name: &str, written: &Value) -> PinnedImage {
        let policy = text(&written["pull_policy"]);
        let is_built = self.options.as_compose && !written["build"].is_null();
        // Compose looks for such an image in no registry.
        let is_only_built = is_built && (written["image"].is_null() || policy == "build");
        if is_built {
            self.note(format!(
                "service {name}: after `docker compose build`, apply again to update its image"
            ));
        } else if written["image"].is_null() {
            self.refuse(format!(
                "service {name}: without --as-compose, built images aren't copied; add that option, or add \
                 `image: REGISTRY/NAME:TAG` and run `docker compose build --push`"
            ));
        } else if !written["build"].is_null() {
            self.note(format!(
                "service {name}: Holdfast doesn't build its image; run `docker compose build --push` first"
            ));
        }
        if ["always", "daily", "weekly", "refresh"].contains(&policy) || policy.starts_with("every_") {
            self.result.always_pulled.insert(name.to_owned());
        }
        let usual = || format!("{}-{name}", self.result.project.name);
        PinnedImage {
            name: written["image"].as_str().map_or_else(usual, str::to_owned),
            platform: written["platform"].as_str().map(str::to_owned),
            pull: if policy == "never" || is_only_built { Pull::Never } else { Pull::Missing },
            ..PinnedImage::default()
        }
    }

    /// An optional dependency may be in a profile that isn't active.
    fn dependencies(&self, written: &Value) -> BTreeMap<String, Dependency> {
        let services = &self.config.resolved["services"];
        let dependency = |(name, how): (&String, &Value)| {
            let condition = match text(&how["condition"]) {
                "service_healthy" => Condition::Healthy,
                "service_completed_successfully" => Condition::Completed,
                _ => Condition::Started,
            };
            let coupling = if how["restart"] == true { Coupling::Update } else { Coupling::None };
            (name.clone(), Dependency { condition, coupling })
        };
        fields(&written["depends_on"])
            .filter(|(name, _)| services.get(name).is_some())
            .map(dependency)
            .collect()
    }

    fn deploy(&mut self, name: &str, deploy: &Value, service: &mut Service) {
        if fields(&deploy["resources"]).next().is_some() {
            service.definition.insert("deploy".to_owned(), json!({ "resources": deploy["resources"] }));
        }
        if fields(&deploy["placement"]).next().is_some() || deploy["mode"] == "global" {
            self.note(format!(
                "service {name}: Swarm's placement is ignored, because all services run on one host; \
                 `placement.require` in a workload file chooses the hosts"
            ));
        }
    }

    fn shared_namespaces(&mut self, name: &str, written: &Value, service: &mut Service) {
        for key in NAMESPACES {
            let Some(other) = self.service_named_by(name, key, text(&written[key])) else { continue };
            service.definition.insert(key.to_owned(), format!("service:{other}").into());
            couple(service, other, Coupling::Namespace);
        }
        let mut providers = Vec::new();
        for entry in items(&written["volumes_from"]).map(text) {
            let provider = entry.trim_end_matches(":ro").trim_end_matches(":rw");
            let reference =
                if provider.contains(':') { provider.to_owned() } else { format!("service:{provider}") };
            let Some(other) = self.service_named_by(name, "volumes_from", &reference) else { continue };
            providers.push(format!("{other}{}", &entry[provider.len()..]));
            couple(service, other, Coupling::Update);
        }
        if !providers.is_empty() {
            service.definition.insert("volumes_from".to_owned(), providers.into());
        }
    }

    fn service_named_by(&mut self, name: &str, key: &str, reference: &str) -> Option<String> {
        if let Some(other) = reference.strip_prefix("service:") {
            return Some(other.to_owned());
        }
        let container = reference.strip_prefix("container:")?;
        let mut services = fields(&self.config.resolved["services"]);
        let found =
            services.find(|(_, other)| other["container_name"] == container).map(|(other, _)| other.clone());
        if found.is_none() {
            self.refuse(format!(
                "service {name}: `{key}` names the container {container}, which wouldn't move; make that a service of the project"
            ));
        }
        found
    }

    /// Other services may use the name that Compose would give the container.
    fn add_aliases(&self, name: &str, written: &Value, service: &mut Service) {
        let usual = || format!("{}-{name}-1", self.result.project.name);
        let alias = written["container_name"].as_str().map_or_else(usual, str::to_owned);
        let networks = service.definition.get_mut("networks").and_then(Value::as_object_mut);
        for network in networks.into_iter().flat_map(|networks| networks.values_mut()) {
            let aliases = items(&network["aliases"]).cloned().chain([alias.as_str().into()]).collect();
            network["aliases"] = aliases;
        }
    }

    /// The engine would find the mistake only when it creates the container.
    fn check_capabilities(&mut self, name: &str, written: &Value) {
        for key in ["cap_add", "cap_drop"] {
            let capabilities = items(&written[key]).map(text);
            for unknown in capabilities.filter(|capability| !ContainerOptions::is_capability(capability)) {
                self.refuse(format!("service {name}: \"{unknown}\" in `{key}` isn't a capability; write one like NET_ADMIN, or ALL"));
            }
        }
    }

    fn check_privileges(&mut self, name: &str, written: &Value) {
        if written["privileged"] == true {
            self.warn(format!(
                "service {name} is privileged, so it could start processes that outlive the lease"
            ));
        }
        for key in ["devices", "gpus", "external_links"].into_iter().filter(|key| !written[key].is_null()) {
            self.warn(format!("service {name}: its `{key}` don't move; provide them on each host"));
        }
        let profiles = items(&written["security_opt"])
            .filter_map(|option| text(option).strip_prefix("seccomp")?.get(1..));
        for profile in profiles
            .filter(|profile| !["unconfined", "builtin"].contains(profile) && !profile.starts_with('/'))
        {
            self.refuse(format!(
                "service {name}: the seccomp profile {profile} wouldn't move; install it on each host, and give its absolute path"
            ));
        }
    }
}

fn couple(service: &mut Service, other: String, coupling: Coupling) {
    let known =
        service.depends_on.entry(other).or_insert(Dependency { condition: Condition::Started, coupling });
    if known.coupling != Coupling::Namespace {
        known.coupling = coupling;
    }
}

/// A service with published ports is a server, even if its file has no restart policy.
fn completes(written: &Value) -> bool {
    let by_policy = match written["deploy"]["restart_policy"]["condition"].as_str() {
        Some(condition) => condition != "any",
        None => !["always", "unless-stopped"].contains(&text(&written["restart"])),
    };
    by_policy && items(&written["ports"]).next().is_none()
}
