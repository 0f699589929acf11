//! Removes what an instance has left in the engine, once the instance has ended.

use crate::{
    client::delete,
    container::INSTANCE_LABEL,
    engine::{connect, find_socket},
    error::{RemoveError, reason},
};
use bollard::query_parameters::ListContainersOptions;
use std::path::Path;

/// Removes the containers of this instance. Returns once the engine has none.
///
/// # Errors
/// The engine doesn't answer, or can't remove one.
pub async fn discard(socket: Option<&Path>, instance: &str) -> Result<(), RemoveError> {
    let docker = connect(&socket.map_or_else(find_socket, Path::to_owned)).await?;
    let label = format!("{INSTANCE_LABEL}={instance}");
    let filters = [("label".to_owned(), vec![label])];
    let options = ListContainersOptions { all: true, filters: Some(filters.into()), ..Default::default() };
    let containers = docker.list_containers(Some(options)).await;
    for container in containers.map_err(|error| RemoveError::Request(reason(&error)))? {
        if let Some(id) = container.id {
            delete(&docker, &id).await?;
        }
    }
    Ok(())
}
