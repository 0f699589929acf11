//! An abstract Unix socket on which a process gives a short answer to each process of this host that connects.
//!
//! Such a socket needs no directory, belongs to a network namespace, and disappears with its process. Any user may bind or
//! ask it, so an answer holds no secret, and its reader checks where it came from.

use rustix::{
    io::Errno,
    net::{self, AddressFamily, Shutdown, SocketAddrUnix, SocketFlags, SocketType, sockopt},
    process::{Pid, geteuid},
};
use std::{
    io::{self, Read as _, Write as _},
    os::{
        linux::net::SocketAddrExt as _,
        unix::net::{SocketAddr, UnixListener, UnixStream},
    },
    sync::Arc,
    thread::{self, JoinHandle},
    time::Duration,
};

const ANSWER_BYTES_MAX: u64 = 8_192;
/// The pause after a connection that can't be accepted.
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);

/// Answers until it is dropped.
pub struct Server {
    listener: Arc<UnixListener>,
    thread: Option<JoinHandle<()>>,
}

impl Server {
    /// Fails if the name is in use.
    pub fn start(name: &str, answer: impl Fn() -> Vec<u8> + Send + 'static) -> io::Result<Self> {
        let listener = Arc::new(UnixListener::bind_addr(&SocketAddr::from_abstract_name(name)?)?);
        let own = listener.clone();
        let serve = move || {
            for stream in own.incoming() {
                match stream {
                    Ok(mut stream) => {
                        let _gone = stream.set_nonblocking(true).and_then(|()| stream.write_all(&answer()));
                    }
                    // The socket was shut down.
                    Err(error) if Errno::from_io_error(&error) == Some(Errno::INVAL) => return,
                    Err(_) => thread::sleep(ACCEPT_AGAIN),
                }
            }
        };
        Ok(Self { listener, thread: Some(thread::Builder::new().name("answers".into()).spawn(serve)?) })
    }
}

impl Drop for Server {
    /// Waits for the thread, so that the next server finds the name free.
    fn drop(&mut self) {
        if let (Ok(()), Some(thread)) = (net::shutdown(&*self.listener, Shutdown::Both), self.thread.take()) {
            let _has_panicked = thread.join();
        }
    }
}

pub struct Answer {
    pub bytes: Vec<u8>,
    /// The process that has answered, if it belongs to the asking user and is in its PID namespace or below.
    pub own_process: Option<Pid>,
}

/// `None` if no process has this socket, or if it doesn't answer in time.
#[must_use]
pub fn ask(name: &str, within: Duration) -> Option<Answer> {
    // Without blocking: the queue of a paused process may be full.
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None).ok()?;
    net::connect(&socket, &SocketAddrUnix::new_abstract_name(name.as_bytes()).ok()?).ok()?;
    let peer = sockopt::socket_peercred(&socket).ok();
    let stream = UnixStream::from(socket);
    stream.set_nonblocking(false).and_then(|()| stream.set_read_timeout(Some(within))).ok()?;
    let mut bytes = Vec::new();
    stream.take(ANSWER_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    Some(Answer { bytes, own_process: peer.filter(|peer| peer.uid == geteuid()).map(|peer| peer.pid) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_one_server_at_a_time() {
        let name = format!("holdfast-test/{}", std::process::id());
        let answer = || ask(&name, Duration::from_secs(60)).map(|answer| answer.bytes);
        for text in ["first", "second"] {
            // The child of another test has the previous socket until it executes its program.
            let mut server = None;
            holdfast_wait::until("the name is free", || {
                server = Server::start(&name, move || text.into()).ok();
                server.is_some()
            });
            let server = server.unwrap();
            assert!(Server::start(&name, Vec::new).is_err());
            assert_eq!(answer(), Some(text.into()));
            let listener = Arc::downgrade(&server.listener);
            drop(server);
            assert_eq!(listener.strong_count(), 0);
            assert_eq!(answer(), None);
        }
    }
}
