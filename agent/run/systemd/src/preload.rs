//! Keeps a service with its own `/etc` from choosing the libraries of `holdfast unit-may-start`.
//!
//! That command runs as root in the unit's view of the files, and its dynamic loader reads `/etc/ld.so.preload` there.

use crate::{
    manager::{Manager, SystemdError},
    sandbox::Bind,
};
use rustix::fs::{Access, access};
use std::path::{Path, PathBuf};
use zbus::OwnedObjectPath;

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
    pub(crate) async fn of(manager: &Manager, unit: &OwnedObjectPath) -> Result<Self, SystemdError> {
        let source_of_etc = |binds: Vec<Bind>| {
            let bind = binds.into_iter().find(|(_, destination, ..)| Path::new(destination) == ETC);
            bind.map(|(source, ..)| PathBuf::from(source))
        };
        if let Some(source) = source_of_etc(manager.service_property(unit, "BindPaths").await?) {
            return Ok(Self::of_directory(&source));
        }
        let temporary: Vec<(String, String)> = manager.service_property(unit, "TemporaryFileSystem").await?;
        if temporary.iter().any(|(path, _)| Path::new(path) == ETC)
            || source_of_etc(manager.service_property(unit, "BindReadOnlyPaths").await?).is_some()
            || manager.service_property(unit, "RootDirectoryStartOnly").await?
        {
            return Ok(Self::Needless);
        }
        if !manager.service_property::<String>(unit, "RootImage").await?.is_empty() {
            return Ok(Self::ReadOnlyEtc);
        }
        let root: String = manager.service_property(unit, "RootDirectory").await?;
        Ok(Self::of_directory(&Path::new("/").join(root).join("etc")))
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
