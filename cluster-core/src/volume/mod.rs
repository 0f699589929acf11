//! The protocol that mirrors the blocks of a volume to other hosts (`docs/internals/adr/0021-volumes.md`).
//!
//! Each copy of a volume has a [`Server`]. `role` turns the ledger's duties into its [`Order`]s. It acts on its image by
//! [`Operation`]s, and on other servers by messages. The type `D` is a buffer of whole blocks that is cheap to clone.

mod disk;
mod image;
mod layout;
mod message;
mod preserved;
mod primary;
pub mod role;
mod server;
pub mod side;
mod standby;
#[cfg(test)]
mod tests;

pub use disk::{Content, Digest, Header, Operation, Output, Stamp, Undo};
pub use layout::{Extent, Layout};
pub use message::{CatchUpMode, CloseReason, ToPrimary, ToStandby};
pub use server::Server;
pub use side::{Pieces, Side, SideOperation, UndoLog};

use crate::{
    ids::{Generation, NodeId},
    ledger::Pace,
};
use core::time::Duration;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// One connection between two servers. It delivers messages in order, and its id is never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LinkId(pub u64);

/// A write or a flush of the file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct IoId(pub u64);

#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub layout: Layout,
    /// A region gets a stamp when it hasn't been written for this long.
    pub quiet_after: Duration,
    /// Writes wait while more blocks are on their way to the standby that sets the pace. A flush counts as one block.
    pub backlog_max: u64,
    /// This many blocks may be answered before this host's disk has written them.
    pub buffered_max: u64,
    /// Side files keep the image in pieces of this size.
    pub piece_blocks: u64,
    /// Random for each start of a server. Its undo logs are numbered from here.
    pub first_undo_id: u64,
}

impl Settings {
    /// A standby that doesn't set the pace is disconnected when its backlog exceeds this.
    #[must_use]
    pub const fn backlog_tolerated(&self) -> u64 {
        self.backlog_max.saturating_mul(3)
    }

    /// The part of the backlog that a catch-up may fill. The service's writes have the rest before they wait.
    #[must_use]
    pub const fn backlog_of_catch_up(&self) -> u64 {
        self.backlog_max / 2
    }
}

/// What a flush waits for, beside the primary's own disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WaitFor {
    Nobody,
    Standby(NodeId),
    /// The volume is strict, and the ledger names no standby.
    FutureStandby,
}

/// What the ledger says. An order may be late or repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// The role of this generation is over: never accept its writes again.
    Hold(Generation),
    Follow(Generation),
    /// Return to the state in the undo log. Only a server that reports a hold obeys.
    RollBack,
    /// Each choice of a standby has a higher round.
    Lead {
        generation: Generation,
        round: u64,
        wait_for: WaitFor,
    },
}

#[derive(Clone, Debug)]
pub enum Event<D> {
    /// Sent several times a second.
    Tick,
    Ordered(Order),
    /// The standbys that must not slow the service or other standbys down, unless an order makes one confirm.
    Reserves(BTreeSet<NodeId>),
    /// Whether a catch-up keeps an undo log. It must not while flushes wait for this copy.
    KeepsUndoLog(bool),
    /// Ignored unless [`Server::may_begin_view`].
    BeginView,
    EndView,
    /// The network's round trip to this standby.
    RoundTrip(NodeId, Duration),
    /// The image durably has this many blocks. The new regions have `Stamp::ZEROS`.
    Grown {
        blocks: u64,
    },
    Write {
        io: IoId,
        first_block: u64,
        data: D,
    },
    Flush(IoId),
    /// This server has opened a connection to the server on `node`.
    Connected {
        link: LinkId,
        node: NodeId,
    },
    Disconnected(LinkId),
    FromPrimary(LinkId, ToStandby<D>),
    FromStandby(LinkId, ToPrimary),
    /// The oldest operation that wasn't reported yet has succeeded.
    DiskDone(Output<D>),
    /// An operation has failed. All that weren't reported yet are abandoned, and none is running any more.
    DiskFailed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect<D> {
    Disk(Operation<D>),
    ToStandby(LinkId, ToStandby<D>),
    ToPrimary(LinkId, ToPrimary),
    Close(LinkId, CloseReason),
    /// Answer a request with success. Requests get no answer once the role is over: the service is killed then, and must
    /// not see an I/O error before.
    ///
    /// A write may be answered before its operation is done. So a read of the service must follow the writes that it overlaps.
    Complete(IoId),
    /// The write isn't a range of whole blocks of the volume.
    Reject(IoId),
}

/// What a server reports to the ledger.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Status {
    /// It has no order yet, or the last change of its header isn't durable yet.
    Pending,
    /// The image is final until a later generation begins.
    Holding {
        after: Generation,
        header: Header,
    },
    Following {
        generation: Generation,
        header: Header,
    },
    /// The volume may be mounted.
    Leading {
        generation: Generation,
        /// The standby of this round has synced all earlier writes, and flushes wait for it.
        proven_round: Option<u64>,
        caught_up: BTreeMap<NodeId, Pace>,
    },
    /// The disk has failed. Only a new server uses the image again.
    Failed,
}
