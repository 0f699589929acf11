//! The free space that a snapshot leaves to the server. WAL accumulates while a snapshot runs, and a server that can't
//! write WAL crashes.

use super::SnapshotError;
use std::path::{Path, PathBuf};

/// On a primary, the start and the end of a snapshot each begin a new segment. A cancellation doesn't return that space.
const OWN_SEGMENTS: u64 = 2;
const RESERVE_SEGMENTS_MIN: u64 = 4;
const RESERVE_MAX: u64 = 1 << 30;

pub struct Reserve {
    path: PathBuf,
    bytes: u64,
}

impl Reserve {
    /// Fails unless the reserve is still free after the snapshot's own WAL.
    pub fn on_disk_of(path: &Path, segment_bytes: u64) -> Result<Self, SnapshotError> {
        Self::out_of(free_bytes(path)?, path, segment_bytes)
    }

    fn out_of(free: u64, path: &Path, segment_bytes: u64) -> Result<Self, SnapshotError> {
        let used = OWN_SEGMENTS * segment_bytes;
        let spare = free.saturating_sub(used);
        let bytes = (spare / 2).min(RESERVE_MAX).max(RESERVE_SEGMENTS_MIN * segment_bytes);
        require(path, free, bytes.saturating_add(used))?;
        Ok(Self { path: path.to_owned(), bytes })
    }

    /// Fails if the snapshot must be cancelled.
    pub fn check(&self) -> Result<(), SnapshotError> {
        require(&self.path, free_bytes(&self.path)?, self.bytes)
    }
}

fn require(path: &Path, free: u64, needed: u64) -> Result<(), SnapshotError> {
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
    fn a_snapshot_needs_room_for_wal() {
        let dir = std::env::temp_dir();
        let free = free_bytes(&dir).unwrap();
        assert!(Reserve::on_disk_of(&dir, 1).unwrap().check().is_ok());
        assert!(matches!(Reserve::on_disk_of(&dir, free / 2), Err(SnapshotError::NoSpace { .. })));
    }

    #[test]
    fn a_snapshot_that_its_own_wal_would_cancel_is_refused() {
        const MIB: u64 = 1 << 20;
        let reserve = |free| Reserve::out_of(free * MIB, Path::new("pg_wal"), 16 * MIB);
        assert!(matches!(reserve(81), Err(SnapshotError::NoSpace { needed, .. }) if needed == 96 * MIB));
        assert_eq!(reserve(96).unwrap().bytes, 64 * MIB);
        assert_eq!(reserve(532).unwrap().bytes, 250 * MIB);
        assert_eq!(reserve(100_000).unwrap().bytes, RESERVE_MAX);
    }
}
