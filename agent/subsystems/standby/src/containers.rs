//! What containers need of a standby: free subnets, devices, a network and an image.
//!
//! The images and external networks of Compose projects are part of the host's examination, which also pulls the images.

use crate::setup::named;
use cluster_core::{
    ledger::{DockerSpec, FileSource, Pull, WorkloadSpec},
    text::{
        Text,
        catalogue::{relations, standbys},
    },
};
use holdfast_compose::project::{Installation, Project};
use holdfast_docker::inventory::{Image, Inventory, Network};
use holdfast_secrets::Values;
use std::{net::IpAddr, path::PathBuf, time::Duration};
use tokio::time::timeout;

const ANSWERED_WITHIN: Duration = Duration::from_secs(2);
/// Values of `docker.network` and of Compose's `network_mode` that name no network.
const NETWORK_MODES: [&str; 7] = ["bridge", "default", "host", "none", "pasta", "private", "slirp4netns"];

/// The engine doesn't answer. It may just be restarting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoAnswer;

/// What a Compose project needs.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ProjectNeeds {
    pub subnets: Vec<String>,
    pub devices: Vec<PathBuf>,
    /// The networks that it would use as they are, or would replace.
    pub networks: Vec<String>,
    /// The values of `network_mode`, except networks that the project defines.
    pub network_modes: Vec<String>,
}

impl ProjectNeeds {
    /// `None` for another kind of workload, and until this host has decrypted the project.
    pub fn read(spec: &WorkloadSpec, secrets: &Values) -> Option<Self> {
        let file = spec.files.get(Installation::of(&spec.name).project().to_str()?)?;
        let FileSource::Secret(name) = &file.source else { return None };
        Some(Self::of(&Project::decode(secrets.get(name).ok()?).ok()?))
    }

    fn of(project: &Project) -> Self {
        let created = project.networks.iter().filter(|(key, network)| {
            network.get("external").is_none_or(|is| is != true) || project.has_fixed_address_in(key)
        });
        let pools = created.filter_map(|(_, network)| network.get("ipam")?["config"].as_array()).flatten();
        let started = project.services.values().filter(|service| service.replicas > 0);
        let networks: Vec<_> = project.named_networks().into_values().map(|network| network.name).collect();
        let network_modes = started
            .clone()
            .filter_map(|service| service.definition.get("network_mode")?.as_str())
            .map(str::to_owned)
            .filter(|mode| !networks.contains(mode))
            .collect();
        // Older versions of Compose write a device as "SOURCE:TARGET".
        let devices = started
            .flat_map(|service| service.list("devices"))
            .filter_map(|device| device["source"].as_str().or_else(|| device.as_str()?.split(':').next()));
        Self {
            subnets: pools.filter_map(|pool| pool["subnet"].as_str()).map(str::to_owned).collect(),
            devices: devices.filter(|source| source.starts_with('/')).map(PathBuf::from).collect(),
            networks,
            network_modes,
        }
    }
}

/// The container engine. It is contacted only if a workload needs an answer.
#[derive(Default)]
pub struct Engine {
    connection: Option<Result<Inventory, NoAnswer>>,
    /// Valid for one round.
    networks: Option<Vec<Network>>,
}

async fn answer<T, E>(request: impl Future<Output = Result<T, E>>) -> Result<T, NoAnswer> {
    timeout(ANSWERED_WITHIN, request).await.ok().and_then(Result::ok).ok_or(NoAnswer)
}

impl Engine {
    /// Keeps a working connection, because a new one makes the engine run several programs for their versions.
    pub fn begin_round(&mut self) {
        self.networks = None;
        self.connection = self.connection.take().filter(Result::is_ok);
    }

    /// After a failure, the engine isn't asked again in this round.
    fn note<T>(&mut self, answer: Result<T, NoAnswer>) -> Result<T, NoAnswer> {
        if answer.is_err() {
            self.connection = Some(Err(NoAnswer));
        }
        answer
    }

    async fn inventory(&mut self) -> Result<&Inventory, NoAnswer> {
        if self.connection.is_none() {
            self.connection = Some(answer(Inventory::open()).await);
        }
        self.connection.iter().flatten().next().ok_or(NoAnswer)
    }

    async fn networks(&mut self) -> Result<&[Network], NoAnswer> {
        if self.networks.is_none() {
            let networks = answer(self.inventory().await?.networks()).await;
            self.networks = Some(self.note(networks)?);
        }
        self.networks.as_deref().ok_or(NoAnswer)
    }

    /// `None` if the image is missing, or the workload isn't a single container.
    pub async fn image(&mut self, spec: &WorkloadSpec) -> Result<Option<Image>, NoAnswer> {
        let Some(container) = spec.driver.container() else { return Ok(None) };
        let image = answer(self.inventory().await?.image(&container.image)).await;
        self.note(image)
    }

    /// `own` and `running` are the container's image on this host and on the running host.
    pub async fn problem_of_container(
        &mut self,
        container: &DockerSpec,
        own: Option<&Image>,
        running: Option<&Image>,
    ) -> Result<Option<Text>, NoAnswer> {
        let cannot_pull = running.is_some_and(|image| image.is_local) || container.pull == Pull::Never;
        if cannot_pull && own.is_none() {
            return Ok(Some(standbys::IMAGE_MISSING.with(&[&container.image])));
        }
        self.missing_network(container.network.as_deref().unwrap_or("default")).await
    }

