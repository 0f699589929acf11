//! The connection to the server of the workload's volume. The server closes it when the volume fails or is taken away,
//! and keeps the volume mounted until the guard has closed it, too.

use super::StartFailed;
use crate::spec::VolumeMount;
use cluster_core::text::catalogue::volumes;
use rustix::{
    io::Errno,
    net::{RecvFlags, recv},
};
use std::{
    fs,
    net::Shutdown,
    os::{
        fd::{AsRawFd, OwnedFd, RawFd},
        unix::{fs::MetadataExt as _, net::UnixStream},
    },
};

pub struct VolumeLink(UnixStream);

impl VolumeLink {
    /// Fails unless the volume is mounted.
    pub fn connect(volume: &VolumeMount) -> Result<Self, StartFailed> {
        match (UnixStream::connect(&volume.socket), fs::metadata(&volume.device), fs::metadata(&volume.path))
        {
            (Ok(server), Ok(device), Ok(directory)) if device.rdev() == directory.dev() => Ok(Self(server)),
            _ => Err(StartFailed(volumes::NOT_MOUNTED.text())),
        }
    }

    pub fn is_lost(&self) -> bool {
        !matches!(recv(&self.0, &mut [0; 1], RecvFlags::DONTWAIT), Err(Errno::WOULDBLOCK | Errno::INTR))
    }
}

impl From<OwnedFd> for VolumeLink {
    fn from(fd: OwnedFd) -> Self {
        Self(fd.into())
    }
}

impl AsRawFd for VolumeLink {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

impl Drop for VolumeLink {
    fn drop(&mut self) {
        // A child that hasn't executed its program yet has the descriptor, too.
        let _closed = self.0.shutdown(Shutdown::Both);
    }
}
