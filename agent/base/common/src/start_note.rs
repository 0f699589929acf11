//! Tells commands on this host why its agent doesn't answer yet, and which process it is.
//!
//! An agent that waits has no port: other hosts must find it closed. The note is on an abstract Unix socket, which belongs
//! to the same network namespace as the port.

use crate::local_socket::answers::{self, Server};
use rustix::process::Pid;
use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

const ANSWERS_WITHIN: Duration = Duration::from_millis(500);

static STATE: Mutex<State> = Mutex::new(State { servers: BTreeMap::new(), note: Note::Runs });

struct State {
    /// By their ports.
    servers: BTreeMap<u16, Server>,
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
    let answer = || match &state().note {
        Note::Runs => "R".into(),
        Note::Waits(why) => format!("W{why}").into(),
        Note::Failed(why) => format!("F{why}").into(),
    };
    // That also fails for a port that is served already.
    if let Ok(server) = Server::start(&name(port), answer) {
        state().servers.insert(port, server);
    }
}

/// Returns whether the note has changed.
pub fn set(note: Note) -> bool {
    let mut state = state();
    let is_new = state.note != note;
    state.note = note;
    is_new
}

/// Asks the agent of this host that has this gRPC port. `None`: there is none.
#[must_use]
pub fn ask(port: u16) -> Option<Answer> {
    let answers::Answer { bytes, own_process } = answers::ask(&name(port), ANSWERS_WITHIN)?;
    let (kind, text) = bytes.split_first()?;
    let text = String::from_utf8_lossy(text).into_owned();
    let note = match kind {
        b'W' => Note::Waits(text),
        b'F' => Note::Failed(text),
        _ => Note::Runs,
    };
    Some(Answer { note, own_process })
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
