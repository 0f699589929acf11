//! Makes a directory tree durable, and finds out whether that has failed.

use rustix::{
    fs::{AtFlags, Dir, FileType, Mode, OFlags, fsync, openat, statat, syncfs},
    io::Errno,
};
use std::{fs::File, io, os::fd::AsRawFd as _};

/// Deeper files are written, too, but only syncfs(2) reports their errors.
const DEPTH_MAX: usize = 128;

/// Returns once all files below `directory` are on the disk.
///
/// Before Linux 5.8, syncfs(2) succeeds even if a write has failed. No probe shows that, so each file is always asked for
/// its error afterwards, which writes nothing.
pub fn sync_tree(directory: &File) -> io::Result<()> {
    syncfs(directory)?;
    check_files(directory, 0)?;
    // Reports a failed journal. Some network file systems can't sync a directory.
    match fsync(directory) {
        Err(Errno::INVAL) => Ok(()),
        other => Ok(other?),
    }
}

fn check_files(directory: &File, depth: usize) -> io::Result<()> {
    let Some(entries) = if_accessible(Dir::read_from(directory))? else { return Ok(()) };
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name();
        if name == c"." || name == c".." {
            continue;
        }
        let Some(about) = if_accessible(statat(directory, name, AtFlags::SYMLINK_NOFOLLOW))? else {
            continue;
        };
        let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let open = || if_accessible(openat(directory, name, flags, Mode::empty()).map(File::from));
        match FileType::from_raw_mode(about.st_mode) {
            FileType::RegularFile => open()?.map_or(Ok(()), |file| check_writes(&file))?,
            FileType::Directory if depth < DEPTH_MAX => {
                open()?.map_or(Ok(()), |below| check_files(&below, depth + 1))?
            }
            _ => {}
        }
    }
    Ok(())
}

/// Without root, a copy may contain files that their owner can't read.
fn if_accessible<T>(result: Result<T, Errno>) -> io::Result<Option<T>> {
    match result {
        Err(Errno::ACCESS | Errno::NOENT) => Ok(None),
        other => Ok(Some(other?)),
    }
}

fn check_writes(file: &File) -> io::Result<()> {
    sync_pages(file, libc::SYNC_FILE_RANGE_WAIT_BEFORE)
}

/// Returns once each page of the file that was dirty has been clean. That doesn't make the file durable.
pub fn write_back(file: &File) -> io::Result<()> {
    sync_pages(
        file,
        libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER,
    )
}

/// Unlike fsync(2), this doesn't flush the disk's cache once more for each file.
fn sync_pages(file: &File, flags: libc::c_uint) -> io::Result<()> {
    // SAFETY: numbers only.
    if unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, flags) } == 0 {
        return Ok(());
    }
    let error = io::Error::last_os_error();
    if matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EPERM)) {
        file.sync_data()
    } else {
        Err(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_old_kernel::Refusal;
    use std::fs;

    /// The libc crate doesn't have it for ARM.
    const SYS_SYNC_FILE_RANGE: libc::c_long = if cfg!(target_arch = "x86_64") { 277 } else { 84 };

    #[test]
    fn a_failed_write_is_reported_although_syncfs_succeeds() {
        let dir = tempfile::tempdir_in("/dev/shm").unwrap();
        let root = File::open(dir.path()).unwrap();
        let sync_with = |errno| Refusal::of(SYS_SYNC_FILE_RANGE, errno).run(|| sync_tree(&root));
        fs::create_dir_all(dir.path().join("a/b")).unwrap();
        std::os::unix::fs::symlink("/etc/passwd", dir.path().join("a/link")).unwrap();
        sync_with(libc::EIO).unwrap();
        fs::write(dir.path().join("a/b/file"), "data").unwrap();
        assert_eq!(sync_with(libc::EIO).unwrap_err().raw_os_error(), Some(libc::EIO));
        sync_with(libc::EPERM).unwrap();
        sync_tree(&root).unwrap();
    }
}
