//! What the agent gives a volume's server at its start.

use crate::error::{Context as _, Error};
use aws_lc_rs::digest::{SHA256, digest};
use cluster_core::ids::NodeId;
use holdfast_common::kernel::checked;
use holdfast_common::mounts::{self, volume::RUN_DIRECTORY};
use holdfast_guard::spec::VolumeMount;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    os::{fd::RawFd, unix::process::CommandExt as _},
    path::{Path, PathBuf},
    process::Command,
};

/// Has the `Settings`, as JSON.
pub const VARIABLE: &str = "HOLDFAST_VOLUME";
pub(crate) const UNDO_EXTENSION: &str = "undo";

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Settings {
    /// The name of the workload that uses the volume.
    pub service: String,
    pub node: NodeId,
    /// The directory with the images of this host.
    pub images: PathBuf,
    pub port: u16,
    /// Where the agent connects.
    pub socket: PathBuf,
    /// `None` in a cluster without TLS.
    pub certificate: Option<Certificate>,
}

impl Settings {
    pub(crate) fn undo_log(&self) -> PathBuf {
        self.images.join(format!("{}.{UNDO_EXTENSION}", self.service))
    }
}

/// The files of the node's certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Certificate {
    pub ca: PathBuf,
    pub cert: PathBuf,
    pub key: PathBuf,
    /// Holdfast's own authority has signed it, so it names its node.
    pub is_managed: bool,
}

/// This build, even if the package has been upgraded meanwhile. It reads `startup` by `from_environment`.
pub(crate) fn own_program(
    name: &str,
    startup: &impl Serialize,
    inherited: Vec<RawFd>,
) -> Result<Command, Error> {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("holdfast").arg(name).env(VARIABLE, serde_json::to_string(startup).to("start a process")?);
    // SAFETY: the call is safe between fork and exec, and gets only numbers.
    unsafe {
        command.pre_exec(move || {
            inherited.iter().try_for_each(|fd| checked(libc::fcntl(*fd, libc::F_SETFD, 0)).map(drop))
        });
    }
    Ok(command)
}

pub(crate) fn from_environment<T: DeserializeOwned>() -> Result<T, Error> {
    let text = std::env::var(VARIABLE).map_err(|_| Error::NotForUsers)?;
    serde_json::from_str(&text).map_err(|_| Error::NotForUsers)
}

/// The socket and the mount points of one copy. Newer agents must find those of running servers.
///
/// They aren't below /run/holdfast, because the removal of that directory must never descend into a mounted volume.
#[derive(Clone, Debug)]
pub struct RunDirectory(PathBuf);

impl RunDirectory {
    #[must_use]
    pub fn of(node: NodeId, service: &str) -> Self {
        // The path of a socket is too short for the longest names.
        let hash = digest(&SHA256, format!("{node}/{service}").as_bytes());
        let id: String = hash.as_ref()[..6].iter().map(|byte| format!("{byte:02x}")).collect();
        Self(format!("{RUN_DIRECTORY}/{service:.32}-{id}").into())
    }

    /// `None` unless a volume is mounted at this path, which has no symbolic links.
    pub(crate) fn of_mount(path: &Path) -> Option<Self> {
        let device = mounts::sources_at(path).pop().filter(|source| mounts::volume::is_device(source))?;
        Some(Self(device.parent()?.to_owned()))
    }

    /// What the guard of the service checks and watches.
    #[must_use]
    pub fn mount_at(&self, path: &str) -> VolumeMount {
        VolumeMount { socket: self.users(), device: self.disk(), path: path.into() }
    }

    /// Whether the volume is mounted, and a service may start with it.
    #[must_use]
    pub fn is_served(&self) -> bool {
        std::os::unix::net::UnixStream::connect(self.users()).is_ok()
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// Accepts connections only while the volume is mounted. The service's guard stays connected to it.
    pub(crate) fn users(&self) -> PathBuf {
        self.0.join("users.sock")
    }

    /// Where the service's guard connects to the I/O process.
    pub(crate) fn io_socket(&self) -> PathBuf {
        self.0.join(VolumeMount::IO_SOCKET)
    }

    /// Where the reader of a view connects to the I/O process. The name has the version of the protocol.
    pub(crate) fn views(&self) -> PathBuf {
        self.0.join("views-1.sock")
    }

    /// The mount point of FUSE.
    pub(crate) fn blocks(&self) -> PathBuf {
        self.0.join("blocks")
    }

    /// A link to the loop device. As the source of a mount, it identifies the mounts of this copy.
    pub(crate) fn disk(&self) -> PathBuf {
        self.0.join("disk")
    }

    /// The mount point of the whole file system, until its data is mounted at the service's path.
    pub(crate) fn root(&self) -> PathBuf {
        self.0.join("root")
    }
}
