//! The TCP ports that only the owner of an address answers. The balancer of a cloud finds the owner by them.

use holdfast_common::listening;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io::{Read as _, Write as _},
    net::{Shutdown, TcpListener, TcpStream},
    os::fd::{AsFd as _, BorrowedFd},
    time::{Duration, Instant},
};

/// Good for checks by TCP and by HTTP.
const ANSWER: &[u8] = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
/// A connection that is closed before its request is read is reset, and the answer may be lost. So it stays for a while.
const OPEN_FOR: Duration = Duration::from_secs(2);
/// At this number the oldest connection is closed.
const CONNECTIONS_MAX: usize = 64;

#[derive(Default)]
pub struct OwnerPorts {
    /// The listener, or why there is none.
    ports: BTreeMap<u16, Result<TcpListener, String>>,
    answered: VecDeque<(Instant, TcpStream)>,
}

impl OwnerPorts {
    /// Opens these ports, closes all others, and answers the connections that wait.
    pub fn serve(&mut self, wanted: &BTreeSet<u16>) {
        self.ports.retain(|port, listener| wanted.contains(port) && listener.is_ok());
        for port in wanted {
            let Ok(listener) = self.ports.entry(*port).or_insert_with(|| listen(*port)) else { continue };
            for (mut stream, _) in std::iter::from_fn(|| listener.accept().ok()).take(CONNECTIONS_MAX) {
                let sent = stream.set_nonblocking(true).and_then(|()| stream.write_all(ANSWER));
                if sent.and_then(|()| stream.shutdown(Shutdown::Write)).is_ok() {
                    self.answered.push_back((Instant::now(), stream));
                }
            }
        }
        while self.answered.len() > CONNECTIONS_MAX
            || self.answered.front().is_some_and(|(since, _)| since.elapsed() >= OPEN_FOR)
        {
            let _request = self.answered.pop_front().map(|(_, mut stream)| stream.read(&mut [0; 4_096]));
        }
    }

    pub fn error(&self, port: u16) -> Option<&String> {
        self.ports.get(&port)?.as_ref().err()
    }

    pub fn listeners(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.ports.values().flatten().map(|listener| listener.as_fd())
    }
}

fn listen(port: u16) -> Result<TcpListener, String> {
    let listener = listening::tcp(listening::everywhere(port));
    let listener = listener.and_then(|listener| listener.set_nonblocking(true).map(|()| listener));
    listener.map_err(|error| format!("port {port}: {error}"))
}
