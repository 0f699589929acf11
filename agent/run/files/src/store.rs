//! `data_dir/files`: which workloads have installed which files, the files that they have replaced, and downloads.

use crate::{digest, wanted::Attributes};
use holdfast_common::{StorageError, files};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, Seek as _},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::sync::OwnedMutexGuard;

const FORMAT: u32 = 1;
const RECORDS: &str = "records";
/// The file that was at each path before Holdfast first replaced it.
pub(crate) const ORIGINALS: &str = "originals";
/// The last manually edited version of each file.
pub(crate) const EDITED: &str = "edited";

/// What is known about one path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub format: u32,
    pub path: String,
    pub workloads: BTreeSet<String>,
    pub original: Original,
    /// The SHA-256 of what was last installed, unless that has a secret.
    pub installed: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Original {
    Absent,
    Link(PathBuf),
    /// Its content is in `ORIGINALS`.
    File(Attributes),
    /// It had the secret already, so no copy was made.
    SameSecret(Attributes),
}

impl Record {
    pub fn new(path: &str, original: Original) -> Self {
        Self { format: FORMAT, path: path.to_owned(), workloads: BTreeSet::new(), original, installed: None }
    }
}

pub struct Store {
    pub(crate) directory: PathBuf,
    records: Mutex<BTreeMap<String, Record>>,
    locks: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Store {
    /// Blocks on the disk. A file without a record is treated as an original, and is kept.
    #[must_use]
    pub fn open(data_dir: &Path) -> Self {
        let directory = data_dir.join("files");
        let mut records = BTreeMap::new();
        let paths =
            fs::read_dir(directory.join(RECORDS)).into_iter().flatten().flatten().map(|entry| entry.path());
        for path in paths.filter(|path| path.extension().is_some_and(|extension| extension == "json")) {
            match fs::read(&path).ok().and_then(|bytes| serde_json::from_slice::<Record>(&bytes).ok()) {
                Some(record) if record.format <= FORMAT => drop(records.insert(record.path.clone(), record)),
                _ => {
                    tracing::warn!(path = %path.display(), "the record of an installed file is damaged, or of a newer version")
                }
            }
        }
        Self { directory, records: Mutex::new(records), locks: Mutex::default() }
    }

    /// The files that this workload has on this host.
    #[must_use]
    pub fn paths_of(&self, workload: &str) -> BTreeSet<String> {
        locked(&self.records)
            .values()
            .filter(|record| record.workloads.contains(workload))
            .map(|record| record.path.clone())
            .collect()
    }

    /// Waits until no other transaction has one of these paths. Their order prevents a deadlock.
    pub async fn lock(&self, paths: BTreeSet<String>) -> Vec<OwnedMutexGuard<()>> {
        locked(&self.locks).retain(|_, lock| Arc::strong_count(lock) > 1);
        let mut guards = Vec::new();
        for path in paths {
            let lock = locked(&self.locks).entry(path).or_default().clone();
            guards.push(lock.lock_owned().await);
        }
        guards
    }

    pub(crate) fn record(&self, path: &str) -> Option<Record> {
        locked(&self.records).get(path).cloned()
    }

    /// Returns after the fsync. Writes nothing if nothing changes, so that an instance can start on a full disk.
    pub(crate) fn set_record(&self, path: &str, record: Option<&Record>) -> io::Result<()> {
        if self.record(path).as_ref() == record {
            return Ok(());
        }
        let file = self.prepare(RECORDS, &format!("{}.json", digest::of_bytes(path.as_bytes())))?;
        if let Some(record) = record {
            files::replace(&file, &[&serde_json::to_vec(record)?]).map_err(io::Error::other)?;
            locked(&self.records).insert(path.to_owned(), record.clone());
        } else {
            files::remove(&file).map_err(io::Error::other)?;
            locked(&self.records).remove(path);
        }
        Ok(())
    }

    pub(crate) fn path_in(&self, folder: &str, path: &str) -> PathBuf {
        self.directory.join(folder).join(path.trim_start_matches('/'))
    }

    /// As `path_in`, and creates the directories.
    pub(crate) fn prepare(&self, folder: &str, path: &str) -> io::Result<PathBuf> {
        match files::create_dir(&self.directory) {
            Err(StorageError::Io { source, .. }) if source.kind() == io::ErrorKind::AlreadyExists => {}
            created => created.map_err(io::Error::other)?,
        }
        let path = self.path_in(folder, path);
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        Ok(path)
    }

    /// Copies a file that is about to be replaced. Returns after the fsync.
    pub(crate) fn keep(&self, folder: &str, path: &str, mut file: &File) -> io::Result<()> {
        let kept = self.prepare(folder, path)?;
        if kept.exists() {
            fs::rename(&kept, kept.with_added_extension("earlier"))?;
        }
        let mut copy = files::create(&kept)?;
        file.rewind()?;
        io::copy(&mut file, &mut copy)?;
        copy.sync_all()?;
        tracing::info!(path, kept = %kept.display(), "kept a file that Holdfast hasn't written");
        files::sync_parent(&kept).map_err(io::Error::other)
    }
}
