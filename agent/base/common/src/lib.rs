//! What the other crates of the agent share: clocks, durable files, limits, and text.
//!
//! No part of this crate uses tokio, because guards and the keeper do without it.

pub mod addresses;
pub mod child_error;
pub mod children;
pub mod clock;
pub mod disaster_recovery_files;
pub mod encoding;
mod error;
pub mod files;
pub mod inherited;
pub mod interfaces;
pub mod kernel;
pub mod ledger_lock;
pub mod limits;
pub mod listening;
pub mod local_socket;
pub mod lock;
pub mod message_pack;
pub mod mounts;
pub mod netlink;
pub mod outdated;
pub mod ports;
pub mod priority;
pub mod private;
pub mod proc_stat;
pub mod proc_strings;
pub mod program;
pub mod reserve;
pub mod service;
pub mod size;
pub mod stamp;
pub mod start_note;
pub mod store;
pub mod terminal;
pub mod text_file;
pub mod transfer;
pub mod user;

pub use cluster_core::nearest;
pub use error::StorageError;

use std::path::PathBuf;

/// The three files of `[tls]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    pub ca: PathBuf,
    pub cert: PathBuf,
    pub key: PathBuf,
}
