//! What the file of a database asks for. From feature level 3 on.

use super::archive::{ArchiveSpec, DatabaseOrigin};
use crate::ledger::{BackupSpec, Secret, is_default};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The name of a database's port in `WorkloadSpec::ports`.
pub const DATABASE_PORT: &str = "postgresql";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseSpec {
    /// The major version.
    pub version: u32,
    pub lose: Lose,
    /// Commits wait while no standby confirms them.
    pub strict: bool,
    /// The data directory on each host.
    pub path: String,
    /// The node whose existing database is taken over.
    pub from: Option<String>,
    /// The password of each user.
    pub users: BTreeMap<String, Secret>,
    /// The owner of each database.
    pub databases: BTreeMap<String, String>,
    /// Networks from which users may log in, beside the subnets of the hosts.
    pub allow: Vec<String>,
    /// Settings of the server, by their own names.
    pub settings: BTreeMap<String, String>,
    /// The container image with the programs. `None`: they are installed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub image: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub backup: Option<BackupSpec>,
    /// The continuous backup. This field and the following ones are from level 4 on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub archive: Option<ArchiveSpec>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub origin: Option<DatabaseOrigin>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub tls: ClientTls,
    /// Lines of `pg_hba.conf`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub logins: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientTls {
    #[default]
    Allowed,
    /// Connections by TCP without TLS are refused.
    Required,
}

/// The name by which standbys verify their primary. It is never looked up.
#[must_use]
pub fn replication_name(workload: &str) -> String {
    format!("{}.holdfast.invalid", workload.to_ascii_lowercase())
}

impl DatabaseSpec {
    /// Those of the archive that it writes, and of the one that it begins with.
    pub fn archive_passwords(&self) -> impl Iterator<Item = &Secret> {
        let own = self.archive.iter().map(|archive| &archive.password);
        own.chain(self.origin.iter().map(|origin| &origin.password)).flatten()
    }

    /// The keys in `NodeProfile::lacks` of a node that can't run it.
    #[must_use]
    pub fn needs(&self) -> Vec<String> {
        let programs = match self.image {
            Some(_) => ["postgresql:image".to_owned(), "docker".to_owned()],
            None => [format!("postgresql:{}", self.version), "postgresql".to_owned()],
        };
        programs.into_iter().chain(self.backup.iter().map(|_| "backup".to_owned())).collect()
    }
}

/// What the loss of the primary's host may cost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lose {
    #[default]
    Nothing,
    /// Commits wait for no standby.
    Seconds,
}
