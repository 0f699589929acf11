//! The host's restic, and the repository of a workload.

mod classify;
pub(super) mod cleaner;
pub(super) mod listing;
pub(super) mod locks;
pub(super) mod password;
pub(super) mod process;
pub(super) mod repository;
pub(super) mod variables;

use crate::{
    DataError, Settings,
    directory::{Directory, Work},
    settings::{PUBLIC_PASSWORD, read_password},
    snapshot,
};
use cluster_core::text::{Text, ToText, catalogue::backups};
use holdfast_common::program::version;
use locks::holder_name;
use process::Job;
use repository::Repository;
use std::{fs::File, io, process::ExitStatus, time::Duration};
use variables::secrets;

/// The first version with today's format of repositories, and the one in Debian 12.
const OLDEST: Version = (0, 14);
/// From this version on, restic restores sparse files as such.
const KNOWS_SPARSE: Version = (0, 15);
/// A store that hasn't answered the first request by then counts as unreachable.
pub(crate) const OPENS_WITHIN: Duration = Duration::from_secs(60);

type Version = (u32, u32);

/// Why this host's restic can't be used.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_text())]
pub enum ResticUnavailable {
    NotInstalled,
    NotStarted(io::Error),
    TooOld { version: String },
    NoVersion,
}

impl ToText for ResticUnavailable {
    fn to_text(&self) -> Text {
        match self {
            Self::NotInstalled => backups::RESTIC_MISSING.with(&[&backups::INSTALL_RESTIC.text()]),
            Self::NotStarted(error) => {
                backups::RESTIC_NOT_STARTED.with(&[error, &backups::INSTALL_RESTIC.text()])
            }
            Self::TooOld { version } => {
                backups::RESTIC_TOO_OLD.with(&[version, &backups::INSTALL_RESTIC.text()])
            }
            Self::NoVersion => backups::RESTIC_NO_VERSION.with(&[&backups::INSTALL_RESTIC.text()]),
        }
    }
}

/// The version of restic, if it is installed and new enough.
pub fn available() -> Result<String, ResticUnavailable> {
    installed().map(|(_, text)| text)
}

fn installed() -> Result<(Version, String), ResticUnavailable> {
    let text = version::ask("restic".as_ref(), "version").map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => ResticUnavailable::NotInstalled,
        _ => ResticUnavailable::NotStarted(error),
    })?;
    let word = text.split_whitespace().nth(1).unwrap_or_default();
    let mut numbers = word.split('.').map_while(|part| part.parse().ok());
    match (numbers.next(), numbers.next()) {
        (Some(major), Some(minor)) if (major, minor) >= OLDEST => Ok(((major, minor), word.to_owned())),
        (Some(_), Some(_)) => Err(ResticUnavailable::TooOld { version: word.to_owned() }),
        _ => Err(ResticUnavailable::NoVersion),
    }
}

pub(crate) struct Restic<'a> {
    pub settings: &'a Settings,
    version: Version,
    pub repository: Repository,
    password: String,
    /// Set while the repository may have this password instead.
    former_password: Option<String>,
    /// The flock of the data directory, if this process has it. Each restic inherits it, so that the flock lasts until
    /// restic has ended, also if this process is killed.
    pub lock: Option<File>,
    /// The host name that restic has while it holds the flock.
    pub holder: String,
    /// A store that hasn't answered the first request by then counts as unreachable.
    pub opens_within: Duration,
}

impl<'a> Restic<'a> {
    /// Doesn't contact the store yet.
    pub fn new(settings: &'a Settings) -> Result<Self, DataError> {
        Self::at(settings, &settings.repository)
    }

    /// As [`Self::new`], for another store than that of the settings.
    pub fn at(settings: &'a Settings, to: &str) -> Result<Self, DataError> {
        settings.check()?;
        let repository = Repository::find(to, &settings.workload)?;
        let password = read_password(settings.password.as_ref(), &repository)?;
        // Its file may be gone by now. If the repository still needs it, the error is a wrong password.
        let former = settings.former_password.as_ref();
        let former_password =
            former.and_then(|former| read_password(former.password.as_ref(), &repository).ok());
        let (version, _) = installed().map_err(DataError::Restic)?;
        Ok(Self {
            settings,
            version,
            repository,
            password,
            former_password,
            lock: None,
            holder: String::new(),
            opens_within: OPENS_WITHIN,
        })
    }

    /// The same with another repository, and without the flock.
    pub fn with(&self, repository: Repository) -> Self {
        Self {
            repository,
            password: self.password.clone(),
            former_password: self.former_password.clone(),
            holder: String::new(),
            lock: None,
            ..*self
        }
    }

    /// Shares the flock of the data directory with each restic from now on. Whatever locks a repository needs it.
    pub fn hold(&self, directory: &Directory, work: &Work) -> Result<Self, DataError> {
        let lock = work.lock.try_clone().map_err(DataError::io("share the lock of", &work.path))?;
        let holder = holder_name(self.settings, &directory.path);
        Ok(Self { lock: Some(lock), holder, ..self.with(self.repository.clone()) })
    }

    pub fn knows_sparse(&self) -> bool {
        self.version >= KNOWS_SPARSE
    }

    /// An error if the repository can't be used, such as [`DataError::NoRepository`] and [`DataError::Foreign`].
    pub fn open(&self) -> Result<(), DataError> {
        self.read_listing().map(drop)
    }

    /// As [`Self::open`], before a snapshot is written. A store without the newest snapshot that the cluster knows is
    /// another one, such as an empty mount point. No other node would find the new snapshot there.
    pub fn open_to_write(&self) -> Result<(), DataError> {
        let found = self.read_listing().map(|listing| listing.snapshots);
        let times = match &found {
            Ok(all) => all.iter().filter(|s| s.belongs_to(self.settings)).map(|s| s.time).collect(),
            Err(DataError::NoRepository { .. }) => Vec::new(),
            Err(_) => return found.map(drop),
        };
        let Some(newest) = self.settings.missing_snapshot(times.into_iter()) else { return found.map(drop) };
        Err(DataError::Incomplete {
            repository: self.repository.to_text(),
            snapshot: format!("{} of {}", newest.short_id(), snapshot::for_people(newest.taken_at)),
            command: self.settings.how_to_start_over(),
        })
    }

    /// Returns what restic printed.
    pub fn run(&self, job: Job<'_>) -> Result<Vec<u8>, DataError> {
        let action = job.action;
        let (status, output, errors) = self.execute(job)?;
        if status.success() { Ok(output) } else { Err(self.failure(action, status, &errors)) }
    }

    /// The error for restic's exit status and messages. It has no status if it was stopped.
    pub fn failure(
        &self,
        action: &'static str,
        status: impl Into<Option<ExitStatus>>,
        errors: &[String],
    ) -> DataError {
        let errors = classify::plain_lines(errors);
        classify::classify(action, &self.repository, status.into(), &errors, |line| self.hide_secrets(line))
    }

    pub fn hide_secrets(&self, line: &str) -> String {
        let mut clean = repository::without_credentials(line);
        let passwords = self.former_password.iter().chain([&self.password]).cloned();
        for secret in
            secrets().chain(passwords.filter(|password| password.len() > 3 && password != PUBLIC_PASSWORD))
        {
            clean = clean.replace(&secret, "***");
        }
        clean
    }
}
