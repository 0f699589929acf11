//! Creates the networks that keep their names. They outlive the instance, because other projects may have joined them.

use super::SERVICE_LABEL;
use crate::{
    container::WORKLOAD_LABEL,
    discard,
    error::{Error, has_status, reason},
    output::say,
};
use bollard::{
    Docker,
    models::{ContainerSummary, Ipam, IpamConfig, NetworkCreateRequest, NetworkInspect},
    query_parameters::ListContainersOptions,
};
use cluster_core::{host::OtherNetworks, text::catalogue::relations};
use holdfast_compose::{
    networks::{AddressManagement, Network, Pool},
    plan::Plan,
};
use std::{
    collections::{BTreeMap, HashMap},
    fs::File,
    io,
    path::Path,
};

const PLACEHOLDER_LABEL: &str = "holdfast.reserved-subnet";

/// The settings of the network with this name, if the engine has one.
pub async fn find(docker: &Docker, name: &str) -> Result<Option<Network>, Error> {
    match docker.inspect_network(name, None).await {
        Err(error) if has_status(&error, 404) => Ok(None),
        // The engine also takes the name for the beginning of an id.
        found => Ok(Some(describe(found?)).filter(|found| found.name == name)),
    }
}

/// `lock` is a directory that all projects of the host have in common. Some engines create two networks with one name if
/// they are asked at the same time.
pub async fn provide(docker: &Docker, plan: &Plan, lock: &Path, others: &OtherNetworks) -> Result<(), Error> {
    if plan.networks.is_empty() {
        return Ok(());
    }
    let directory = File::open(lock)?;
    let locking = tokio::task::spawn_blocking(move || directory.lock().map(|()| directory));
    let _locked = locking.await.map_err(io::Error::other)??;
    for (key, wanted) in plan.networks.iter().filter(|(_, network)| network.is_created_by_holdfast()) {
        match find(docker, &wanted.name).await? {
            Some(existing) if wanted.external || wanted.is_fulfilled_by(&existing) => continue,
            Some(_) if !users(docker, &wanted.name).await?.is_empty() => {
                say(&format!(
                    "the network {} differs from the Compose file, and is kept because it is in use",
                    wanted.name
                ));
                continue;
            }
            Some(_) => docker.remove_network(&wanted.name).await?,
            None => {}
        }
        // A start that was killed may have left some.
        release_subnets(docker).await?;
        let project = &plan.version.project;
        // The project that defines the network may have changed it since this one recorded it.
        let of_owner =
            others.settings.get(&wanted.name).and_then(|settings| serde_json::from_str(settings).ok());
        let of_owner = of_owner.filter(|network: &Network| {
            wanted.external && !(network.ipam.config.is_empty() && project.has_fixed_address_in(key))
        });
        let wanted = of_owner.unwrap_or_else(|| project.with_labels(key, wanted.clone()));
        if !project.has_fixed_subnet(key, &wanted) {
            occupy_subnets(docker, others.fixed_subnets.union(&project.fixed_subnets())).await;
        }
        let created = create(docker, plan, key, wanted).await;
        created.and(release_subnets(docker).await)?;
    }
    Ok(())
}

/// The engine can't be told to avoid a subnet, but it never chooses one that a network has.
async fn occupy_subnets(docker: &Docker, subnets: impl Iterator<Item = &String>) {
    for (number, subnet) in subnets.filter(|subnet| !subnet.contains(':')).enumerate() {
        let pool = Pool { subnet: Some(subnet.clone()), ..Pool::default() };
        let placeholder = Network {
            name: format!("holdfast-reserved-subnet-{number}"),
            ipam: AddressManagement { config: vec![pool], ..AddressManagement::default() },
            labels: [(PLACEHOLDER_LABEL.to_owned(), "true".to_owned())].into(),
            ..Network::default()
        };
        let _is_occupied_already = docker.create_network(request(placeholder)).await;
    }
}

async fn release_subnets(docker: &Docker) -> Result<(), Error> {
    Ok(discard::remove_networks(docker, &[PLACEHOLDER_LABEL.to_owned()]).await?)
}

