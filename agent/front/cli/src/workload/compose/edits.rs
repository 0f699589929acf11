//! Has the edits of a project's originals carried over into its data, or names them.
//!
//! Edits are carried over only into a directory that no service has written, such as one with configuration or a static site.
//! Otherwise a stray container on the originals could mix two states of a database.

use super::{age::Target, sources};
use crate::client::{CliClient, request_ids};
use holdfast_compose::{
    Error, listing,
    project::{EDITS_KEY, EditedOriginal, MountKind, Project, Source, overlap},
    storage::given_back_on,
    translate::Translation,
};
use holdfast_proto::v1::{ExamineProjectRequest, OriginalEdits};
use std::{collections::BTreeMap, fs, path::Path};

/// `node` is that of this host, if the cluster has it.
pub async fn plan(
    client: &CliClient,
    translation: &mut Translation,
    target: &Target<'_>,
    node: Option<&str>,
    data_path: &str,
) {
    let Some(earlier) = target.earlier else { return };
    let new = sources::added(translation, Some(earlier));
    let mut originals = translation.sources.clone();
    originals.retain(|path, _| !new.contains_key(path) && !translation.project.files.contains_key(path));
    translation.project.edited.clone_from(&earlier.edited);
    translation.project.edited.retain(|path, _| originals.contains_key(path));
    let given_back_on = node.and_then(|_| given_back_on(Path::new(data_path), earlier));
    match node.filter(|_| !originals.is_empty()) {
        // The host's files are the newer ones then.
        _ if let Some(node) = given_back_on => {
            let why = Error::GivenBack { node, workload: target.workload.to_owned() };
            translation.notes.push(format!("warning: {why}"));
        }
        Some(node) => {
            let search = Search { target, node, data_path };
            match client.examine_project(search.question(&originals)).await {
                Ok(found) => search.handle(translation, &originals, &found.edits),
                Err(error) => translation.notes.push(format!(
                    "warning: the originals on {node} weren't searched for edits, so none is carried over: {error}"
                )),
            }
        }
        None => {
            let has_files = |source: &&Source| {
                matches!(source, Source::Path(path) if Path::new(path).is_file()
                    || fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_some()))
            };
            translation
                .notes
                .extend(not_compared(&Vec::from_iter(originals.values().filter(has_files)), target));
        }
    }
    mark_services(&mut translation.project);
}

struct Search<'s> {
    target: &'s Target<'s>,
    node: &'s str,
    data_path: &'s str,
}

impl Search<'_> {
    fn question(&self, originals: &BTreeMap<String, Source>) -> ExamineProjectRequest {
        let live = |path: &String| match self.target.node == Some(self.node) {
            true => format!("{}/{path}", self.data_path),
            false => String::new(),
        };
        ExamineProjectRequest {
            node: self.node.to_owned(),
            workload: self.target.workload.to_owned(),
            originals: originals
                .iter()
                .map(|(path, source)| (source.name().to_owned(), live(path)))
                .collect(),
            ..Default::default()
        }
    }

    fn handle(
        &self,
        translation: &mut Translation,
        originals: &BTreeMap<String, Source>,
        found: &BTreeMap<String, OriginalEdits>,
    ) {
        let mut of_unknown_age = Vec::new();
        for (path, source) in originals {
            let Some(edits) = found.get(source.name()) else { continue };
            let live =
                format!("{}/{path} on {}", self.data_path, self.target.node.unwrap_or("the project's host"));
            let (project, notes) = (&mut translation.project, &mut translation.notes);
            notes.extend(
                edits.problem.iter().map(|why| format!("warning: {source} wasn't searched for edits: {why}")),
            );
            // The originals serve until their first copy is complete.
            let may_await_adoption =
                !edits.was_copied && project.original.as_ref().is_some_and(|original| original.runs);
            let exception = if may_await_adoption { ", unless the adoption is still under way" } else { "" };
            notes.extend(edits.writer.iter().map(|container| {
                format!(
                    "warning: the container {container} runs on {source}, whose files the services don't have; stop it{exception}"
                )
            }));
            if edits.removed_count > 0 {
                let files = files(source, &edits.removed, edits.removed_count);
                notes
                    .push(format!("warning: deletions aren't carried over ({files}); repeat them in {live}"));
            }
            if edits.changed_count == 0 {
                continue;
            }
            let files = files(source, &edits.changed, edits.changed_count);
            let may_be_carried =
                edits.may_be_carried && edits.writer.is_none() && matches!(source, Source::Path(_));
            if may_be_carried && project.as_compose {
                notes.push(format!("edits are carried over ({files}), and `workload rollback` keeps them; the replaced files are kept in {}/edited", self.data_path));
                let (id, node) = (request_ids::next(), self.node.to_owned());
                project
                    .edited
                    .insert(path.clone(), EditedOriginal { id, node, path: source.name().to_owned() });
            } else if edits.was_copied || edits.was_compared {
                let why = if !edits.was_compared {
                    format!("the data isn't on {}", self.node)
                } else if may_be_carried {
                    "that needs --as-compose".to_owned()
                } else if !edits.was_copied {
                    "this isn't the directory that was copied in".to_owned()
                } else {
                    "the services or other containers write there, too".to_owned()
                };
                notes.push(format!(
                    "warning: edits don't reach the services ({files}), because {why}; repeat them in {live}"
                ));
            } else {
                of_unknown_age.push(source);
            }
        }
        translation.notes.extend(not_compared(&of_unknown_age, self.target));
    }
}

