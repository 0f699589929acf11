//! Knows which pieces of an image a side file has.

use super::{Extent, Pieces, Side};

/// One side file, from its beginning to its end.
#[derive(Debug)]
pub(super) struct Preserved {
    pub side: Side,
    /// Tells its results from those of an earlier side file.
    pub number: u64,
    /// When all started operations are done.
    pub saved: Pieces,
}

impl Preserved {
    /// Adds the pieces of a write, and returns the runs of those that are new.
    pub fn add(&mut self, write: &Extent, piece_blocks: u64) -> Vec<Extent> {
        let mut runs: Vec<Extent> = Vec::new();
        for piece in write.start / piece_blocks..write.end.div_ceil(piece_blocks) {
            if self.saved.contains(piece) {
                continue;
            }
            self.saved.insert(piece);
            let blocks = piece * piece_blocks..(piece + 1) * piece_blocks;
            match runs.last_mut() {
                Some(last) if last.end == blocks.start => last.end = blocks.end,
                _ => runs.push(blocks),
            }
        }
        runs
    }
}
