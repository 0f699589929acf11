//! Creates small files on an in-memory file system, which guards and the keeper can use while a disk hangs. Their
//! format is in `page`.

use rustix::fs::{Access, FlockOperation, access, flock, statfs};
use std::{
    fs, io,
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

/// Directories to try, in this order.
const PLACES: [&str; 2] = ["/run", "/dev/shm"];
const PREFIX: &str = "holdfast-page-";
/// File system types, as statfs(2) returns them.
const TMPFS: i128 = 0x0102_1994;
const RAMFS: i128 = 0x8584_58f6;

/// The warning for the operator if there is no writable in-memory file system.
pub const NONE: &str = "no in-memory file system is writable (/run and /dev/shm were tried), so deadline \
                        pages are stored in data_dir: if its disk hangs for longer than a lease, this \
                        node's workloads end; mount a tmpfs on /dev/shm and restart the agent";

/// The directories that are in memory and that this user may write to.
pub fn places() -> impl Iterator<Item = &'static Path> {
    let usable = |at: &&Path| {
        let kind = statfs(*at).map(|fs| i128::from(fs.f_type));
        matches!(kind, Ok(TMPFS | RAMFS)) && access(*at, Access::WRITE_OK | Access::EXEC_OK).is_ok()
    };
    PLACES.into_iter().map(Path::new).filter(usable)
}

/// Creates a file with a random name that can't be guessed. Only this user can write to it. Its content isn't secret.
pub fn create(place: &Path) -> io::Result<(fs::File, PathBuf)> {
    let path = place.join(format!("{PREFIX}{:016x}", rand::random::<u64>()));
    let file = fs::OpenOptions::new().read(true).write(true).create_new(true).mode(0o644).open(&path)?;
    Ok((file, path))
}

/// Takes a shared lock, which marks the file as used by this process until the file is closed.
pub fn hold(file: &fs::File) -> io::Result<()> {
    Ok(flock(file, FlockOperation::NonBlockingLockShared)?)
}

/// Removes the files of this user that no process has locked and for which `is_over` returns true.
pub fn sweep(place: &Path, is_over: impl Fn(&fs::File) -> bool) {
    let own = rustix::process::geteuid().as_raw();
    for entry in fs::read_dir(place).into_iter().flatten().flatten() {
        if !entry.file_name().to_str().is_some_and(|name| name.starts_with(PREFIX)) {
            continue;
        }
        let file = fs::OpenOptions::new().read(true).custom_flags(libc::O_NOFOLLOW).open(entry.path());
        let Ok(file) = file else { continue };
        let is_own = file.metadata().is_ok_and(|meta| meta.uid() == own);
        if is_own && flock(&file, FlockOperation::NonBlockingLockExclusive).is_ok() && is_over(&file) {
            // A file that can't be removed takes 4 KB of memory until the next boot.
            let _stays = fs::remove_file(entry.path());
        }
    }
}
