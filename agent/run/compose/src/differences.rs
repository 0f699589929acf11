//! Says what a new version changes. It names keys, and never values.

use crate::{
    listing,
    project::{ANONYMOUS, EDITS_KEY, File, Mount, MountKind, Project, Service, Source, is_within, place_of},
};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

/// Says which services are added, removed or replaced. Services with the same change share a line.
#[must_use]
pub fn between(old: &Project, new: &Project) -> Vec<String> {
    let mut changes: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    let mut changed = BTreeSet::new();
    for name in new.services.keys() {
        if !old.services.contains_key(name) {
            changes.entry("added".to_owned()).or_default().push(name);
            continue;
        }
        let keys = changed_keys(old, new, name);
        if !keys.is_empty() {
            changes.entry(format!("replaced (changed: {})", keys.join(", "))).or_default().push(name);
            changed.insert(name.clone());
        }
    }
    let with_coupled = new.with_coupled(changed.clone());
    for name in with_coupled.difference(&changed) {
        changes.entry("replaced together with a dependency".to_owned()).or_default().push(name);
    }
    for name in old.services.keys().filter(|name| !new.services.contains_key(*name)) {
        changes.entry("removed; the data is kept".to_owned()).or_default().push(name);
    }
    let line = |(change, names): (String, Vec<&str>)| match names[..] {
        [name] => format!("service {name} is {change}"),
        _ => format!("services {} are {change}", listing::all(&names)),
    };
    changes.into_iter().map(line).collect()
}

/// Says where a service gets other data than it has now. Compose would do the same without a word.
#[must_use]
pub fn of_data(old: &Project, new: &Project) -> Vec<String> {
    let (old_paths, new_paths) = (old.data_paths(), new.data_paths());
    let mut lines = Vec::new();
    let mut copied_from_host = BTreeSet::new();
    for (name, after) in &new.services {
        let Some(before) = old.services.get(name) else { continue };
        for (target, mount) in &before.mounts {
            if mount.kind != MountKind::ReadOnlyFiles
                && !new_paths.iter().any(|path| is_within(&mount.path, path))
            {
                let unless =
                    if after.has_mount_at(target) { "" } else { ", unless its image has a VOLUME there" };
                lines.push(format!(
                    "warning: service {name} no longer gets its data at {target}{unless}; that is kept in {} of the data directory",
                    mount.path
                ));
            }
        }
        for (target, mount) in after.mounts.iter().filter(|(_, mount)| mount.kind != MountKind::ReadOnlyFiles)
        {
            let passed = before.list("volumes").find(|passed| passed["target"] == **target);
            if let Some(passed) = passed.filter(|_| new.imports.contains_key(&mount.path)) {
                copied_from_host.insert(passed["source"].as_str().unwrap_or(target));
            } else if !old_paths.contains(mount.path.as_str()) && !new.imports.contains_key(&mount.path) {
                lines.push(format!(
                    "service {name} gets a new volume at {target}, without the files that it has there now, except those in a \
                     VOLUME of its image"
                ));
            }
        }
    }
    if !copied_from_host.is_empty() {
        lines.push(format!(
            "warning: if this update fails, the project stops, because a rollback would mount the host's {} again, without \
             later writes",
            listing::all(&Vec::from_iter(copied_from_host))
        ));
    }
    lines
}

/// The services of `new` that may continue this one of `old`.
fn successors<'p>(old: &Project, name: &str, new: &'p Project) -> Vec<(&'p str, &'p Service)> {
    let names = new.names_for(name, &old.services[name].image.name, |other| old.services.contains_key(other));
    names.into_iter().map(|name| (name, &new.services[name])).collect()
}

/// Whether a service could lose data that only its host knows: in a volume of its image, or in a path of the host.
#[must_use]
pub fn may_hide_data(old: &Project, new: &Project) -> bool {
    let passed =
        |service: &Service| Vec::from_iter(service.list("volumes").map(|mount| mount["target"].clone()));
    old.services.iter().any(|(former, before)| {
        successors(old, former, new).into_iter().any(|(name, after)| {
            name != former
                || !before.mounts.keys().eq(after.mounts.keys())
                || passed(before) != passed(after)
                || (before.replicas <= 1 && after.replicas > 1)
        })
    })
}

