//! Tells which files haven't changed since an earlier pass, without reading them.
//!
//! The kernel sets a file's change time (ctime) at each change of its content, attributes or names, and no program can set it
//! back. It misses these changes, so a pass doesn't rely on it where they are possible:
//!
//! - One within the resolution of the time. So the file must be older than the pass.
//! - The rest of a write that has begun. So the file mustn't be open for writing or mapped when the pass begins.
//! - A write through `mmap` to a page that is already dirty. So the file is written back before it is read, after which the
//!   next such write sets the time. That also covers a process that this one can't see.
//! - Any change on a file system that doesn't keep these rules, such as tmpfs, NFS, FUSE, ZFS or overlayfs.

use crate::{walk::stored_bytes, writers::written_inodes};
use rustix::fs::{AtFlags, Stat, fstatfs, statat};
use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsStr,
    fs::{File, Metadata},
    io,
    os::unix::fs::MetadataExt as _,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// Old ext4 file systems store whole seconds.
pub const TIME_RESOLUTION: Duration = Duration::from_secs(2);
const EXT4: u64 = 0xEF53;
const XFS: u64 = 0x5846_5342;
const BTRFS: u64 = 0x9123_683E;

/// One state of one file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Version {
    inode: u64,
    changed_ns: i64,
}

impl Version {
    const fn new(inode: u64, seconds: i64, nanoseconds: i64) -> Self {
        Self { inode, changed_ns: seconds.saturating_mul(1_000_000_000).saturating_add(nanoseconds) }
    }

    fn of(file: &Metadata) -> Self {
        Self::new(file.ino(), file.ctime(), file.ctime_nsec())
    }

    fn in_directory(directory: &File, name: &OsStr) -> Option<Self> {
        let Stat { st_ino, st_ctime, st_ctime_nsec, .. } =
            statat(directory, name, AtFlags::SYMLINK_NOFOLLOW).ok()?;
        Some(Self::new(st_ino, st_ctime, st_ctime_nsec as i64))
    }
}

/// The files that are known to equal their copies, with their sizes. No name is recorded, so a renamed directory can't confuse two files.
#[derive(Clone, Debug, Default)]
pub struct EqualFiles(BTreeMap<EqualPair, u64>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct EqualPair {
    source: Version,
    copy: Version,
}

impl EqualFiles {
    /// `source` must be from before the file was read, and `copy` from after its last change.
    pub fn insert(&mut self, source: &Metadata, copy: &Metadata) {
        // A later pass would write another file's content through the copy's other name.
        if copy.nlink() == 1 {
            self.0.insert(
                EqualPair { source: Version::of(source), copy: Version::of(copy) },
                stored_bytes(source),
            );
        }
    }

    /// The size of the files with this name in the two directories, if they are still equal.
    pub fn equal_bytes(&self, source: &File, target: &File, name: &OsStr) -> Option<u64> {
        if self.0.is_empty() {
            return None;
        }
        let source = Version::in_directory(source, name)?;
        self.0.get(&EqualPair { source, copy: Version::in_directory(target, name)? }).copied()
    }
}

/// What a pass finds out before it reads any file.
pub struct Beginning {
    /// In seconds since 1970.
    pub settled_before: i64,
    pub written_inodes: BTreeSet<u64>,
}

impl Beginning {
    pub fn examine() -> Option<Self> {
        Self::settled_for(TIME_RESOLUTION).ok()
    }

    /// A file counts as settled if it hasn't changed for this time.
    pub fn settled_for(time: Duration) -> io::Result<Self> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let settled_before = now.saturating_sub(time).as_secs().cast_signed();
        Ok(Self { settled_before, written_inodes: written_inodes()? })
    }

    /// Files with several names count too, because each pass must link their copies.
    pub fn may_change_unseen(&self, file: &Metadata) -> bool {
        file.ctime() >= self.settled_before || file.nlink() > 1 || self.written_inodes.contains(&file.ino())
    }

    /// Makes sure that each change from now on sets the file's change time. Returns whether that is possible.
    pub fn watch(&self, file: &File, about: &Metadata) -> bool {
        !self.may_change_unseen(about)
            && keeps_change_times(file)
            && holdfast_common::kernel::write_back(file).is_ok()
    }
}

pub fn keeps_change_times(file: &File) -> bool {
    fstatfs(file).is_ok_and(|system| [EXT4, XFS, BTRFS].contains(&(system.f_type as u64)))
}
