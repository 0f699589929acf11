//! Gives containers the names that they would have under Compose, for proxies, scripts and people.
//!
//! A container is created with a name that has the id of its instance, and is renamed afterwards. Holdfast itself uses
//! only ids, so a name that is taken stops nothing.

use super::{NUMBER_LABEL, PROJECT_LABEL, SERVICE_LABEL, original};
use crate::{
    container::{LABEL, WORKLOAD_LABEL},
    discard,
    error::Error,
    output::say,
};
use bollard::{
    Docker,
    models::{ContainerSummary, ContainerSummaryStateEnum, NetworkDisconnectRequest},
    query_parameters::RenameContainerOptions,
};
use holdfast_compose::project::Project;

/// Ends the name of an original that Holdfast has replaced.
const SET_ASIDE: &str = ".before-holdfast";

/// The engine also lists the aliases of links, which have a second slash.
pub fn name_of(container: &ContainerSummary) -> &str {
    let mut names = container.names.iter().flatten().map(|name| name.trim_start_matches('/'));
    names.find(|name| !name.contains('/')).unwrap_or_default()
}

fn label<'c>(container: &'c ContainerSummary, key: &str) -> Option<&'c str> {
    container.labels.as_ref()?.get(key).map(String::as_str)
}

/// The name with which Compose has created a container of Holdfast.
fn unique_name(container: &ContainerSummary) -> Option<String> {
    label(container, LABEL)?;
    let [project, service, number] =
        [PROJECT_LABEL, SERVICE_LABEL, NUMBER_LABEL].map(|key| label(container, key));
    Some(format!("{}-{}-{}", project?, service?, number?))
}

async fn rename(docker: &Docker, id: &str, name: String) -> Result<(), Error> {
    Ok(docker.rename_container(id, RenameContainerOptions { name }).await?)
}

/// Gives the containers of the workload their names. `replaces_originals`: the project's stopped containers on this host
/// are those that the workload has replaced. A failure is only logged.
pub async fn give(docker: &Docker, project: &Project, workload: &str, replaces_originals: bool) {
    if !project.as_compose {
        return;
    }
    if replaces_originals && let Err(error) = set_originals_aside(docker, project).await {
        say(&format!("cannot rename the original containers: {error}"));
    }
    if let Err(error) = rename_own(docker, project, workload).await {
        say(&format!("cannot give the containers their names: {error}"));
    }
}

async fn rename_own(docker: &Docker, project: &Project, workload: &str) -> Result<(), Error> {
    let all = discard::containers(docker, &[]).await?;
    for own in all.iter().filter(|container| label(container, WORKLOAD_LABEL) == Some(workload)) {
        let number = label(own, NUMBER_LABEL).and_then(|number| number.parse().ok());
        let Some((service, number)) = label(own, SERVICE_LABEL).zip(number) else { continue };
        let wanted = project.container_name(service, number);
        let holder = all.iter().find(|other| name_of(other) == wanted);
        if holder.is_some_and(|holder| holder.id == own.id) {
            continue;
        }
        if let Some(holder) = holder {
            // What another workload has left is removed soon.
            let has_exited = holder.state == Some(ContainerSummaryStateEnum::EXITED);
            let Some(unique) = unique_name(holder).filter(|_| has_exited) else {
                say(&format!(
                    "another container is named {wanted}, so that of service {service} is {}",
                    name_of(own)
                ));
                continue;
            };
            rename(docker, holder.id.as_deref().unwrap_or_default(), unique).await?;
        }
        rename(docker, own.id.as_deref().unwrap_or_default(), wanted).await?;
    }
    Ok(())
}

/// The originals also leave their networks. If someone started them, they would otherwise answer to the names of the
/// services, with outdated data.
async fn set_originals_aside(docker: &Docker, project: &Project) -> Result<(), Error> {
    for original in original::find(docker, &project.name).await? {
        if original.runs() || is_set_aside(&original) {
            continue;
        }
        let networks =
            original.0.network_settings.iter().flat_map(|settings| settings.networks.iter().flatten());
        for (network, _) in networks.filter(|(network, _)| !["host", "none"].contains(&network.as_str())) {
            let request = NetworkDisconnectRequest { container: original.id().to_owned(), force: Some(true) };
            let _network_is_gone = docker.disconnect_network(network, request).await;
        }
        rename(docker, original.id(), format!("{}{SET_ASIDE}", original.name())).await?;
    }
    Ok(())
}

pub fn is_set_aside(original: &original::Original) -> bool {
    original.name().ends_with(SET_ASIDE)
}

/// Frees the names that the containers of the workload have. They remain aliases in their networks.
pub async fn release(docker: &Docker, workload: &str) -> Result<(), Error> {
    for own in discard::containers(docker, &[format!("{WORKLOAD_LABEL}={workload}")]).await? {
        if let Some(unique) = unique_name(&own).filter(|unique| unique != name_of(&own)) {
            rename(docker, own.id.as_deref().unwrap_or_default(), unique).await?;
        }
    }
    Ok(())
}

/// Whether all containers of the workload have the names that they were created with, as after `release`.
pub async fn are_released(docker: &Docker, workload: &str) -> Result<bool, Error> {
    let own = discard::containers(docker, &[format!("{WORKLOAD_LABEL}={workload}")]).await?;
    Ok(own.iter().all(|container| unique_name(container).is_none_or(|unique| unique == name_of(container))))
}
