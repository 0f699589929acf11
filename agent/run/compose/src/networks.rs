//! The networks of a project that keep their names, and that other projects may therefore share.

use crate::project::{Definition, Project};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const BRIDGE: &str = "bridge";
/// Labels of Compose.
pub const PROJECT_LABEL: &str = "com.docker.compose.project";
pub const NETWORK_LABEL: &str = "com.docker.compose.network";

/// A network as a Compose file describes it. For an external one, `apply` records the settings that it has on that host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Network {
    pub name: String,
    pub external: bool,
    pub driver: Option<String>,
    pub driver_opts: BTreeMap<String, String>,
    pub internal: bool,
    pub attachable: bool,
    pub enable_ipv4: Option<bool>,
    pub enable_ipv6: Option<bool>,
    pub ipam: AddressManagement,
    pub labels: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AddressManagement {
    pub driver: Option<String>,
    pub config: Vec<Pool>,
    pub options: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pool {
    pub subnet: Option<String>,
    pub ip_range: Option<String>,
    pub gateway: Option<String>,
    pub aux_addresses: BTreeMap<String, String>,
}

impl Network {
    /// `None` if a setting has an unknown form.
    #[must_use]
    pub fn read(definition: &Definition) -> Option<Self> {
        Self::deserialize(definition).ok()
    }

    /// What a host creates if nothing is known of an external network.
    #[must_use]
    pub fn plain_bridge() -> Self {
        Self { driver: Some(BRIDGE.to_owned()), ..Self::default() }
    }

    /// The definition of the external network with this name, which has these settings where it exists.
    #[must_use]
    pub fn into_external(self, name: &str) -> Definition {
        match serde_json::to_value(Self { name: name.to_owned(), external: true, ..self }) {
            Ok(Value::Object(definition)) => definition,
            _ => unreachable!("a struct with strings as keys is an object"),
        }
    }

    /// Another driver needs something of its host, such as an interface, so the operator creates such an external network.
    #[must_use]
    pub fn is_created_by_holdfast(&self) -> bool {
        !self.external || self.driver.as_deref() == Some(BRIDGE)
    }

    /// Whether an existing network has all that this one asks for.
    #[must_use]
    pub fn is_fulfilled_by(&self, existing: &Self) -> bool {
        let has = |wanted: &Option<String>, found: &Option<String>| wanted.is_none() || wanted == found;
        let has_pool = |wanted: &Pool| {
            existing.ipam.config.iter().any(|found| {
                has(&wanted.subnet, &found.subnet)
                    && has(&wanted.ip_range, &found.ip_range)
                    && has(&wanted.gateway, &found.gateway)
            })
        };
        self.driver.as_deref().unwrap_or(BRIDGE) == existing.driver.as_deref().unwrap_or(BRIDGE)
            && self.internal == existing.internal
            && self.enable_ipv6.is_none_or(|wanted| wanted == existing.enable_ipv6.unwrap_or_default())
            && self.driver_opts.iter().all(|(key, value)| existing.driver_opts.get(key) == Some(value))
            && self.ipam.config.iter().all(has_pool)
    }
}

impl Project {
    /// By their keys. Empty for a project with the rules of release 0.3.
    #[must_use]
    pub fn named_networks(&self) -> BTreeMap<&str, Network> {
        let definitions = self.networks.iter().filter(|_| self.as_compose);
        definitions.filter_map(|(key, definition)| Some((key.as_str(), Network::read(definition)?))).collect()
    }

    /// Whether the network's name comes from that of the project, and wasn't chosen for sharing it.
    #[must_use]
    pub fn has_default_name(&self, key: &str, network: &Network) -> bool {
        !network.external && network.name == format!("{}_{key}", self.name)
    }

    /// Whether a service asks for a certain address in the network with this key.
    #[must_use]
    pub fn has_fixed_address_in(&self, key: &str) -> bool {
        let mut memberships =
            self.services.values().filter_map(|service| service.definition.get("networks")?.get(key));
        memberships.any(|how| !how["ipv4_address"].is_null() || !how["ipv6_address"].is_null())
    }

    /// With these labels, Compose knows a network of this project as its own after a give-back.
    #[must_use]
    pub fn with_labels(&self, key: &str, mut network: Network) -> Network {
        if !network.external {
            network.labels.insert(PROJECT_LABEL.to_owned(), self.name.clone());
            network.labels.insert(NETWORK_LABEL.to_owned(), key.to_owned());
        }
        network
    }

    /// The subnet of an external network was usually chosen by the engine of another host.
    #[must_use]
    pub fn has_fixed_subnet(&self, key: &str, network: &Network) -> bool {
        !network.ipam.config.is_empty() && (!network.external || self.has_fixed_address_in(key))
    }

    /// Those of the named networks.
    #[must_use]
    pub fn fixed_subnets(&self) -> BTreeSet<String> {
        let fixed =
            self.named_networks().into_iter().filter(|(key, network)| self.has_fixed_subnet(key, network));
        fixed.flat_map(|(_, network)| network.ipam.config).filter_map(|pool| pool.subnet).collect()
    }

    /// The name that Compose gives this container.
    #[must_use]
    pub fn container_name(&self, service: &str, number: u32) -> String {
        let chosen = self.services.get(service).and_then(|service| service.container_name.clone());
        chosen.unwrap_or_else(|| format!("{}-{service}-{number}", self.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    fn network(settings: Value) -> Network {
        Network::read(&from_value(settings).unwrap()).unwrap()
    }

    #[test]
    fn an_existing_network_may_have_more_than_the_file_asks_for() {
        let pool = json!({ "subnet": "10.1.0.0/24", "gateway": "10.1.0.1" });
        let existing =
            network(json!({ "driver": "bridge", "enable_ipv6": false, "ipam": { "config": [pool] } }));
        for (wanted, is_fulfilled) in [
            (json!({}), true),
            (json!({ "ipam": { "config": [{ "subnet": "10.1.0.0/24" }] } }), true),
            (json!({ "ipam": { "config": [{ "subnet": "10.2.0.0/24" }] } }), false),
            (
                json!({ "ipam": { "config": [{ "subnet": "10.1.0.0/24", "ip_range": "10.1.0.128/25" }] } }),
                false,
            ),
            (json!({ "internal": true }), false),
            (json!({ "enable_ipv6": true }), false),
            (json!({ "driver": "macvlan" }), false),
            (json!({ "driver_opts": { "com.docker.network.driver.mtu": "1400" } }), false),
        ] {
            assert_eq!(network(wanted.clone()).is_fulfilled_by(&existing), is_fulfilled, "{wanted}");
        }
    }

    #[test]
    fn the_recorded_subnet_of_an_external_network_is_fixed_only_by_an_address_in_it() {
        let with = |subnet: &str, external: bool| json!({ "external": external, "ipam": { "config": [{ "subnet": subnet }] } });
        let networks = json!({ "own": with("a", false), "joined": with("b", true), "pinned": with("c", true), "auto": {} });
        let definition = json!({ "networks": { "pinned": { "ipv4_address": "10.0.0.2" } } });
        let service =
            crate::project::Service { definition: from_value(definition).unwrap(), ..Default::default() };
        let project = Project {
            as_compose: true,
            networks: from_value(networks).unwrap(),
            services: [("web".to_owned(), service)].into(),
            ..Project::default()
        };
        assert_eq!(Vec::from_iter(project.fixed_subnets()), ["a", "c"]);
    }

    #[test]
    fn only_an_external_bridge_is_created() {
        for (driver, is_created) in [("bridge", true), ("macvlan", false), ("overlay", false)] {
            let recorded = network(json!({ "driver": driver })).into_external("front");
            let read = Network::read(&recorded).unwrap();
            assert_eq!((read.name.as_str(), read.is_created_by_holdfast()), ("front", is_created));
        }
    }
}
