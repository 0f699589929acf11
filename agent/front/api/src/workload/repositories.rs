//! Gives the backup repositories of a request their default password, and refuses a new one without a password.

use crate::errors;
use cluster_core::{
    ledger::{BACKUP_PASSWORD, Feature, KeepLonger, Ledger, Secret, Storage, WorkloadSpec},
    text::catalogue::secrets,
};
use tonic::{Code, Status};

pub fn usual_password() -> Secret {
    Secret::Cluster(BACKUP_PASSWORD.to_owned())
}

pub fn password_needed(of: &str) -> Status {
    errors::status(Code::FailedPrecondition, "BACKUP_PASSWORD_NEEDED", secrets::PASSWORD_NEEDED.with(&[&of]))
}

/// A repository that has no password keeps working until `holdfast backup change-password` gives it one. An archive
/// can't get one. And until all hosts are upgraded, the default retention has no months.
pub fn complete(ledger: &Ledger, spec: &mut WorkloadSpec) {
    let present = ledger.workloads.get(&spec.name).map(|workload| &workload.spec.storage);
    if let Some(backup) = spec.storage.backup_mut() {
        let stays_open =
            present.and_then(Storage::backup).is_some_and(|old| old.to == backup.to && old.lacks_password());
        if !backup.no_password {
            choose(&mut backup.password, stays_open);
        }
        if backup.keep_longer == KeepLonger::USUAL && !ledger.has(Feature::SafeDefaults) {
            backup.keep_longer = KeepLonger::USUAL_AT_LEVEL_5;
        }
    }
    if let Some(archive) = spec.storage.archive_mut() {
        let old = present.and_then(Storage::archive);
        if !archive.no_password {
            choose(
                &mut archive.password,
                old.is_some_and(|old| old.to == archive.to && old.lacks_password()),
            );
        }
    }
}

fn choose(password: &mut Option<Secret>, stays_open: bool) {
    if password.as_ref().is_none_or(|named| *named == usual_password()) {
        *password = (!stays_open).then(usual_password);
    }
}

pub fn check(ledger: &Ledger, specs: &[WorkloadSpec]) -> Result<(), Status> {
    for spec in specs {
        let of_snapshots = spec.storage.backup().map(|backup| (&backup.password, backup.no_password));
        let archive = spec.storage.archive();
        let of_archive = archive.map(|archive| (&archive.password, archive.no_password));
        for (password, no_password) in of_snapshots.into_iter().chain(of_archive) {
            if password.is_some() && no_password {
                return Err(errors::invalid("CONFLICTING_FIELDS", "set password or no_password"));
            }
            if *password == Some(usual_password()) && !ledger.secrets.values.contains_key(BACKUP_PASSWORD) {
                return Err(password_needed(&spec.name));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::{BackupSpec, Body, DataSpec, Kind};
    use holdfast_node::testing::TestCluster;

    fn shop(to: &str, password: Option<Secret>) -> WorkloadSpec {
        let backup =
            BackupSpec { every_ms: 60_000, keep: 1, to: to.to_owned(), password, ..BackupSpec::default() };
        let data = DataSpec { path: "/srv/shop".to_owned(), backup, may_lose_ms: None };
        WorkloadSpec {
            storage: Storage::Snapshots(Box::new(data)),
            ..WorkloadSpec::new("shop", Kind::Singleton, &["/bin/shop"])
        }
    }

    fn completed(ledger: &Ledger, mut spec: WorkloadSpec) -> Result<Option<Secret>, Status> {
        complete(ledger, &mut spec);
        check(ledger, std::slice::from_ref(&spec))?;
        Ok(spec.storage.backup().unwrap().password.clone())
    }

    #[test]
    fn only_a_repository_that_had_no_password_continues_without_one() {
        let mut cluster = TestCluster::founded();
        let refusal = completed(&cluster.ledger, shop("/mnt/a", None)).unwrap_err();
        assert!(refusal.message().contains("holdfast secret set backup-password"), "{refusal}");
        let own = Some(Secret::File("/etc/password".to_owned()));
        assert_eq!(completed(&cluster.ledger, shop("/mnt/a", own.clone())).unwrap(), own);

        // As release 0.4 has stored it.
        cluster.play(Body::WorkloadsApplied { specs: vec![shop("/mnt/a", None)], if_version: None });
        assert_eq!(completed(&cluster.ledger, shop("/mnt/a", Some(usual_password()))).unwrap(), None);
        assert!(completed(&cluster.ledger, shop("/mnt/b", None)).is_err());
    }
}
