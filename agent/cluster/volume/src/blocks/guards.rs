//! Lets the service's guard keep the FUSE device open, so that the service sees no I/O error if this process is killed.
//!
//! The service may not even notice such an error: ext4 reports success for a synchronous deletion that hasn't reached the
//! disk, and SQLite would confirm a commit that a failover undoes. The server can't keep the device open instead, because
//! its own threads wait for the volume.

use holdfast_common::kernel::descriptors;
use std::{
    fs::File,
    io::{self, Read as _},
    os::{
        fd::AsFd as _,
        unix::net::{UnixListener, UnixStream},
    },
};

pub struct Guards {
    pub listener: UnixListener,
    /// A guard kills its service, and closes the device, when its connection closes.
    connections: Vec<UnixStream>,
}

impl Guards {
    pub fn new(listener: UnixListener) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        Ok(Self { listener, connections: Vec::new() })
    }

    /// Gives the device to each new guard, and forgets those that are gone.
    pub fn accept(&mut self, device: &File) {
        self.connections.retain_mut(|guard| {
            guard.read(&mut [0]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
        });
        for guard in self.listener.incoming().map_while(Result::ok) {
            // If this fails, the connection stays open nevertheless, because closing it would kill the service.
            let _unprotected = descriptors::send(&guard, device.as_fd());
            if guard.set_nonblocking(true).is_ok() {
                self.connections.push(guard);
            }
        }
    }
}
