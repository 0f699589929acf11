//! Decides when this host's disk permits the answer to a write.
//!
//! Like the cache of a disk, the primary answers a write before it is written. The service's next request then arrives while
//! the disk works, and only a flush waits for both.

use crate::volume::IoId;
use std::collections::VecDeque;

#[derive(Debug)]
struct Unanswered {
    io: IoId,
    /// The received blocks up to the end of this write.
    end: u64,
}

/// The blocks are counted from the start of the role. The disk reports them in the order of their arrival.
#[derive(Debug, Default)]
pub(super) struct Writes {
    received_blocks: u64,
    written_blocks: u64,
    unanswered: VecDeque<Unanswered>,
}

impl Writes {
    pub fn receive(&mut self, io: IoId, blocks: u64) {
        self.received_blocks += blocks;
        self.unanswered.push_back(Unanswered { io, end: self.received_blocks });
    }

    pub fn written(&mut self, blocks: u64) {
        self.written_blocks += blocks;
    }

    /// The oldest write, unless its answer would leave more than `buffered_max` blocks answered and unwritten.
    pub fn take_answerable(&mut self, buffered_max: u64) -> Option<IoId> {
        let limit = self.written_blocks + buffered_max;
        self.unanswered.pop_front_if(|write| write.end <= limit).map(|write| write.io)
    }
}
