//! What the agent and the process around a server exchange. That process outlives the agent, so the formats are stable.
//!
//! On its socket, each line from the agent is a `Message` as JSON, and each line to the agent a `ServerReport`.

use cluster_core::database::duty::Orders;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, path::PathBuf};

pub const COMMAND: &str = "database-server";
/// Has the `Settings`, as JSON.
pub const VARIABLE: &str = "HOLDFAST_DATABASE";

/// What stays the same while the process runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    pub workload: String,
    pub version: u32,
    pub path: PathBuf,
    pub port: u16,
    /// The file names this node as the one whose database is taken over.
    pub takes_over: bool,
    pub socket: PathBuf,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Message {
    pub orders: Orders,
    /// The password of each user, or why the agent can't read it.
    pub passwords: BTreeMap<String, Result<String, String>>,
}
