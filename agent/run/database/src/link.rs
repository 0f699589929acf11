//! The connection to the agent. A new one replaces the last, and gets the newest report at once.

use crate::{protocol::Message, say};
use cluster_core::ledger::{DatabaseSpec, ServerReport};
use serde::de::DeserializeOwned;
use std::{
    io::{BufRead as _, BufReader, Write as _},
    net::Shutdown,
    os::unix::net::{UnixListener, UnixStream},
    sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc},
    thread,
    time::Duration,
};

/// An agent that doesn't read must not stop the server's care.
const WRITTEN_WITHIN: Duration = Duration::from_millis(200);
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);

#[derive(Default)]
struct Outgoing {
    agent: Option<UnixStream>,
    newest: Vec<u8>,
}

impl Outgoing {
    fn write(&mut self) {
        if let Some(agent) = self.agent.take_if(|agent| agent.write_all(&self.newest).is_err()) {
            let _closed = agent.shutdown(Shutdown::Both);
        }
    }
}

/// `Spec` is the kind of specification that the server expects in its orders.
pub struct Link<Spec = DatabaseSpec> {
    outgoing: Arc<Mutex<Outgoing>>,
    messages: mpsc::Receiver<Message<Spec>>,
}

fn lock(outgoing: &Mutex<Outgoing>) -> MutexGuard<'_, Outgoing> {
    outgoing.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<Spec: DeserializeOwned + Send + 'static> Link<Spec> {
    pub fn start(listener: UnixListener) -> Self {
        let (outgoing, (received, messages)) = (Arc::<Mutex<Outgoing>>::default(), mpsc::channel());
        let shared = outgoing.clone();
        thread::spawn(move || {
            // One agent after the other, so that orders stay in their order.
            for agent in listener.incoming() {
                let Ok((agent, reader)) = agent.and_then(|agent| Ok((agent.try_clone()?, agent))) else {
                    thread::sleep(ACCEPT_AGAIN);
                    continue;
                };
                let _unlimited = agent.set_write_timeout(Some(WRITTEN_WITHIN));
                let mut outgoing = lock(&shared);
                outgoing.agent = Some(agent);
                outgoing.write();
                drop(outgoing);
                read(reader, &received);
            }
        });
        Self { outgoing, messages }
    }

    pub fn send(&self, report: &ServerReport) {
        let mut outgoing = lock(&self.outgoing);
        outgoing.newest = serde_json::to_vec(report).expect("texts and numbers become JSON");
        outgoing.newest.push(b'\n');
        outgoing.write();
    }

    /// The newest message that has come, or that comes within this time.
    pub fn receive(&self, within: Duration) -> Option<Message<Spec>> {
        let first = self.messages.recv_timeout(within).ok()?;
        Some(self.messages.try_iter().last().unwrap_or(first))
    }
}

fn read<M: DeserializeOwned>(agent: UnixStream, received: &mpsc::Sender<M>) {
    for line in BufReader::new(agent).lines().map_while(Result::ok) {
        match serde_json::from_str(&line) {
            Ok(message) => drop(received.send(message)),
            // The parser's text may quote a password.
            Err(error) => say(&format!("an order of the agent can't be read at column {}", error.column())),
        }
    }
}