/// Fails if `next` changes a network that a container of another project is using.
pub async fn check_changes(
    docker: &Docker,
    present: &Plan,
    next: &Plan,
    workload: &str,
) -> Result<(), Error> {
    let is_changed =
        |network: &&Network| !network.external && present.networks.values().all(|known| known != *network);
    for wanted in next.networks.values().filter(is_changed) {
        if find(docker, &wanted.name).await?.is_none_or(|existing| wanted.is_fulfilled_by(&existing)) {
            continue;
        }
        let is_own = |labels: &HashMap<String, String>| {
            labels.get(WORKLOAD_LABEL).is_some_and(|owner| owner == workload)
                && labels.contains_key(SERVICE_LABEL)
        };
        let users = users(docker, &wanted.name).await?;
        if let Some(other) = users.iter().find(|user| !user.labels.as_ref().is_some_and(is_own)) {
            let name = super::names::name_of(other);
            return Err(Error::Network(relations::NETWORK_IN_USE.with(&[&wanted.name, &name])));
        }
    }
    Ok(())
}

/// The running containers in this network.
async fn users(docker: &Docker, name: &str) -> Result<Vec<ContainerSummary>, Error> {
    let filters = Some([("network".to_owned(), vec![name.to_owned()])].into());
    Ok(docker.list_containers(Some(ListContainersOptions { filters, ..Default::default() })).await?)
}

async fn create(docker: &Docker, plan: &Plan, key: &str, mut wanted: Network) -> Result<(), Error> {
    let project = &plan.version.project;
    let mut created = docker.create_network(request(wanted.clone())).await;
    // The engine of another host has probably chosen that subnet, and this one has given it to another network.
    if created.is_err()
        && wanted.external
        && !wanted.ipam.config.is_empty()
        && !project.has_fixed_address_in(key)
    {
        wanted.ipam.config.clear();
        created = docker.create_network(request(wanted.clone())).await;
    }
    created.map(drop).map_err(|error| {
        Error::Network(relations::NETWORK_NOT_CREATED.with(&[&wanted.name, &reason(&error)]))
    })
}

pub fn request(network: Network) -> NetworkCreateRequest {
    let Network {
        name,
        external: _,
        driver,
        driver_opts,
        internal,
        attachable,
        enable_ipv4,
        enable_ipv6,
        ipam,
        labels,
    } = network;
    let map = |entries: BTreeMap<String, String>| Some(entries.into_iter().collect());
    let pool = |Pool { subnet, ip_range, gateway, aux_addresses }| IpamConfig {
        subnet,
        ip_range,
        gateway,
        auxiliary_addresses: map(aux_addresses),
    };
    NetworkCreateRequest {
        name,
        driver,
        internal: Some(internal),
        attachable: Some(attachable),
        ipam: Some(Ipam {
            driver: Some(ipam.driver.unwrap_or_else(|| "default".to_owned())),
            config: Some(ipam.config.into_iter().map(pool).collect()),
            options: map(ipam.options),
        }),
        enable_ipv4,
        enable_ipv6,
        options: map(driver_opts),
        labels: map(labels),
        ..NetworkCreateRequest::default()
    }
}

fn describe(found: NetworkInspect) -> Network {
    let map = |entries: Option<HashMap<String, String>>| entries.into_iter().flatten().collect();
    let text = |text: Option<String>| text.filter(|text| !text.is_empty());
    let pool = |pool: IpamConfig| Pool {
        subnet: text(pool.subnet),
        ip_range: text(pool.ip_range),
        gateway: text(pool.gateway),
        aux_addresses: map(pool.auxiliary_addresses),
    };
    let ipam = found.ipam.unwrap_or_default();
    Network {
        name: found.name.unwrap_or_default(),
        external: false,
        driver: found.driver,
        driver_opts: map(found.options),
        internal: found.internal.unwrap_or_default(),
        attachable: found.attachable.unwrap_or_default(),
        enable_ipv4: found.enable_ipv4,
        enable_ipv6: found.enable_ipv6,
        ipam: AddressManagement {
            driver: text(ipam.driver),
            config: ipam.config.into_iter().flatten().map(pool).collect(),
            options: map(ipam.options),
        },
        labels: map(found.labels),
    }
}
