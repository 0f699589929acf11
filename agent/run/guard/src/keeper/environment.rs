//! What the whole process of the keeper shares: its errors, its standard error, and SIGTERM.

use super::state::StateError;
use holdfast_common::{StorageError, clock};
use std::{
    io::{self, Write as _},
    path::PathBuf,
    sync::atomic::{AtomicBool, AtomicU32, Ordering},
};

/// The most messages that a keeper writes in its life. Later ones are dropped.
const COMPLAINTS_MAX: u32 = 64;

/// Writes a message to standard error, whose file must not grow without limit.
pub fn report_error(what: &str) {
    static COMPLAINTS: AtomicU32 = AtomicU32::new(0);
    if COMPLAINTS.fetch_add(1, Ordering::Relaxed) < COMPLAINTS_MAX {
        // The disk process, which writes the file, may have ended or wait for the disk.
        let _ignored = writeln!(io::stderr(), "holdfast keeper: {what}");
    }
}

static TERM: AtomicBool = AtomicBool::new(false);

extern "C" fn on_term(_signal: libc::c_int) {
    TERM.store(true, Ordering::Relaxed);
}

/// Whether this process has received SIGTERM.
pub fn has_received_term() -> bool {
    TERM.load(Ordering::Relaxed)
}

/// Handles SIGTERM. SIGINT and SIGHUP are ignored, because they are meant for the agent's terminal or process group.
pub fn listen_for_term() {
    // SAFETY: the handler only stores into an atomic; no other thread exists.
    unsafe {
        libc::signal(libc::SIGTERM, on_term as *const () as libc::sighandler_t);
        libc::signal(libc::SIGINT, libc::SIG_IGN);
        libc::signal(libc::SIGHUP, libc::SIG_IGN);
        libc::signal(libc::SIGPIPE, libc::SIG_IGN);
    }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum KeeperError {
    #[error("it takes the guards' directory and the node's id: keepers are started by the agent")]
    Arguments,
    #[error("its standard input must be a UDP socket: keepers are started by the agent: {0}")]
    Socket(io::Error),
    #[error("there is no secret in {0}: keepers are started by the agent")]
    NoSecret(PathBuf),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    State(#[from] StateError),
    #[error(transparent)]
    Clock(#[from] clock::NoBootId),
    #[error("cannot listen for its agent in {dir}: {source}", dir = .dir.display())]
    Local { dir: PathBuf, source: io::Error },
    #[error("cannot read this process's identity under /proc: {0}; is /proc mounted?")]
    Identity(io::Error),
    #[error(
        "cannot start the process that writes its files: {0}; raise the limits of processes and open files"
    )]
    Disk(io::Error),
    #[error("cannot wait for anything: {0}")]
    Wait(io::Error),
}