    /// `mode` is a network's name or id, one of `NETWORK_MODES`, or a reference such as "container:NAME".
    async fn missing_network(&mut self, mode: &str) -> Result<Option<Text>, NoAnswer> {
        if NETWORK_MODES.contains(&mode) || mode.contains(':') {
            return Ok(None);
        }
        let exists =
            self.networks().await?.iter().any(|network| network.name == mode || network.id.starts_with(mode));
        Ok((!exists).then(|| standbys::NETWORK_MISSING.with(&[&mode])))
    }

    /// For the running host. A site that a proxy leaves behind is down, although all workloads run.
    pub async fn neighbours_of_project(&mut self, spec: &WorkloadSpec) -> Result<Option<Text>, NoAnswer> {
        let networks = spec.driver.shares().networks;
        if networks.is_empty() {
            return Ok(None);
        }
        let names = answer(self.inventory().await?.unmanaged_in(networks)).await;
        let names = self.note(names)?;
        Ok((!names.is_empty()).then(|| relations::NEIGHBOURS_STAY.with(&[&named(&Vec::from_iter(&names))])))
    }

    pub async fn problem_of_project(
        &mut self,
        workload: &str,
        needs: &ProjectNeeds,
    ) -> Result<Option<Text>, NoAnswer> {
        for mode in &needs.network_modes {
            if let Some(problem) = self.missing_network(mode).await? {
                return Ok(Some(problem));
            }
        }
        if needs.subnets.is_empty() {
            return Ok(None);
        }
        let mut others = self.networks().await?.to_vec();
        others.retain(|network| !needs.networks.contains(&network.name));
        Ok(taken_subnet(workload, &needs.subnets, &others))
    }
}

/// A start removes the networks that an earlier instance of the workload has left.
fn taken_subnet(workload: &str, subnets: &[String], networks: &[Network]) -> Option<Text> {
    for network in networks.iter().filter(|network| network.workload.as_deref() != Some(workload)) {
        for taken in &network.subnets {
            if let Some(subnet) = subnets.iter().find(|subnet| overlap(subnet, taken) == Some(true)) {
                return Some(standbys::SUBNET_TAKEN.with(&[subnet, &network.name, taken]));
            }
        }
    }
    None
}

/// `None` if one of them isn't in CIDR notation.
fn overlap(one: &str, other: &str) -> Option<bool> {
    let parse = |subnet: &str| {
        let (ip, bits) = subnet.split_once('/')?;
        ip.parse::<IpAddr>().ok().zip(bits.parse::<u32>().ok())
    };
    let (one, bits) = parse(one)?;
    let (other, other_bits) = parse(other)?;
    let common_bits = match (one, other) {
        (IpAddr::V4(one), IpAddr::V4(other)) => (one.to_bits() ^ other.to_bits()).leading_zeros(),
        (IpAddr::V6(one), IpAddr::V6(other)) => (one.to_bits() ^ other.to_bits()).leading_zeros(),
        _ => return Some(false),
    };
    Some(common_bits >= bits.min(other_bits))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_compose::project::Service;
    use serde_json::{from_value, json};

    #[test]
    fn a_subnet_is_taken_only_by_an_overlapping_network_of_others() {
        for (subnet, owner, is_taken) in [
            ("172.18.1.0/24", None, true),
            ("172.16.0.0/12", Some("shop"), true),
            ("fd00:1::/48", None, true),
            ("172.18.1.0/24", Some("mail"), false),
            ("172.19.0.0/24", None, false),
            ("fd00:2::/64", None, false),
        ] {
            let subnets = vec!["172.18.0.0/16".to_owned(), "fd00:1::/64".to_owned()];
            let network = Network { subnets, workload: owner.map(str::to_owned), ..Network::default() };
            assert_eq!(
                taken_subnet("mail", &[subnet.to_owned()], &[network]).is_some(),
                is_taken,
                "{subnet}"
            );
        }
    }

    #[test]
    fn subnets_and_both_forms_of_devices_are_read() {
        let devices =
            json!({ "devices": ["/dev/a:/dev/x:rw", { "source": "/dev/b" }, "vendor.example/gpu=all"] });
        let service = Service { definition: from_value(devices).unwrap(), replicas: 1, ..Service::default() };
        let networks =
            json!({ "default": { "ipam": { "config": [{ "subnet": "10.1.0.0/24" }] } }, "plain": {} });
        let needs = ProjectNeeds::of(&Project {
            services: [("app".to_owned(), service)].into(),
            networks: from_value(networks).unwrap(),
            ..Project::default()
        });
        assert_eq!(needs.subnets, ["10.1.0.0/24"]);
        assert_eq!(needs.devices, ["/dev/a", "/dev/b"].map(PathBuf::from));
    }

    #[tokio::test]
    async fn a_project_needs_the_network_that_a_network_mode_names() {
        for (mode, replicas, is_missing) in [
            ("absent", 1, true),
            ("absent", 0, false),
            ("present", 1, false),
            ("shared", 1, false),
            ("host", 1, false),
            ("service:db", 1, false),
        ] {
            let definition = from_value(json!({ "network_mode": mode })).unwrap();
            let needs = ProjectNeeds::of(&Project {
                services: [("app".to_owned(), Service { definition, replicas, ..Service::default() })].into(),
                networks: from_value(json!({ "front": { "name": "shared" } })).unwrap(),
                as_compose: true,
                ..Project::default()
            });
            let present = Network { name: "present".to_owned(), ..Network::default() };
            let mut engine = Engine { connection: None, networks: Some(vec![present]) };
            let expected = is_missing.then(|| standbys::NETWORK_MISSING.with(&[&mode]));
            assert_eq!(engine.problem_of_project("mail", &needs).await, Ok(expected), "{mode}");
        }
    }
}
