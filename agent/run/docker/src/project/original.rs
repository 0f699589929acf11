//! The containers that Compose has created for a project without Holdfast.

use super::{PROJECT_LABEL, SERVICE_LABEL};
use crate::{container::LABEL, discard, error::Error, follow::STOP_MARGIN, output::say};
use bollard::{
    Docker,
    models::{ContainerInspectResponse, ContainerUpdateBody, RestartPolicy, RestartPolicyNameEnum},
};
use futures::future::try_join_all;
use holdfast_compose::project::Project;
use std::time::Duration;

/// Marks the containers of `docker compose run`.
pub const ONE_OFF_LABEL: &str = "com.docker.compose.oneoff";
const FILES_LABEL: &str = "com.docker.compose.project.config_files";

pub struct Original(pub ContainerInspectResponse);

impl Original {
    pub fn id(&self) -> &str {
        self.0.id.as_deref().unwrap_or_default()
    }

    pub fn name(&self) -> &str {
        self.0.name.as_deref().unwrap_or_default().trim_start_matches('/')
    }

    pub fn service(&self) -> &str {
        self.label(SERVICE_LABEL)
    }

    pub fn runs(&self) -> bool {
        self.0.state.as_ref().is_some_and(|state| state.running == Some(true))
    }

    fn label(&self, key: &str) -> &str {
        self.0.config.as_ref().and_then(|config| config.labels.as_ref()?.get(key)).map_or("", String::as_str)
    }
}

/// The name of the project that Compose has created from this file.
pub async fn project_of(docker: &Docker, file: &str) -> Result<Option<String>, Error> {
    let all = discard::containers(docker, &[FILES_LABEL.to_owned()]).await?;
    // The engine lists the newest first.
    let mut labels = all.into_iter().filter_map(|container| container.labels);
    let found = labels.find(|labels| labels[FILES_LABEL].split(',').any(|known| known == file));
    Ok(found.and_then(|mut labels| labels.remove(PROJECT_LABEL)))
}

pub async fn find(docker: &Docker, project: &str) -> Result<Vec<Original>, Error> {
    let labels = [format!("{PROJECT_LABEL}={project}"), format!("{ONE_OFF_LABEL}=False")];
    let mut found = Vec::new();
    for id in discard::containers(docker, &labels).await?.into_iter().filter_map(|container| container.id) {
        found.push(Original(docker.inspect_container(&id, None).await?));
    }
    found.retain(|original| original.label(LABEL).is_empty());
    Ok(found)
}

/// Groups in the order of their starts. Services that the project doesn't have come last.
fn in_start_order<'o>(originals: &'o [Original], project: &Project) -> Vec<Vec<&'o Original>> {
    let order = project.start_order();
    let position = |original: &Original| order.iter().position(|group| group.contains(&original.service()));
    let group =
        |at: Option<usize>| originals.iter().filter(|one| one.runs() && position(one) == at).collect();
    (0..order.len()).map(Some).chain([None]).map(group).collect()
}

pub async fn stop(docker: &Docker, originals: &[Original], project: &Project) -> Result<(), Error> {
    for group in in_start_order(originals, project).into_iter().rev() {
        let stops = group.into_iter().map(|original| async {
            let seconds =
                original.0.config.as_ref().and_then(|config| config.stop_timeout).unwrap_or_default();
            let limit = docker.timeout() + Duration::from_secs(seconds.unsigned_abs()) + STOP_MARGIN;
            docker.clone().with_timeout(limit).stop_container(original.id(), None).await
        });
        try_join_all(stops).await?;
    }
    Ok(())
}

/// Starts those that ran before.
pub async fn resume(docker: &Docker, originals: &[Original], project: &Project) {
    for original in in_start_order(originals, project).into_iter().flatten() {
        if let Err(error) = docker.start_container(original.id(), None).await {
            say(&format!(
                "cannot start the original {} again: {}; run `docker compose up -d --force-recreate`",
                original.service(),
                crate::error::reason(&error)
            ));
        }
    }
}

/// With `restart: always`, the engine would start even a stopped container at the next boot.
pub async fn disable_restarts(docker: &Docker, originals: &[Original]) -> Result<(), Error> {
    let never = RestartPolicy { name: Some(RestartPolicyNameEnum::NO), maximum_retry_count: None };
    let update = ContainerUpdateBody { restart_policy: Some(never), ..ContainerUpdateBody::default() };
    try_join_all(originals.iter().map(|original| docker.update_container(original.id(), update.clone())))
        .await?;
    Ok(())
}

pub async fn remove_networks(docker: &Docker, project: &str) -> Result<(), Error> {
    Ok(discard::remove_networks(docker, &[format!("{PROJECT_LABEL}={project}")]).await?)
}
