//! Lists the snapshots of a repository, and tells one without snapshots from one that can't be read.

use super::{Restic, process::Job, repository::Repository};
use crate::{
    DataError,
    snapshot::{self, Snapshot},
};
use cluster_core::text::ToText;
use std::{fs, io, path::Path};

const ACTION: &str = "listing the snapshots of";
/// A snapshot also looks unreadable while another host tags or removes it.
const ATTEMPTS: u32 = 3;
/// The directories of a repository that have files once it has a snapshot.
const PARTS: [&str; 3] = ["keys", "index", "snapshots"];

#[derive(Default)]
pub(crate) struct Listing {
    /// Those of this cluster, and those without a cluster. The newest is the first.
    pub snapshots: Vec<Snapshot>,
    /// The error if a snapshot can't be read. Its instance and its time are unknown, so it may be the newest one.
    pub damage: Option<DataError>,
}

impl Restic<'_> {
    /// A repository that doesn't exist yet has no snapshots.
    ///
    /// # Errors
    /// [`DataError::Foreign`] if there are only snapshots of other clusters.
    pub fn listing(&self) -> Result<Listing, DataError> {
        match self.read_listing() {
            Err(DataError::NoRepository { .. }) => Ok(Listing::default()),
            other => other,
        }
    }

    /// As [`Self::listing`], with the snapshots of this instance only.
    pub fn own_listing(&self) -> Result<Listing, DataError> {
        let mut listing = self.listing()?;
        listing.snapshots.retain(|snapshot| snapshot.belongs_to(self.settings));
        Ok(listing)
    }

    /// The readable snapshots of this instance. Empty only if it certainly has none.
    pub fn own_snapshots(&self) -> Result<Vec<Snapshot>, DataError> {
        let Listing { snapshots, damage } = self.own_listing()?;
        match damage {
            Some(damage) if snapshots.is_empty() => Err(damage),
            _ => Ok(snapshots),
        }
    }

    /// As [`Self::listing`], but a missing repository is [`DataError::NoRepository`].
    pub fn read_listing(&self) -> Result<Listing, DataError> {
        self.check_directory()?;
        let mut listing = self.list_once()?;
        for _ in 1..ATTEMPTS {
            if listing.damage.is_some() {
                listing = self.list_once()?;
            }
        }
        Ok(listing)
    }

    fn list_once(&self) -> Result<Listing, DataError> {
        let (status, json, warnings) = self.execute(self.job(["snapshots", "--json"]))?;
        if !status.success() {
            return Err(self.failure(ACTION, status, &warnings));
        }
        let all = snapshot::parse(&json, self.settings.cluster).map_err(|error| DataError::Failed {
            action: ACTION,
            repository: self.repository.to_text(),
            cause: format!("its list of snapshots isn't readable: {error}"),
        })?;
        // restic leaves out a snapshot that it can't load, prints a warning, and exits with 0.
        let damage = if warnings.is_empty() { None } else { self.find_unreadable(&all)? };
        Ok(Listing { snapshots: self.without_foreign(all)?, damage })
    }

    /// Compares the snapshots that restic has loaded with the files in the repository.
    fn find_unreadable(&self, loaded: &[Snapshot]) -> Result<Option<DataError>, DataError> {
        let output = self.run(self.job(["list", "snapshots"]))?;
        let ids = String::from_utf8_lossy(&output);
        let unreadable = ids.split_whitespace().find(|id| loaded.iter().all(|snapshot| snapshot.id != *id));
        Ok(unreadable.map(|id| self.damaged(format!("its file snapshots/{id} can't be read"))))
    }

    /// Without a lock: that of a host that died while it removed old snapshots would block all others for long.
    pub(super) fn job(&self, words: [&str; 2]) -> Job<'static> {
        let args = words.into_iter().chain(["--no-lock"]).map(Into::into).collect();
        Job { action: ACTION, args, time_limit: Some(self.opens_within), ..Job::default() }
    }

    /// Tells a missing repository from one that lost files.
    fn check_directory(&self) -> Result<(), DataError> {
        self.repository.check_mounted(self.opens_within)?;
        let Repository::Directory { path, .. } = &self.repository else { return Ok(()) };
        let repository = || self.repository.to_text();
        let refused =
            |error: io::Error| DataError::Refused { repository: repository(), cause: error.to_string() };
        let exists = |name: &str| fs::exists(path.join(name)).map_err(refused);
        let is_used = |name: &str| has_entries(&path.join(name)).map_err(refused);
        if exists("config")? {
            if !exists("snapshots")? && is_used("index")? {
                return Err(self.damaged("its directory snapshots is missing".to_owned()));
            }
            return Ok(());
        }
        if path.is_symlink() && !path.exists() {
            let cause = "it is a symbolic link whose target is missing".into();
            return Err(DataError::Unreachable { repository: repository(), cause });
        }
        for part in PARTS {
            // Another node may have created the repository in the meantime.
            if is_used(part)? && !exists("config")? {
                return Err(self.damaged("its file config is missing".to_owned()));
            }
        }
        Err(DataError::NoRepository { repository: repository() })
    }

    fn damaged(&self, cause: String) -> DataError {
        DataError::Damaged { repository: self.repository.to_text(), cause }
    }

    fn without_foreign(&self, all: Vec<Snapshot>) -> Result<Vec<Snapshot>, DataError> {
        let (ours, foreign): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|snapshot| self.settings.owns(snapshot.cluster));
        match foreign.first() {
            Some(foreign) if ours.is_empty() => {
                Err(DataError::Foreign { repository: self.repository.to_text(), cluster: foreign.cluster })
            }
            _ => Ok(ours),
        }
    }
}

fn has_entries(dir: &Path) -> io::Result<bool> {
    match fs::read_dir(dir) {
        Ok(mut entries) => Ok(entries.next().is_some()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}
