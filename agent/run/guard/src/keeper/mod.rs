//! The keeper: a small process on each node. It renews the lease, writes the deadline page and answers probes of other
//! nodes.
//!
//! ```text
//! agent ── local socket (protocol) ── keeper ── UDP, sealed (datagram) ── keepers of voters, agents that probe
//!                                        └─ deadline page ── guards
//! ```
//! `process` starts it, `keeper_loop` is its loop, and `renewer` handles the lease. `disk` is a second process, for work
//! that may wait for the disk. `docs/internals/adr/0003-leases.md` and `docs/internals/adr/0006-keeper.md` say why a keeper doesn't weaken
//! the lease.

mod bytes;
pub mod datagram;
mod disk;
mod environment;
mod keeper_loop;
pub mod local;
pub mod process;
pub mod protocol;
mod renewer;
mod replay;
pub mod secret;
pub mod state;

pub use process::main;
