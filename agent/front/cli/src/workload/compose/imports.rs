//! Plans which volumes and directories of a host are copied in. Newer data is never replaced by older data unasked.

use super::{
    adoption::Site,
    age::{Age, Target, age, age_in_update},
    outside::Outside,
    sources::{self, examined},
};
use crate::{
    client::{CliClient, request_ids},
    error::CliError,
};
use cluster_core::ledger::WorkloadSpec;
use holdfast_common::size::size;
use holdfast_compose::{
    differences, listing,
    project::{Access, Choice, Decision, Import, Project, Source},
    storage::RECORD,
    translate::Translation,
};
use holdfast_proto::v1::{ExamineProjectRequest, ExamineProjectResponse, ExaminedSource};
use std::{collections::BTreeMap, fs, io};

const OF_DELETED_WORKLOAD: &str = ". If the deleted workload had this source from its host, add --keep-data on the host \
    that ran it last, and the source is copied in";

#[derive(Default)]
pub struct Planned {
    /// The space that the imports need.
    pub bytes: u64,
    /// Whether files of the host take the place of any that the workload may have.
    pub replaces_data: bool,
    /// Whether nothing shows that the imports are newer than what the project had under another name.
    pub is_unproven: bool,
}

/// What the data has where an update mounts new sources, by their paths in it. A removed service or a failed version may have
/// used such a place. Empty if the data isn't mounted.
pub async fn examine_places(
    client: &CliClient,
    translation: &Translation,
    target: &Target<'_>,
    data_path: &str,
) -> Result<BTreeMap<String, ExaminedSource>, CliError> {
    let new = sources::candidates(translation, target.earlier, target.choice);
    let is_update = target.earlier.is_some() && translation.project.as_compose && !new.is_empty();
    let Some(node) = target.node.filter(|_| is_update) else { return Ok(BTreeMap::new()) };
    let live = |path: &str| format!("{data_path}/{path}");
    let paths = new.keys().map(String::as_str).chain([RECORD]).map(live).collect();
    let question = ExamineProjectRequest { node: node.to_owned(), paths, ..Default::default() };
    let found = client.examine_project(question).await?.paths;
    let places = new.into_keys().filter(|_| found.contains_key(&live(RECORD)));
    Ok(places.map(|path| (path.clone(), found.get(&live(&path)).cloned().unwrap_or_default())).collect())
}

/// Sets the project's imports. `places` is the result of `examine_places`.
pub fn plan(
    translation: &mut Translation,
    target: &Target<'_>,
    site: &Site,
    found: &ExamineProjectResponse,
    outside: &Outside,
    places: &BTreeMap<String, ExaminedSource>,
) -> Planned {
    let (node, is_adopted) = (&found.node, !found.containers.is_empty());
    let mut planned = Planned::default();
    if let Some(earlier) = target.earlier {
        translation.project.imports.clone_from(&earlier.imports);
        translation.project.empty_sources.clone_from(&earlier.empty_sources);
        let losses = losses(earlier, &translation.project, target.choice);
        planned.replaces_data =
            !losses.is_empty() || differences::may_hide_data(earlier, &translation.project);
        translation.refusals.extend(losses.into_iter().filter(|_| target.choice != Choice::Host));
    }
    let mut sources = sources::added(translation, target.earlier);
    // A subdirectory that has live files keeps them.
    let narrowed = sources::candidates(translation, target.earlier, target.choice).into_iter();
    sources.extend(narrowed.filter(|(path, _)| places.get(path).is_some_and(|place| place.bytes == 0)));
    sources.extend(sources::anonymous_volumes(translation, &found.containers));
    sources.extend(site.volumes_of_new_services(translation, target.earlier));
    let mut report = Report::default();
    for (path, source) in sources {
        // The version has the content of a small file, unless a container may still write it.
        if translation.project.files.contains_key(&path) && !is_adopted {
            continue;
        }
        let found = findings_for(&source, target, found, outside);
        let Some(existing) = source_with_files(translation, &path, &source, target, found) else { continue };
        let what = described(&path, &source);
        // An edit of a small file reaches the data with the version.
        let new_files = if translation.project.files.contains_key(&path) { 0 } else { existing.new_files };
        let judged = age(&source, &ExaminedSource { new_files, ..existing.clone() }, target, found);
        let judged = match (judged, places.get(&path)) {
            (Ok(Age::Unknown), Some(place)) => age_in_update(existing, place, target, &found.node),
            (judged, _) => judged,
        };
        match judged {
            Err(why) => {
                let may_be_of_host =
                    outside.has(&source) && target.image.is_some() && existing.copied_to.is_none();
                let hint = if may_be_of_host { OF_DELETED_WORKLOAD } else { "" };
                translation.refusals.push(format!("{what} {why}{hint}"));
            }
            Ok(age) => {
                let is_rejected = age == Age::Unknown && target.choice == Choice::Workload;
                report.add(
                    what,
                    if is_rejected { &Age::Rejected } else { &age },
                    &found.node,
                    existing.bytes,
                );
                planned.bytes += existing.bytes;
                planned.replaces_data |= age == Age::Newer;
                planned.is_unproven |= matches!(age, Age::Unknown | Age::Unrivalled);
                let replaces = matches!(age, Age::Newer | Age::Unrivalled).then(request_ids::next);
                let announced = (translation.project.as_compose && needs_check(&age, existing, target))
                    .then(request_ids::next);
                let import = Import { node: found.node.clone(), source, replaces, announced };
                translation.project.imports.insert(path, import);
            }
        }
    }
    translation.notes.extend(report.lines(target));
    if target.earlier.is_none() && translation.project.imports.is_empty() && !is_adopted {
        // Only the cluster knows which data the project had under another name, or in the place of a host's mount.
        let project = &translation.project;
        planned.replaces_data =
            target.image.is_none() || !project.host_paths.is_empty() || !project.volumes.is_empty();
        translation.notes.push(match target.image {
            Some(_) => "it continues with the data of the deleted workload".to_owned(),
            None => format!(
                "nothing is copied in, because {node} has no data of it; to adopt a project from another host, run this \
                 command there"
            ),
        });
    }
    planned
}

