//! The lease of a role, which a workload has only for a part of its run, as the primary of a database does.
//!
//! The workload's standard input is a socket to its guard. It writes an epoch as eight bytes, the lowest first, and the
//! guard answers with the epoch that it watches from then on. Zero stands for none.

use cluster_core::ids::LeaseEpoch;
use std::{
    io::{self, Read as _, Write as _},
    os::{
        fd::{AsFd as _, AsRawFd as _, OwnedFd, RawFd},
        unix::net::UnixStream,
    },
};

/// Called by the workload. If the result is true for an epoch, the workload is paused or killed before that lease ends.
pub fn ask(epoch: LeaseEpoch) -> io::Result<bool> {
    let mut guard = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut answer = [0; 8];
    guard.write_all(&epoch.0.to_le_bytes())?;
    guard.read_exact(&mut answer)?;
    Ok(u64::from_le_bytes(answer) == epoch.0)
}

/// The guard's end. It never blocks.
pub(crate) struct Requests {
    own: UnixStream,
    /// Stays open, so that `own` never reports an end.
    theirs: UnixStream,
}

impl Requests {
    pub fn new() -> io::Result<Self> {
        let (own, theirs) = UnixStream::pair()?;
        own.set_nonblocking(true)?;
        Ok(Self { own, theirs })
    }

    pub fn from_ends(own: OwnedFd, workload: OwnedFd) -> Self {
        Self { own: own.into(), theirs: workload.into() }
    }

    pub fn own_fd(&self) -> RawFd {
        self.own.as_raw_fd()
    }

    pub fn workload_fd(&self) -> RawFd {
        self.theirs.as_raw_fd()
    }

    /// Answers a request, if there is one.
    pub fn serve(&mut self, watch: impl FnOnce(LeaseEpoch) -> LeaseEpoch) {
        let mut request = [0; 8];
        if self.own.read(&mut request).is_ok_and(|length| length == request.len()) {
            // A workload without an answer doesn't take the role.
            let _unanswered = self.own.write(&watch(LeaseEpoch(u64::from_le_bytes(request))).0.to_le_bytes());
        }
    }
}
