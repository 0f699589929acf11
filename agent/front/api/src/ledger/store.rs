//! Reads the backups of a ledger from any store, with the credentials in this agent's environment.

use crate::{backend::Backend, errors, workload::repositories::usual_password};
use cluster_core::{
    ids::ClusterId,
    ledger::{BACKUP_PASSWORD, BackupSpec, RepositoryPassword, Snapshot},
};
use holdfast_backup::{LEDGER_FILE, Settings};
use holdfast_common::files;
use holdfast_config::convert::FromWire as _;
use holdfast_proto::v1;
use holdfast_workload::backups;
use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::time::timeout;
use tonic::{Code, Status};

/// How long the store may take. A ledger can have hundreds of megabytes.
const LIST_WITHIN: Duration = Duration::from_secs(60);
const READ_WITHIN: Duration = Duration::from_secs(600);
/// Directories in `data_dir` with this prefix hold a file that was just read.
const DIRECTORY: &str = "ledger-read-";

pub struct Store {
    backend: Arc<Backend>,
    spec: BackupSpec,
    /// The name of the cluster that wrote the backups.
    cluster: String,
}

impl Store {
    pub fn of(backend: &Arc<Backend>, store: Option<v1::LedgerStore>) -> Result<Self, Status> {
        let v1::LedgerStore { to, cluster, password } = store.unwrap_or_default();
        let spec =
            BackupSpec::from_wire(&v1::BackupSpec { to, password, keep: 1, ..v1::BackupSpec::default() });
        let spec = spec.map_err(|why| errors::invalid("INVALID_STORE", format!("the store: {why}")))?;
        let own = || backend.read(|ledger| ledger.cluster.as_ref().map(|cluster| cluster.name.clone()));
        let cluster = if cluster.is_empty() { own().unwrap_or_default() } else { cluster };
        Ok(Self { backend: Arc::clone(backend), spec, cluster })
    }

    /// The newest first, and at least one.
    pub async fn list(&self) -> Result<Vec<Snapshot>, Status> {
        let settings = self.settings(Path::new("/ledger"));
        let found = timeout(LIST_WITHIN, backups::list(&self.backend.exe, &settings)).await;
        let found = found.map_err(|_| self.unreadable(SLOW))?.map_err(|why| self.unreadable(&why))?;
        if found.is_empty() {
            let text = format!(
                "{} has no backup of the ledger of cluster {}; name the cluster that wrote them with --cluster",
                self.spec.to, self.cluster
            );
            return Err(errors::status(Code::NotFound, "NO_BACKUPS", text));
        }
        Ok(found)
    }

    /// The file in the backup with this id, or in the newest one.
    pub async fn read(&self, id: Option<&str>) -> Result<Vec<u8>, Status> {
        self.list().await?;
        let name = format!("{DIRECTORY}{:016x}", rand::random::<u64>());
        let parent = Removed(self.backend.identity.data_dir.join(name));
        files::create_dir(&parent.0).map_err(|error| self.unreadable(&error.to_string()))?;
        let directory = parent.0.join(LEDGER_FILE);
        let settings = self.settings(&directory);
        let restored = backups::restore(&self.backend.exe, &settings, id);
        let restored = timeout(READ_WITHIN, restored).await;
        restored.map_err(|_| self.unreadable(SLOW))?.map_err(|why| self.unreadable(&why))?;
        let read = tokio::fs::read(directory.join(LEDGER_FILE)).await;
        read.map_err(|error| self.unreadable(&error.to_string()))
    }

    fn settings(&self, path: &Path) -> Settings {
        let path = path.to_string_lossy().into_owned();
        let node = self.backend.identity.name.clone();
        // Without a password in the request, the repository has the secret `backup-password` or the public password.
        let has_usual = self.backend.read(|ledger| ledger.secrets.values.contains_key(BACKUP_PASSWORD));
        let repository = if self.spec.password.is_none() && has_usual {
            let usual = BackupSpec { password: Some(usual_password()), ..self.spec.clone() };
            Settings::of_repository(&usual, Some(&RepositoryPassword::of(&self.spec)))
        } else {
            Settings::of_repository(&self.spec, None)
        };
        // The id of a lost cluster isn't known.
        Settings::of_ledger(&self.cluster, ClusterId::default(), repository, path, node)
    }

    fn unreadable(&self, why: &str) -> Status {
        let (agent, cluster) = (&self.backend.identity.name, &self.cluster);
        let text = format!("{agent} can't read the backups of the ledger of cluster {cluster}: {why}");
        errors::status(Code::Unavailable, "BACKUPS_UNREADABLE", text)
    }
}

const SLOW: &str = "the store takes too long to answer";

/// A directory that is removed with this value. It has the secrets of a ledger.
struct Removed(PathBuf);

impl Drop for Removed {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            tracing::warn!(directory = %self.0.display(), %error, "can't remove a copy of a ledger");
        }
    }
}
