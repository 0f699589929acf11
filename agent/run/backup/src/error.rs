//! Why data can't be backed up or restored. Each message is one sentence that says what failed, on what, and what to
//! do.

use cluster_core::{
    ids::{ClusterId, Generation},
    text::{Text, ToText, catalogue::backups},
};
use std::{io, path::PathBuf};

#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_text())]
pub enum DataError {
    Settings(String),
    #[error(transparent)]
    Restic(crate::ResticUnavailable),
    /// restic is installed, but a call of it couldn't be started.
    #[error("{0}")]
    Spawn(io::Error),
    NoPassword {
        repository: Text,
        cause: Text,
    },
    WrongPassword {
        repository: Text,
    },
    Unreachable {
        repository: Text,
        cause: Text,
    },
    /// Not an error for most callers.
    NoRepository {
        repository: Text,
    },
    ReadOnly {
        repository: Text,
    },
    Refused {
        repository: Text,
        cause: String,
    },
    Damaged {
        repository: Text,
        cause: String,
    },
    Locked {
        repository: Text,
        cause: String,
    },
    Foreign {
        repository: Text,
        cluster: ClusterId,
    },
    DiskFull {
        action: &'static str,
        place: String,
        cause: String,
    },
    NoSpace {
        path: PathBuf,
        needed: String,
        free: String,
        kept: String,
    },
    Unreadable {
        path: String,
        cause: Option<String>,
    },
    NoData {
        path: PathBuf,
    },
    NoSnapshot {
        repository: Text,
        wanted: String,
    },
    NoGeneration {
        path: PathBuf,
        generation: Generation,
    },
    NotMounted {
        workload: String,
        path: PathBuf,
        mount_point: PathBuf,
    },
    WouldLose {
        workload: String,
        from: String,
        lost: String,
        why: String,
    },
    StartsDamaged {
        workload: String,
        damage: Box<Self>,
    },
    NewestDamaged {
        damage: Box<Self>,
    },
    Missing {
        workload: String,
        snapshot: String,
        store: String,
        why: String,
    },
    Gone {
        workload: String,
        path: PathBuf,
        repository: Text,
    },
    Incomplete {
        repository: Text,
        snapshot: String,
        command: String,
    },
    Hook {
        name: &'static str,
        cause: Text,
    },
    Stream {
        cause: String,
    },
    UnknownFormat {
        snapshot: String,
        format: String,
    },
    Busy {
        path: PathBuf,
    },
    View {
        path: PathBuf,
        source: io::Error,
    },
    Io {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    Failed {
        action: &'static str,
        repository: Text,
        cause: String,
    },
}

impl ToText for DataError {
    fn to_text(&self) -> Text {
        match self {
            Self::Settings(value) => backups::INVALID_SETTINGS.with(&[value]),
            Self::Restic(error) => error.to_text(),
            Self::Spawn(error) => error.to_text(),
            Self::NoPassword { repository, cause } => backups::NO_PASSWORD.with(&[repository, cause]),
            Self::WrongPassword { repository } => backups::WRONG_PASSWORD.with(&[repository]),
            Self::Unreachable { repository, cause } => backups::UNREACHABLE.with(&[repository, cause]),
            Self::NoRepository { repository } => backups::NO_REPOSITORY.with(&[repository]),
            Self::ReadOnly { repository } => backups::READ_ONLY.with(&[repository]),
            Self::Refused { repository, cause } => backups::REFUSED.with(&[repository, cause]),
            Self::Damaged { repository, cause } => backups::DAMAGED.with(&[repository, cause]),
            Self::Locked { repository, cause } => backups::LOCKED.with(&[repository, cause]),
            Self::Foreign { repository, cluster } => backups::FOREIGN.with(&[repository, cluster]),
            Self::DiskFull { action, place, cause } => backups::DISK_FULL.with(&[action, place, cause]),
            Self::NoSpace { path, needed, free, kept } => {
                backups::NO_SPACE.with(&[&path.display(), needed, free, kept])
            }
            Self::Unreadable { path, cause } => backups::UNREADABLE
                .with(&[path, &cause.as_ref().map_or_else(|| backups::NO_CAUSE.text(), ToText::to_text)]),
            Self::NoData { path } => backups::NO_DATA.with(&[&path.display()]),
            Self::NoSnapshot { repository, wanted } => backups::NO_SNAPSHOT.with(&[repository, wanted]),
            Self::NoGeneration { path, generation } => {
                backups::NO_GENERATION.with(&[&path.display(), generation])
            }
            Self::NotMounted { workload, path, mount_point } => {
                backups::NOT_MOUNTED.with(&[&path.display(), &mount_point.display(), workload])
            }
            Self::WouldLose { workload, from, lost, why } => {
                backups::WOULD_LOSE.with(&[workload, from, lost, why])
            }
            Self::StartsDamaged { workload, damage } => backups::STARTS_DAMAGED.with(&[workload, damage]),
            Self::NewestDamaged { damage } => backups::NEWEST_DAMAGED.with(&[damage]),
            Self::Missing { workload, snapshot, store, why } => {
                backups::MISSING.with(&[workload, snapshot, store, why])
            }
            Self::Gone { workload, path, repository } => {
                backups::GONE.with(&[workload, &path.display(), repository])
            }
            Self::Incomplete { repository, snapshot, command } => {
                backups::INCOMPLETE.with(&[repository, snapshot, command])
            }
            Self::Hook { name, cause } => backups::HOOK.with(&[name, cause]),
            Self::Stream { cause } => backups::STREAM.with(&[cause]),
            Self::UnknownFormat { snapshot, format } => backups::UNKNOWN_FORMAT.with(&[snapshot, format]),
            Self::Busy { path } => backups::BUSY.with(&[&path.display()]),
            Self::View { path, source } => backups::VIEW_FAILED.with(&[&path.display(), source]),
            Self::Io { action, path, source } => backups::FILE_ERROR.with(&[action, &path.display(), source]),
            Self::Failed { action, repository, cause } => {
                backups::RESTIC_FAILED.with(&[action, repository, cause])
            }
        }
    }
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
