//! Where the agent of this host has its socket for local users.

pub(crate) mod answers;

use std::path::PathBuf;

/// `port`: the agent's gRPC port, as a host may have several agents.
#[must_use]
pub fn path(port: u16) -> PathBuf {
    format!("/run/holdfast/{port}.sock").into()
}
