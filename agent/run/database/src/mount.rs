//! Keeps a server from starting while the disk with its data isn't mounted.

use crate::protocol::Settings;
use holdfast_common::{files, mounts};
use std::{fs, os::unix::fs::symlink, path::PathBuf};

#[derive(Debug, thiserror::Error)]
pub enum MissingMount {
    #[error("{0} is in /etc/fstab, but isn't mounted: mount it")]
    Listed(PathBuf),
    #[error(
        "the data was on {point}, which isn't mounted: mount it. If that disk is gone for good, remove {record}"
    )]
    Remembered { point: PathBuf, record: PathBuf },
}

pub fn check(settings: &Settings) -> Result<(), MissingMount> {
    let path = mounts::resolve(&settings.path);
    if let Some(point) = mounts::missing(&path) {
        return Err(MissingMount::Listed(point));
    }
    let Some(record) = &settings.mount_record else { return Ok(()) };
    match fs::read_link(record) {
        Ok(point) if path.starts_with(&point) && !mounts::mounted().contains(&point) => {
            Err(MissingMount::Remembered { point, record: record.clone() })
        }
        _ => Ok(()),
    }
}

/// Records the mount point as a symbolic link, for mounts that aren't in /etc/fstab.
pub fn remember(settings: &Settings) -> std::io::Result<()> {
    let Some(record) = &settings.mount_record else { return Ok(()) };
    let point = mounts::point_of(&mounts::resolve(&settings.path));
    if fs::read_link(record).is_ok_and(|known| known == point) {
        return Ok(());
    }
    record.parent().map_or(Ok(()), files::create_dir).map_err(std::io::Error::other)?;
    let _absent = fs::remove_file(record);
    symlink(point, record)?;
    files::sync_parent(record).map_err(std::io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_that_was_there_is_missed_also_behind_a_link() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().canonicalize().unwrap();
        fs::create_dir(root.join("disk")).unwrap();
        symlink("disk", root.join("link")).unwrap();
        let mut settings = Settings::of("db", &Default::default(), 1, &root.join("guards"));
        settings.path = root.join("link/15/db");
        remember(&settings).unwrap();
        check(&settings).unwrap();

        let record = settings.mount_record.as_ref().unwrap();
        fs::remove_file(record).unwrap();
        symlink(root.join("disk"), record).unwrap();
        assert!(matches!(check(&settings), Err(MissingMount::Remembered { .. })));
    }
}
