//! Finds the files that any process of this host can write without opening them again.

use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// The inode numbers of all files that are open for writing, or have a shared mapping. Devices are left out, because btrfs
/// reports another one for a mapping than for its file.
pub fn written_inodes() -> io::Result<BTreeSet<u64>> {
    let mut inodes = BTreeSet::new();
    for process in processes()? {
        // A process may exit at any time.
        let descriptors = fs::read_dir(process.join("fd")).into_iter().flatten().flatten();
        inodes.extend(descriptors.filter_map(|descriptor| written_inode(&descriptor.path())));
        let mappings = fs::read(process.join("maps")).unwrap_or_default();
        inodes.extend(String::from_utf8_lossy(&mappings).lines().filter_map(shared_inode));
    }
    Ok(inodes)
}

fn processes() -> io::Result<impl Iterator<Item = PathBuf>> {
    let is_process =
        |entry: &fs::DirEntry| entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit);
    Ok(fs::read_dir("/proc")?.flatten().filter(is_process).map(|entry| entry.path()))
}

fn written_inode(descriptor: &Path) -> Option<u64> {
    const OWNER_WRITES: u32 = 0o200;
    fs::symlink_metadata(descriptor).ok().filter(|link| link.mode() & OWNER_WRITES != 0)?;
    // The cached number is enough. A network file system may not answer.
    Some(statx(CWD, descriptor, AtFlags::STATX_DONT_SYNC, StatxFlags::INO).ok()?.stx_ino)
}

/// A shared mapping that is read-only now can be made writable.
fn shared_inode(mapping: &str) -> Option<u64> {
    let mut fields = mapping.split_ascii_whitespace();
    fields.nth(1).filter(|permissions| permissions.ends_with('s'))?;
    fields.nth(2)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_shared_mappings_count() {
        let line = |permissions| format!("7f00-7f10 {permissions} 00001000 fe:00 4711     /var/lib/app/a b");
        assert_eq!(
            ["rw-s", "r--s", "rw-p"].map(|one| shared_inode(&line(one))),
            [Some(4_711), Some(4_711), None]
        );
    }
}
