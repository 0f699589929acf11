//! What the agent and the process around a server exchange. That process outlives the agent, so the formats are stable.
//!
//! On its socket, each line from the agent is a `Message` as JSON, and each line to the agent a `ServerReport`.

use crate::postgresql::ARCHIVE_VARIABLES;
use cluster_core::{
    database::duty,
    ledger::{DatabaseSpec, Secret},
};
use holdfast_common::private::secret_directory;
use holdfast_guard::guard::read_secret;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

pub const COMMAND: &str = "database-server";
/// Prints a snapshot of the database as a tar archive.
pub const STREAM_COMMAND: &str = "database-stream";
/// Beside `Settings::snapshot_dir`: where the agent puts a snapshot that is to be restored.
pub const DOWNLOAD: &str = "download";
/// The user who owns the files in `DOWNLOAD`.
pub const DOWNLOAD_OWNER: &str = "postgres";
/// Files that describe one server. Without them, a restored directory starts as an ordinary database.
pub const NOT_RESTORED: [&str; 3] = ["standby.signal", "holdfast-generation", "holdfast-copy"];
/// Examines or prepares a database for its adoption.
pub const ADOPTION_COMMAND: &str = "database-adoption";
/// Has the `Settings`, as JSON.
pub const VARIABLE: &str = "HOLDFAST_DATABASE";

pub type Orders = duty::Orders<DatabaseSpec>;

/// What stays the same while the process runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    pub workload: String,
    pub version: u32,
    pub path: PathBuf,
    pub port: u16,
    pub socket: PathBuf,
    /// The image with the programs, and the directory for its files.
    pub image: Option<(String, PathBuf)>,
    /// The socket of the container engine.
    pub engine: Option<PathBuf>,
    /// A symbolic link to the mount point that the data was last seen on.
    #[serde(default)]
    pub mount_record: Option<PathBuf>,
}

impl Settings {
    /// Without what only the process around the server needs. `guards` is the agent's directory for guards.
    #[must_use]
    pub fn of(workload: &str, spec: &DatabaseSpec, port: u16, guards: &Path) -> Self {
        Self {
            workload: workload.to_owned(),
            version: spec.version,
            path: spec.path.clone().into(),
            port,
            socket: PathBuf::new(),
            image: spec.image.clone().map(|image| (image, guards.with_file_name("images").join(workload))),
            engine: None,
            mount_record: Some(guards.with_file_name("data").join(format!("{workload}.disk"))),
        }
    }

    /// With the version and the path of the orders. During an upgrade they aren't those of the workload's file.
    #[must_use]
    pub fn following(&self, orders: &Orders) -> Self {
        Self { version: orders.spec.version, path: orders.spec.path.clone().into(), ..self.clone() }
    }

    /// Beside the data directory: copies that are being made, and data that was replaced.
    #[must_use]
    pub fn aside(&self) -> PathBuf {
        PathBuf::from(format!("{}.holdfast", self.path.display()))
    }

    #[must_use]
    pub fn snapshot_dir(&self) -> PathBuf {
        self.aside().join("snapshot")
    }
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message<Spec = DatabaseSpec> {
    pub orders: duty::Orders<Spec>,
    /// The password of each user, or why the agent can't read it.
    pub passwords: BTreeMap<String, Result<String, String>>,
    /// The order of a restore whose download has ended, and how.
    pub download: Option<(u64, Result<(), String>)>,
    #[serde(default)]
    pub certificate: Option<Certificate>,
    /// For the repository of `DatabaseSpec::archive`.
    #[serde(default)]
    pub archive: Option<RepositoryAccess>,
    /// For that of `DatabaseSpec::origin`.
    #[serde(default)]
    pub origin: Option<RepositoryAccess>,
}

/// What the server shows to clients and standbys.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    /// The private key, the certificate, and those that lead to an authority.
    pub pem: String,
    /// Otherwise it is self-signed.
    pub is_of_cluster: bool,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepositoryAccess {
    /// The password, or why the agent can't read it. `None`: the repository isn't encrypted.
    pub password: Option<Result<String, String>>,
    /// Those of the agent's environment that S3 needs.
    pub variables: BTreeMap<String, String>,
}

impl RepositoryAccess {
    /// Only the agent can read it. Blocks on the disk.
    #[must_use]
    pub fn read(to: &str, password: Option<&Secret>) -> Self {
        let needed = ARCHIVE_VARIABLES.into_iter().filter(|_| !to.starts_with('/'));
        Self {
            password: password
                .map(|secret| read_secret(&secret_directory::resolved(secret)).map_err(String::from)),
            variables: needed.filter_map(|name| Some((name.to_owned(), std::env::var(name).ok()?))).collect(),
        }
    }
}

impl Message {
    /// For `ServerReport::passwords`. Servers of different releases must find the same. `None`: there are no passwords.
    #[must_use]
    pub fn checksum(&self) -> Option<u16> {
        let texts = self.passwords.values().map(|password| password.as_deref().unwrap_or_default());
        let bytes = texts.flat_map(|text| text.bytes().chain([0]));
        (!self.passwords.is_empty())
            .then(|| bytes.fold(0_u16, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into())))
    }
}
