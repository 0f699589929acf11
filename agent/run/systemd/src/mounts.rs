//! The root directory and the mounts that systemd gives a service.

use crate::manager::{Properties, SystemdError};
use std::path::PathBuf;

/// A bind mount: source, destination, whether the source may be missing, and flags.
type BindProperty = (String, String, bool, u64);
/// An image that is mounted: source, destination, whether the source may be missing, and options by partition.
type ImageProperty = (String, String, bool, Vec<(String, String)>);

#[derive(Debug, Default)]
pub(crate) enum Root {
    #[default]
    Host,
    Directory(PathBuf),
    Image,
}

#[derive(Debug)]
pub(crate) struct Bind {
    pub source: PathBuf,
    pub destination: PathBuf,
    pub is_writable: bool,
    /// The source may be missing.
    pub is_optional: bool,
}

/// The default is that of a service that sees the files of the host.
#[derive(Debug, Default)]
pub(crate) struct Mounts {
    pub root: Root,
    /// Only `ExecStart=` gets the root. The other commands have that of the host.
    pub is_root_for_start_only: bool,
    /// systemd gives the service an empty /run.
    pub has_empty_run: bool,
    /// The mount points of empty file systems.
    pub temporary: Vec<PathBuf>,
    /// The writable ones come first.
    pub binds: Vec<Bind>,
    /// The mount points of images.
    pub images: Vec<PathBuf>,
}

impl Mounts {
    pub(crate) fn read(service: &mut Properties) -> Result<Self, SystemdError> {
        let directory: String = service.get("RootDirectory")?;
        let root = if !service.get::<String>("RootImage")?.is_empty() {
            Root::Image
        } else if directory.is_empty() {
            Root::Host
        } else {
            Root::Directory(directory.into())
        };
        let mut all_binds = binds(service, "BindPaths", true)?;
        all_binds.extend(binds(service, "BindReadOnlyPaths", false)?);
        let temporary: Vec<(String, String)> = service.get("TemporaryFileSystem")?;
        // Versions before 247 don't have this setting.
        let images: Vec<ImageProperty> = service.get("MountImages").unwrap_or_default();
        Ok(Self {
            root,
            is_root_for_start_only: service.get("RootDirectoryStartOnly")?,
            has_empty_run: service.get("MountAPIVFS")?,
            temporary: temporary.into_iter().map(|(path, _)| path.into()).collect(),
            binds: all_binds,
            images: images.into_iter().map(|(_, destination, ..)| destination.into()).collect(),
        })
    }
}

fn binds(service: &mut Properties, setting: &str, is_writable: bool) -> Result<Vec<Bind>, SystemdError> {
    let bind = |(source, destination, is_optional, _): BindProperty| Bind {
        source: source.into(),
        destination: destination.into(),
        is_writable,
        is_optional,
    };
    Ok(service.get::<Vec<BindProperty>>(setting)?.into_iter().map(bind).collect())
}
