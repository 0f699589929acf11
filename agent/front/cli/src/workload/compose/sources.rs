//! Compares the volumes and directories of a new version with those of the earlier one.

use super::age::Target;
use holdfast_compose::{
    differences,
    project::{Choice, Project, Source, anonymous_path, is_within},
    translate::Translation,
};
use holdfast_docker::project::host_identity;
use holdfast_proto::v1::{ExamineProjectRequest, ExamineProjectResponse, ExaminedContainer, ExaminedSource};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

/// By their paths in the data.
pub type Sources = BTreeMap<String, Source>;

/// What an earlier version had is in the data already, and its source is outdated.
pub fn added(translation: &Translation, earlier: Option<&Project>) -> Sources {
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
pub fn anonymous_volumes(translation: &Translation, containers: &[ExaminedContainer]) -> Sources {
    let services = &translation.project.services;
    let mut known: Vec<_> = containers
        .iter()
        .filter_map(|container| Some((container, services.get(&container.service)?)))
        .collect();
    // A volume belongs to the service that doesn't only borrow it.
    known.sort_by_key(|(_, service)| service.definition.contains_key("volumes_from"));
    let mut found = BTreeMap::new();
    for (container, service) in known.into_iter().filter(|(_, service)| service.replicas == 1) {
        for (target, name) in &container.volumes {
            let (path, source) = (anonymous_path(&container.service, target), Source::Volume(name.clone()));
            let has_other_mount = service.mounts.get(target).is_some_and(|mount| mount.path != path)
                || service.list("volumes").any(|mount| mount["target"] == **target);
            if !has_other_mount
                && !translation.sources.values().chain(found.values()).any(|known| *known == source)
            {
                found.insert(path, source);
            }
        }
    }
    found
}

/// The services that an update adds. A renamed service continues with its data, so it doesn't count.
pub fn new_services<'p>(project: &'p Project, earlier: &Project) -> BTreeSet<&'p str> {
    let existed = |name: &str| earlier.services.contains_key(name);
    let services = earlier.services.iter();
    let continued: BTreeSet<&str> =
        services.flat_map(|(name, service)| project.names_for(name, &service.image.name, existed)).collect();
    project.services.keys().map(String::as_str).filter(|name| !continued.contains(name)).collect()
}

/// The anonymous volumes that Compose's own containers of the new services have.
pub fn of_new_services(
    translation: &Translation,
    earlier: &Project,
    containers: &[ExaminedContainer],
) -> Sources {
    let new = new_services(&translation.project, earlier);
    let is_meant =
        |one: &&ExaminedContainer| translation.project.as_compose && new.contains(one.service.as_str());
    anonymous_volumes(translation, &Vec::from_iter(containers.iter().filter(is_meant).cloned()))
}

/// The sources that take the place of data that a service writes now.
pub fn exchanged(translation: &Translation, earlier: Option<&Project>) -> Sources {
    let project = &translation.project;
    let abandoned = earlier.into_iter().flat_map(|earlier| differences::abandoned_mounts(earlier, project));
    let mounts = abandoned.filter_map(|point| project.services[point.service].mounts.get(point.target));
    mounts
        .filter_map(|mount| Some((mount.path.clone(), translation.sources.get(&mount.path)?.clone())))
        .collect()
}

/// The sources that may have to be copied in. With `--replace-data`, a mount may be narrowed to a subdirectory that only the
/// host has.
pub fn candidates(translation: &Translation, earlier: Option<&Project>, choice: Choice) -> Sources {
    let mut found = added(translation, earlier);
    if choice == Choice::Host && translation.project.as_compose {
        found.extend(exchanged(translation, earlier));
    }
    found
}

/// Asks a node what it has of these sources.
pub fn question<'s>(node: &str, sources: impl IntoIterator<Item = &'s Source>) -> ExamineProjectRequest {
    let mut question = ExamineProjectRequest { node: node.to_owned(), ..Default::default() };
    for source in sources {
        match source {
            Source::Path(path) => question.paths.push(path.clone()),
            Source::Volume(name) => question.volumes.push(name.clone()),
        }
    }
    question
}

pub fn examined<'f>(source: &Source, found: &'f ExamineProjectResponse) -> Option<&'f ExaminedSource> {
    match source {
        Source::Path(path) => found.paths.get(path),
        Source::Volume(name) => found.volumes.get(name),
    }
}

/// The sources that have got another name since the earlier version, by their former paths in the data.
pub fn renamed(translation: &Translation, target: &Target<'_>, found: &ExamineProjectResponse) -> Sources {
    let Some(earlier) = target.earlier else { return Sources::new() };
    let sources = added(translation, Some(earlier));
    let renamed = differences::exchanged_paths(earlier, &translation.project).into_iter().filter_map(
        |(former, new)| {
            let source = sources.get(new)?;
            // `--replace-data` asks for the host's files only where these have changed.
            let existing =
                examined(source, found).filter(|it| target.choice != Choice::Host || it.new_files == 0)?;
            let was_copied = existing.copied_to.as_deref() == Some(target.workload);
            let has_vanished =
                matches!(earlier.sources.get(former)?, Source::Path(path) if !Path::new(path).exists());
            (was_copied && has_vanished).then(|| (former.to_owned(), source.clone()))
        },
    );
    let is_first_host = found.host == host_identity() && earlier.applied_on.as_ref() == Some(&found.node);
    let moved = (is_first_host && earlier.as_compose).then(|| moved(&translation.sources, &earlier.sources));
    renamed.chain(moved.unwrap_or_default()).collect()
}

/// The relative paths of a project whose directory was moved. Other projects name them by their new paths from now on.
fn moved(present: &Sources, earlier: &Sources) -> Sources {
    let was_moved = |(path, source): &(&String, &Source)| {
        let Some(former @ Source::Path(name)) = earlier.get(*path) else { return false };
        // The first part of a path in the data stands for the directory at which the relative path begins.
        let base = Path::new(name).ancestors().nth(Path::new(path).iter().count() - 1);
        former != *source && base.is_some_and(|base| !base.exists())
    };
    present.iter().filter(was_moved).map(|(path, source)| (path.clone(), source.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_project_was_moved_only_if_its_former_directory_is_gone() {
        let place = tempfile::tempdir().unwrap();
        let at = |directory: &str| {
            let source = Source::Path(place.path().join(directory).join("data/db").display().to_string());
            Sources::from([("project/data/db".to_owned(), source)])
        };
        assert_eq!(moved(&at("new"), &at("old")), at("new"));
        assert_eq!(moved(&at("old"), &at("old")), Sources::new());
        std::fs::create_dir(place.path().join("old")).unwrap();
        assert_eq!(moved(&at("new"), &at("old")), Sources::new());
    }
}