/// Whether only the start can tell that the data has nothing at the source's place. That includes a source that was given back,
/// because a restore may have filled the data again since.
fn needs_check(age: &Age, existing: &ExaminedSource, target: &Target<'_>) -> bool {
    *age == Age::Unknown && target.choice.is_open() && existing.new_files > 0
}

/// The files of an absolute path or an external volume are those of the host that runs the project, unless only this host has
/// any.
fn findings_for<'f>(
    source: &Source,
    target: &Target<'_>,
    here: &'f ExamineProjectResponse,
    outside: &'f Outside,
) -> &'f ExamineProjectResponse {
    let has_files = |found| examined(source, found).is_some_and(|existing| existing.bytes > 0);
    let is_meant = |there: &&'f ExamineProjectResponse| {
        outside.has(source) && (target.mounts_from_host(source) || has_files(there) || !has_files(here))
    };
    outside.on_data_node.as_ref().filter(is_meant).unwrap_or(here)
}

/// `None` if there is nothing to copy in, or if it is refused.
fn source_with_files<'f>(
    translation: &mut Translation,
    path: &str,
    source: &Source,
    target: &Target<'_>,
    found: &'f ExamineProjectResponse,
) -> Option<&'f ExaminedSource> {
    let is_in_use = target.mounts_from_host(source);
    if let Some(host) = target.node.filter(|host| *host != found.node && is_in_use) {
        let name = target.workload;
        translation.refusals.push(format!("{name} uses {source} of {host}, so run this command on {host}"));
        return None;
    }
    let existing = examined(source, found);
    // A container that has it may write its first files before it stops.
    let may_get_files = is_in_use || !found.containers.is_empty();
    // Files that were deleted after a give-back must not return.
    let succeeds_data =
        |existing: &ExaminedSource| existing.given_back_by.as_deref() == Some(target.workload);
    if existing.is_some_and(|existing| {
        existing.bytes > 0 || existing.remote || may_get_files || succeeds_data(existing)
    }) {
        return existing;
    }
    if let Some(&ExaminedSource { mode: Some(mode), uid: user, gid: group, .. }) = existing
        && matches!(source, Source::Path(_))
        && translation.project.as_compose
    {
        translation.project.empty_sources.insert(path.to_owned(), Access { mode, user, group });
    }
    translation.refusals.extend(has_files_here(source).then(|| {
        format!(
            "{source} has files that only a host of the cluster can copy in; run this command on one, or mount a small \
             directory with `:ro`"
        )
    }));
    None
}

/// What happens to the sources, in one line for each outcome.
#[derive(Default)]
struct Report {
    /// By node, with their size together.
    copied: BTreeMap<String, (Vec<String>, u64)>,
    older: Vec<String>,
    rejected: Vec<String>,
}

