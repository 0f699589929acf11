//! Keeps other workloads out of the directories of a database or a volume.

use crate::errors::invalid;
use cluster_core::ledger::{Ledger, WorkloadSpec};
use std::{collections::BTreeSet, path::PathBuf};
use tonic::Status;

/// Only new paths are checked, so that workloads of earlier releases can still be changed.
pub fn check(ledger: &Ledger, specs: &[WorkloadSpec]) -> Result<(), Status> {
    let has_new_path = |spec: &&WorkloadSpec| {
        let known = ledger
            .workloads
            .get(&spec.name)
            .filter(|known| is_replicated(&known.spec) == is_replicated(spec))
            .and_then(|known| path_of(&known.spec));
        path_of(spec).is_some() && path_of(spec) != known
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
    let databases: Vec<&WorkloadSpec> = all.iter().copied().filter(|spec| is_replicated(spec)).collect();
    for spec in changed {
        let others = if is_replicated(spec) { &all } else { &databases };
        if let Some(other) = others.iter().find(|other| other.name != spec.name && collide(spec, other)) {
            let text = format!(
                "workload {}: its `path` overlaps {}, which has the data of workload {}; choose another directory",
                spec.name,
                path_of(other).unwrap_or_default(),
                other.name
            );
            return Err(invalid("INVALID_SPEC", text));
        }
    }
    Ok(())
}

fn is_replicated(spec: &WorkloadSpec) -> bool {
    spec.storage.is_replicated()
}

fn path_of(spec: &WorkloadSpec) -> Option<&str> {
    let of_database = spec.storage.servers().map(|database| database.path.as_str());
    of_database.or(spec.data_directory())
}

fn directories(spec: &WorkloadSpec) -> impl Iterator<Item = PathBuf> {
    let beside = spec.storage.servers().map(|database| PathBuf::from(format!("{}.holdfast", database.path)));
    path_of(spec).map(PathBuf::from).into_iter().chain(beside)
}

/// Workloads that each have their own hosts may use the same path. A server also checks whose data it finds.
fn collide(one: &WorkloadSpec, other: &WorkloadSpec) -> bool {
    let conditions = [&one.placement.require, &other.placement.require];
    let may_meet = conditions[0] == conditions[1] || conditions.iter().any(|condition| condition.is_empty());
    may_meet && directories(one).any(|a| directories(other).any(|b| a.starts_with(&b) || b.starts_with(&a)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::{DatabaseSpec, Kind, Storage};

    fn database(name: &str, path: &str, hosts: &str) -> WorkloadSpec {
        let mut spec = WorkloadSpec::new(name, Kind::Replicas, &[]);
        spec.storage =
            Storage::Postgresql(Box::new(DatabaseSpec { path: path.to_owned(), ..DatabaseSpec::default() }));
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
}
