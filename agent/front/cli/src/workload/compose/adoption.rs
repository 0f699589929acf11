//! Finds what a project already has on a host, and adopts its containers.

use super::{
    ComposeArgs,
    age::Target,
    images, mismatch,
    sources::{self, Sources},
};
use crate::{client::CliClient, error::CliError};
use holdfast_compose::{
    config::Request,
    project::{Original, Project},
    translate::Translation,
};
use holdfast_config::convert::ToWire as _;
use holdfast_proto::v1::{ExamineProjectRequest, ExamineProjectResponse, ExaminedContainer};
use std::collections::BTreeSet;

/// The node whose engine is asked.
pub struct Site {
    node: String,
    /// Whether its data is meant: this command runs on its host, or has named it.
    is_source: bool,
    /// Compose's name of the project.
    pub project: String,
    /// Empty once the project is a workload.
    file: String,
    /// Those that Compose itself has created for the project there.
    containers: Vec<ExaminedContainer>,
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
        let file = request.files[0].display().to_string();
        let question = ExamineProjectRequest {
            node: from.clone().unwrap_or_default(),
            project: project.clone(),
            file: file.clone(),
            ..Default::default()
        };
        let found = client.examine_project(question).await?;
        let is_source = from.is_some() || found.host == holdfast_docker::project::host_identity();
        let project = if is_new && is_source { found.project } else { project };
        let file = if is_new { file } else { String::new() };
        Ok(Self { node: found.node, is_source, project, file, containers: found.containers })
    }

    pub fn node(&self) -> &str {
        &self.node
    }

    pub const fn has_containers(&self) -> bool {
        !self.containers.is_empty()
    }

    /// The anonymous volumes of services that an update adds, and that Compose has run before.
    pub fn volumes_of_new_services(&self, translation: &Translation, earlier: Option<&Project>) -> Sources {
        let earlier = earlier.filter(|_| self.is_source);
        earlier
            .map(|earlier| sources::of_new_services(translation, earlier, &self.containers))
            .unwrap_or_default()
    }

    /// This node, if its data is meant.
    pub fn source_node(&self) -> Option<&str> {
        self.is_source.then_some(&self.node)
    }

    /// This node, if it has containers of the project that aren't the workload's original.
    pub fn node_of_other_installation(&self, earlier: &Project) -> Option<&str> {
        let is_original = earlier.original.as_ref().is_some_and(|original| original.node == self.node);
        // People try a new service with Compose before they apply it.
        let has_services = self.containers.iter().any(|one| earlier.services.contains_key(&one.service));
        (self.is_source && has_services && !is_original).then_some(&self.node)
    }

    pub async fn examine(
        &self,
        client: &CliClient,
        workload: &str,
        translation: &Translation,
        earlier: Option<&Project>,
        args: &ComposeArgs,
    ) -> Result<ExamineProjectResponse, CliError> {
        let mut sources = sources::candidates(translation, earlier, args.choice());
        sources.extend(self.volumes_of_new_services(translation, earlier));
        let question = ExamineProjectRequest {
            workload: workload.to_owned(),
            file: self.file.clone(),
            project: if earlier.is_none() { self.project.clone() } else { String::new() },
            images: images::questions(translation, earlier, args.pull).to_wire(),
            ..sources::question(&self.node, sources.values().filter(|_| self.is_source))
        };
        Ok(client.examine_project(question).await?)
    }

    /// Sets the project's original, and refuses containers that it couldn't replace.
    pub fn adopt(&self, translation: &mut Translation, target: &Target<'_>, found: &ExamineProjectResponse) {
        let earlier = target.earlier;
        let (node, containers) = (&self.node, &found.containers);
        translation.project.original = earlier.and_then(|earlier| earlier.original.clone());
        translation.project.applied_on = earlier
            .map_or_else(|| self.is_source.then(|| node.clone()), |earlier| earlier.applied_on.clone());
        if containers.is_empty() {
            return;
        }
        if !self.is_source {
            translation.refusals.push(format!(
                "{node} has containers of a project {}; adopt them with --from {node}, or remove them",
                found.project
            ));
            return;
        }
        let refusals: BTreeSet<String> =
            containers.iter().filter_map(|one| mismatch::find(translation, one)).collect();
        let runs = containers.iter().any(|container| container.running);
        if target.image.is_some() && !runs && !refusals.is_empty() {
            translation.refusals.push(format!(
                "the stopped containers of the project on {node} have other mounts than these files. If Holdfast has run the \
                 project since, remove them with `docker compose down`; otherwise name the files that they were started with"
            ));
        } else {
            translation.refusals.extend(refusals);
        }
        let hostnames =
            containers.iter().map(|container| (container.service.clone(), container.hostname.clone()));
        translation.project.original =
            Some(Original { node: node.clone(), runs, hostnames: hostnames.collect() });
        if runs {
            translation.notes.push(format!(
                "the project {} on {node} is adopted: its containers are stopped once, and are kept",
                self.project
            ));
        }
    }
}
