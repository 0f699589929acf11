//! `data_dir/files`: which workloads have installed which files, the files that they have replaced, and downloads.

use crate::{
    digest,
    location::Present,
    transaction::{FileError, at},
    wanted::{Attributes, WantedFile},
};
use cluster_core::ids::Generation;
use holdfast_common::{StorageError, files};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, Seek as _},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::sync::OwnedMutexGuard;

const FORMAT: u32 = 1;
const RECORDS: &str = "records";
/// The file that was at each path before Holdfast first replaced it.
pub(crate) const ORIGINALS: &str = "originals";
/// The files that were changed on this host, before Holdfast overwrote or removed them.
pub(crate) const EDITED: &str = "edited";
/// Replaced files whose checksum this host didn't know. They may have been changed, but usually just have an older secret.
pub(crate) const UNVERIFIED: &str = "unverified";
/// How many earlier copies of one file are kept beside the newest.
pub(crate) const EARLIER_COPIES_MAX: usize = 9;

/// What is known about one path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub format: u32,
    pub path: String,
    pub workloads: BTreeSet<String>,
    pub original: Original,
    /// The SHA-256 of what was last installed, unless that has a secret.
    pub installed: Option<String>,
    /// For a file with a secret, a checksum of its path and that SHA-256. Releases before 0.4 recorded none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<String>,
    /// The owner and mode with which it was last installed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attributes: Option<Attributes>,
    /// For a file in a volume, the generation of the volume in which this host last installed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub generation: Option<Generation>,
    /// The file has a secret, and release 0.5 or later has seen it in use.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leaves_with_workload: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Original {
    Absent,
    Link(PathBuf),
    /// Its content is in `ORIGINALS`.
    File(Attributes),
    /// No copy was made, because the file had the secret already, or had arrived with a volume as installed.
    #[serde(rename = "same_secret")]
    NotKept(Attributes),
}

impl Record {
    pub fn new(path: &str, original: Original) -> Self {
        Self {
            format: FORMAT,
            path: path.to_owned(),
            workloads: BTreeSet::new(),
            original,
            installed: None,
            fingerprint: None,
            attributes: None,
            generation: None,
            leaves_with_workload: false,
        }
    }

    /// The record once the path has the content of `file`.
    pub fn with_content_of(self, file: &WantedFile) -> Self {
        let sha256 = file.sha256();
        let fingerprint = file.is_secret().then(|| self.fingerprint_of(&sha256));
        Self {
            installed: (!file.is_secret()).then_some(sha256),
            fingerprint,
            leaves_with_workload: file.is_secret(),
            ..self
        }
    }

    fn fingerprint_of(&self, sha256: &str) -> String {
        digest::of_bytes(format!("{}\0{sha256}", self.path).as_bytes())
    }

    pub const fn knows_content(&self) -> bool {
        self.installed.is_some() || self.fingerprint.is_some()
    }

    /// Whether this is known to be what Holdfast has installed.
    pub fn has_installed(&self, present: &Present) -> bool {
        let Present::File { sha256, .. } = present else { return false };
        self.installed.as_ref() == Some(sha256) || self.fingerprint == Some(self.fingerprint_of(sha256))
    }

    pub fn original_attributes(&self) -> Option<Attributes> {
        match &self.original {
            Original::File(attributes) | Original::NotKept(attributes) => Some(*attributes),
            Original::Link(target) => Attributes::of_linked(&self.path, target),
            Original::Absent => None,
        }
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

    /// The files with secrets that this workload has outside volumes.
    ///
    /// Release 0.4 left such files behind at a deletion, and a unit may be running with them since. They count only if the
    /// workload `is_known` to the cluster.
    #[must_use]
    pub fn secret_paths_of(&self, workload: &str, is_known: bool) -> BTreeSet<String> {
        let has_secret =
            |record: &&Record| record.leaves_with_workload || (is_known && record.installed.is_none());
        let records = locked(&self.records);
        let own = records
            .values()
            .filter(|record| record.workloads.contains(workload) && record.generation.is_none());
        own.filter(has_secret).map(|record| record.path.clone()).collect()
    }

    /// The workloads that have files on this host.
    #[must_use]
    pub fn workloads(&self) -> BTreeSet<String> {
        locked(&self.records).values().flat_map(|record| record.workloads.iter().cloned()).collect()
    }

    /// Forgets the workload's unwanted files in a volume that another host may have had since this host installed them.
    /// They are the service's data now, which an outdated original must not replace.
    pub fn release_moved_files(
        &self,
        workload: &str,
        wanted: &[WantedFile],
        volume: &Path,
        generation: Generation,
    ) -> Result<(), FileError> {
        let is_released = |path: &&String| {
            Path::new(path).starts_with(volume) && wanted.iter().all(|file| file.path != **path)
        };
        for path in self.paths_of(workload).iter().filter(is_released) {
            if self.record(path).is_some_and(|record| record.generation != Some(generation)) {
                tracing::info!(
                    path,
                    "a file that is no longer listed stays, because its volume may have moved"
                );
                self.set_record(path, None).map_err(at(path))?;
            }
        }
        Ok(())
    }

    /// Where the last change of this file is saved when it is overwritten.
    #[must_use]
    pub fn edited_copy(&self, path: &str) -> PathBuf {
        self.path_in(EDITED, path)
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

    /// Copies a file or link that is about to be replaced, for the agent's user alone. Returns after the fsync.
    pub(crate) fn keep(&self, folder: &str, path: &str, present: &Present) -> io::Result<()> {
        let kept = self.prepare(folder, path)?;
        // Repeated attempts must not push other copies out.
        if is_copy_of(&kept, present) {
            fs::remove_file(&kept)?;
        }
        move_aside(&kept)?;
        match present {
            Present::Nothing => {}
            Present::Link(target) => symlink(target, &kept)?,
            Present::File { file, .. } => {
                let (mut file, mut copy) = (file, files::create(&kept)?);
                file.rewind()?;
                if let Err(error) = io::copy(&mut file, &mut copy).and_then(|_| copy.sync_all()) {
                    let _incomplete = fs::remove_file(&kept);
                    return Err(error);
                }
            }
        }
        tracing::info!(path, kept = %kept.display(), "kept a file that Holdfast hasn't written");
        files::sync_parent(&kept).map_err(io::Error::other)
    }
}

fn is_copy_of(kept: &Path, present: &Present) -> bool {
    match present {
        Present::Nothing => false,
        Present::Link(target) => fs::read_link(kept).is_ok_and(|found| found == *target),
        Present::File { sha256, .. } => {
            !kept.is_symlink() && File::open(kept).and_then(digest::of_reader).is_ok_and(|sum| sum == *sha256)
        }
    }
}

/// Frees the name: its copy becomes `NAME.earlier`, that one `NAME.earlier-2`, and so on.
fn move_aside(kept: &Path) -> io::Result<()> {
    let name_at = |age: usize| match age {
        0 => kept.to_owned(),
        1 => kept.with_added_extension("earlier"),
        _ => kept.with_added_extension(format!("earlier-{age}")),
    };
    let free = (0..=EARLIER_COPIES_MAX).find(|age| fs::symlink_metadata(name_at(*age)).is_err());
    if free.is_none() {
        tracing::warn!(path = %name_at(EARLIER_COPIES_MAX).display(), "the oldest copy of a changed file is dropped");
    }
    (0..free.unwrap_or(EARLIER_COPIES_MAX))
        .rev()
        .try_for_each(|age| fs::rename(name_at(age), name_at(age + 1)))
}
