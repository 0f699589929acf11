//! Removes what an instance has left in the engine, once the instance has ended.

use crate::{
    client::delete,
    container::INSTANCE_LABEL,
    engine::{connect, find_socket},
    error::{RemoveError, has_status, reason},
};
use bollard::{
    Docker,
    errors::Error as EngineError,
    models::ContainerSummary,
    query_parameters::{ListContainersOptions, ListNetworksOptions, ListVolumesOptions, RemoveVolumeOptions},
};
use std::{collections::HashMap, path::Path};

/// Removes the containers of this instance, and the networks of a project. Returns once the engine has none.
///
/// # Errors
/// The engine doesn't answer, or can't remove one.
pub async fn discard(socket: Option<&Path>, instance: &str) -> Result<(), RemoveError> {
    let docker = connect(&socket.map_or_else(find_socket, Path::to_owned)).await?;
    remove_labelled(&docker, &format!("{INSTANCE_LABEL}={instance}")).await
}

/// The only volumes with Holdfast's labels are those by which the engine copies the files of an image.
pub async fn remove_labelled(docker: &Docker, label: &str) -> Result<(), RemoveError> {
    let failed = |error: EngineError| RemoveError::Request(reason(&error));
    for id in
        containers(docker, &[label.to_owned()]).await.map_err(failed)?.into_iter().filter_map(|one| one.id)
    {
        delete(docker, &id).await?;
    }
    remove_networks(docker, &[label.to_owned()]).await.map_err(failed)?;
    let volumes =
        docker.list_volumes(Some(ListVolumesOptions { filters: with_labels(&[label.to_owned()]) })).await;
    for volume in volumes.map_err(failed)?.volumes.into_iter().flatten() {
        unless_missing(docker.remove_volume(&volume.name, None::<RemoveVolumeOptions>).await)
            .map_err(failed)?;
    }
    Ok(())
}

/// The containers that have all of these labels, also the stopped ones. Each label is `KEY` or `KEY=VALUE`.
pub async fn containers(docker: &Docker, labels: &[String]) -> Result<Vec<ContainerSummary>, EngineError> {
    let options = ListContainersOptions { all: true, filters: with_labels(labels), ..Default::default() };
    docker.list_containers(Some(options)).await
}

pub async fn remove_networks(docker: &Docker, labels: &[String]) -> Result<(), EngineError> {
    let networks = docker.list_networks(Some(ListNetworksOptions { filters: with_labels(labels) })).await?;
    for id in networks.into_iter().filter_map(|network| network.id) {
        unless_missing(docker.remove_network(&id).await)?;
    }
    Ok(())
}

fn with_labels(labels: &[String]) -> Option<HashMap<String, Vec<String>>> {
    Some([("label".to_owned(), labels.to_vec())].into())
}

/// The agent and the next instance may remove the same things.
fn unless_missing(result: Result<(), EngineError>) -> Result<(), EngineError> {
    result.or_else(|error| if has_status(&error, 404) { Ok(()) } else { Err(error) })
}
