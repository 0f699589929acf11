//! One copy of a replicated data directory (`docs/internals/adr/0021-volumes.md`). Two processes run it, and both outlive the agent:
//!
//! ```text
//! agent ── orders, reports ── volume-server: mounts, syncs, adopts
//!                                   │
//! service → ext4 → loop → FUSE → volume-io ── image file
//!                                   └─ TLS ── volume-io on other hosts
//! ```
//!
//! `server` is the first process, and `filesystem` its work as the primary. `blocks` is the second one. It never uses the
//! file system that it serves, so it can always exit, which releases everybody who waits for that file system.
//!
//! `inventory` runs in the agent. It lists the images and data directories of a host, also those without a server.
//! `view` runs in a backup or a rehearsal, which reads the volume as it was at one moment.

mod blocks;
mod buffer;
mod control;
mod error;
mod filesystem;
mod host;
mod image;
mod inventory;
mod server;
mod settings;
mod side_file;
mod view;

pub use blocks::wire;
pub use error::Error;
pub use filesystem::dynamic_user::provide_directory;
pub use host::{available, check_directory, check_shared_mounts};
pub use inventory::{Surveyor, originals_file};
pub use settings::{Certificate, RunDirectory, Settings, VARIABLE};
pub use view::{
    open_view,
    standby::{StandbyView, mount_scratch},
};

use std::{io::Write as _, process::ExitCode};

pub const SERVER_COMMAND: &str = "volume-server";
pub const IO_COMMAND: &str = "volume-io";
pub const VIEW_COMMAND: &str = "volume-view";

/// Must be called before any thread exists.
pub fn main(command: &str) -> ExitCode {
    let result = match command {
        IO_COMMAND => blocks::run(),
        VIEW_COMMAND => view::blocks::run(),
        _ => server::run(),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            say(error);
            ExitCode::FAILURE
        }
    }
}

/// Adds a line to the output of the instance.
fn say(text: impl std::fmt::Display) {
    let _lost = std::io::stderr().write_all(format!("holdfast: {text}\n").as_bytes());
}