/// "/srv/shop/conf: a.conf and b.conf". A source that is one file has the empty name.
fn files(source: &Source, names: &[String], count: u64) -> String {
    match names {
        [name] if name.is_empty() => source.to_string(),
        _ => format!("{source}: {}", listing::first_of(names, count.try_into().unwrap_or(usize::MAX))),
    }
}

/// For sources that weren't copied in from here, such as those in another checkout.
fn not_compared(sources: &[&Source], target: &Target<'_>) -> Option<String> {
    let names: Vec<String> = sources.iter().map(ToString::to_string).collect();
    (!names.is_empty()).then(|| {
        format!(
            "warning: edits of {} on this machine don't reach the services; `holdfast workload show {}` says where the live \
             files are",
            listing::all(&names),
            target.workload
        )
    })
}

/// A service is replaced when the edits in its mounts change, so that it is stopped during the copy and reads them afterwards.
fn mark_services(project: &mut Project) {
    for service in project.services.values_mut() {
        let is_mounted = |path: &str| {
            service
                .mounts
                .values()
                .any(|mount| mount.kind != MountKind::ReadOnlyFiles && overlap(&mount.path, path))
        };
        let orders = project.edited.iter().filter(|(path, _)| is_mounted(path));
        let ids: Vec<&str> = orders.map(|(_, order)| order.id.as_str()).collect();
        if !ids.is_empty() {
            service.definition.insert(EDITS_KEY.to_owned(), ids.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_compose::project::{Mount, Service};

    fn handled(as_compose: bool, edits: OriginalEdits) -> Translation {
        let path = "project/conf".to_owned();
        let mount = Mount::new(MountKind::Data, path.clone());
        let web = Service { mounts: [("/conf".into(), mount)].into(), ..Service::default() };
        let services = [("web".into(), web), ("db".into(), Service::default())].into();
        let mut translation = Translation {
            project: Project { services, as_compose, ..Project::default() },
            ..Translation::default()
        };
        let target = Target { workload: "shop", node: Some("n1"), ..Target::default() };
        let originals = [(path, Source::Path("/srv/conf".into()))].into();
        Search { target: &target, node: "n1", data_path: "/data" }.handle(
            &mut translation,
            &originals,
            &[("/srv/conf".into(), edits)].into(),
        );
        mark_services(&mut translation.project);
        translation
    }

    #[test]
    fn an_edit_is_carried_over_or_named() {
        let edits = OriginalEdits {
            was_copied: true,
            was_compared: true,
            changed: vec!["site.conf".into()],
            changed_count: 1,
            may_be_carried: true,
            ..Default::default()
        };
        let services = handled(true, edits.clone()).project.services;
        assert!(services["web"].definition.contains_key(EDITS_KEY) && services["db"].definition.is_empty());
        let refused = OriginalEdits { may_be_carried: false, ..edits.clone() };
        for (as_compose, edits, expected) in [
            (false, edits.clone(), "--as-compose"),
            (true, OriginalEdits { writer: Some("stray".into()), ..edits }, "container stray"),
            (true, refused.clone(), "site.conf), because the services"),
            (true, OriginalEdits { was_compared: false, ..refused.clone() }, "/data/project/conf on n1"),
            (true, OriginalEdits { was_compared: false, was_copied: false, ..refused }, "edits of /srv/conf"),
        ] {
            let Translation { project, notes, .. } = handled(as_compose, edits);
            assert!(
                project.edited.is_empty() && notes[0].starts_with("warning") && notes[0].contains(expected),
                "{notes:?}"
            );
        }
    }
}
