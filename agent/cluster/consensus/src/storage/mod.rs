//! Stores the Raft log and the snapshots as bytes.
//!
//! A file that is damaged, foreign or too new is an error that names it, and never a reason to start afresh. Everything
//! here blocks. Async callers use the writer thread of [`log`], or `spawn_blocking`.

pub mod log;
pub mod log_format;
mod log_writer;
mod record;
pub mod snapshot;

#[cfg(test)]
mod disk_double;
#[cfg(test)]
mod log_crash_tests;
#[cfg(test)]
mod log_tests;
