//! Plans which volumes and directories of a host are copied in. Newer data is never replaced by older data unasked.

use crate::client::request_ids;
use holdfast_common::size::size;
use holdfast_compose::{
    differences,
    project::{Import, Project, Source, anonymous_path, is_within},
    translate::Translation,
};
use holdfast_proto::v1::{ExamineProjectResponse, ExaminedContainer, ExaminedSource};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::Path,
};

/// The workload that gets the data.
pub struct Target<'t> {
    pub workload: &'t str,
    pub earlier: Option<&'t Project>,
    /// Where it has its data, if it has any.
    pub node: Option<&'t str>,
    /// `--replace-data`.
    pub replaces_data: bool,
}

/// How a source relates to what the workload's data may have at its path.
#[derive(Debug, PartialEq, Eq)]
enum Age {
    Newer,
    /// It is copied in only if the data has nothing there.
    Unknown,
    /// The same, but this workload has copied it in before.
    Older,
}

#[derive(Default)]
pub struct Planned {
    /// The space that the imports need.
    pub bytes: u64,
    /// Whether files of the host take the place of any that the workload may have.
    pub replaces_data: bool,
}

/// The sources that were renamed after this workload had copied them in, by their former paths in the data.
pub fn renamed_sources(
    translation: &Translation,
    target: &Target<'_>,
    found: &ExamineProjectResponse,
) -> BTreeMap<String, Source> {
    let Some(earlier) = target.earlier.filter(|_| !target.replaces_data) else { return BTreeMap::new() };
    let sources = new_sources(translation, Some(earlier));
    let renamed = differences::exchanged_paths(earlier, &translation.project).into_iter().filter_map(
        |(former, new)| {
            let source = sources.get(new)?;
            let was_copied = examined(source, found)?.copied_to.as_deref() == Some(target.workload);
            let has_vanished =
                matches!(earlier.sources.get(former)?, Source::Path(path) if !Path::new(path).exists());
            (was_copied && has_vanished).then(|| (former.to_owned(), source.clone()))
        },
    );
    renamed.collect()
}

fn examined<'f>(source: &Source, found: &'f ExamineProjectResponse) -> Option<&'f ExaminedSource> {
    match source {
        Source::Path(path) => found.paths.get(path),
        Source::Volume(name) => found.volumes.get(name),
    }
}

/// Sets the project's imports.
pub fn plan(translation: &mut Translation, target: &Target<'_>, found: &ExamineProjectResponse) -> Planned {
    let (node, is_adopted) = (&found.node, !found.containers.is_empty());
    let mut planned = Planned::default();
    let mut exchanged = BTreeSet::new();
    if let Some(earlier) = target.earlier {
        translation.project.imports.clone_from(&earlier.imports);
        let outdated = differences::outdated_sources(earlier, &translation.project);
        planned.replaces_data = !outdated.is_empty();
        exchanged.extend(
            differences::exchanged_paths(earlier, &translation.project).into_values().map(str::to_owned),
        );
        translation.refusals.extend(outdated.iter().filter(|_| !target.replaces_data).map(|source| {
            format!(
                "{source} would be taken from the host again, without what the services have written there; keep it \
                 relative and without `:ro`, or accept that with --replace-data"
            )
        }));
    }
    let mut sources = new_sources(translation, target.earlier);
    sources.extend(anonymous_volumes(translation, &found.containers));
    for (path, source) in sources {
        // The version has the content of a small file, unless a container may still write it.
        if translation.project.files.contains_key(&path) && !is_adopted {
            continue;
        }
        let has_files = |existing: &&ExaminedSource| existing.bytes > 0 || existing.remote || is_adopted;
        let Some(existing) = examined(&source, found).filter(has_files) else {
            translation.refusals.extend(has_files_here(&source).then(|| {
                format!(
                    "{source} has files that only a host of the cluster can copy in; run this command on one, or mount a \
                     small directory with `:ro`"
                )
            }));
            continue;
        };
        let what = described(&path, &source);
        match age(&source, existing, target, found) {
            Err(why) => translation.refusals.push(format!("{what} {why}")),
            Ok(Age::Older | Age::Unknown) if exchanged.contains(&path) => translation.refusals.push(format!(
                "{what} would take the place of what a service has written, which may be newer; mount the former source \
                 again, or accept that with --replace-data"
            )),
            Ok(age) => {
                translation.notes.push(match age {
                    Age::Older => format!(
                        "{what} was copied in before, so the workload continues with its own, newer data"
                    ),
                    _ => format!("{what} ({}) is copied in on {node}, and is kept", size(existing.bytes)),
                });
                planned.bytes += existing.bytes;
                planned.replaces_data |= age == Age::Newer;
                let replaces = (age == Age::Newer).then(request_ids::next);
                translation.project.imports.insert(path, Import { node: node.clone(), source, replaces });
            }
        }
    }
    if target.earlier.is_none() && translation.project.imports.is_empty() && !is_adopted {
        translation.notes.push(format!(
            "nothing is copied in, because {node} has no data of it; to adopt a project from another host, run this \
             command there"
        ));
    }
    planned
}

