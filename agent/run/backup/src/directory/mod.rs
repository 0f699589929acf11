//! The data directory and its lock.
//!
//! Holdfast's own files are beside it. What is beside a mount point is on another file system, so there they are inside, and
//! begin with `.holdfast-`. The same holds for a file system that is mounted inside the data directory.

pub(super) mod access;
mod copies;
pub(super) mod last_start;
pub(super) mod links;
pub(super) mod record;
mod replace;
pub(super) mod walk;
mod writers;

use crate::{DataError, Settings};
use holdfast_common::mounts;
use record::Record;
use rustix::{
    fs::{FlockOperation, StatVfs, StatVfsMountFlags, flock, statvfs},
    io::Errno,
};
use std::{
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, chown},
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

/// How long to wait for the restic of a killed backup or restore, which still holds the lock.
const BUSY_FOR: Duration = Duration::from_secs(20);
const BUSY_RETRY: Duration = Duration::from_millis(200);
/// What begins with it in a mount point is Holdfast's.
const OURS: &str = ".holdfast-";
/// Created by the file system itself.
const OF_THE_FILE_SYSTEM: &str = "lost+found";

#[derive(Clone)]
pub(crate) struct Directory {
    /// Without symbolic links.
    pub path: PathBuf,
    pub is_mount: bool,
    /// File systems that are mounted inside the directory. The outer ones are before those inside of them.
    pub inner: Vec<PathBuf>,
}

impl Directory {
    /// The directory may be missing.
    pub fn find(settings: &Settings) -> Result<Self, DataError> {
        let given = Path::new(&settings.path);
        let path = match fs::canonicalize(given) {
            Ok(path) => path,
            // A symbolic link whose target is missing, such as a disk that isn't mounted, isn't a missing directory.
            Err(error) if error.kind() == io::ErrorKind::NotFound && fs::symlink_metadata(given).is_err() => {
                let parent = given.parent().unwrap_or(Path::new("/"));
                let parent = fs::canonicalize(parent).unwrap_or_else(|_| parent.to_owned());
                return Ok(Self {
                    path: parent.join(given.file_name().unwrap_or_default()),
                    is_mount: false,
                    inner: Vec::new(),
                });
            }
            Err(error) => return Err(DataError::io("open", given)(error)),
        };
        if !path.is_dir() {
            return Err(DataError::io("use", given)(io::ErrorKind::NotADirectory.into()));
        }
        let is_mount = mounts::is_mount_point(&path).map_err(DataError::io("read", given))?;
        let mut inner = mounts::mounted();
        inner.retain(|mount| mount.starts_with(&path) && *mount != path);
        inner.sort();
        inner.dedup();
        Ok(Self { path, is_mount, inner })
    }

    /// The file systems that are mounted inside.
    pub fn inner_mounts(&self) -> Vec<Self> {
        let inside = |mount: &PathBuf| {
            let inner = self.inner.iter().filter(|other| other.starts_with(mount) && *other != mount);
            inner.cloned().collect()
        };
        let mounts = self.inner.iter();
        mounts.map(|mount| Self { path: mount.clone(), is_mount: true, inner: inside(mount) }).collect()
    }

    /// Whether snapshots can be restored into this file system.
    pub fn is_writable(&self) -> bool {
        let is_read_only = |about: StatVfs| about.f_flag.contains(StatVfsMountFlags::RDONLY);
        self.path.is_dir() && !statvfs(&self.path).is_ok_and(is_read_only)
    }

    /// Whether a file system is mounted at this path, or below it.
    fn holds_mount(&self, path: &Path) -> bool {
        self.inner.iter().any(|mount| mount.starts_with(path))
    }

    /// An empty directory counts as missing, also if empty file systems are mounted inside.
    pub fn has_content(&self) -> Result<bool, DataError> {
        match self.has_entries(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            other => other.map_err(DataError::io("read", &self.path)),
        }
    }

