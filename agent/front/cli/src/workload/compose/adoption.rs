//! Finds what a project already has on a host, and plans what is copied in.

use super::images;
use crate::{client::CliClient, error::CliError, error_json};
use holdfast_common::size::size;
use holdfast_compose::{
    config::Request,
    project::{Import, Original, Project, Source, anonymous_path, is_within},
    translate::Translation,
};
use holdfast_config::convert::ToWire as _;
use holdfast_proto::v1::{ExamineProjectRequest, ExamineProjectResponse, ExaminedContainer};
use std::{collections::BTreeMap, fs, io};

/// The node whose engine is asked.
pub struct Site {
    node: String,
    /// Whether its data is meant: this command runs on its host, or has named it.
    is_source: bool,
    /// Compose's name of the project.
    pub project: String,
    /// Empty once the project is a workload.
    file: String,
}

impl Site {
    /// `is_new`: the project is no workload yet, so containers that it has are adopted.
    pub async fn find(
        client: &CliClient,
        from: Option<String>,
        request: &Request,
        project: String,
        is_new: bool,
    ) -> Result<Self, CliError> {
        let from = from.filter(|_| is_new);
        let file = if is_new { request.files[0].display().to_string() } else { String::new() };
        let question = ExamineProjectRequest {
            node: from.clone().unwrap_or_default(),
            project: if is_new { project.clone() } else { String::new() },
            file: file.clone(),
            ..Default::default()
        };
        let found = client.examine_project(question).await.map_err(CliError::from).map_err(|error| {
            match error_json::code(&error) == "unimplemented" {
                true => CliError::Failed(
                    "nothing was applied: the agent is too old for Compose projects; upgrade all hosts first"
                        .to_owned(),
                ),
                false => error,
            }
        })?;
        let is_source = from.is_some() || found.host == holdfast_docker::project::host_identity();
        let project = if is_new && is_source { found.project } else { project };
        Ok(Self { node: found.node, is_source, project, file })
    }

    pub async fn examine(
        &self,
        client: &CliClient,
        translation: &Translation,
        earlier: Option<&Project>,
        pull: bool,
    ) -> Result<ExamineProjectResponse, CliError> {
        let mut question = ExamineProjectRequest {
            node: self.node.clone(),
            file: self.file.clone(),
            project: if earlier.is_none() { self.project.clone() } else { String::new() },
            images: images::questions(translation, earlier, pull).to_wire(),
            ..Default::default()
        };
        for source in new_sources(translation, earlier).into_values().filter(|_| self.is_source) {
            match source {
                Source::Path(path) => question.paths.push(path),
                Source::Volume(name) => question.volumes.push(name),
            }
        }
        Ok(client.examine_project(question).await?)
    }

    /// Sets the project's imports and its original. Returns the space that the imports need.
    pub fn plan(
        &self,
        translation: &mut Translation,
        earlier: Option<&Project>,
        found: &ExamineProjectResponse,
    ) -> u64 {
        let (node, is_adopted) = (&self.node, !found.containers.is_empty());
        if is_adopted && !self.is_source {
            translation.refusals.push(format!(
                "{node} has containers of a project {}; adopt them with --from {node}, or remove them",
                found.project
            ));
            return 0;
        }
        if let Some(earlier) = earlier {
            translation.project.original.clone_from(&earlier.original);
            translation.project.imports.clone_from(&earlier.imports);
        }
        let mut sources = new_sources(translation, earlier);
        if is_adopted {
            sources.extend(anonymous_volumes(translation, &found.containers));
            self.adopt(translation, &found.containers);
        }
        let mut total = 0;
        for (path, source) in sources {
            let bytes = match &source {
                Source::Path(path) => found.path_bytes.get(path),
                Source::Volume(name) => found.volume_bytes.get(name),
            };
            // The version has the content of a small file, unless a container may still write it.
            let is_in_version = translation.project.files.contains_key(&path) && !is_adopted;
            match bytes {
                _ if is_in_version => {}
                Some(&bytes) if bytes > 0 || is_adopted => {
                    total += bytes;
                    let what = described(&path, &source);
                    translation.notes.push(format!("{what} ({}) is copied in on {node}, and is kept", size(bytes)));
                    translation.project.imports.insert(path, Import { node: node.clone(), source });
                }
                _ if has_files_here(&source) => translation.refusals.push(format!(
                    "{source} has files that only a host of the cluster can copy in; run this command on one, or mount a \
                     small directory with `:ro`"
                )),
                _ => {}
            }
        }
        if earlier.is_none() && translation.project.imports.is_empty() && !is_adopted {
            translation.notes.push(format!(
                "it starts without data, because {node} has none of it; to adopt a project from another host, run this \
                 command there"
            ));
        }
        total
    }

