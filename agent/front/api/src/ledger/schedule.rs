//! Completes the settings of the ledger's backups. What a request leaves out stays as it is, so that a change of one
//! setting neither removes backups nor changes their password.

use crate::workload::repositories::{password_needed, usual_password};
use cluster_core::ledger::{BACKUP_PASSWORD, BackupOf, BackupSpec, Feature, KeepLonger, Ledger};
use tonic::Status;

const EVERY_MS: u64 = 60 * 60 * 1_000;
const KEEP: u32 = 48;

pub fn complete(ledger: &Ledger, mut asked: BackupSpec) -> Result<BackupSpec, Status> {
    let present = ledger.backup.as_ref().map(|backup| &backup.spec);
    if asked.every_ms == 0 {
        asked.every_ms = present.map_or(EVERY_MS, |present| present.every_ms);
    }
    if asked.keep == 0 {
        asked.keep = present.map_or(KEEP, |present| present.keep);
    }
    if asked.keep_longer == KeepLonger::default() {
        let usual =
            if ledger.has(Feature::SafeDefaults) { KeepLonger::USUAL } else { KeepLonger::USUAL_AT_LEVEL_5 };
        let chosen = present
            .map(|present| present.keep_longer)
            .filter(|longer| ![KeepLonger::default(), KeepLonger::USUAL_AT_LEVEL_5].contains(longer));
        asked.keep_longer = chosen.unwrap_or(usual);
    }
    if asked.lacks_password() {
        match present.filter(|present| present.to == asked.to || present.password.is_some()) {
            Some(present) => {
                asked.password.clone_from(&present.password);
                asked.no_password = present.no_password;
            }
            None if ledger.secrets.values.contains_key(BACKUP_PASSWORD) => {
                asked.password = Some(usual_password())
            }
            None => return Err(password_needed(BackupOf::Ledger.name())),
        }
    }
    Ok(asked)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ledger::{Body, Secret};
    use holdfast_node::testing::TestCluster;

    #[test]
    fn what_is_left_out_stays() {
        let mut cluster = TestCluster::founded();
        let asked = BackupSpec { to: "/mnt/backup".to_owned(), ..BackupSpec::default() };
        let refusal = complete(&cluster.ledger, asked.clone()).unwrap_err();
        assert!(refusal.message().contains("holdfast secret set backup-password"), "{refusal}");

        let password = Some(Secret::File("/etc/password".to_owned()));
        let first = complete(&cluster.ledger, BackupSpec { keep: 500, password, ..asked.clone() }).unwrap();
        assert_eq!((first.every_ms, first.keep_longer), (EVERY_MS, KeepLonger::USUAL));
        cluster.play(Body::LedgerBackupSet { backup: Some(first.clone()) });
        let second = complete(&cluster.ledger, BackupSpec { every_ms: 60_000, ..asked }).unwrap();
        assert_eq!(second, BackupSpec { every_ms: 60_000, ..first });
    }
}
