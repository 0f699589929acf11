//! What the agent tells about the data of one instance.

use crate::{
    DataError,
    restic::{repository::Repository, variables::is_store_variable},
};
use cluster_core::{
    ids::{ClusterId, Generation},
    ledger::{BackupSpec, Hook, RepositoryPassword, Secret},
    text::{
        ToText,
        catalogue::{general, secrets},
    },
    time::WallTime,
};
use holdfast_common::{
    private::secret_directory,
    user::{User, find_group},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    env, fs,
    path::{Path, PathBuf},
};

/// restic always needs a password. This one stands for none.
pub(crate) const PUBLIC_PASSWORD: &str = "holdfast";

/// The data of one instance, and where its snapshots are. Passed as JSON in the variable `HOLDFAST_DATA`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    pub workload: String,
    pub index: u32,
    /// Generations of different clusters can't be compared. A cluster that was founded anew starts at 1 again.
    #[serde(default)]
    pub cluster: ClusterId,
    /// The number of the placement. A later one is higher.
    pub generation: Generation,
    /// The name of this node.
    pub node: String,
    /// The data directory.
    pub path: String,
    /// A directory that all nodes can reach, `s3://BUCKET/PREFIX`, `s3://HOST:PORT/BUCKET/PREFIX`, the latter also with
    /// `http://` or `https://`, or a repository in restic's notation. Snapshots are in the repository
    /// `REPOSITORY/WORKLOAD`.
    pub repository: String,
    /// The public password if there is none.
    #[serde(default)]
    pub password: Option<Secret>,
    /// Is tried if `password` doesn't open the repository.
    #[serde(default)]
    pub former_password: Option<RepositoryPassword>,
    /// How many snapshots of this instance are kept: at least 1.
    pub keep: u32,
    /// Snapshots that are kept beside the last `keep`: the newest of each of the last N hours that have one, in UTC.
    #[serde(default)]
    pub keep_hourly: u32,
    /// The same for days.
    #[serde(default)]
    pub keep_daily: u32,
    /// The same for weeks, which begin on Monday.
    #[serde(default)]
    pub keep_weekly: u32,
    /// The same for months.
    #[serde(default)]
    pub keep_monthly: u32,
    /// The same for years.
    #[serde(default)]
    pub keep_yearly: u32,
    /// Runs before each snapshot.
    #[serde(default)]
    pub before: Option<Hook>,
    /// Runs after each snapshot, also after one that failed.
    #[serde(default)]
    pub after: Option<Hook>,
    /// A command that prints the data as a tar archive. It runs like a hook, and its output is saved instead of the
    /// directory.
    #[serde(default)]
    pub stream: Option<Vec<String>>,
    /// Set if the snapshots are those of a database with standbys.
    #[serde(default)]
    pub database: Option<DatabaseFiles>,
    /// The directory has content at most between the hooks, and never replaces the data of a start.
    #[serde(default)]
    pub is_dump: bool,
    /// The directory is the mount point of a replicated volume.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_volume: bool,
    /// The directory is a new volume, whose files may only be those that a package has installed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unproven: bool,
    /// The service has run on this volume. From then on, only an order restores a snapshot into it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_served: bool,
    /// The workload's user. It owns a data directory that is created, and runs the hooks.
    #[serde(default)]
    pub user: Option<String>,
    /// The workload's group, if it isn't that of its user.
    #[serde(default)]
    pub group: Option<String>,
    /// The owners of the files are users of a container, whose numbers are the same on every host.
    #[serde(default)]
    pub numeric_owners: bool,
    /// The directory in which the hooks run. `/` if there is none.
    #[serde(default)]
    pub working_dir: Option<String>,
    /// Environment of the hooks, beside `HOLDFAST_*`. They inherit nothing of this process.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
    /// Other ids under which this cluster wrote snapshots: before a recovery, or taken over from another cluster.
    #[serde(default)]
    pub former_clusters: Vec<ClusterId>,
    /// Stores that `to` named before, in which the cluster knows snapshots.
    #[serde(default)]
    pub former_stores: Vec<String>,
    /// The host names of nodes that are lost. Their locks in the repository are removed at once.
    #[serde(default)]
    pub lost_hosts: Vec<String>,
    /// Generations whose data a move left behind. It is kept, on this node and in the store.
    #[serde(default)]
    pub left: Vec<Generation>,
    /// Generations of such data that people gave up. No other snapshots of data that was left behind are removed.
    #[serde(default)]
    pub discarded: Vec<Generation>,
    /// The instance failed before this snapshot. The snapshot is kept, but a restore without an id passes it over.
    #[serde(default)]
    pub after_crash: bool,
    /// The agent writes this file before it stops the instance, and `last-backup` reads it. If it is empty, the instance
    /// stays on this host and needs no snapshot. Otherwise it has newer settings, as JSON.
    #[serde(default)]
    pub stop_file: Option<PathBuf>,
    /// A directory of the agent, for what must be known while a data directory isn't mounted.
    #[serde(default)]
    pub state_dir: Option<PathBuf>,
    /// What the cluster knows about the data. `None`: nothing, as in a rehearsal.
    #[serde(default)]
    pub known: Option<Known>,
}

