//! The connections to the two processes of the workload's volume.
//!
//! The server closes its connection when the volume fails or is taken away, and keeps the volume mounted until the guard
//! has closed it, too. The I/O process sends one message with its FUSE device, which stays open while that message is
//! unread. So if that process dies, the workload's I/O waits instead of failing, until the guard has killed the workload.

use super::StartFailed;
use crate::spec::VolumeMount;
use cluster_core::text::catalogue::volumes;
use holdfast_common::kernel::descriptors;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
    net::{RecvFlags, recv},
};
use std::{
    fs, io,
    net::Shutdown,
    os::{
        fd::AsFd as _,
        unix::{fs::MetadataExt as _, net::UnixStream},
    },
};

/// Drop it only once the workload is dead or has got SIGKILL.
pub struct VolumeLink {
    pub server: UnixStream,
    /// `None` only after a handover whose record doesn't name this connection.
    pub io_process: Option<UnixStream>,
    _mounts: Option<UnixStream>,
}

impl VolumeLink {
    pub fn new(server: UnixStream, io_process: Option<UnixStream>) -> Self {
        Self { server, io_process, _mounts: hold_mounts().ok() }
    }

    /// Fails unless the volume is mounted.
    pub fn connect(volume: &VolumeMount) -> Result<Self, StartFailed> {
        match (UnixStream::connect(&volume.socket), fs::metadata(&volume.device), fs::metadata(&volume.path))
        {
            (Ok(server), Ok(device), Ok(directory)) if device.rdev() == directory.dev() => {
                // Only now, because the guard must never wait for a device that it keeps open itself.
                let io_process = UnixStream::connect(volume.socket.with_file_name(VolumeMount::IO_SOCKET));
                let io_process = io_process.map_err(|_| StartFailed(volumes::NOT_MOUNTED.text()))?;
                Ok(Self::new(server, Some(io_process)))
            }
            _ => Err(StartFailed(volumes::NOT_MOUNTED.text())),
        }
    }

    pub fn connections(&self) -> impl Iterator<Item = &UnixStream> {
        std::iter::once(&self.server).chain(&self.io_process)
    }

    pub fn is_lost(&self) -> bool {
        self.connections().any(|connection| {
            let mut closed = [PollFd::new(connection, PollFlags::RDHUP)];
            !matches!(poll(&mut closed, Some(&Timespec::default())), Ok(0) | Err(Errno::INTR))
        })
    }
}

/// Returns a connection with this process's mount namespace in an unread message.
///
/// The last process of a namespace unmounts the volume before it closes its files. A guard that is killed together with the I/O
/// process, or its new child, would then wait forever for the device that it keeps open itself. The kernel releases the files
/// of all unread messages together, and unmounts only after that.
fn hold_mounts() -> io::Result<UnixStream> {
    let (sender, holder) = UnixStream::pair()?;
    descriptors::send(&sender, fs::File::open("/proc/self/ns/mnt")?.as_fd())?;
    Ok(holder)
}

impl Drop for VolumeLink {
    fn drop(&mut self) {
        // Closing isn't enough: a child that hasn't executed its program yet has the descriptors, too.
        for connection in self.connections() {
            let _closed = connection.shutdown(Shutdown::Both);
            // The kernel closes a descriptor that is received without room for it.
            let _released = recv(connection, &mut [0; 1], RecvFlags::DONTWAIT);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{io::Read as _, time::Duration};

    #[test]
    fn the_device_of_a_dead_io_process_stays_open_until_the_link_is_dropped() {
        let (server, _of_server) = UnixStream::pair().unwrap();
        let (io_process, of_io_process) = UnixStream::pair().unwrap();
        let _of_a_child = io_process.try_clone().unwrap();
        let link = VolumeLink::new(server, Some(io_process));
        let (device, mut kernel) = UnixStream::pair().unwrap();
        descriptors::send(&of_io_process, device.as_fd()).unwrap();
        drop(device);
        assert!(!link.is_lost());

        of_io_process.shutdown(Shutdown::Both).unwrap();
        drop(of_io_process);
        assert!(link.is_lost());
        assert_eq!(recv(&kernel, &mut [0; 1], RecvFlags::DONTWAIT).err(), Some(Errno::WOULDBLOCK));

        drop(link);
        kernel.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        assert_eq!(kernel.read(&mut [0]).unwrap(), 0);
    }

    #[test]
    fn the_server_takes_the_volume_away_by_closing_its_half() {
        let (server, of_server) = UnixStream::pair().unwrap();
        let link = VolumeLink::new(server, None);
        assert!(!link.is_lost());
        of_server.shutdown(Shutdown::Write).unwrap();
        assert!(link.is_lost());
    }
}
