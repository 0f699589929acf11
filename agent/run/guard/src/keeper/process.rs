//! The keeper's process: its arguments, sockets, lock, signals and log messages.
//!
//! The agent starts it as `holdfast keeper GUARDS-DIRECTORY NODE`, with the UDP socket as standard input. It depends
//! only on sockets and a cipher, and outlives the agent. Its event loop is in `keeper_loop`.

use super::{
    disk::Disk,
    environment::{KeeperError, listen_for_term},
    keeper_loop::KeeperLoop,
    local,
    protocol::{Hello, VERSION},
    secret::KeeperSecret,
    state::{Lock, State},
};
use crate::{
    guard::{harden, private_files},
    memory,
    sys::ProcessId,
};
use holdfast_common::clock;
use std::{
    ffi::OsString,
    io::{self, Write as _},
    net::UdpSocket,
    os::fd::AsFd as _,
    path::{Path, PathBuf},
    process::ExitCode,
};

/// Runs the keeper until it ends. Must be called before any thread exists.
pub fn main(arguments: &[OsString]) -> ExitCode {
    private_files::begin();
    match run(arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            let _ignored = writeln!(io::stderr(), "holdfast keeper: {e}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &[OsString]) -> Result<(), KeeperError> {
    let [dir, node] = arguments else { return Err(KeeperError::Arguments) };
    let dir = PathBuf::from(dir);
    let node = node.to_str().and_then(|text| text.parse().ok()).ok_or(KeeperError::Arguments)?;
    let udp = inherited_socket().map_err(KeeperError::Socket)?;
    let secret = KeeperSecret::load(&dir)?.ok_or_else(|| KeeperError::NoSecret(dir.clone()))?;
    let boot = clock::boot_id()?;
    let lock = Lock::take(&dir)?;
    listen_for_term();
    let mut missing = harden::harden("keeper");
    missing.extend(memory::places().next().is_none().then(|| memory::NONE.to_owned()));
    let address = udp.local_addr().map_err(KeeperError::Socket)?;
    let listener = local::serve(&dir).map_err(|source| KeeperError::Local { dir: dir.clone(), source })?;
    let process = ProcessId::of(std::process::id()).map_err(KeeperError::Identity)?;
    State::new(process, boot, node, address).write(&dir)?;
    let hello = Hello { version: VERSION, node, key_id: secret.id(), address, missing };
    let disk = Disk::start(&dir, lock).map_err(KeeperError::Disk)?;
    KeeperLoop::new(dir, node, boot, secret, udp, listener, hello).keep(&disk)
}

fn inherited_socket() -> io::Result<UdpSocket> {
    let udp = UdpSocket::from(io::stdin().as_fd().try_clone_to_owned()?);
    udp.set_nonblocking(true)?;
    // Fails if the descriptor isn't an internet socket.
    udp.local_addr()?;
    Ok(udp)
}

/// The file that receives a keeper's standard error.
#[must_use]
pub fn stderr_path(dir: &Path) -> PathBuf {
    dir.join("keeper.stderr")
}
