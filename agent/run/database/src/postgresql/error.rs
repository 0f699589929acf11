//! What keeps a server of PostgreSQL from doing its duty.

use super::{host::USER, pgbackrest, session::SessionError, upgrade};
use crate::mount::MissingMount;
use holdfast_common::{StorageError, size::size};
use std::{
    io,
    path::{Path, PathBuf},
    process::ExitStatus,
    time::Duration,
};

pub type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the guard doesn't answer: {0}")]
    Guard(io::Error),
    #[error("{0}: {1}")]
    File(PathBuf, io::Error),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Session(#[from] SessionError),
    #[error(transparent)]
    Mount(#[from] MissingMount),
    #[error(transparent)]
    Exited(#[from] Exit),
    #[error(transparent)]
    Archive(#[from] pgbackrest::Fault),
    #[error(transparent)]
    Upgrade(#[from] upgrade::Fault),
    #[error("it was cancelled")]
    Cancelled,
    #[error("the repository doesn't answer within {} s", .0.as_secs())]
    TimedOut(Duration),
    #[error("PostgreSQL hasn't stopped in order")]
    NoCleanStop,
    #[error("{0} can't be started: {1}")]
    NotStarted(PathBuf, io::Error),
    #[error("the answer of {0} can't be read: {1}")]
    Answer(&'static str, serde_json::Error),

    #[error("the agent must run as root to run PostgreSQL")]
    NotRoot,
    #[error("there is no user {USER}: run `useradd --system {USER}`")]
    NoUser,
    #[error("can't become {USER}: {0}")]
    SwitchUser(io::Error),
    #[error(
        "PostgreSQL {0} isn't installed: install the package postgresql-{0} (apt) or postgresql{0}-server (dnf)"
    )]
    NotInstalled(u32),
    #[error("the image {0} has no PostgreSQL {1}")]
    NotInImage(String, u32),
    #[error("the files of the image {0} can't be used: {1}")]
    Image(String, io::Error),
    #[error(
        "the programs of the image can't run, because {0} is on a file system that is mounted noexec: mount one without \
         that option there"
    )]
    NoExec(PathBuf),
    #[error("the port {0} can't be opened: {1}")]
    Port(u16, io::Error),

    #[error("another server runs in {0}; stop it, and what starts it")]
    OtherServer(PathBuf),
    #[error(
        "the server {unit} has this directory or port, and has data. Stop and disable it, or choose another `path` and \
         `port`. A new workload adopts it with path = \"{data}\", and its node in `from`"
    )]
    DistributionServer { unit: String, data: PathBuf },
    #[error("{0} has the data of the workload {1}; choose another `path`")]
    OtherWorkload(PathBuf, String),
    #[error("{0} has files, but no database; name a new directory as `path`")]
    OtherFiles(PathBuf),
    #[error("{0} has no database")]
    NoDatabase(PathBuf),
    #[error("{0} is damaged, or was written by a later release")]
    Damaged(PathBuf),
    #[error("the control file in {0} is damaged, or `version` isn't {1}")]
    ControlFile(PathBuf, String),
    #[error("the data in {0} was removed or replaced")]
    DataReplaced(PathBuf),
    #[error("{0} must be on the same file system as {1}; mount the disk above both")]
    OtherFileSystem(PathBuf, PathBuf),
    #[error(
        "tablespaces aren't supported in copies and snapshots: move their tables to pg_default, and drop them"
    )]
    Tablespaces,
    #[error("{dir} has too little space: about {} must be free", size(*needed))]
    NoSpace { dir: PathBuf, needed: u64 },

    #[error("the database isn't adopted, and its server is left as it was: {}", .0.join("; "))]
    AdoptionRefused(Vec<String>),
    #[error(
        "the adoption was rolled back, and {outcome}. To try again, delete the workload and apply it. The cause: {cause}"
    )]
    AdoptionFailed { outcome: &'static str, cause: String },

    #[error("PostgreSQL refuses Holdfast's session: {0}")]
    SessionRefused(SessionError),
    #[error("PostgreSQL doesn't answer")]
    Silent,
    #[error("PostgreSQL has been stuck for half a minute")]
    Stuck,
    #[error(
        "this standby was promoted by hand, so it is stopped: use `holdfast workload switch` or `promote`"
    )]
    PromotedByHand,
    #[error("could not connect to the primary: {0}")]
    PrimaryUnreachable(String),
    #[error("pg_rewind hasn't found the records to roll back")]
    NothingRewound,
    #[error("the user {0} can't be created: {1}")]
    User(String, SessionError),
    #[error("the database {0} can't be created: {1}")]
    Database(String, SessionError),
}

impl Error {
    pub fn file(path: &Path) -> impl Fn(io::Error) -> Self {
        move |error| Self::File(path.to_owned(), error)
    }
}

/// How a program has exited. Its last lines are for people: no decision depends on them.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{program} has exited ({status}): {last_lines}")]
pub struct Exit {
    pub program: String,
    pub status: ExitStatus,
    pub last_lines: String,
}

impl Exit {
    pub fn into_result(self) -> Result<()> {
        if self.status.success() { Ok(()) } else { Err(self.into()) }
    }
}
