//! How an image is divided: blocks are written, chunks are compared, and regions have stamps.

use core::ops::Range;

/// A range of block numbers.
pub type Extent = Range<u64>;

/// Equal on all copies of a volume, except that they grow one after the other, by whole regions. No field is zero; the last
/// region and the last chunk of a region may be shorter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    pub block_bytes: u64,
    pub chunk_blocks: u64,
    pub region_blocks: u64,
    pub blocks: u64,
}

impl Layout {
    #[must_use]
    pub fn regions(&self) -> usize {
        self.blocks.div_ceil(self.region_blocks) as usize
    }

    #[must_use]
    pub fn blocks_of(&self, region: usize) -> Extent {
        let start = region as u64 * self.region_blocks;
        start..self.blocks.min(start + self.region_blocks)
    }

    /// Whether the regions that both images have are the same ranges of blocks.
    pub(super) fn fits(&self, other: &Self) -> bool {
        let have_whole_regions =
            [self, other].iter().all(|layout| layout.blocks.is_multiple_of(self.region_blocks));
        self == other || (have_whole_regions && *self == Self { blocks: self.blocks, ..*other })
    }

    pub(super) fn region_of(&self, block: u64) -> usize {
        (block / self.region_blocks) as usize
    }

    pub(super) fn regions_of(&self, extent: &Extent) -> Range<usize> {
        self.region_of(extent.start)..self.region_of(extent.end - 1) + 1
    }

    /// `None` if the block is outside the volume.
    pub(super) fn chunk_from(&self, first_block: u64) -> Option<Extent> {
        if first_block >= self.blocks {
            return None;
        }
        let region = self.blocks_of(self.region_of(first_block));
        Some(first_block..region.end.min(first_block + self.chunk_blocks))
    }

    /// `None` unless the data fills one or more whole blocks inside the volume.
    pub(super) fn extent_of(&self, first_block: u64, data: &[u8]) -> Option<Extent> {
        let bytes = data.len() as u64;
        let end = first_block.checked_add(bytes / self.block_bytes)?;
        let is_valid = bytes > 0 && bytes.is_multiple_of(self.block_bytes) && end <= self.blocks;
        is_valid.then_some(first_block..end)
    }
}

pub(super) fn block_count(extent: &Extent) -> u64 {
    extent.end - extent.start
}