/// For each path in the data that `new` no longer uses, the path that a service mounts in its place.
#[must_use]
pub fn exchanged_paths<'p>(old: &'p Project, new: &'p Project) -> BTreeMap<&'p str, &'p str> {
    let new_paths = new.data_paths();
    let is_unused = |mount: &Mount| {
        mount.kind != MountKind::ReadOnlyFiles && !new_paths.iter().any(|path| is_within(&mount.path, path))
    };
    let services = old.services.iter().filter_map(|(name, before)| match successors(old, name, new)[..] {
        [(_, after)] => Some((before, after)),
        _ => None,
    });
    let pairs = services.flat_map(|(before, after)| {
        before.mounts.iter().filter_map(|(target, mount)| Some((mount, after.mounts.get(target)?)))
    });
    pairs
        .filter(|(before, _)| is_unused(before))
        .map(|(before, after)| (before.path.as_str(), after.path.as_str()))
        .collect()
}

/// A place in the containers of a service.
#[derive(Debug, PartialEq, Eq)]
pub struct MountPoint<'p> {
    pub service: &'p str,
    pub target: &'p str,
}

/// The places where `new` mounts something else instead of the data that a service writes now.
#[must_use]
pub fn abandoned_mounts<'p>(old: &'p Project, new: &'p Project) -> Vec<MountPoint<'p>> {
    let mut found = Vec::new();
    for (name, before) in &old.services {
        let successors = successors(old, name, new);
        // The data of an anonymous volume follows a renamed service.
        let follows = |mount: &Mount| is_within(&mount.path, ANONYMOUS) && !new.services.contains_key(name);
        for (target, mount) in before.mounts.iter().filter(|(_, mount)| mount.is_written() && !follows(mount))
        {
            let mut mounts = successors.iter().flat_map(|(_, after)| after.mounts.values());
            if !mounts
                .any(|other| other.kind != MountKind::ReadOnlyFiles && is_within(&mount.path, &other.path))
            {
                let with_other = successors.iter().filter(|(_, after)| after.has_mount_at(target));
                found.extend(with_other.map(|(service, _)| MountPoint { service, target }));
            }
        }
    }
    found
}

/// The places where a service has the live files of a lender, and where `new` mounts something else.
#[must_use]
pub fn abandoned_loans<'p>(old: &'p Project, new: &'p Project) -> Vec<MountPoint<'p>> {
    let lender_at = |project: &'p Project, service: &Service, target: &str| {
        let source = service.list("volumes").find(|mount| mount["target"] == target)?["source"].as_str()?;
        project.loans.values().find(|loan| Path::new(source).starts_with(&loan.path)).map(|loan| &loan.lender)
    };
    let mut found = Vec::new();
    for (name, before) in &old.services {
        for target in before.list("volumes").filter_map(|mount| mount["target"].as_str()) {
            let Some(lender) = lender_at(old, before, target) else { continue };
            let gets_other = |(_, after): &(&str, &Service)| {
                after.has_mount_at(target) && lender_at(new, after, target) != Some(lender)
            };
            let with_other = successors(old, name, new).into_iter().filter(gets_other);
            found.extend(with_other.map(|(service, _)| MountPoint { service, target }));
        }
    }
    found
}

/// The paths of the host that services have written in the data, and that `new` would take from the host again.
#[must_use]
pub fn outdated_sources(old: &Project, new: &Project) -> BTreeSet<String> {
    let is_directory = |path: &str| !old.files.contains_key(path);
    let mounts = new.services.values().flat_map(|service| service.mounts.values());
    let read_again =
        mounts.filter(|mount| mount.kind == MountKind::ReadOnlyFiles && is_directory(&mount.path));
    let read_again = read_again.map(|mount| (mount.path.clone(), mount.path.replacen("project/", "./", 1)));
    let mounted_again = new
        .host_paths
        .difference(&old.host_paths)
        .filter_map(|source| Some((place_of(&old.sources, &Source::Path(source.clone()))?, source.clone())));
    // The service that has written it may have been removed since.
    let is_of_earlier_version = |path: &str| {
        old.sources.keys().any(|place| is_within(path, place))
            && !old.data_paths().into_iter().any(|place| is_within(path, place))
    };
    let is_outdated = |(path, _): &(String, String)| old.writes(path) || is_of_earlier_version(path);
    read_again.chain(mounted_again).filter(is_outdated).map(|(_, source)| source).collect()
}

fn changed_keys(old: &Project, new: &Project, name: &str) -> Vec<String> {
    let (before, after) = (&old.services[name], &new.services[name]);
    let keys: BTreeSet<&String> = before.definition.keys().chain(after.definition.keys()).collect();
    let differs = |key: &&String| before.definition.get(*key) != after.definition.get(*key);
    let shown = |key: &String| if key == EDITS_KEY { "edited files".to_owned() } else { key.clone() };
    let mut changed: Vec<String> = keys.into_iter().filter(differs).map(shown).collect();
    let networks = after.definition.get("networks").and_then(Value::as_object).into_iter().flatten();
    let others = [
        ("image", before.image != after.image),
        ("replicas", before.replicas != after.replicas),
        ("mounts", before.mounts != after.mounts),
        ("files", !files_of(old, before).eq(files_of(new, after))),
        ("network", networks.map(|(key, _)| key).any(|key| old.networks.get(key) != new.networks.get(key))),
    ];
    changed.extend(others.into_iter().filter(|(_, differs)| *differs).map(|(key, _)| key.to_owned()));
    changed
}

