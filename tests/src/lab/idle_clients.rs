//! Clients that hold a TCP connection and wait for data, without a time-out of their own.

use super::{LabError, command::move_thread, report::Run};
use std::{
    io::{self, ErrorKind, Read as _, Write as _},
    net::TcpStream,
    path::PathBuf,
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

const GIVES_UP_AFTER: Duration = Duration::from_secs(25);

/// Each thread returns when its connection was closed or reset.
pub struct IdleClients(Vec<(String, JoinHandle<Option<Instant>>)>);

impl IdleClients {
    /// Connects from each namespace to each address.
    pub fn connect(namespaces: &[PathBuf], addresses: &[&str]) -> Result<Self, LabError> {
        let mut clients = Vec::new();
        for namespace in namespaces {
            for address in addresses {
                let connect = || {
                    move_thread(namespace).map_err(io::Error::other)?;
                    let mut stream = TcpStream::connect(address)?;
                    stream.set_read_timeout(Some(GIVES_UP_AFTER))?;
                    stream.write_all(b"subscribe").map(|()| stream)
                };
                let stream = thread::scope(|scope| scope.spawn(connect).join().expect("it doesn't panic"));
                let stream = stream.map_err(LabError::io(format!("connect to {address}")))?;
                clients.push((
                    format!("{} to {address}", namespace.display()),
                    thread::spawn(|| await_end(stream)),
                ));
            }
        }
        Ok(Self(clients))
    }

    /// Checks that no connection was closed before `since`, and each one afterwards.
    pub fn check_ended(self, run: &mut Run, since: Instant) {
        let mut last = since;
        for (name, client) in self.0 {
            let ended_at = client.join().expect("it doesn't panic");
            run.check(ended_at.is_some(), || format!("the idle client from {name} still waits"));
            run.check(ended_at.is_none_or(|at| at >= since), || {
                format!("the connection from {name} ended early")
            });
            last = last.max(ended_at.unwrap_or(since));
        }
        run.took("idle clients told", Some(last - since));
    }
}

fn await_end(mut stream: TcpStream) -> Option<Instant> {
    let still_waits =
        stream.read_to_end(&mut Vec::new()).is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
    (!still_waits).then(Instant::now)
}
