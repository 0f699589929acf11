//! Opens the data directory of an agent: locks it for this process, and loads or creates the node's identity.

use crate::{
    contacts,
    node_file::{NodeFile, StoredIdentity},
};
use cluster_core::ids::NodeId;
use holdfast_certificates::credentials::{CLUSTER, DIR, tls_files};
use holdfast_common::{StorageError, clock, files, lock::DirLock, private, reserve};
use holdfast_config::AgentConfig;
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// Attempts to take a lock that another process holds, and the pause between them.
const LOCK_TRIES: u32 = 10;
const LOCK_AGAIN: Duration = Duration::from_millis(100);
/// The cluster's name without any setting.
const DEFAULT_CLUSTER: &str = "default";
/// The file in `data_dir` that is written as a test.
pub const DISK_TRIAL: &str = "trial";
/// Interval of test writes that succeed.
pub const DISK_TRIAL_EVERY: Duration = Duration::from_secs(10);

/// How long ago an agent last tried the disk. After a power cut, nothing else tells when it came.
#[must_use]
pub fn since_disk_trial(data_dir: &Path) -> Option<Duration> {
    std::fs::metadata(data_dir.join(DISK_TRIAL)).ok()?.modified().ok()?.elapsed().ok()
}

/// A data directory that is locked for this process and holds an identity.
pub struct DataDir {
    pub path: PathBuf,
    pub identity: StoredIdentity,
    /// Members that this node knew last.
    pub contacts: Vec<String>,
    pub file: Option<NodeFile>,
    _lock: DirLock,
    /// The directory to remove at the end, if the agent runs in memory.
    temporary: Option<PathBuf>,
}

impl DataDir {
    /// For how long no agent has used the directory, give or take half of `DISK_TRIAL_EVERY`. Zero if that is unknown.
    /// Valid until this agent's own first trial of the disk.
    #[must_use]
    pub fn unused_for(&self) -> Duration {
        since_disk_trial(&self.path).unwrap_or_default().saturating_sub(DISK_TRIAL_EVERY / 2)
    }

    /// Opens the directory, and saves an incarnation above all that this node used before. Completes
    /// `config` by names that only the directory has.
    pub fn open(config: &mut AgentConfig) -> Result<Self, StorageError> {
        let path = config.data_dir.clone();
        let temporary = config.in_memory.then(|| path.clone());
        let lock = take_lock(&path)?;
        private::make_dirs(&path)?;
        private::restrict_to_owner(&path);
        let file = NodeFile::new(&path);
        let contacts: Vec<String> = contacts::load(&path).into_iter().collect();
        let known = file.load()?;
        complete_names(config, known)?;
        // So `holdfast agent` is enough after the first start. A node that has met a cluster never founds one, even if it
        // was stopped before it had joined.
        if config.join.seeds.is_empty() && !contacts.is_empty() {
            config.join.expect = None;
        }
        let mut identity = file.load_for(&config.name, &config.cluster)?.unwrap_or_else(|| StoredIdentity {
            node: NodeId(rand::random()),
            name: config.name.clone(),
            cluster: config.cluster.clone(),
            cluster_id: None,
            pledge: None,
            incarnation: 0,
            has_log: false,
            created_at_ms: clock::wall().0,
        });
        identity.incarnation += 1;
        file.save(&identity)?;
        reserve::keep(&path);
        let file = (!config.in_memory).then_some(file);
        Ok(Self { path, identity, contacts, file, _lock: lock, temporary })
    }
}

/// Completes `config` by the names of the node and the cluster in its data directory. `known` is the identity there.
pub fn complete_names(config: &mut AgentConfig, known: Option<StoredIdentity>) -> Result<(), StorageError> {
    // What it was configured as before counts once a cluster knows it.
    let has_certificate = tls_files(&config.data_dir).cert.exists();
    if let Some(known) = known.filter(|known| known.cluster_id.is_some() || has_certificate) {
        if !config.names_cluster {
            config.cluster = known.cluster;
        }
        if !config.names_node {
            config.name = known.name;
        }
    }
    if !config.names_cluster
        && config.cluster == DEFAULT_CLUSTER
        && let Some(name) = files::read_if_there(&config.data_dir.join(DIR).join(CLUSTER))?
    {
        config.cluster = String::from_utf8_lossy(&name).into_owned();
    }
    Ok(())
}

/// Tries again for a moment: a killed agent holds its lock until the kernel has cleaned up the process.
fn take_lock(path: &std::path::Path) -> Result<DirLock, StorageError> {
    for _ in 0..LOCK_TRIES {
        match DirLock::take(path) {
            Err(StorageError::InUse { .. }) => std::thread::sleep(LOCK_AGAIN),
            taken => return taken,
        }
    }
    DirLock::take(path)
}

impl Drop for DataDir {
    fn drop(&mut self) {
        if let Some(path) = &self.temporary {
            // Guards of a `--dev` agent may still write here. What can't be removed stays in the temporary directory.
            let _left_behind = std::fs::remove_dir_all(path);
        }
    }
}
