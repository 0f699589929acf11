//! Keeps the containers of a stray `docker compose up` or `run` out of the project's networks.
//!
//! They have the outdated originals of the data. In these networks they would answer to the names of the live services,
//! and so get some of their writes. They keep running, because nobody knows what they were started for.

use super::{
    PROJECT_LABEL,
    names::{self, name_of},
    original::ONE_OFF_LABEL,
};
use crate::{
    container::LABEL,
    discard,
    error::{Error, reason},
    output::say,
};
use bollard::{
    Docker,
    models::{ContainerSummaryStateEnum, NetworkDisconnectRequest},
    query_parameters::EventsOptions,
};
use futures::StreamExt as _;
use holdfast_compose::plan::Plan;
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// How often the containers are listed although the engine has reported no start. Engines have lost events.
const SEARCH_EVERY: Duration = Duration::from_secs(30);
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Never returns. The container of `docker compose run` itself has no alias, and may use the live services.
pub async fn keep_out(docker: Docker, plan: Arc<Plan>, workload: String) {
    let labels =
        vec![format!("{PROJECT_LABEL}={}", plan.version.project.name), format!("{ONE_OFF_LABEL}=False")];
    let filters = HashMap::from([
        ("label".to_owned(), labels.clone()),
        ("event".to_owned(), ["create", "start"].map(str::to_owned).to_vec()),
    ]);
    loop {
        let mut events =
            docker.events(Some(EventsOptions { filters: Some(filters.clone()), ..Default::default() }));
        loop {
            let _engine_is_away = disconnect_all(&docker, &plan, &workload, &labels).await;
            if matches!(timeout(SEARCH_EVERY, events.next()).await, Ok(None | Some(Err(_)))) {
                break;
            }
        }
        sleep(RETRY_AFTER).await;
    }
}

/// A container that has only been created is taken out, too, because it may answer as soon as it starts.
async fn disconnect_all(
    docker: &Docker,
    plan: &Plan,
    workload: &str,
    labels: &[String],
) -> Result<(), Error> {
    let mut strays = discard::containers(docker, labels).await?;
    strays.retain(|container| !container.labels.as_ref().is_some_and(|labels| labels.contains_key(LABEL)));
    // A give-back creates the containers that Compose starts once the workload has stopped.
    if !strays.is_empty() && names::are_released(docker, workload).await? {
        strays.retain(|container| container.state == Some(ContainerSummaryStateEnum::RUNNING));
    }
    for stray in &strays {
        let joined = stray.network_settings.iter().flat_map(|settings| settings.networks.iter().flatten());
        for (network, _) in joined.filter(|(name, _)| plan.networks.values().any(|live| live.name == **name))
        {
            let request = NetworkDisconnectRequest {
                container: stray.id.clone().unwrap_or_default(),
                force: Some(true),
            };
            let name = name_of(stray);
            say(&match docker.disconnect_network(network, request).await {
                Ok(()) => format!(
                    "the container {name} of `docker compose` lacks the live data, so it has left the network {network}"
                ),
                Err(error) => format!(
                    "cannot take the container {name} out of the network {network}: {}",
                    reason(&error)
                ),
            });
        }
    }
    Ok(())
}