    fn adopt(&self, translation: &mut Translation, containers: &[ExaminedContainer]) {
        for container in containers.iter().filter(|container| container.running) {
            let service = &container.service;
            if !translation.project.services.contains_key(service) {
                translation.refusals.push(format!(
                    "service {service} runs, but isn't in these files; name its file or its --profile, or stop it"
                ));
            } else if container.unhealthy {
                translation.refusals.push(format!(
                    "service {service} fails its health check, so the project would never be ready; correct the check, or disable it"
                ));
            }
        }
        let hostnames =
            containers.iter().map(|container| (container.service.clone(), container.hostname.clone()));
        translation.project.original =
            Some(Original { node: self.node.clone(), hostnames: hostnames.collect() });
        translation.notes.push(format!(
            "the project {} on {} is adopted: its containers are stopped once, and are kept",
            self.project, self.node
        ));
    }
}

/// The engine's name of an anonymous volume tells a person nothing.
fn described(path: &str, source: &Source) -> String {
    match path.strip_prefix("anonymous/").and_then(|rest| rest.split_once('/')) {
        Some((service, _)) => format!("an anonymous volume of service {service}"),
        None => source.to_string(),
    }
}

/// What an earlier version had is in the data already, and its source is outdated.
fn new_sources(translation: &Translation, earlier: Option<&Project>) -> BTreeMap<String, Source> {
    let known = earlier.map(Project::data_paths).unwrap_or_default();
    let is_new = |path: &String| !known.iter().any(|known| is_within(path, known));
    translation
        .sources
        .iter()
        .filter(|(path, _)| is_new(path))
        .map(|(path, source)| (path.clone(), source.clone()))
        .collect()
}

/// The volumes without a name that the containers have, by their paths in the data.
fn anonymous_volumes(
    translation: &Translation,
    containers: &[ExaminedContainer],
) -> BTreeMap<String, Source> {
    let services = &translation.project.services;
    let mut known: Vec<_> = containers
        .iter()
        .filter_map(|container| Some((container, services.get(&container.service)?)))
        .collect();
    // A volume belongs to the service that doesn't only borrow it.
    known.sort_by_key(|(_, service)| service.definition.contains_key("volumes_from"));
    let mut found = BTreeMap::new();
    for (container, service) in known.into_iter().filter(|(_, service)| service.replicas == 1) {
        let passed =
            || service.definition.get("volumes").and_then(|mounts| mounts.as_array()).into_iter().flatten();
        for (target, name) in &container.volumes {
            let (path, source) = (anonymous_path(&container.service, target), Source::Volume(name.clone()));
            let has_other_mount = service.mounts.get(target).is_some_and(|mount| mount.path != path)
                || passed().any(|mount| mount["target"] == **target);
            if !has_other_mount
                && !translation.sources.values().chain(found.values()).any(|known| *known == source)
            {
                found.insert(path, source);
            }
        }
    }
    found
}

/// A directory that can't be read may have files.
fn has_files_here(source: &Source) -> bool {
    let Source::Path(path) = source else { return false };
    match fs::read_dir(path) {
        Ok(mut entries) => entries.next().is_some(),
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    }
}