/// What the server of a database expects of a restored directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseFiles {
    /// The user who owns all files.
    pub owner: String,
    /// Files that describe the server that wrote the snapshot. A restore removes them.
    pub excluded: Vec<String>,
}

/// What the cluster knows about the data of an instance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Known {
    /// The placement that wrote the newest data, if that data is in this node's directory.
    pub here: Option<Generation>,
    /// The newest snapshot of this instance. The store must have it.
    pub newest: Option<KnownSnapshot>,
    /// The last attempt to write one has failed.
    pub last_failed: bool,
    /// The last sign of the instance that wrote the newest data.
    pub last_sign: Option<WallTime>,
    /// The longest span of writes that may be lost without a person's consent.
    pub may_lose_ms: u64,
    /// A person accepts the loss.
    pub accept_loss: bool,
}

/// A snapshot that the cluster has heard of.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownSnapshot {
    pub id: String,
    pub taken_at: WallTime,
    /// The `to` that it was written to. Empty: unknown.
    #[serde(default)]
    pub store: String,
}

impl KnownSnapshot {
    pub(crate) fn short_id(&self) -> &str {
        self.id.get(..8).unwrap_or(&self.id)
    }
}

/// The name of the file with the ledger, in the directory of its backups.
pub const LEDGER_FILE: &str = "ledger";
/// The repository of the ledger's backups has this before the cluster's name.
const LEDGER_PREFIX: &str = "ledger.";

impl Settings {
    /// For the repository that `backup` names, which may still have the password `former`.
    #[must_use]
    pub fn of_repository(backup: &BackupSpec, former: Option<&RepositoryPassword>) -> Self {
        let resolved = |password: &Option<Secret>| password.as_ref().map(secret_directory::resolved);
        Self {
            repository: backup.to.clone(),
            password: resolved(&backup.password),
            former_password: former.map(|former| RepositoryPassword {
                to: former.to.clone(),
                password: resolved(&former.password),
            }),
            keep: backup.keep,
            keep_hourly: backup.keep_longer.hourly,
            keep_daily: backup.keep_longer.daily,
            keep_weekly: backup.keep_longer.weekly,
            keep_monthly: backup.keep_longer.monthly,
            keep_yearly: backup.keep_longer.yearly,
            ..Self::default()
        }
    }

    /// The variables of the agent's environment that reading and writing these snapshots needs.
    #[must_use]
    pub fn variables(&self) -> Vec<String> {
        let former = self.former_password.iter().flat_map(|former| &former.password);
        let of_passwords = self.password.iter().chain(former).filter_map(|password| match password {
            Secret::Env(name) => Some(name.clone()),
            Secret::File(_) | Secret::Cluster(_) => None,
        });
        let names = env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        names.filter(|name| is_store_variable(name)).chain(of_passwords).collect()
    }

    /// For the backups of a cluster's ledger. `path` is a directory that has nothing but [`LEDGER_FILE`]. Their
    /// repository is `REPOSITORY/ledger.CLUSTER`: no workload has such a name.
    #[must_use]
    pub fn of_ledger(
        cluster_name: &str,
        cluster: ClusterId,
        repository: Self,
        path: String,
        node: String,
    ) -> Self {
        Self { workload: format!("{LEDGER_PREFIX}{cluster_name}"), cluster, node, path, ..repository }
    }

