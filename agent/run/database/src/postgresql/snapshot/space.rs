//! The free space that a snapshot leaves to the server. WAL accumulates while a snapshot runs, and a server that can't
//! write WAL crashes.

use super::SnapshotError;
use std::path::{Path, PathBuf};

/// On a primary, the start and the end of a snapshot each begin a new segment.
const SEGMENTS_MIN: u64 = 4;
const RESERVE_MAX: u64 = 1 << 30;

pub struct Reserve {
    path: PathBuf,
    bytes: u64,
}

impl Reserve {
    /// Fails unless the reserve is still free after a copy of `copy_bytes`.
    pub fn on_disk_of(path: &Path, segment_bytes: u64, copy_bytes: u64) -> Result<Self, SnapshotError> {
        let spare = free_bytes(path)?.saturating_sub(copy_bytes);
        let bytes = (spare / 2).min(RESERVE_MAX).max(SEGMENTS_MIN * segment_bytes);
        require(path, bytes.saturating_add(copy_bytes))?;
        Ok(Self { path: path.to_owned(), bytes })
    }

    /// Fails if the snapshot must be cancelled.
    pub fn check(&self) -> Result<(), SnapshotError> {
        require(&self.path, self.bytes)
    }
}

fn require(path: &Path, needed: u64) -> Result<(), SnapshotError> {
    let free = free_bytes(path)?;
    if free < needed { Err(SnapshotError::NoSpace { path: path.to_owned(), free, needed }) } else { Ok(()) }
}

/// A file system without blocks doesn't report its space.
fn free_bytes(path: &Path) -> Result<u64, SnapshotError> {
    let disk = rustix::fs::statvfs(path).map_err(|errno| SnapshotError::io(path)(errno.into()))?;
    Ok(if disk.f_blocks == 0 { u64::MAX } else { disk.f_bavail.saturating_mul(disk.f_frsize) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_needs_room_for_wal_and_for_its_copy() {
        let dir = std::env::temp_dir();
        let free = free_bytes(&dir).unwrap();
        assert!(Reserve::on_disk_of(&dir, 1, 0).unwrap().check().is_ok());
        assert!(matches!(Reserve::on_disk_of(&dir, free / 2, 0), Err(SnapshotError::NoSpace { .. })));
        assert!(matches!(Reserve::on_disk_of(&dir, 1, free * 2), Err(SnapshotError::NoSpace { .. })));
    }
}
