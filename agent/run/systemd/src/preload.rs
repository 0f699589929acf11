//! Keeps a service with its own `/etc` from choosing the libraries of `holdfast unit-may-start`.
//!
//! That command runs as root in the unit's view of the files, and its dynamic loader reads `/etc/ld.so.preload` there.

use crate::mounts::{Mounts, Root};
use rustix::fs::{Access, access};
use std::path::Path;

const ETC: &str = "/etc";
pub(crate) const FILE: &str = "/etc/ld.so.preload";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protection {
    /// `/etc` is that of the host, read-only, or empty at each start.
    Needless,
    /// An empty file covers `FILE`.
    Covered,
    /// For a root in which systemd may be unable to create that mount point.
    ReadOnlyEtc,
}

impl Protection {
    pub(crate) fn of(mounts: &Mounts) -> Self {
        let bind = mounts.binds.iter().find(|bind| bind.destination == *ETC);
        if let Some(bind) = bind.filter(|bind| bind.is_writable) {
            return Self::of_directory(&bind.source);
        }
        if bind.is_some() || mounts.temporary.iter().any(|path| path == ETC) || mounts.is_root_for_start_only
        {
            return Self::Needless;
        }
        match &mounts.root {
            Root::Host => Self::Needless,
            Root::Directory(root) => Self::of_directory(&root.join("etc")),
            Root::Image => Self::ReadOnlyEtc,
        }
    }

    /// `etc`: the directory of the host that the unit has at `/etc`. systemd creates it if it is missing.
    fn of_directory(etc: &Path) -> Self {
        if etc == ETC {
            return Self::Needless;
        }
        let existing = etc.ancestors().find(|path| path.exists());
        let is_writable = existing.is_some_and(|path| access(path, Access::WRITE_OK).is_ok());
        if is_writable { Self::Covered } else { Self::ReadOnlyEtc }
    }

    /// The line for the drop-in.
    pub(crate) fn setting(self) -> String {
        match self {
            Self::Needless => String::new(),
            Self::Covered => format!("BindReadOnlyPaths=/dev/null:{FILE}\n"),
            Self::ReadOnlyEtc => format!("ReadOnlyPaths=-+{ETC}\n"),
        }
    }
}
