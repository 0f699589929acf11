//! Refuses a project that would share files with another workload, if only one of them has the live files.
//!
//! The original of a replicated source is outdated. So a second project that mounts it, and can't borrow it (`loans`), would
//! silently get other files.

use super::loans::{Images, is_same_application, own_directories};
use holdfast_compose::{
    listing,
    project::{Project, Source, is_within, overlap},
    translate::Translation,
};
use holdfast_proto::v1::WorkloadSpec;

const WAY_OUT: &str = "mount the same directory in both, or put the services that share it into one project";

/// Only what this version adds is checked. `is_outside` tells an absolute path or an external volume.
pub fn check(
    translation: &mut Translation,
    earlier: Option<&Project>,
    workload: &str,
    images: &Images<'_>,
    workloads: &[WorkloadSpec],
    is_outside: &dyn Fn(&Source) -> bool,
) {
    let project = &translation.project;
    if !project.as_compose {
        return;
    }
    let replicated = translation.sources.iter().filter(|(path, _)| !project.files.contains_key(*path));
    let replicated = replicated.map(|(_, source)| source);
    let replicated: Vec<&Source> =
        replicated.filter(|source| !earlier.is_some_and(|earlier| earlier.replicates(source))).collect();
    let paths = project.host_paths.iter().cloned().map(Source::Path);
    let mut of_host: Vec<Source> =
        paths.chain(project.created_volumes.keys().cloned().map(Source::Volume)).collect();
    of_host.retain(|source| !earlier.is_some_and(|earlier| earlier.mounts_from_host(source)));

    for other in workloads.iter().filter(|other| other.name != workload) {
        let name = &other.name;
        let mut data = other.data.iter().flat_map(|data| data.also.iter().chain([&data.path]));
        let in_data = |directory: &String| {
            replicated.iter().find(|source| is_outside(source) && overlap(source.name(), directory))
        };
        if let Some(source) = data.find_map(in_data) {
            translation.refusals.push(format!(
                "{source} has data of the workload {name}, so it can't be copied in; {WAY_OUT}"
            ));
        }
        let Some(theirs) = &other.compose else { continue };
        let they_replicate =
            |source: &Source| own_directories(theirs).any(|(known, _)| is_within(source.name(), known));
        // A second installation from the same files has volumes and directories of its own.
        let has_same_services = is_same_application(theirs, images);
        for source in replicated.iter().filter(|source| is_outside(source) || !has_same_services) {
            // With Compose's rules, a project only reads its other paths of the host, and can borrow them later.
            let of_host = theirs.host_paths.iter().filter(|_| !theirs.as_compose);
            // What they have borrowed from this workload before it was deleted is in the data that it continues with.
            let is_borrower = theirs.lenders.iter().any(|lender| lender == workload);
            let directories =
                theirs.directories.iter().filter(|(_, place)| !(is_borrower && place.starts_with('/')));
            let mut mounted = directories.map(|(known, _)| known).chain(&theirs.volumes).chain(of_host);
            if they_replicate(source) || mounted.any(|known| is_within(known, source.name())) {
                translation.refusals.push(format!(
                    "the project {name} mounts {source}, too, and the two would get different files; {WAY_OUT}"
                ));
            } else if let Some(path) = theirs.host_paths.iter().find(|path| is_within(path, source.name())) {
                translation.notes.push(format!(
                    "warning: {name} reads {path}, whose files will be outdated; apply {name} again, so that it gets the live ones"
                ));
            } else if let Some(parent) =
                theirs.host_paths.iter().find(|parent| is_within(source.name(), parent))
            {
                translation.notes.extend(sees_original(name, parent, source.name()));
            }
        }
        let overlaps_theirs =
            |source: &Source| own_directories(theirs).any(|(known, _)| overlap(source.name(), known));
        let is_own_copy =
            |source: &&&Source| has_same_services && !is_outside(source) && overlaps_theirs(source);
        let separate = Vec::from_iter(replicated.iter().filter(is_own_copy).map(ToString::to_string));
        if !separate.is_empty() {
            translation.notes.push(format!(
                "warning: {name} has the same services, so each of the two gets its own files for {}",
                listing::all(&separate)
            ));
        }
        for source in &of_host {
            if they_replicate(source) {
                translation.refusals.push(format!(
                    "the project {name} replicates {source}, so the files on the host are outdated; {WAY_OUT}"
                ));
            } else if let Some(part) = theirs.directories.keys().find(|part| is_within(part, source.name())) {
                translation.notes.extend(sees_original("this project", source.name(), part));
            }
        }
    }
}

/// A monitoring service that mounts `/` is no reason for a warning.
fn sees_original(project: &str, parent: &str, part: &str) -> Option<String> {
    (parent != "/").then(|| {
        format!("warning: {project} mounts {parent}, which has only the outdated original of {part}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_proto::v1::{ComposeSpec, DataSpec};

    fn refusals(replicated: Option<Source>, host_path: Option<&str>, earlier: Option<&Project>) -> String {
        let compose = ComposeSpec {
            directories: [
                ("/srv/files".into(), "host/srv/files".into()),
                ("media".into(), "volumes/m".into()),
            ]
            .into(),
            host_paths: vec!["/srv/read".into()],
            ..Default::default()
        };
        let data = DataSpec { path: "/data/wiki".into(), ..Default::default() };
        let other = WorkloadSpec {
            name: "wiki".into(),
            compose: Some(compose),
            data: Some(data),
            ..Default::default()
        };
        let host_paths = host_path.into_iter().map(str::to_owned).collect();
        let mut translation = Translation {
            project: Project { as_compose: true, host_paths, ..Project::default() },
            sources: replicated.map(|source| ("place".to_owned(), source)).into_iter().collect(),
            ..Translation::default()
        };
        check(&mut translation, earlier, "shop", &Images::new(), &[other], &|_| true);
        translation.refusals.concat()
    }

    #[test]
    fn two_projects_never_get_different_files_of_one_source() {
        let path = |path: &str| Some(Source::Path(path.to_owned()));
        for shared in [
            path("/srv/files/a"),
            path("/srv"),
            path("/srv/read"),
            path("/data/wiki/x"),
            Some(Source::Volume("media".into())),
        ] {
            assert!(refusals(shared.clone(), None, None).contains("wiki"), "{shared:?}");
        }
        assert!(refusals(None, Some("/srv/files"), None).contains("outdated"));
        assert_eq!(refusals(path("/srv/files-2"), Some("/srv/read"), None), "");
        let earlier = Project { host_paths: ["/srv/files".to_owned()].into(), ..Project::default() };
        assert_eq!(refusals(None, Some("/srv/files"), Some(&earlier)), "");
    }
}
