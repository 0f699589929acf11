//! What can go wrong with a copy. `workload show` prints these texts.

use cluster_core::limits::INVENTORY_MAX;
use holdfast_common::size::size;
pub(crate) use holdfast_mirror::if_exists;
use std::{
    io,
    path::{Path, PathBuf},
};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("only the agent starts this command")]
    NotForUsers,
    #[error("can't {action} {path}: {source}")]
    File { action: &'static str, path: PathBuf, source: io::Error },
    #[error("can't {action}: {source}")]
    System { action: &'static str, source: io::Error },
    #[error("volumes need an agent that runs as root")]
    NotRoot,
    #[error(
        "other units wouldn't see the agent's mounts; remove settings such as PrivateTmp= and ProtectHome= from its unit"
    )]
    OwnMounts,
    #[error("can't open {device}: {source}; run `modprobe {module}`, or give this container the device")]
    NoDevice { device: &'static str, module: &'static str, source: io::Error },
    #[error("{0} isn't installed; install the package e2fsprogs")]
    NoProgram(&'static str),
    #[error("{program} failed: {output}")]
    Program { program: &'static str, output: String },
    #[error("{0} is in /etc/fstab, but isn't mounted; mount it")]
    NotMounted(PathBuf),
    #[error("{0} is a mount point inside the data directory; unmount it, or choose another directory")]
    NestedMount(PathBuf),
    #[error("{0} contains the images of volumes; choose another directory")]
    ContainsImages(PathBuf),
    #[error("{path} leads to {target}, which can't be replicated; name another directory in data.also")]
    LeadsToSystem { path: PathBuf, target: PathBuf },
    #[error("{path} in data.also overlaps {other} on this host; keep only one of them")]
    Overlaps { path: PathBuf, other: PathBuf },
    #[error(
        "{0} isn't in the volume, and the service last ran on another host; remove it from data.also until the service \
         runs on the host with the right files"
    )]
    DirectoryElsewhere(PathBuf),
    #[error("process {pid} has {path} open for writing; stop it, so that the directory can be copied")]
    InUse { pid: u32, path: PathBuf },
    #[error("the file system of {path} needs {} more, but has only {} beyond its reserve; free some space", size(*needed), size(*free))]
    NoSpace { path: PathBuf, needed: u64, free: u64 },
    #[error("the directory needs a volume of at least {}; raise data.size", size(*.0))]
    TooSmall(u64),
    #[error("the file system of {0} doesn't support direct I/O or allocating space; use ext4 or XFS")]
    UnfitFilesystem(PathBuf),
    #[error("{0} is damaged or truncated")]
    DamagedImage(PathBuf),
    #[error("{0} was deleted; don't restart this host until the service has moved to another copy")]
    DeletedImage(PathBuf),
    #[error("{0} was written by a newer release; upgrade this host")]
    NewerImage(PathBuf),
    #[error("another process has locked {0}")]
    LockedImage(PathBuf),
    #[error("the disk with the image has failed: {0}")]
    Disk(String),
    #[error("the I/O process of the volume has exited unexpectedly")]
    IoProcessExited,
    #[error("the volume at {0} was unmounted, or has become read-only")]
    MountLost(PathBuf),
    #[error("the kernel has found damage in the file system, which is checked before the next mount")]
    DamagedFilesystem,
    #[error(
        "the kernel has read corrupt structures from this copy; the file system is checked before the next mount"
    )]
    CorruptFilesystem,
    #[error("{0} is damaged; restore it from a backup, or delete it")]
    DamagedRecords(PathBuf),
    #[error(
        "this host has more than {INVENTORY_MAX} images or kept directories; delete those that you don't need"
    )]
    TooMuchData,
    #[error("{0}")]
    ViewEnded(String),
    #[error("the volume's server has sent an unexpected message")]
    ViewProtocol,
    #[error("the work was cancelled")]
    Cancelled,
}

impl From<holdfast_mirror::Error> for Error {
    fn from(error: holdfast_mirror::Error) -> Self {
        match error {
            holdfast_mirror::Error::File { action, path, source } => Self::File { action, path, source },
            holdfast_mirror::Error::Cancelled => Self::Cancelled,
        }
    }
}

/// Adds what was being done to an error of the operating system.
pub(crate) trait Context<T> {
    fn at(self, action: &'static str, path: &Path) -> Result<T, Error>;
    fn to(self, action: &'static str) -> Result<T, Error>;
}

impl<T, E: Into<io::Error>> Context<T> for Result<T, E> {
    fn at(self, action: &'static str, path: &Path) -> Result<T, Error> {
        self.map_err(|source| Error::File { action, path: path.to_owned(), source: source.into() })
    }

    fn to(self, action: &'static str) -> Result<T, Error> {
        self.map_err(|source| Error::System { action, source: source.into() })
    }
}
