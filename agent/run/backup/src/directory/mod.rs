//! The data directory, and how its content is replaced.
//!
//! An ordinary directory is replaced as a whole, by renames beside it. A mount point can't be renamed, and what is
//! beside it is on another file system. So there the entries are moved, and Holdfast's own ones begin with
//! `.holdfast-`. The same holds for a file system that is mounted inside the data directory: it stays where it is.

pub(super) mod access;
mod copies;
pub(super) mod last_start;
pub(super) mod links;
pub(super) mod record;
pub(super) mod walk;

use crate::{DataError, Settings};
use access::Access;
use holdfast_common::{files::sync_parent, kernel::sync_tree, mounts};
use record::Record;
use rustix::{
    fs::{CWD, FlockOperation, RenameFlags, StatVfs, StatVfsMountFlags, flock, renameat_with, statvfs},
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

    /// Only one backup or restore of a directory runs at a time.
    pub fn lock(&self) -> Result<Work, DataError> {
        let path = self.own_path(true, "work");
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
                let work = Work { path, lock };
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

    /// Puts `new`, which is on the directory's file system, in the place of the data, and the same for file systems inside
    /// the directory. Returns where the replaced data is, if there was any.
    pub fn replace(
        &self,
        new: &Path,
        inner: &[(Self, PathBuf)],
        record: &Record,
    ) -> Result<Option<PathBuf>, DataError> {
        for new in inner.iter().map(|(_, new)| new.as_path()).chain([new]) {
            // restic doesn't wait until the disk has the data.
            File::open(new).and_then(|new| sync_tree(&new)).map_err(DataError::io("sync", new))?;
        }
        let kept = self.name_for_kept();
        if self.is_mount || !self.inner.is_empty() {
            let before = self.record();
            self.write_record(&record.during_restore())?;
            for (directory, new) in inner {
                let kept = directory.name_for_kept();
                directory.replace_entries(new, &kept, before.as_ref())?;
                let _has_data = fs::remove_dir(&kept);
            }
            self.replace_entries(new, &kept, before.as_ref())?;
            self.write_record(record)?;
        } else {
            record.write(new, &self.record_file())?;
            self.exchange(new, &kept).map_err(DataError::io("replace", &self.path))?;
        }
        sync_parent(&self.path)
            .map_err(|error| DataError::io("sync", &self.path)(io::Error::other(error.to_string())))?;
        // Fails if there is data in it.
        Ok(Some(kept).filter(|kept| kept.exists() && fs::remove_dir(kept).is_err()))
    }

    /// A kill at any moment leaves all data: either the old or the new directory in its place, and the other one
    /// beside it.
    fn exchange(&self, new: &Path, kept: &Path) -> io::Result<()> {
        if !self.path.exists() {
            return fs::rename(new, &self.path);
        }
        fs::rename(new, kept)?;
        match renameat_with(CWD, kept, CWD, &self.path, RenameFlags::EXCHANGE) {
            Ok(()) => Ok(()),
            // Not every file system can exchange names, such as NFS.
            Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => {
                fs::rename(kept, new)?;
                fs::rename(&self.path, kept)?;
                fs::rename(new, &self.path)
            }
            Err(errno) => {
                fs::rename(kept, new)?;
                Err(errno.into())
            }
        }
    }

    /// `before` is the record of the replaced data. Only marked data is removed later.
    fn replace_entries(&self, new: &Path, kept: &Path, before: Option<&Record>) -> Result<(), DataError> {
        DirBuilder::new()
            .mode(0o700)
            .create(kept)
            .and_then(|()| Access::of(&fs::metadata(&self.path)?).remember(&File::open(kept)?))
            .and_then(|()| self.move_entries(&self.path, new, kept))
            .map_err(DataError::io("replace the content of", &self.path))?;
        if let Some(before) = before {
            let _stays = before.write(kept, Path::new(""));
        }
        Ok(())
    }

    /// Moves the entries of `dir` to `kept`, and those of `new` to `dir`. Mount points stay, with what is in them.
    fn move_entries(&self, dir: &Path, new: &Path, kept: &Path) -> io::Result<()> {
        let mut on_the_way = Vec::new();
        for name in self.entries(dir)? {
            let path = dir.join(&name);
            if !self.holds_mount(&path) {
                fs::rename(path, kept.join(name))?;
            } else if !self.inner.contains(&path) {
                on_the_way.push(name);
            }
        }
        for name in self.entries(new)? {
            let path = dir.join(&name);
            if !self.holds_mount(&path) {
                fs::rename(new.join(name), path)?;
            }
        }
        for name in on_the_way {
            let (dir, new, kept) = (dir.join(&name), new.join(&name), kept.join(&name));
            for missing in [&new, &kept].into_iter().filter(|path| !path.exists()) {
                fs::create_dir(missing)?;
                copy_owner(&dir, missing)?;
            }
            self.move_entries(&dir, &new, &kept)?;
        }
        copy_owner(new, dir)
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
}

impl Work {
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
        // What is left is removed before the next restore.
        let _left = self.clear().and_then(|()| fs::remove_dir(&self.path));
    }
}
