//! What the primary knows about one connected standby.

use super::{catch_up::CatchUp, stream::Stream};
use crate::{
    ids::NodeId,
    volume::{CatchUpMode, CloseReason, Content, Stamp, ToPrimary},
};

#[derive(Debug)]
pub(super) enum Phase {
    Greeted,
    /// It waits for its turn to catch up.
    Waiting {
        content: Content,
        stamps: Vec<Option<Stamp>>,
    },
    CatchingUp(CatchUp, CatchUpMode),
    /// All differences are sent. The standby has caught up when it has synced this flush.
    Equal {
        from_flush: u64,
    },
}

#[derive(Debug)]
pub(super) struct Peer {
    pub node: NodeId,
    pub stream: Stream,
    pub phase: Phase,
    /// Whether the standby has given up a consistent image in order to catch up.
    pub gave_up_consistency: bool,
}

impl Peer {
    pub fn gets_writes(&self) -> bool {
        matches!(self.phase, Phase::CatchingUp(..) | Phase::Equal { .. })
    }

    pub fn has_caught_up(&self) -> bool {
        matches!(self.phase, Phase::Equal { from_flush } if self.stream.has_synced(from_flush))
    }

    /// Whether every write before this flush is durable on the standby.
    pub fn confirms(&self, flush: u64) -> bool {
        self.has_caught_up() && self.stream.has_synced(flush)
    }

    pub fn is_equal(&self, region: usize) -> bool {
        match &self.phase {
            Phase::Greeted | Phase::Waiting { .. } => false,
            Phase::CatchingUp(catch_up, _) => catch_up.is_equal(region),
            Phase::Equal { .. } => true,
        }
    }

    pub fn catch_up(&mut self) -> Option<&mut CatchUp> {
        match &mut self.phase {
            Phase::CatchingUp(catch_up, _) => Some(catch_up),
            _ => None,
        }
    }

    pub fn receive(&mut self, message: ToPrimary, own_stamps: &[Option<Stamp>]) -> Result<(), CloseReason> {
        match (message, &mut self.phase) {
            (ToPrimary::Inventory { content, stamps }, Phase::Greeted) => {
                // Images of different sizes can be equal only if the larger one has never used its additional regions.
                let common = stamps.len().min(own_stamps.len());
                if stamps[common..]
                    .iter()
                    .chain(&own_stamps[common..])
                    .any(|stamp| *stamp != Some(Stamp::ZEROS))
                {
                    return Err(CloseReason::OtherLayout);
                }
                self.phase = Phase::Waiting { content, stamps };
                Ok(())
            }
            (ToPrimary::Digests(digests), Phase::CatchingUp(catch_up, _)) => catch_up.their_digests(digests),
            (ToPrimary::Written { blocks }, _) => self.stream.written(blocks),
            (ToPrimary::Synced { number }, _) => self.stream.synced(number),
            _ => Err(CloseReason::InvalidMessage),
        }
    }
}
