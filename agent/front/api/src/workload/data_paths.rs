//! Keeps other workloads out of the directories of a database or a volume.

use crate::errors::invalid;
use cluster_core::{
    database::volume::Volume,
    ledger::{Ledger, WorkloadSpec},
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};
use tonic::Status;

/// Only new paths are checked, so that workloads of earlier releases can still be changed.
pub fn check(ledger: &Ledger, specs: &[WorkloadSpec]) -> Result<(), Status> {
    specs.iter().try_for_each(|spec| check_observed_database(ledger, spec))?;
    let has_new_path = |spec: &&WorkloadSpec| {
        let known = ledger
            .workloads
            .get(&spec.name)
            .filter(|known| known.spec.storage.is_replicated() == spec.storage.is_replicated());
        directories(spec)
            .any(|path| known.is_none_or(|known| directories(&known.spec).all(|old| old != path)))
    };
    let changed: Vec<&WorkloadSpec> = specs.iter().filter(has_new_path).collect();
    if changed.is_empty() {
        return Ok(());
    }
    let applied: BTreeSet<&str> = specs.iter().map(|spec| spec.name.as_str()).collect();
    let staying = ledger.workloads.values().filter(|known| {
        !known.deleted && !known.spec.is_volume() && !applied.contains(known.spec.name.as_str())
    });
    let all: Vec<&WorkloadSpec> =
        staying.map(|known| -> &WorkloadSpec { &known.spec }).chain(specs).collect();
    let databases: Vec<&WorkloadSpec> =
        all.iter().copied().filter(|spec| spec.storage.is_replicated()).collect();
    for spec in changed {
        let others = if spec.storage.is_replicated() { &all } else { &databases };
        for other in others.iter().filter(|other| other.name != spec.name && may_meet(spec, other)) {
            check_apart(spec, &other.name, directories(other))?;
        }
        // A directory that was removed from `also` stays in its volume until it is given back.
        for volume in Volume::all(ledger).filter(|volume| volume.service_name != spec.name) {
            if volume.service().is_some_and(|other| may_meet(spec, &other.spec)) {
                check_apart(
                    spec,
                    volume.service_name,
                    volume.mounted_directories().iter().map(PathBuf::from),
                )?;
            }
        }
    }
    Ok(())
}

/// `data` lets a singleton leave the host of its database, so it must include that database. A container has other paths.
fn check_observed_database(ledger: &Ledger, spec: &WorkloadSpec) -> Result<(), Status> {
    let known = ledger.workloads.get(&spec.name).and_then(|known| known.observed_database());
    let adds_data = spec.data_directory().is_some() && !spec.driver.capabilities().uses_containers;
    let Some(home) = known.filter(|_| adds_data) else { return Ok(()) };
    let mut paths = spec.data_directories().chain(spec.ignored_paths.iter().map(String::as_str));
    // Its name may be that of a journal, such as `shop.db-wal`.
    if paths.any(|path| Path::new(&home.path).starts_with(path) || home.path.starts_with(&format!("{path}-")))
    {
        return Ok(());
    }
    let text = format!(
        "workload {}: its database {} on {} is outside `data.path`, and wouldn't move with it; correct the path, or add \
         the file to `data.ignore`",
        spec.name, home.path, home.host
    );
    Err(invalid("INVALID_SPEC", text))
}

fn check_apart(spec: &WorkloadSpec, other: &str, taken: impl Iterator<Item = PathBuf>) -> Result<(), Status> {
    for taken in taken {
        if let Some(own) = directories(spec).find(|own| own.starts_with(&taken) || taken.starts_with(own)) {
            let is_further = spec.further_directories().iter().any(|path| Path::new(path) == own);
            let text = format!(
                "workload {}: its `{}` overlaps {}, which has the data of workload {other}; choose another directory",
                spec.name,
                if is_further { "also" } else { "path" },
                taken.display()
            );
            return Err(invalid("INVALID_SPEC", text));
        }
    }
    Ok(())
}

fn directories(spec: &WorkloadSpec) -> impl Iterator<Item = PathBuf> {
    let of_database = spec.storage.roles().map(|roles| roles.path).into_iter();
    let of_database = of_database.flat_map(|path| [path.into(), format!("{path}.holdfast").into()]);
    of_database.chain(spec.data_directories().map(PathBuf::from))
}

/// Workloads that each have their own hosts may use the same path. A server also checks whose data it finds.
fn may_meet(one: &WorkloadSpec, other: &WorkloadSpec) -> bool {
    let conditions = [&one.placement.require, &other.placement.require];
    conditions[0] == conditions[1] || conditions.iter().any(|condition| condition.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::{DatabaseSpec, Kind, Storage, VolumeSpec};

    fn database(name: &str, path: &str, hosts: &str) -> WorkloadSpec {
        let mut spec = WorkloadSpec::new(name, Kind::Replicas, &[]);
        spec.storage =
            Storage::of_postgresql(DatabaseSpec { path: path.to_owned(), ..DatabaseSpec::default() });
        spec.placement.require = hosts.to_owned();
        spec
    }

    #[test]
    fn two_databases_share_no_directory_on_the_same_hosts() {
        let is_accepted = |path, hosts| {
            check(
                &Ledger::new(),
                &[database("db", "/srv/pg/db", "zone == 'a'"), database("test", path, hosts)],
            )
            .is_ok()
        };
        for path in ["/srv/pg/db", "/srv/pg/db/test", "/srv/pg", "/srv/pg/db.holdfast"] {
            assert!(!is_accepted(path, ""), "{path}");
        }
        assert!(is_accepted("/srv/pg/db2", ""));
        assert!(is_accepted("/srv/pg/db", "zone == 'b'"));
    }

    #[test]
    fn two_volumes_share_no_further_directory() {
        let service = |name: &str, also: &str| {
            let volume =
                VolumeSpec { also: vec![also.to_owned()], ..VolumeSpec::new(&format!("/srv/{name}"), 3) };
            WorkloadSpec {
                storage: Storage::of_volume(volume),
                ..WorkloadSpec::new(name, Kind::Singleton, &[])
            }
        };
        let is_accepted =
            |also| check(&Ledger::new(), &[service("a", "/etc/php"), service("b", also)]).is_ok();
        for also in ["/etc/php", "/etc/php/8.2", "/srv/a/logs"] {
            assert!(!is_accepted(also), "{also}");
        }
        assert!(is_accepted("/etc/nginx"));
    }
}
