//! Asks the engine for its networks, containers and images, for a standby's checks. Changes nothing.

use crate::{
    container::{LABEL, WORKLOAD_LABEL},
    engine::{connect, find_socket},
    error::Error,
    project::{ONE_OFF_LABEL, images, name_of},
};
use bollard::{
    Docker,
    query_parameters::{EventsOptions, ListContainersOptions},
};
use futures::StreamExt as _;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeSet, HashMap},
    time::{SystemTime, UNIX_EPOCH},
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Network {
    pub id: String,
    pub name: String,
    /// In CIDR notation.
    pub subnets: Vec<String>,
    /// The workload for which Holdfast has created it.
    pub workload: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Image {
    /// It was built or loaded here, and no registry is known to have it.
    pub is_local: bool,
    pub architecture: Option<String>,
    /// A checksum of its layers and settings.
    pub content: Option<String>,
    /// When it was built, in seconds since 1970.
    pub created_s: Option<i64>,
}

pub struct Inventory(Docker);

impl Inventory {
    pub async fn open() -> Result<Self, Error> {
        connect(&find_socket()).await.map(Self).map_err(Error::Engine)
    }

    pub async fn networks(&self) -> Result<Vec<Network>, Error> {
        let mut networks = Vec::new();
        for network in self.0.list_networks(None).await? {
            let pools = network.ipam.and_then(|ipam| ipam.config).unwrap_or_default();
            networks.push(Network {
                id: network.id.unwrap_or_default(),
                name: network.name.unwrap_or_default(),
                subnets: pools.into_iter().filter_map(|pool| pool.subnet).collect(),
                workload: network.labels.unwrap_or_default().remove(WORKLOAD_LABEL),
            });
        }
        // The engine's order changes between requests.
        networks.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(networks)
    }

    /// The names of the running containers in these networks that belong to no workload, and aren't of `docker compose run`.
    pub async fn unmanaged_in(&self, networks: &[String]) -> Result<BTreeSet<String>, Error> {
        let filters = Some([("network".to_owned(), networks.to_vec())].into());
        let running =
            self.0.list_containers(Some(ListContainersOptions { filters, ..Default::default() })).await?;
        let is_unmanaged = |labels: &HashMap<String, String>| {
            !labels.contains_key(LABEL) && labels.get(ONE_OFF_LABEL).is_none_or(|is| is == "False")
        };
        let unmanaged = running.iter().filter(|container| container.labels.as_ref().is_none_or(is_unmanaged));
        Ok(unmanaged.map(|container| name_of(container).to_owned()).collect())
    }

    pub async fn image(&self, name: &str) -> Result<Option<Image>, Error> {
        let Some(found) = images::inspect(&self.0, name).await? else { return Ok(None) };
        let created = found.created.as_ref().and_then(|time| time.parse::<Timestamp>().ok());
        Ok(Some(Image {
            is_local: found.repo_digests.as_ref().is_none_or(Vec::is_empty),
            content: images::content_of(&found),
            created_s: created.map(Timestamp::as_second),
            architecture: found.architecture,
        }))
    }
}

/// Returns when an image or a network was removed or renamed after `since`, or the engine is unreachable.
pub async fn await_removal(since: SystemTime) {
    let Ok(Inventory(docker)) = Inventory::open().await else { return };
    let filters = HashMap::from([
        ("type".to_owned(), ["image", "network"].map(str::to_owned).to_vec()),
        ("event".to_owned(), ["delete", "destroy", "tag", "untag"].map(str::to_owned).to_vec()),
    ]);
    let since = since.duration_since(UNIX_EPOCH).ok().map(|time| time.as_secs().to_string());
    let mut events = docker.events(Some(EventsOptions { since, until: None, filters: Some(filters) }));
    let _event_or_error = events.next().await;
}
