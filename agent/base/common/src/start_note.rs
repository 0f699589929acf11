//! Tells commands on this host why its agent doesn't answer yet, and which process it is.
//!
//! An agent that waits has no port: other hosts must find it closed. The note is on an abstract Unix socket, which needs
//! no directory, belongs to the same network namespace as the port, and ends with the process.

use rustix::{
    net::{self, AddressFamily, SocketAddrUnix, SocketFlags, SocketType, sockopt},
    process::{Pid, geteuid},
};
use std::{
    io::{Read as _, Write as _},
    os::{
        linux::net::SocketAddrExt as _,
        unix::net::{SocketAddr, UnixListener, UnixStream},
    },
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

const ANSWERS_WITHIN: Duration = Duration::from_millis(500);
const NOTE_BYTES: u64 = 8_192;
/// The pause after a connection that can't be accepted.
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);

static STATE: Mutex<State> = Mutex::new(State { ports: Vec::new(), note: Note::Runs });

struct State {
    ports: Vec<u16>,
    note: Note,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// It starts, or has started.
    Runs,
    /// It goes on by itself once something has changed. The text says what.
    Waits(String),
    /// Its start has failed for this reason, and it is about to end.
    Failed(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    pub note: Note,
    /// The agent's process, if it belongs to the asking user. Any user may have bound the socket.
    pub own_process: Option<Pid>,
}

fn state() -> MutexGuard<'static, State> {
    STATE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn name(port: u16) -> String {
    format!("holdfast/{port}")
}

/// Answers for the agent with this gRPC port until the process ends. Does nothing if another agent of this host has the
/// same port, at another address.
pub fn serve(port: u16) {
    let mut known = state();
    if known.ports.contains(&port) {
        return;
    }
    let address = SocketAddr::from_abstract_name(name(port));
    let Ok(listener) = address.and_then(|address| UnixListener::bind_addr(&address)) else { return };
    let answer = move || {
        for stream in listener.incoming() {
            let Ok(mut stream) = stream else {
                std::thread::sleep(ACCEPT_AGAIN);
                continue;
            };
            let text = match &state().note {
                Note::Runs => "R".to_owned(),
                Note::Waits(why) => format!("W{why}"),
                Note::Failed(why) => format!("F{why}"),
            };
            let _gone = stream.set_nonblocking(true).and_then(|()| stream.write_all(text.as_bytes()));
        }
    };
    if std::thread::Builder::new().name("start-note".into()).spawn(answer).is_ok() {
        known.ports.push(port);
    }
}

/// Returns whether the note has changed.
pub fn set(note: Note) -> bool {
    let mut state = state();
    let is_new = state.note != note;
    state.note = note;
    is_new
}

/// Asks the agent of this host that has this gRPC port. `None`: there is none, or it is of an earlier release.
#[must_use]
pub fn ask(port: u16) -> Option<Answer> {
    // Without blocking: the queue of a frozen agent may be full.
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = net::socket_with(AddressFamily::UNIX, SocketType::STREAM, flags, None).ok()?;
    net::connect(&socket, &SocketAddrUnix::new_abstract_name(name(port).as_bytes()).ok()?).ok()?;
    let peer = sockopt::socket_peercred(&socket).ok();
    let stream = UnixStream::from(socket);
    stream.set_nonblocking(false).and_then(|()| stream.set_read_timeout(Some(ANSWERS_WITHIN))).ok()?;
    let mut bytes = Vec::new();
    stream.take(NOTE_BYTES).read_to_end(&mut bytes).ok()?;
    let (kind, text) = bytes.split_first()?;
    let text = String::from_utf8_lossy(text).into_owned();
    let note = match kind {
        b'W' => Note::Waits(text),
        b'F' => Note::Failed(text),
        _ => Note::Runs,
    };
    Some(Answer { note, own_process: peer.filter(|peer| peer.uid == geteuid()).map(|peer| peer.pid) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_reads_the_newest_note() {
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = port.local_addr().unwrap().port();
        assert_eq!(ask(port), None);
        serve(port);
        for note in [Note::Waits("no seed answers".into()), Note::Failed("不".into()), Note::Runs] {
            assert!(set(note.clone()) && !set(note.clone()));
            assert_eq!(ask(port), Some(Answer { note, own_process: Some(rustix::process::getpid()) }));
        }
    }
}
