//! Copies and measures a directory tree that a running service may change.

mod batch;
mod changes;
mod contents;
mod copy;
mod estimate;
pub mod exchange;
pub mod marks;
mod unchanged;
mod walk;
mod writers;

pub use changes::first_change;
pub use copy::{Mirror, Pass, mirror};
pub use estimate::{StopEstimate, estimate_stop};
pub use walk::{Entry, add_to_summary, summarize};

use rustix::fs::{Mode, OFlags};
use std::{
    fs::File,
    io,
    os::fd::AsRawFd,
    path::{Path, PathBuf},
};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("can't {action} {path}: {source}")]
    File { action: &'static str, path: PathBuf, source: io::Error },
    #[error("the work was cancelled")]
    Cancelled,
}

/// Adds what was being done to an error of the operating system.
pub trait Context<T> {
    fn at(self, action: &'static str, path: &Path) -> Result<T, Error>;
}

impl<T, E: Into<io::Error>> Context<T> for Result<T, E> {
    fn at(self, action: &'static str, path: &Path) -> Result<T, Error> {
        self.map_err(|source| Error::File { action, path: path.to_owned(), source: source.into() })
    }
}

/// `None` if the file doesn't exist.
pub fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// A handle that only names the file, or the symbolic link. With musl, `OpenOptions` would drop `O_PATH`.
pub fn open_handle(path: &Path) -> io::Result<File> {
    Ok(rustix::fs::open(path, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?.into())
}

/// A path of an open file that stays valid whatever is renamed or unmounted.
pub fn path_of(file: &impl AsRawFd) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}
