//! The place of a file, reached through an open directory.
//!
//! The agent is root, and a service's user may own a directory on the way. That user must not be able to redirect a write
//! by a symbolic link.

use crate::{digest, wanted::Attributes};
use std::{
    ffi::OsStr,
    fs::{self, File, Permissions},
    io,
    os::{
        fd::AsRawFd as _,
        unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _},
    },
    path::{Path, PathBuf},
    time::SystemTime,
};

const DIRECTORY_MODE: u32 = 0o755;

pub struct Location {
    pub path: String,
    directory: File,
}

/// What is at a location now.
pub enum Present {
    Nothing,
    Link(PathBuf),
    File { file: File, attributes: Attributes, sha256: String },
}

/// Changes when a file is written or replaced.
#[derive(PartialEq, Eq)]
pub struct Stamp {
    inode: u64,
    bytes: u64,
    modified: SystemTime,
}

fn inside(directory: &File, name: impl AsRef<Path>) -> PathBuf {
    Path::new("/proc/self/fd").join(directory.as_raw_fd().to_string()).join(name)
}

fn open_path(path: &Path, flags: i32) -> io::Result<File> {
    File::options().read(true).custom_flags(libc::O_PATH | flags).open(path)
}

/// Opens a directory in `parent`, and creates it if it is missing.
fn descend(parent: &File, name: &OsStr) -> io::Result<File> {
    let path = inside(parent, name);
    let is_new = !path.is_symlink()
        && !path.exists()
        && match fs::create_dir(&path) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            created => created.is_ok(),
        };
    let entry = open_path(&path, libc::O_NOFOLLOW)?;
    let about = entry.metadata()?;
    if about.is_symlink() {
        if ![0, rustix::process::geteuid().as_raw()].contains(&about.uid()) {
            return Err(io::Error::other(format!(
                "{} is a symbolic link of another user; name the directory itself",
                name.display()
            )));
        }
        let target = rustix::fs::readlinkat(&entry, "", Vec::new())?;
        return open_path(&inside(parent, &*target.to_string_lossy()), libc::O_DIRECTORY);
    }
    if is_new {
        fs::set_permissions(inside(&entry, "."), Permissions::from_mode(DIRECTORY_MODE))?;
    }
    Ok(entry)
}

impl Location {
    /// `path` is absolute, without `.` and `..`. Missing directories are created.
    pub fn open(path: &str) -> io::Result<Self> {
        let mut directory = open_path(Path::new("/"), libc::O_DIRECTORY)?;
        for name in Path::new(path).parent().into_iter().flatten().skip(1) {
            directory = descend(&directory, name)?;
        }
        Ok(Self { path: path.to_owned(), directory })
    }

    pub fn target(&self) -> PathBuf {
        inside(&self.directory, Path::new(&self.path).file_name().unwrap_or_default())
    }

    /// Hidden, so that a pattern such as `sites-enabled/*` doesn't find it.
    fn name_beside(&self, ending: &str) -> String {
        format!(".holdfast-{:.16}.{ending}", digest::of_bytes(self.path.as_bytes()))
    }

    /// Where the new file waits.
    pub fn staged(&self) -> PathBuf {
        inside(&self.directory, self.name_beside("new"))
    }

    /// The same for another process.
    pub fn staged_path(&self) -> PathBuf {
        Path::new(&self.path).with_file_name(self.name_beside("new"))
    }

    /// Where the replaced file stays until the change is final.
    pub fn replaced(&self) -> PathBuf {
        inside(&self.directory, self.name_beside("old"))
    }

    /// Removes the two files beside the target. A killed agent leaves them behind.
    pub fn tidy(&self) {
        for path in [self.staged(), self.replaced()] {
            let _usually_absent = fs::remove_file(path);
        }
    }

    pub fn sync(&self) -> io::Result<()> {
        File::open(inside(&self.directory, "."))?.sync_all()
    }

    /// `None` if the target is missing.
    pub fn stamp(&self) -> Option<Stamp> {
        let about = fs::symlink_metadata(self.target()).ok()?;
        Some(Stamp { inode: about.ino(), bytes: about.len(), modified: about.modified().ok()? })
    }

    pub fn examine(&self) -> io::Result<Present> {
        match fs::symlink_metadata(self.target()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Present::Nothing),
            Err(error) => Err(error),
            Ok(about) if about.is_symlink() => fs::read_link(self.target()).map(Present::Link),
            Ok(about) if about.is_file() => {
                let file = File::options()
                    .read(true)
                    .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
                    .open(self.target())?;
                let attributes =
                    Attributes { uid: about.uid(), gid: about.gid(), mode: about.mode() & 0o777 };
                Ok(Present::File { sha256: digest::of_reader(&file)?, file, attributes })
            }
            Ok(_) => Err(io::Error::other("a directory or a special file is there")),
        }
    }
}
