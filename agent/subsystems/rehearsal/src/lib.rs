//! Rehearses a failover on a standby: starts the real service on a view of its volume, in a throwaway copy of the host
//! (`docs/internals/adr/0029-rehearsals.md`).
//!
//! ```text
//! agent (turns) ── plan ──► rehearsal (host)         mounts views, overlays and the scratch file system
//!               ◄─ result ─   └─ rehearsal-init (sandbox)   enters new namespaces, and becomes their init or systemd
//!                                  └─ rehearsal-inside (inside)   starts the workloads with their usual guards and checks
//! ```
//!
//! The first process kills the sandbox when its input is closed, so a rehearsal ends with its agent.

mod error;
mod host;
mod inside;
mod plan;
mod refusals;
mod sandbox;
mod turns;

pub use turns::take_turns;

use std::process::ExitCode;

pub const COMMAND: &str = "rehearsal";
pub const INIT_COMMAND: &str = "rehearsal-init";
pub const INSIDE_COMMAND: &str = "rehearsal-inside";

/// Must be called before any thread exists.
pub fn main(command: &str) -> ExitCode {
    match command {
        INIT_COMMAND => sandbox::main(),
        INSIDE_COMMAND => inside::main(),
        _ => host::main(),
    }
}

fn refuse_direct_call() -> ExitCode {
    eprintln!("holdfast: only the agent runs this command; see `holdfast workload rehearse --help`");
    ExitCode::FAILURE
}
