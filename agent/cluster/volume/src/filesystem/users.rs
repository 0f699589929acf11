//! The guards of the service that uses the mount. Each stays connected until its service is dead or has got SIGKILL, and
//! kills the service when this side closes the connection. So the service never outlives its volume, even without an agent.

use crate::error::{Context as _, Error, if_exists};
use std::{
    fs,
    io::{self, Read as _},
    net::Shutdown,
    os::unix::net::{UnixListener, UnixStream},
    path::Path,
    thread,
    time::{Duration, Instant},
};

/// A guard that is stopped must not keep the volume.
const KILLED_WITHIN: Duration = Duration::from_secs(1);
const CHECK_EVERY: Duration = Duration::from_millis(5);

#[derive(Default)]
pub struct Users {
    listener: Option<UnixListener>,
    guards: Vec<UnixStream>,
    is_closed: bool,
}

impl Users {
    pub fn admit(&mut self, socket: &Path) -> Result<(), Error> {
        if self.is_closed {
            return Err(Error::Cancelled);
        }
        if_exists(fs::remove_file(socket)).at("remove", socket)?;
        let listener = UnixListener::bind(socket).at("listen at", socket)?;
        listener.set_nonblocking(true).at("listen at", socket)?;
        self.listener = Some(listener);
        Ok(())
    }

    /// No service may start until the next `admit`.
    pub fn suspend(&mut self) {
        self.update();
        self.listener = None;
    }

    /// No further service may start.
    pub fn close(&mut self) {
        self.suspend();
        self.is_closed = true;
    }

    pub fn are_gone(&mut self) -> bool {
        self.update();
        self.guards.is_empty()
    }

    pub fn kill(&mut self) {
        self.close();
        for guard in &self.guards {
            let _gone = guard.shutdown(Shutdown::Write);
        }
        let began = Instant::now();
        while !self.are_gone() && began.elapsed() < KILLED_WITHIN {
            thread::sleep(CHECK_EVERY);
        }
    }

    fn update(&mut self) {
        let new = self.listener.iter().flat_map(|listener| listener.incoming().map_while(Result::ok));
        self.guards.extend(new.filter(|guard| guard.set_nonblocking(true).is_ok()));
        self.guards.retain_mut(|guard| {
            guard.read(&mut [0]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
        });
    }
}
