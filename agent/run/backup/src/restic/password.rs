//! Finds out which password a repository has, and changes it.

use super::{Restic, process::Job};
use crate::{DataError, Settings, settings::PUBLIC_PASSWORD};
use cluster_core::text::ToText;
use rustix::fs::{MemfdFlags, memfd_create};
use serde::Deserialize;
use std::{
    fs::File,
    io::Write as _,
    os::fd::AsRawFd as _,
    thread,
    time::{Duration, Instant},
};

const ACTION: &str = "changing the password of";
/// A running backup keeps restic from removing a key.
const LOCK_WAIT: Duration = Duration::from_secs(30);
const LOCK_POLL: Duration = Duration::from_millis(500);

/// One password of a repository.
#[derive(Deserialize)]
struct Key {
    id: String,
    /// The repository was opened with it.
    current: bool,
}

/// Gives the repository the password of the settings, and removes the former and the public one. Keys that people have
/// added stay. The repository can be opened after each step, so an interrupted change can be repeated.
///
/// Returns whether a password was removed.
///
/// # Errors
/// The repository can't be written, or none of these passwords opens it.
pub fn change_password(settings: &Settings) -> Result<bool, DataError> {
    let restic = Restic::new(settings)?;
    let new = restic.only_with(&restic.password);
    let mut has_new = match new.read_listing() {
        Err(DataError::NoRepository { .. }) if restic.former_password.is_none() => return Ok(false),
        // An empty mount point looks the same.
        Err(DataError::NoRepository { .. }) => {
            let cause = "it isn't there; mount its share, or wait for its first snapshot".to_owned();
            return Err(DataError::Failed { action: ACTION, repository: new.repository.to_text(), cause });
        }
        Err(DataError::WrongPassword { .. }) => false,
        other => other.map(|_| true)?,
    };
    let mut has_removed = false;
    let formers = restic.former_password.as_deref().into_iter().chain([PUBLIC_PASSWORD]);
    for former in formers.filter(|former| *former != new.password).map(|former| restic.only_with(former)) {
        while let Some(key) = former.key()? {
            if !has_new {
                // Another cluster's repository stays as it is.
                former.read_listing()?;
                former.add_key(&new.password)?;
                has_new = true;
            }
            new.edit_keys(&["remove", &key])?;
            has_removed = true;
        }
    }
    if has_new {
        Ok(has_removed)
    } else {
        Err(DataError::WrongPassword { repository: new.repository.to_text() })
    }
}

impl Restic<'_> {
    /// Asks the repository each time, because its password may be changed during a backup.
    pub(super) fn present_password(&self) -> &str {
        match &self.former_password {
            Some(former) if matches!(self.only_with(&self.password).key(), Ok(None)) => former,
            _ => &self.password,
        }
    }

    fn only_with(&self, password: &str) -> Self {
        Self { password: password.to_owned(), former_password: None, ..self.with(self.repository.clone()) }
    }

    /// The id of the key that the password opens. `None`: the password is wrong.
    fn key(&self) -> Result<Option<String>, DataError> {
        let mut job = self.job(["key", "list"]);
        job.args.push("--json".into());
        let json = match self.run(job) {
            Err(DataError::WrongPassword { .. }) => return Ok(None),
            other => other?,
        };
        let keys: Vec<Key> = serde_json::from_slice(&json).unwrap_or_default();
        let current = keys.into_iter().find(|key| key.current).ok_or_else(|| DataError::Failed {
            action: ACTION,
            repository: self.repository.to_text(),
            cause: "its list of keys isn't readable".to_owned(),
        })?;
        Ok(Some(current.id))
    }

    /// restic reads a new password only from a file. This one is in memory, and has no name that others can open.
    fn add_key(&self, password: &str) -> Result<(), DataError> {
        let memory =
            memfd_create("password", MemfdFlags::CLOEXEC).map_err(|error| DataError::Spawn(error.into()))?;
        let mut file = File::from(memory);
        file.write_all(password.as_bytes()).map_err(DataError::Spawn)?;
        let path = format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd());
        self.edit_keys(&["add", "--new-password-file", &path])
    }

    fn edit_keys(&self, words: &[&str]) -> Result<(), DataError> {
        let until = Instant::now() + LOCK_WAIT;
        loop {
            let args = ["key"].iter().chain(words).map(Into::into).collect();
            match self.run(Job { action: ACTION, args, ..Job::default() }) {
                Err(DataError::Locked { .. }) if Instant::now() < until => thread::sleep(LOCK_POLL),
                other => return other.map(drop),
            }
        }
    }
}