    /// The newest snapshot that the cluster knows in this store, unless one of these times is as late.
    pub fn missing_snapshot(&self, mut found: impl Iterator<Item = WallTime>) -> Option<&KnownSnapshot> {
        let newest = self.known.as_ref()?.newest.as_ref().filter(|newest| newest.store == self.repository)?;
        (!found.any(|time| time >= newest.taken_at)).then_some(newest)
    }

    /// Whether a person accepts a start from older data, or from none.
    pub(crate) fn accepts_loss(&self) -> bool {
        self.known.as_ref().is_some_and(|known| known.accept_loss)
    }

    /// What a person does to write snapshots to a store that has lost the earlier ones.
    pub(crate) fn how_to_start_over(&self) -> String {
        match self.index {
            _ if self.workload.starts_with(LEDGER_PREFIX) => {
                "holdfast raft snapshot schedule --off".to_owned()
            }
            0 => format!("holdfast backup now {} --start-over", self.workload),
            index => format!("holdfast backup now {} --index {index} --start-over", self.workload),
        }
    }

    pub(crate) fn check(&self) -> Result<(), DataError> {
        let wrong = |what: String| Err(DataError::Settings(what));
        if !Path::new(&self.path).is_absolute() || Path::new(&self.path).file_name().is_none() {
            return wrong(format!(
                "the path {:?} must be absolute, and end with the directory's name",
                self.path
            ));
        }
        if self.workload.is_empty() || self.workload.starts_with('.') || self.workload.contains('/') {
            return wrong(format!("{:?} isn't a workload's name", self.workload));
        }
        let texts = [&self.path, &self.repository, &self.workload, &self.node];
        if texts.into_iter().any(|text| text.contains('\0')) {
            return wrong("a text contains a zero byte".to_owned());
        }
        Ok(())
    }

    /// Whether snapshots and data with this id of a cluster belong to this cluster. People write snapshots without one.
    /// Without an id of its own, this process reads those of all clusters.
    pub(crate) fn owns(&self, cluster: ClusterId) -> bool {
        let none = ClusterId::default();
        self.cluster == none
            || cluster == none
            || cluster == self.cluster
            || self.former_clusters.contains(&cluster)
    }

    /// The workload's user with the workload's group, if it names one of them.
    ///
    /// # Errors
    /// This host has no such user or group.
    pub fn find_user(&self) -> Result<Option<User>, DataError> {
        let unknown =
            |what, name: &String| DataError::Settings(format!("there is no {what} {name:?} on this host"));
        let user = self
            .user
            .as_ref()
            .map(|name| User::find(name).ok_or_else(|| unknown("user", name)))
            .transpose()?;
        let Some(name) = &self.group else { return Ok(user) };
        let gid = find_group(name).ok_or_else(|| unknown("group", name))?;
        Ok(user.or_else(User::current).map(|user| user.with_group(gid)))
    }
}

pub(crate) fn read_password(password: Option<&Secret>, repository: &Repository) -> Result<String, DataError> {
    let failed = |cause| DataError::NoPassword { repository: repository.to_text(), cause };
    let (password, place) = match password {
        None => return Ok(PUBLIC_PASSWORD.to_owned()),
        Some(Secret::File(path)) => {
            let text =
                fs::read_to_string(path).map_err(|error| failed(general::DETAIL.with(&[path, &error])))?;
            (text.trim_end().to_owned(), format!("the file {path}"))
        }
        // The agent passes the file of such a secret.
        Some(Secret::Cluster(name)) => return Err(failed(secrets::NOT_ON_HOST.with(&[name]))),
        Some(Secret::Env(name)) => {
            let text = env::var(name)
                .map_err(|_| failed(format!("the agent's environment has no variable {name}").into()))?;
            (text, format!("the variable {name}"))
        }
    };
    if password.is_empty() { Err(failed(format!("{place} is empty").into())) } else { Ok(password) }
}
