//! What the primary and a standby send to each other. The primary's messages are one stream, which the standby applies in
//! order.

use super::{Content, Digest, Layout, Stamp};
use crate::ids::Generation;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToStandby<D> {
    /// Answered by `Inventory`.
    Hello { generation: Generation, layout: Layout },
    /// From here on, the stream has all writes of the service.
    Begin(CatchUpMode),
    /// A write of the service, or blocks that differed. Answered by `Written`.
    Write { first_block: u64, data: D },
    /// Answered by `Synced`.
    Flush { number: u64 },
    /// Asks for the `Digests` of one chunk.
    Compare { first_block: u64 },
    /// At this point of the stream, these regions have the content of this stamp.
    Stamp { regions: Vec<usize>, stamp: Stamp },
    /// At this point of the stream, both images are equal.
    CaughtUp,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ToPrimary {
    Inventory { content: Content, stamps: Vec<Option<Stamp>> },
    Written { blocks: u64 },
    Synced { number: u64 },
    Digests(Vec<Digest>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CatchUpMode {
    /// The standby marks its image inconsistent until it has caught up.
    Marked,
    /// The standby has every flushed write, and no flush completes meanwhile. So its image stays consistent.
    WhileFlushesWait,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CloseReason {
    /// This server doesn't have the role or the generation that the connection needs.
    OtherRole,
    OtherLayout,
    /// A newer connection replaces this one.
    Replaced,
    /// The standby's backlog has exceeded its limit.
    TooSlow,
    /// The standby was catching up without the mark, and flushes don't wait for it any more.
    NoLongerConfirming,
    InvalidMessage,
}
