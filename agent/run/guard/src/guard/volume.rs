//! The connections to the two processes of the workload's volume.
//!
//! The server closes its connection when the volume fails or is taken away, and keeps the volume mounted until the guard
//! has closed it, too. The I/O process sends one message with its FUSE device, which stays open while that message is
//! unread. So if that process dies, the workload's I/O waits instead of failing, until the guard has killed the workload.

use super::StartFailed;
use crate::spec::VolumeMount;
use cluster_core::text::catalogue::volumes;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
    net::{RecvFlags, recv},
};
use std::{
    fs,
    net::Shutdown,
    os::unix::{fs::MetadataExt as _, net::UnixStream},
};

/// Drop it only once the workload is dead or has got SIGKILL.
pub struct VolumeLink {
    pub server: UnixStream,
    /// `None` if the volume's processes are those of version 0.3.
    pub io_process: Option<UnixStream>,
}

impl VolumeLink {
    /// Fails unless the volume is mounted.
    pub fn connect(volume: &VolumeMount) -> Result<Self, StartFailed> {
        match (UnixStream::connect(&volume.socket), fs::metadata(&volume.device), fs::metadata(&volume.path))
        {
            (Ok(server), Ok(device), Ok(directory)) if device.rdev() == directory.dev() => {
                // Only now, because the guard must never wait for a device that it keeps open itself.
                let io_process = UnixStream::connect(volume.socket.with_file_name(VolumeMount::IO_SOCKET));
                Ok(Self { server, io_process: io_process.ok() })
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
    use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
    use std::{
        io::{IoSlice, Read as _},
        mem::MaybeUninit,
        os::fd::AsFd as _,
        time::Duration,
    };

    fn send_descriptor(connection: &UnixStream, descriptor: UnixStream) {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let (descriptors, mut control) = ([descriptor.as_fd()], SendAncillaryBuffer::new(&mut space));
        assert!(control.push(SendAncillaryMessage::ScmRights(&descriptors)));
        sendmsg(connection, &[IoSlice::new(&[0])], &mut control, SendFlags::empty()).unwrap();
    }

    #[test]
    fn the_device_of_a_dead_io_process_stays_open_until_the_link_is_dropped() {
        let (server, _of_server) = UnixStream::pair().unwrap();
        let (io_process, of_io_process) = UnixStream::pair().unwrap();
        let _of_a_child = io_process.try_clone().unwrap();
        let link = VolumeLink { server, io_process: Some(io_process) };
        let (device, mut kernel) = UnixStream::pair().unwrap();
        send_descriptor(&of_io_process, device);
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
        let link = VolumeLink { server, io_process: None };
        assert!(!link.is_lost());
        of_server.shutdown(Shutdown::Write).unwrap();
        assert!(link.is_lost());
    }
}
