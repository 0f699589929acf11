//! Reserves disk space for the few small files that must be written although the disk is full. The most important one
//! records that an instance has ended, which can't start elsewhere before that is on disk.
//!
//! The reserve is one file. A write that finds no space removes it and tries again, and it is created again once there
//! is space. The Raft log and the snapshots, which grow, don't use it.

use rustix::fs::{FallocateFlags, fallocate};
use std::{
    fs::{self, File},
    io,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
};

pub const FILE: &str = "reserve";
/// Enough for some state files with long commands and environments.
const BYTES: u64 = 1 << 20;

/// The reserve of this process's data directory, if there is one.
static KEPT: Mutex<Option<PathBuf>> = Mutex::new(None);

/// Creates the reserve if it is missing. A disk without space for it has none.
pub fn keep(data_dir: &Path) {
    let path = data_dir.join(FILE);
    let is_whole = fs::metadata(&path).is_ok_and(|about| about.len() >= BYTES);
    if is_whole || allocate(&path).is_ok() {
        *KEPT.lock().unwrap_or_else(PoisonError::into_inner) = Some(path);
    } else {
        let _partial = fs::remove_file(&path);
    }
}

fn allocate(path: &Path) -> io::Result<()> {
    let file = File::options().create(true).write(true).truncate(true).mode(0o600).open(path)?;
    match fallocate(&file, FallocateFlags::empty(), 0, BYTES) {
        // The file system has no reservations, so zeros are written.
        Err(rustix::io::Errno::OPNOTSUPP) => {
            io::copy(&mut io::Read::take(io::repeat(0), BYTES), &mut &file).map(drop)
        }
        allocated => Ok(allocated?),
    }?;
    file.sync_all()
}

/// Runs `write`. If the disk is full, frees the reserve and runs it once more.
pub fn or_from_reserve<T, E>(write: impl Fn() -> Result<T, E>, is_full: impl Fn(&E) -> bool) -> Result<T, E> {
    match write() {
        Err(error) if is_full(&error) && release() => write(),
        done => done,
    }
}

#[must_use]
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Frees the reserve. Returns whether there was one.
fn release() -> bool {
    let Some(path) = KEPT.lock().unwrap_or_else(PoisonError::into_inner).take() else { return false };
    // Some file systems free the room only once the removal is on disk.
    let sync = |dir: &Path| File::open(dir)?.sync_all();
    fs::remove_file(&path).is_ok() && path.parent().is_some_and(|dir| sync(dir).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_has_room_for_one_more_write() {
        let dir = tempfile::tempdir().unwrap();
        let full = || {
            if dir.path().join(FILE).exists() {
                Err(io::Error::from(io::ErrorKind::StorageFull))
            } else {
                Ok(7)
            }
        };
        keep(dir.path());
        assert_eq!(fs::metadata(dir.path().join(FILE)).unwrap().len(), BYTES);
        assert_eq!(or_from_reserve(full, is_full).unwrap(), 7);
        keep(dir.path());
        let other = || Err::<(), _>(io::Error::from(io::ErrorKind::PermissionDenied));
        assert!(or_from_reserve(other, is_full).is_err());
        assert!(dir.path().join(FILE).exists(), "only a full disk uses it");
    }
}
