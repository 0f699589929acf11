//! Why data can't be backed up or restored. Each message is one sentence that says what failed, on what, and what to
//! do.

use cluster_core::ids::{ClusterId, Generation};
use std::{io, path::PathBuf};

#[derive(Debug, thiserror::Error)]
pub enum DataError {
    #[error("the data settings are wrong: {0}")]
    Settings(String),

    #[error(transparent)]
    Restic(crate::ResticUnavailable),
    /// restic is installed, but a call of it couldn't be started.
    #[error("{0}")]
    Spawn(io::Error),

    #[error("can't read the password of {repository}: {cause}")]
    NoPassword { repository: String, cause: String },

    #[error(
        "the password of {repository} is wrong: set the workload's data.backup.password to the one that the \
         repository was created with"
    )]
    WrongPassword { repository: String },

    #[error(
        "can't reach {repository}: {cause}; check the address, the network and that the store is mounted"
    )]
    Unreachable { repository: String, cause: String },

    /// Not an error for most callers.
    #[error("{repository} doesn't exist yet: the first backup creates it")]
    NoRepository { repository: String },

    #[error(
        "{repository} is on a read-only file system: mount it writable, or name another store in data.backup.to"
    )]
    ReadOnly { repository: String },

    #[error("{repository} refuses access: {cause}; check the credentials and permissions of the agent")]
    Refused { repository: String, cause: String },

    #[error(
        "{repository} is damaged: {cause}; `restic check` shows the extent, and restic's manual how to repair it"
    )]
    Damaged { repository: String, cause: String },

    #[error(
        "{repository} is in use: {cause}; wait until it has ended, or if it doesn't run any more, remove its lock with \
         `restic unlock` on that host"
    )]
    Locked { repository: String, cause: String },

    #[error(
        "{repository} belongs to another cluster ({cluster}): name another store in data.backup.to, or take it over \
         with `holdfast backup take-over {cluster}` if that cluster is gone"
    )]
    Foreign { repository: String, cluster: ClusterId },

    #[error("no space left while {action} {place}: {cause}; free some space")]
    DiskFull { action: &'static str, place: String, cause: String },

    #[error(
        "restoring {} needs {needed} and its disk has {free} left: free some space; copies that earlier restores \
         replaced are named {kept}",
        path.display()
    )]
    NoSpace { path: PathBuf, needed: String, free: String, kept: String },

    #[error(
        "can't read {path} ({}), so there is no new snapshot: give the agent the right to read it, or repair the \
         disk",
        .cause.as_deref().unwrap_or("restic doesn't say why")
    )]
    Unreadable { path: String, cause: Option<String> },

    #[error(
        "{} is missing or empty, so there is no new snapshot: check that its file system is mounted",
        path.display()
    )]
    NoData { path: PathBuf },

    #[error("{repository} has no snapshot {wanted}: `restic snapshots` shows what there is")]
    NoSnapshot { repository: String, wanted: String },

    #[error(
        "neither {} nor a replaced copy of it has the data of generation {generation}: check that the disk is mounted",
        path.display()
    )]
    NoGeneration { path: PathBuf, generation: Generation },

    #[error(
        "{} belongs on {}, which isn't mounted: mount it, or if that disk is gone, remove it from /etc/fstab and run \
         `holdfast workload start {workload} --accept-loss`",
        path.display(),
        mount_point.display()
    )]
    NotMounted { workload: String, path: PathBuf, mount_point: PathBuf },

    #[error(
        "a start of {workload} from the snapshot {from} would lose {lost}, because {why}; bring that data back, or accept \
         the loss with `holdfast workload start {workload} --accept-loss`"
    )]
    WouldLose { workload: String, from: String, lost: String, why: String },

    #[error(
        "the newest data of {workload} may be in a damaged snapshot; repair it, or accept older or no data with `holdfast \
         workload start {workload} --accept-loss`: {damage}"
    )]
    StartsDamaged { workload: String, damage: Box<Self> },

    #[error("the newest snapshot may be damaged; repair it, or name another snapshot by its id: {damage}")]
    NewestDamaged { damage: Box<Self> },

    #[error(
        "{workload} can't start, because its newest snapshot {snapshot} isn't in {store}{why}: bring that store back, or \
         accept the loss with `holdfast workload start {workload} --accept-loss`"
    )]
    Missing { workload: String, snapshot: String, store: String, why: String },

    #[error(
        "the data of {workload} was in {} on this node and is gone, and {repository} has no snapshot of it: bring the data \
         back, or begin without it with `holdfast workload start {workload} --accept-loss`",
        path.display()
    )]
    Gone { workload: String, path: PathBuf, repository: String },

    #[error(
        "{repository} doesn't have the newest snapshot {snapshot}: check that the store is mounted, or if its snapshots are \
         gone for good, begin anew with `{command}`"
    )]
    Incomplete { repository: String, snapshot: String, command: String },
    #[error("the {name} hook of the backup {cause}")]
    Hook { name: &'static str, cause: String },

    #[error("reading the database has failed: {cause}")]
    Stream { cause: String },

    #[error(
        "the snapshot {snapshot} has the format {format} of a later release: upgrade Holdfast on this host"
    )]
    UnknownFormat { snapshot: String, format: String },

    #[error("another backup or restore of {} is running: wait for its end", path.display())]
    Busy { path: PathBuf },

    #[error("can't {action} {}: {source}", path.display())]
    Io { action: &'static str, path: PathBuf, source: io::Error },

    #[error("restic failed while {action} {repository}: {cause}")]
    Failed { action: &'static str, repository: String, cause: String },
}

impl DataError {
    /// For `map_err`.
    pub(crate) fn io(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::DiskFull {
                action: "changing",
                place: path.display().to_string(),
                cause: source.to_string(),
            },
            _ => Self::Io { action, path, source },
        }
    }
}