impl Report {
    fn add(&mut self, what: String, age: &Age, node: &str, bytes: u64) {
        match age {
            Age::Older => self.older.push(what),
            Age::Rejected => self.rejected.push(what),
            Age::Newer | Age::Unrivalled | Age::Unknown => {
                let (sources, total) = self.copied.entry(node.to_owned()).or_default();
                sources.push(what);
                *total += bytes;
            }
        }
    }

    fn lines(self, target: &Target<'_>) -> Vec<String> {
        let mut lines = Vec::new();
        for (node, (sources, bytes)) in self.copied {
            let is = listing::choose(sources.len(), "is", "are");
            lines.push(format!(
                "{} ({}) {is} copied in on {node}, and {is} kept",
                listing::first(&sources),
                size(bytes)
            ));
        }
        if !self.older.is_empty() {
            let was = listing::choose(self.older.len(), "was", "were");
            let sources = listing::first(&self.older);
            lines.push(match target.earlier.is_some() || target.image.is_some() {
                true => format!("{sources} {was} copied in before, so the workload continues with its own, newer data"),
                false => format!(
                    "warning: {sources} {was} copied in before, but no host has the newer data, so the workload can start \
                     only from a snapshot. If it was given back, delete it, and apply it on that host; to use the outdated \
                     files, delete it, and apply it with --replace-data"
                ),
            });
        }
        if !self.rejected.is_empty() {
            let is = listing::choose(self.rejected.len(), "is", "are");
            let sources = listing::first(&self.rejected);
            lines.push(format!(
                "{sources} {is} kept, and {is} copied in only where the workload has no data of its own"
            ));
        }
        lines
    }
}

/// The node that has the data with which a new project begins.
pub fn origin(project: &Project, target: &Target<'_>, spec: &WorkloadSpec) -> Option<String> {
    let written = project.services.values().flat_map(|service| service.written_host_paths().into_values());
    let mut host_paths = written.filter(|path| project.host_paths.contains(*path));
    let begins_here = target.image.is_none()
        && spec.placement.require.is_empty()
        && host_paths.any(|path| has_files_here(&Source::Path(path.to_owned())));
    let adopted = project.original.iter().map(|original| &original.node);
    let imported = project.imports.values().map(|import| &import.node);
    adopted.chain(imported).chain(project.applied_on.iter().filter(|_| begins_here)).next().cloned()
}

/// Must come last, so that a repeated command changes nothing.
pub fn record_choice(project: &mut Project, target: &Target<'_>) {
    project.decision = target.earlier.and_then(|earlier| earlier.decision.clone());
    if !target.choice.is_open() && target.earlier != Some(&*project) {
        project.decision = Some(Decision { id: request_ids::next(), choice: target.choice });
    }
}

/// Says where the new version would give a service older data than it has now, or none.
fn losses(earlier: &Project, project: &Project, choice: Choice) -> Vec<String> {
    let outdated = differences::outdated_sources(earlier, project);
    if !outdated.is_empty() {
        let describe = |source| {
            format!(
                "{source} would be taken from the host again, without what the services have written there; mount it \
                 as before and keep it out of data.ignore, or accept that with --replace-data"
            )
        };
        return outdated.iter().map(describe).collect();
    }
    let describe = |differences::MountPoint { service, target }| {
        let path = project.services[service].mounts.get(target).map(|mount| &mount.path);
        let source = path.and_then(|path| project.sources.get(path));
        let source = source.map_or_else(|| "another source".to_owned(), Source::to_string);
        let was_mounted = path.is_some_and(|path| earlier.sources.contains_key(path));
        let way_out = match was_mounted {
            true if choice == Choice::Workload => return None,
            true => {
                "add --keep-data for what Holdfast last had of that source, or --replace-data for this host's files"
            }
            false => "mount the former source again, or accept that with --replace-data",
        };
        Some(format!(
            "{source} would take the place of what service {service} has written to {target}; {way_out}"
        ))
    };
    differences::abandoned_mounts(earlier, project).into_iter().filter_map(describe).collect()
}

/// The engine's name of an anonymous volume tells a person nothing.
fn described(path: &str, source: &Source) -> String {
    match path.strip_prefix("anonymous/").and_then(|rest| rest.split_once('/')) {
        Some((service, _)) => format!("an anonymous volume of service {service}"),
        None => source.to_string(),
    }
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
    fn the_start_checks_the_import_of_a_source_that_was_given_back() {
        let source =
            ExaminedSource { new_files: 1, given_back_by: Some("shop".into()), ..Default::default() };
        let check = |choice| {
            needs_check(&Age::Unknown, &source, &Target { workload: "shop", choice, ..Target::default() })
        };
        assert_eq!([Choice::Newest, Choice::Workload].map(check), [true, false]);
    }
}
