//! Looks for the newest files of a new source in the places that its own name doesn't lead to: behind a link, on the host of
//! the adoption, and in the data of other workloads. Otherwise a service would start with old files, or with none.

use super::{age::Target, sources, stored::Stored};
use crate::{client::CliClient, data, error::CliError};
use holdfast_common::mounts;
use holdfast_compose::{
    listing,
    project::{Choice, Project, Source, place_of},
    translate::Translation,
};
use holdfast_docker::project::{former_copy_of, host_identity};
use holdfast_proto::v1::{ExamineProjectRequest, ExamineProjectResponse, StoredDataKind, WorkloadSpec};
use std::{collections::BTreeSet, path::Path};

/// The imports must be planned. `--replace-data` accepts all that concerns other hosts and workloads.
pub async fn check(
    client: &CliClient,
    translation: &mut Translation,
    target: &Target<'_>,
    found: &ExamineProjectResponse,
    workloads: &[WorkloadSpec],
) -> Result<(), CliError> {
    if !translation.project.as_compose {
        return Ok(());
    }
    if found.host == host_identity() {
        check_links(translation, target.earlier);
        warn_of_originals(translation, target);
    }
    let empty = empty_sources(translation, target.earlier);
    if target.choice == Choice::Host {
        return Ok(());
    }
    check_first_host(client, translation, target, &empty, &found.node).await;
    if empty.is_empty() {
        return Ok(());
    }
    check_other_projects(client, translation, target.workload, &empty, workloads).await?;
    warn_of_deleted_workloads(client, translation, target, &empty, workloads).await;
    Ok(())
}

/// The sources that no version has had, and that nothing is copied into.
fn empty_sources(translation: &Translation, earlier: Option<&Project>) -> Vec<Source> {
    let project = &translation.project;
    let is_empty = |(path, source): &(String, Source)| {
        !project.imports.contains_key(path)
            && !project.files.contains_key(path)
            && earlier.is_none_or(|earlier| place_of(&earlier.sources, source).is_none())
    };
    sources::added(translation, earlier).into_iter().filter(is_empty).map(|(_, source)| source).collect()
}

/// Each name would get a copy of its own, or would keep the original.
fn check_links(translation: &mut Translation, earlier: Option<&Project>) {
    let project = &translation.project;
    let replicated = translation.sources.values().filter(|source| matches!(source, Source::Path(_)));
    let replicated: Vec<&str> = replicated.map(Source::name).collect();
    let is_known = |name: &str| {
        let source = Source::Path(name.to_owned());
        earlier.is_some_and(|earlier| earlier.replicates(&source) || earlier.mounts_from_host(&source))
    };
    let mounted = replicated.iter().copied().chain(project.host_paths.iter().map(String::as_str));
    let mut pairs = mounted.flat_map(|inner| replicated.iter().map(move |outer| (inner, *outer)));
    let is_alias = |(inner, outer): &(&str, &str)| {
        let is_new = !is_known(inner) || !is_known(outer);
        is_new
            && !Path::new(inner).starts_with(outer)
            && mounts::resolve(Path::new(inner)).starts_with(mounts::resolve(Path::new(outer)))
    };
    let refusal = pairs.find(is_alias).map(|(inner, outer)| {
        format!(
            "{inner} and {outer} lead to the same files by a symbolic link, and the services would get different ones; \
             write both paths with the link, or both without it"
        )
    });
    translation.refusals.extend(refusal);
}

/// A path that is only read stays on its host, whose files may have been copied into a workload under another name.
fn warn_of_originals(translation: &mut Translation, target: &Target<'_>) {
    for path in &translation.project.host_paths {
        if !target.mounts_from_host(&Source::Path(path.clone()))
            && let Some(workload) = former_copy_of(Path::new(path))
        {
            translation.notes.push(format!(
                "warning: {path} has only outdated originals; `holdfast workload show {workload}` lists the live files"
            ));
        }
    }
}

