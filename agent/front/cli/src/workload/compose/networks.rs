//! Decides what the networks of a project are on the hosts that don't have them yet, and checks its neighbours there.

use crate::{client::CliClient, error::CliError};
use cluster_core::ledger::WorkloadSpec;
use holdfast_compose::{networks::Network, project::Project, translate::Translation};
use holdfast_config::workload::message::from_wire;
use holdfast_proto::v1::{self, ComposeSpec, ExamineProjectRequest, Workload};

fn project_of(workload: &Workload) -> Option<&ComposeSpec> {
    workload.spec.as_ref()?.compose.as_ref()
}

/// `node` is the host that `apply` examines.
pub async fn complete(
    client: &CliClient,
    translation: &mut Translation,
    workload: &str,
    earlier: Option<&Project>,
    node: &str,
) -> Result<(), CliError> {
    let networks = translation.project.named_networks();
    let networks: Vec<(String, Network)> =
        networks.into_iter().map(|(key, network)| (key.to_owned(), network)).collect();
    if networks.is_empty() {
        return Ok(());
    }
    let mut others = crate::workload::all(client).await?;
    others.retain(|other| other.name != workload && !other.deleted);
    let earlier = earlier.map(Project::named_networks).unwrap_or_default();
    for (key, network) in networks {
        let name = &network.name;
        let has_it =
            |other: &&Workload| project_of(other).is_some_and(|project| project.networks.contains(name));
        let neighbours: Vec<&Workload> = others.iter().filter(has_it).collect();
        let before = earlier.get(key.as_str());
        if translation.project.has_default_name(&key, &network) {
            let own_name = format!("{workload}_{key}");
            let creates_it = |other: &&Workload| {
                project_of(other).is_some_and(|project| !project.external_networks.contains(name))
            };
            let is_taken = before.map_or(neighbours.iter().any(creates_it), |before| before.name == own_name);
            if is_taken && own_name != *name {
                // Two installations in one network would answer to each other's service names.
                translation.notes.push(format!(
                    "the network {key} is named {own_name}, because another project has {name}"
                ));
                translation
                    .project
                    .networks
                    .entry(key)
                    .or_default()
                    .insert("name".to_owned(), own_name.into());
                continue;
            }
        }
        if network.external {
            let known = before.filter(|before| before.external && before.name == *name).cloned();
            // Each host's engine chooses another subnet, which is no change of the project.
            let is_news = |found: &Network| {
                known.as_ref().is_none_or(|known| {
                    let ipam = if translation.project.has_fixed_address_in(&key) {
                        known.ipam.clone()
                    } else {
                        Default::default()
                    };
                    !Network { ipam, ..known.clone() }.is_fulfilled_by(found)
                })
            };
            let Some(found) = examine(client, name, node, &neighbours).await?.filter(is_news).or(known)
            else {
                translation.refusals.push(format!(
                    "the external network {name} doesn't exist on {node}; create it there first"
                ));
                continue;
            };
            let recorded = found.into_external(name);
            if !Network::read(&recorded).is_some_and(|network| network.is_created_by_holdfast()) {
                translation.notes.push(format!(
                    "warning: the external network {name} is no bridge; create it on each host"
                ));
            }
            translation.project.networks.insert(key, recorded);
        }
        if before.is_none_or(|before| before.name != *name) && !neighbours.is_empty() {
            let names: Vec<&str> = neighbours.iter().map(|other| other.name.as_str()).collect();
            translation.notes.push(format!(
                "it shares the network {name} with {}, so they run and move together",
                names.join(", ")
            ));
        }
    }
    Ok(())
}

/// Refuses a project that could never run on the host of a workload with which it must run.
pub fn check_ports(spec: &WorkloadSpec, workloads: &[v1::WorkloadSpec]) -> Result<(), CliError> {
    let own = spec.driver.shares();
    let others: Vec<WorkloadSpec> = workloads
        .iter()
        .filter(|other| other.name != spec.name)
        .filter_map(|other| from_wire(other).ok())
        .collect();
    let shares_network =
        |other: &WorkloadSpec| other.driver.shares().networks.iter().any(|name| own.networks.contains(name));
    for other in others.iter().filter(|other| shares_network(other) || own.lenders.contains(&other.name)) {
        if let Some(port) = spec.fixed_ports().find(|port| other.needs_port(*port)) {
            return Err(super::invalid(format!(
                "{} and {} share a network or a directory, so they must run on one host, but both publish port {}; use \
                 another port, or publish each on its own address",
                spec.name, other.name, port.number
            )));
        }
    }
    Ok(())
}

/// The settings of the network on this node, or else on that of a project that has it.
async fn examine(
    client: &CliClient,
    name: &str,
    node: &str,
    neighbours: &[&Workload],
) -> Result<Option<Network>, CliError> {
    let on = async |node: &str| {
        let question = ExamineProjectRequest {
            node: node.to_owned(),
            networks: vec![name.to_owned()],
            ..Default::default()
        };
        let found = client.examine_project(question).await?;
        Ok::<_, CliError>(found.networks.get(name).and_then(|settings| serde_json::from_str(settings).ok()))
    };
    if let Some(found) = on(node).await? {
        return Ok(Some(found));
    }
    let mut hosts = neighbours.iter().filter_map(|other| other.instances.first()?.node.as_deref());
    let elsewhere = match hosts.next() {
        Some(host) => on(host).await?,
        None => None,
    };
    // A project that was just applied hasn't created it yet.
    Ok(elsewhere.or_else(|| (!neighbours.is_empty()).then(Network::plain_bridge)))
}