fn files_of<'p>(project: &'p Project, service: &'p Service) -> impl Iterator<Item = (&'p String, &'p File)> {
    project.files.iter().filter(|(path, _)| service.mounts.values().any(|mount| is_within(path, &mount.path)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::project::Import;
    use crate::testing::{bind, project, read_only, version, volume};
    use serde_json::json;
    use std::fs;

    #[test]
    fn a_renamed_service_is_recognised_by_any_tag_of_its_image() {
        let with = |name: &str, image: &str, source: &str| {
            project(json!({ name: { "image": image, "volumes": [volume(source, "/db")] } }))
        };
        let old = with("app", "images:5000/db", "old");
        let renamed = with("web", "images:5000/db:2@sha256:01", "new");
        assert_eq!(abandoned_mounts(&old, &renamed), [MountPoint { service: "web", target: "/db" }]);
        assert_eq!(exchanged_paths(&old, &renamed), [("volumes/old", "volumes/new")].into());
        assert_eq!(abandoned_mounts(&old, &with("web", "images:5000/db:2", "old")), []);
        assert_eq!(abandoned_mounts(&old, &with("web", "images:5000/cache", "new")), []);
    }

    #[test]
    fn a_version_without_a_loan_abandons_the_live_files() {
        let with = |source: &str| {
            let volumes = json!([{ "source": source, "target": "/site" }]);
            let service = Service {
                definition: [("volumes".to_owned(), volumes)].into_iter().collect(),
                ..Service::default()
            };
            Project { services: [("web".to_owned(), service)].into(), ..Project::default() }
        };
        let (source, path) = (Source::Path("/srv/site".into()), std::path::PathBuf::from("/live/site"));
        let loan = crate::project::Loan {
            lender: "cms".into(),
            source,
            data: "/live".into(),
            root: path.clone(),
            path,
        };
        let borrower = Project { loans: [("/srv/site".to_owned(), loan)].into(), ..with("/live/site") };
        assert_eq!(
            abandoned_loans(&borrower, &with("/srv/site")),
            [MountPoint { service: "web", target: "/site" }]
        );
        assert_eq!(abandoned_loans(&borrower, &borrower), []);
    }

    #[test]
    fn an_update_never_changes_the_data_of_a_service_in_silence() {
        let place = tempfile::tempdir().unwrap();
        let absolute = place.path().join("certs").display().to_string();
        fs::create_dir(&absolute).unwrap();
        fs::write(place.path().join("certs/old.pem"), "old").unwrap();
        let with = |mount: Value| version(place.path(), json!({ "web": { "volumes": [mount] } })).project;
        let (written, of_host) = (with(bind("./certs", "/c")), with(bind(&absolute, "/c")));
        let read = with(read_only("./certs", "/c"));

        assert_eq!(Vec::from_iter(outdated_sources(&written, &read)), ["./certs"]);
        let without_writer = Project { sources: written.sources.clone(), ..Project::default() };
        assert_eq!(Vec::from_iter(outdated_sources(&without_writer, &read)), ["./certs"]);
        assert_eq!(Vec::from_iter(outdated_sources(&written, &of_host)), [absolute]);
        assert!(
            outdated_sources(&read, &of_host).is_empty() && outdated_sources(&written, &written).is_empty()
        );
        for other in [&read, &of_host, &with(volume("certs", "/c"))] {
            assert_eq!(abandoned_mounts(&written, other), [MountPoint { service: "web", target: "/c" }]);
        }
        assert_eq!(abandoned_mounts(&written, &with(bind("./certs", "/elsewhere"))), []);
        assert_eq!(abandoned_mounts(&of_host, &written), []);
        assert!(of_data(&written, &written).is_empty());
        let mut imported = written.clone();
        let source = written.sources["project/certs"].clone();
        imported.imports.insert("project/certs".into(), Import::new("n1".into(), source));
        assert!(of_data(&of_host, &imported)[0].contains("a rollback"));
        let lines = of_data(&written, &with(volume("certs", "/c")));
        assert!(lines[0].contains("kept in project/certs") && lines[1].contains("a new volume"), "{lines:?}");
    }
}