/// A service that was switched off at the adoption has left its data on that host.
async fn check_first_host(
    client: &CliClient,
    translation: &mut Translation,
    target: &Target<'_>,
    empty: &[Source],
    examined: &str,
) {
    let Some(earlier) = target.earlier else { return };
    let has_news = !empty.is_empty() || !sources::new_services(&translation.project, earlier).is_empty();
    let Some(node) = earlier.applied_on.as_deref().filter(|node| *node != examined && has_news) else {
        return;
    };
    let question = ExamineProjectRequest { project: earlier.name.clone(), ..sources::question(node, empty) };
    let Ok(found) = client.examine_project(question).await else {
        let warning = format!(
            "warning: {node}, where the project came from, can't be asked for the files of new mounts"
        );
        return translation.notes.push(warning);
    };
    let mut anonymous = sources::of_new_services(translation, earlier, &found.containers);
    anonymous.retain(|path, _| !translation.project.imports.contains_key(path));
    let has_files = |source: &&Source| sources::examined(source, &found).is_some_and(|there| there.bytes > 0);
    let name = target.workload;
    translation.refusals.extend(empty.iter().chain(anonymous.values()).filter(has_files).map(|source| {
        format!(
            "{source} has files on {node}, but {name} would get an empty one; run `holdfast workload migrate {name} --to \
             {node}`, and apply it there, or accept that with --replace-data"
        )
    }));
}

/// A project keeps the data of a mount that it no longer has.
async fn check_other_projects(
    client: &CliClient,
    translation: &mut Translation,
    workload: &str,
    empty: &[Source],
    workloads: &[WorkloadSpec],
) -> Result<(), CliError> {
    for other in workloads.iter().filter(|other| other.name != workload && other.compose.is_some()) {
        let Some(Stored { project: Some((_, theirs)), .. }) = Stored::read(client, &other.name).await? else {
            continue;
        };
        let data = other.data.as_ref().map_or("", |data| data.path.as_str());
        // Another installation of the same project has volumes of the same names.
        let is_own =
            |source: &Source| theirs.name == translation.project.name && is_private(source, &theirs.name);
        for source in empty.iter().filter(|source| !theirs.replicates(source) && !is_own(source)) {
            let Some(place) = place_of(&theirs.sources, source) else { continue };
            translation.refusals.push(format!(
                "{source} would be empty, but the workload {} has had it, and keeps its files in {data}/{place}; copy them \
                 to the source, or accept an empty one with --replace-data",
                other.name
            ));
        }
    }
    Ok(())
}

/// Nothing records which sources a deleted project had, unless it has copied them in.
async fn warn_of_deleted_workloads(
    client: &CliClient,
    translation: &mut Translation,
    target: &Target<'_>,
    empty: &[Source],
    workloads: &[WorkloadSpec],
) {
    let shared = empty.iter().filter(|source| !is_private(source, &translation.project.name));
    let shared = Vec::from_iter(shared.map(Source::to_string));
    if shared.is_empty() || target.image.is_some() {
        return;
    }
    let stored = data::list::all(client, "").await.map(|listed| listed.data).unwrap_or_default();
    let images = stored.iter().filter(|data| data.kind() == StoredDataKind::Image).map(|data| &data.workload);
    let is_deleted =
        |name: &&String| **name != target.workload && workloads.iter().all(|other| other.name != **name);
    let deleted = Vec::from_iter(images.filter(is_deleted).cloned().collect::<BTreeSet<_>>());
    if !deleted.is_empty() {
        translation.notes.push(format!(
            "warning: the services begin without files in {}. If a deleted workload ({}) had them, apply the project with its \
             --name instead",
            listing::first(&shared),
            listing::first(&deleted)
        ));
    }
}

/// Whether it is a volume with the name that Compose derives from this project's.
fn is_private(source: &Source, project: &str) -> bool {
    matches!(source, Source::Volume(name) if name.starts_with(&format!("{project}_")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_directory_must_not_have_two_names() {
        let place = tempfile::tempdir().unwrap();
        let path = |name: &str| place.path().join(name).display().to_string();
        std::fs::create_dir_all(path("disk/db")).unwrap();
        std::os::unix::fs::symlink("disk", path("data")).unwrap();
        let refusals = |replicated: &[&str], read: &[&str]| {
            let mut translation = Translation::default();
            translation.sources.extend(replicated.iter().map(|name| (path(name), Source::Path(path(name)))));
            translation.project.host_paths.extend(read.iter().map(|name| path(name)));
            check_links(&mut translation, None);
            translation.refusals.len()
        };
        assert_eq!(refusals(&["data", "disk"], &[]), 1);
        assert_eq!(refusals(&["data/db", "disk"], &[]), 1);
        assert_eq!(refusals(&["disk"], &["data/db"]), 1);
        assert_eq!(refusals(&["data", "other"], &["data/db"]), 0);
    }
}
