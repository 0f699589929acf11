//! The hooks of a snapshot. The files of a server that runs don't fit together, so the snapshot is written of a copy.

use super::{
    files::GENERATION,
    host::{Host, SOCKETS},
    process::Process,
};
use crate::{engine::Fallible, protocol::Settings};
use std::{fs, io, path::Path};

/// Removes the last copy, and makes a new one if `copies`.
pub fn run(settings: &Settings, copies: bool) -> Fallible<()> {
    let host = Host::prepare(settings)?;
    remove(&host.snapshot)?;
    if !copies {
        return Ok(());
    }
    let mut command = host.command("pg_basebackup");
    command.args(["--checkpoint=fast", "--wal-method=stream", "--no-password", "--no-sync", "--no-manifest"]);
    command.args(["--host", SOCKETS, "--port", &host.port.to_string(), "--pgdata"]).arg(&host.snapshot);
    let end = Process::start(command)?.wait();
    if !end.status.success() {
        return Err(format!("pg_basebackup {}", end.describe()));
    }
    // What is restored by hand starts as an ordinary database.
    [GENERATION, "standby.signal"].into_iter().try_for_each(|file| {
        holdfast_common::files::remove(&host.snapshot.join(file)).map_err(|error| error.to_string())
    })
}

/// Another server writes the snapshots now, so no hook will run here. The role doesn't wait for this.
pub fn drop_interrupted(host: &Host) {
    let copy = host.snapshot.clone();
    std::thread::spawn(move || remove(&copy));
}

fn remove(copy: &Path) -> Fallible<()> {
    match fs::remove_dir_all(copy) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(format!("{}: {error}", copy.display())),
        _ => Ok(()),
    }
}