/// Fails with the reason why the source can't be copied in.
fn age(
    source: &Source,
    existing: &ExaminedSource,
    target: &Target<'_>,
    found: &ExamineProjectResponse,
) -> Result<Age, String> {
    let (name, node) = (target.workload, &found.node);
    if existing.remote {
        return Err("is mounted from elsewhere, so it can't be copied in; copy its files into an ordinary volume first".to_owned());
    }
    if let Some(container) = &existing.writer {
        return Err(format!(
            "may be written by the container {container}, which isn't of this project; stop it first"
        ));
    }
    if let Some(other) = target.node.filter(|other| other != node) {
        return Err(format!(
            "is on {node}, but {name} is on {other}; first run `holdfast workload migrate {name} --to {node}`"
        ));
    }
    let is_mounted_now = matches!(source, Source::Path(path) if target.earlier.is_some_and(|earlier| earlier.host_paths.contains(path)));
    let runs = found.containers.iter().any(|container| container.running);
    match existing.copied_to.as_deref() {
        _ if target.replaces_data || is_mounted_now => Ok(Age::Newer),
        None => Ok(if runs { Age::Newer } else { Age::Unknown }),
        Some(other) if other != name => Err(format!(
            "was copied into the workload {other}, which has newer data; continue with --name {other}, or use the older \
             data with --replace-data"
        )),
        Some(_) if runs => Err(format!(
            "was copied into {name} before, but is in use again; to continue with the data of {name}, run `docker \
             compose stop`; to continue with that of the containers, add --replace-data"
        )),
        Some(_) => Ok(Age::Older),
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
pub fn new_sources(translation: &Translation, earlier: Option<&Project>) -> BTreeMap<String, Source> {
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

/// A directory that can't be read may have files.
fn has_files_here(source: &Source) -> bool {
    let Source::Path(path) = source else { return false };
    match fs::read_dir(path) {
        Ok(mut entries) => entries.next().is_some(),
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_source_that_is_known_to_be_newer_replaces_data() {
        let age_of = |copied_to: Option<&str>, running, replaces_data| {
            let existing = ExaminedSource { copied_to: copied_to.map(Into::into), ..Default::default() };
            let containers = vec![ExaminedContainer { running, ..Default::default() }];
            let target = Target { workload: "shop", earlier: None, node: None, replaces_data };
            let found = ExamineProjectResponse { containers, ..Default::default() };
            age(&Source::Volume("shop_db".into()), &existing, &target, &found)
        };
        assert_eq!(age_of(None, true, false), Ok(Age::Newer));
        assert_eq!(age_of(None, false, false), Ok(Age::Unknown));
        assert_eq!(age_of(Some("shop"), false, false), Ok(Age::Older));
        assert!(age_of(Some("shop"), true, false).unwrap_err().contains("docker compose stop"));
        assert!(age_of(Some("prod"), false, false).unwrap_err().contains("--name prod"));
        assert_eq!(age_of(Some("prod"), true, true), Ok(Age::Newer));
    }

    #[test]
    fn a_source_with_another_writer_or_on_another_node_is_refused() {
        let found = ExamineProjectResponse { node: "n1".into(), ..Default::default() };
        for (writer, node, expected) in
            [(Some("task"), None, "container task"), (None, Some("n2"), "--to n1")]
        {
            let existing = ExaminedSource { writer: writer.map(Into::into), ..Default::default() };
            let target = Target { workload: "shop", earlier: None, node, replaces_data: true };
            let refusal = age(&Source::Path("/srv".into()), &existing, &target, &found).unwrap_err();
            assert!(refusal.contains(expected), "{refusal}");
        }
    }
}
