//! What the server and its I/O process exchange, as lines of JSON. Both are always the same build.

use crate::settings::Certificate;
use cluster_core::{
    ids::NodeId,
    ledger::Verification,
    time::WallTime,
    volume::{Order, Status, role::Stream},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    os::fd::RawFd,
    path::PathBuf,
};

/// What the I/O process inherits.
#[derive(Serialize, Deserialize)]
pub struct Startup {
    pub node: NodeId,
    pub path: PathBuf,
    pub image: RawFd,
    pub fuse: RawFd,
    pub listener: RawFd,
    /// Where the guards of the service connect.
    pub guards: RawFd,
    /// Where the readers of views connect.
    pub views: RawFd,
    /// The image once more: only for reading, and without its lock.
    pub image_for_views: RawFd,
    /// That of the image.
    pub directory: RawFd,
    pub undo_log: Option<RawFd>,
}

impl Startup {
    pub fn descriptors(&self) -> Vec<RawFd> {
        let Self {
            node: _,
            path: _,
            image,
            fuse,
            listener,
            guards,
            views,
            image_for_views,
            directory,
            undo_log,
        } = *self;
        [image, fuse, listener, guards, views, image_for_views, directory]
            .into_iter()
            .chain(undo_log)
            .collect()
    }
}

#[derive(Serialize, Deserialize)]
pub enum Command {
    Order(Order),
    Contacts(Contacts),
    Reserves(BTreeSet<NodeId>),
    KeepsUndoLog(bool),
    Grown {
        capacity_bytes: u64,
    },
    /// Compare the first bytes of all copies.
    Verify {
        order: u64,
        bytes: u64,
        is_slow: bool,
    },
    /// Finish a slow comparison at the full rate.
    Hurry,
    /// Keep the memory of a busy volume from now on.
    KeepMemory,
    Exit,
}

/// All that is needed to reach the other copies, without reading a file or resolving a name.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contacts {
    pub peers: BTreeMap<NodeId, Vec<Address>>,
    /// Known only to the agents. A certificate of a foreign authority doesn't prove that its holder is a node.
    pub secret: String,
    pub credentials: Option<Credentials>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    /// What the peer's certificate names.
    pub host: String,
    pub socket: SocketAddr,
}

/// The node's certificate, with the content of its files.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credentials {
    pub files: Certificate,
    pub ca: String,
    pub cert: String,
    pub key: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IoReport {
    pub status: Status,
    pub stream: Stream,
    /// The position of the last catch-up in the image, rounded down to limit the number of reports.
    pub catch_up_bytes: u64,
    /// As in `VolumeReport`.
    pub behind_since: Option<WallTime>,
    pub capacity_bytes: u64,
    /// The age of the oldest write or flush that has no answer.
    pub waits_s: u64,
    /// The age of the oldest operation on this host's disk.
    pub disk_waits_s: u64,
    pub disk_error: Option<String>,
    pub verification: Option<Verification>,
    /// Some of the blocks in which that comparison has found differences.
    pub differing_samples: Vec<u64>,
}