    fn has_entries(&self, dir: &Path) -> io::Result<bool> {
        for path in self.entries(dir)?.into_iter().map(|name| dir.join(name)) {
            if !self.holds_mount(&path) || !path.is_dir() || self.has_entries(&path)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The size of all files, in bytes. What can't be read has none.
    pub fn size(&self) -> u64 {
        let (mut dirs, mut size) = (vec![self.path.clone()], 0);
        while let Some(dir) = dirs.pop() {
            for path in self.entries(&dir).into_iter().flatten().map(|name| dir.join(name)) {
                match fs::symlink_metadata(&path) {
                    Ok(about) if about.is_dir() => dirs.push(path),
                    Ok(about) if about.is_file() => size += about.len(),
                    _ => {}
                }
            }
        }
        size
    }

    /// The names of a directory's entries that are data.
    fn entries(&self, dir: &Path) -> io::Result<Vec<std::ffi::OsString>> {
        let names = fs::read_dir(dir)?.map(|entry| entry.map(|entry| entry.file_name()));
        let mut names = names.collect::<io::Result<Vec<_>>>()?;
        if self.is_mount || self.inner.iter().any(|mount| mount == dir) {
            names.retain(|name| name != OF_THE_FILE_SYSTEM && !is_ours(name));
        }
        Ok(names)
    }

    /// What restic shouldn't store, as arguments.
    pub fn exclusions(&self) -> Vec<String> {
        if !self.is_mount && self.inner.is_empty() {
            return Vec::new();
        }
        vec![format!("--exclude={OURS}*"), format!("--exclude={OF_THE_FILE_SYSTEM}")]
    }

    /// A path of Holdfast, beside the directory or in the mount point.
    pub fn own_path(&self, hidden: bool, purpose: &str) -> PathBuf {
        if self.is_mount {
            return self.path.join(format!("{OURS}{purpose}"));
        }
        let mut name = std::ffi::OsString::from(if hidden { "." } else { "" });
        name.push(self.path.file_name().unwrap_or_default());
        name.push(if hidden { ".holdfast-" } else { "." });
        name.push(purpose);
        self.path.with_file_name(name)
    }

    fn record_file(&self) -> PathBuf {
        self.own_path(true, "record")
    }

    pub fn record(&self) -> Option<Record> {
        Record::read(&self.path, &self.record_file())
    }

    pub fn write_record(&self, record: &Record) -> Result<(), DataError> {
        record.write(&self.path, &self.record_file())
    }

    /// Records the placement that writes from now on, unless a later one did already. No snapshot has all data then.
    pub fn claim(&self, record: Record) -> Result<(), DataError> {
        let found = self.record().filter(|found| found.cluster == record.cluster);
        match found {
            Some(found) if found.generation > record.generation => Ok(()),
            Some(found) if found.generation == record.generation => {
                let from = record.from.clone().or_else(|| found.from.clone());
                let record = Record { from, began_empty: found.began_empty, ..record };
                if found == record { Ok(()) } else { self.write_record(&record) }
            }
            _ => self.write_record(&record),
        }
    }

    /// Creates the directory's parents, which any user may enter.
    pub fn create_parents(&self) -> Result<(), DataError> {
        let parent = self.path.parent().unwrap_or(Path::new("/"));
        fs::create_dir_all(parent).map_err(DataError::io("create", parent))
    }

    /// Creates the directory for this user alone.
    pub fn create(&self, owner: Option<(u32, u32)>) -> Result<(), DataError> {
        match DirBuilder::new().mode(0o700).create(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
            other => other.map_err(DataError::io("create", &self.path))?,
        }
        let Some((uid, gid)) = owner else { return Ok(()) };
        chown(&self.path, Some(uid), Some(gid)).map_err(DataError::io("change the owner of", &self.path))
    }

    /// Only one backup or restore of a directory runs at a time. A replacement that an earlier one has begun is undone.
    pub fn lock(&self) -> Result<Work, DataError> {
        let path = Work::path_of(self);
        let until = Instant::now() + BUSY_FOR;
        loop {
            match DirBuilder::new().mode(0o700).create(&path) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                    return Err(DataError::io("create", &path)(error));
                }
                _ => {}
            }
            // The previous holder removes the directory, so it may be gone again.
            let Ok(lock) = File::open(&path) else { continue };
            match flock(&lock, FlockOperation::NonBlockingLockExclusive) {
                Ok(()) => {}
                Err(Errno::WOULDBLOCK) if Instant::now() < until => {
                    thread::sleep(BUSY_RETRY);
                    continue;
                }
                Err(Errno::WOULDBLOCK) => return Err(DataError::Busy { path: self.path.clone() }),
                Err(errno) => return Err(DataError::io("lock", &path)(errno.into())),
            }
            let inode = |about: io::Result<fs::Metadata>| about.map(|about| about.ino()).ok();
            if inode(fs::metadata(&path)) == inode(lock.metadata()) {
                self.undo_interrupted()?;
                let work = Work { path, lock, directory: self.clone() };
                work.clear()
                    .map_err(DataError::io("remove what an interrupted restore left in", &work.path))?;
                return Ok(work);
            }
        }
    }

    /// Bytes that are free on the directory's file system. Some file systems don't tell: they have no blocks.
    pub fn free_space(work: &Work) -> Result<u64, DataError> {
        let about = statvfs(&work.path).map_err(|errno| DataError::io("read", &work.path)(errno.into()))?;
        let free = about.f_bavail.saturating_mul(about.f_frsize);
        Ok(if about.f_blocks == 0 { u64::MAX } else { free })
    }
}

/// Whether an entry of a mount point with this name is Holdfast's.
pub(crate) fn is_ours(name: &std::ffi::OsStr) -> bool {
    name.as_encoded_bytes().starts_with(OURS.as_bytes())
}

/// Gives `to` the owner and the permissions of `from`.
pub(crate) fn copy_owner(from: &Path, to: &Path) -> io::Result<()> {
    let about = fs::metadata(from)?;
    chown(to, Some(about.uid()), Some(about.gid()))?;
    fs::set_permissions(to, fs::Permissions::from_mode(about.mode() & 0o7777))
}

/// The lock of a data directory, and a place on its file system for data that isn't complete. Removed when dropped.
pub(crate) struct Work {
    pub path: PathBuf,
    pub lock: File,
    directory: Directory,
}

impl Work {
    fn path_of(directory: &Directory) -> PathBuf {
        directory.own_path(true, "work")
    }

    pub fn clear(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                fs::remove_dir_all(entry.path())?;
            } else {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        // An undo that has failed needs these files when it is repeated.
        if self.directory.is_interrupted() {
            return;
        }
        // What is left is removed before the next restore.
        let _left = self.clear().and_then(|()| fs::remove_dir(&self.path));
    }
}
