//! Makes a standby's image equal to the primary's, chunk by chunk, while the service continues to write.
//!
//! Both sides hash a chunk at the same point of the stream. The primary then reads and sends the blocks that differ. A
//! write of the service never waits for that: it makes its blocks equal, and an older read of them is discarded.
//!
//! Several chunks are open at a time, so that the round trips to a distant standby overlap. The digests of a chunk arrive only
//! after the standby has written all that was sent before it. So the blocks on their way never exceed the open chunks.

use super::stream::Stream;
use crate::volume::{
    CloseReason, Digest, Effect, Extent, Settings, Stamp, ToStandby, image::Image, layout::block_count,
};
use std::collections::{BTreeSet, VecDeque};

#[derive(Debug)]
pub(super) struct CatchUp {
    /// The regions that may differ.
    regions: BTreeSet<usize>,
    /// All blocks below this one are equal, or belong to an open chunk.
    next_block: u64,
    /// The open chunks, oldest first. Their digests arrive in this order, and they are finished in it.
    chunks: VecDeque<Chunk>,
    /// Whether the service has written since the last tick. The next chunk waits then.
    is_service_busy: bool,
}

#[derive(Debug)]
struct Chunk {
    extent: Extent,
    /// The blocks that aren't known to be equal.
    unequal: BTreeSet<u64>,
    step: Step,
}

#[derive(Debug)]
enum Step {
    Hashing { own: Option<Vec<Digest>>, theirs: Option<Vec<Digest>> },
    Repairing { running_reads: usize },
}

impl CatchUp {
    pub fn new(own: &[Option<Stamp>], theirs: &[Option<Stamp>]) -> Self {
        let their_stamp = |region: usize| theirs.get(region).copied().unwrap_or(Some(Stamp::ZEROS));
        let may_differ = |region: &usize| own[*region].is_none() || own[*region] != their_stamp(*region);
        Self {
            regions: (0..own.len()).filter(may_differ).collect(),
            next_block: 0,
            chunks: VecDeque::new(),
            is_service_busy: false,
        }
    }

    pub fn is_finished(&self) -> bool {
        self.regions.is_empty()
    }

    pub fn is_equal(&self, region: usize) -> bool {
        !self.regions.contains(&region)
    }

    /// Permits the next chunk, however busy the service is.
    pub fn stop_yielding(&mut self) {
        self.is_service_busy = false;
    }

    pub fn service_wrote(&mut self, extent: &Extent) {
        self.is_service_busy = true;
        let is_written =
            |chunk: &&mut Chunk| chunk.extent.start < extent.end && extent.start < chunk.extent.end;
        for chunk in self.chunks.iter_mut().filter(is_written) {
            chunk.unequal.retain(|block| !extent.contains(block));
        }
    }

    pub fn own_digests(&mut self, digests: Vec<Digest>) {
        let Some(Chunk { extent, step: Step::Hashing { own, .. }, .. }) = self.chunks.back_mut() else {
            unreachable!("the newest chunk waits for its digests");
        };
        assert_eq!(digests.len() as u64, block_count(extent));
        *own = Some(digests);
    }

    pub fn their_digests(&mut self, digests: Vec<Digest>) -> Result<(), CloseReason> {
        match self.chunks.iter_mut().find(|chunk| matches!(chunk.step, Step::Hashing { theirs: None, .. })) {
            Some(Chunk { extent, step: Step::Hashing { theirs, .. }, .. })
                if digests.len() as u64 == block_count(extent) =>
            {
                *theirs = Some(digests);
                Ok(())
            }
            _ => Err(CloseReason::InvalidMessage),
        }
    }

    pub fn read_done<D>(
        &mut self,
        extent: &Extent,
        data: D,
        stream: &mut Stream,
        effects: &mut Vec<Effect<D>>,
    ) {
        let chunk = self.chunks.iter_mut().find(|chunk| chunk.extent.contains(&extent.start));
        let Some(Chunk { unequal, step: Step::Repairing { running_reads }, .. }) = chunk else {
            unreachable!("a chunk waits for its reads");
        };
        *running_reads -= 1;
        let is_outdated = extent.clone().any(|block| !unequal.contains(&block));
        if !is_outdated {
            unequal.retain(|block| !extent.contains(block));
            stream.send_write(extent, data, effects);
        }
    }

    pub fn advance<D>(
        &mut self,
        settings: &Settings,
        stream: &Stream,
        image: &mut Image,
        effects: &mut Vec<Effect<D>>,
    ) {
        for chunk in &mut self.chunks {
            chunk.advance(stream, image, effects);
        }
        while let Some(chunk) = self.chunks.pop_front_if(|chunk| chunk.is_repaired()) {
            self.finish_chunk(&chunk.extent, stream, image, effects);
        }
        if !self.is_service_busy && self.has_room(settings, stream) {
            self.begin_chunk(stream, image, effects);
        }
    }

    /// The disk hashes one chunk at a time, because the service's next flush waits for that. A service that fills the
    /// connection by itself leaves room for only one chunk.
    fn has_room(&self, settings: &Settings, stream: &Stream) -> bool {
        self.chunks.back().is_none_or(|newest| {
            let share = settings.backlog_of_catch_up();
            !matches!(newest.step, Step::Hashing { own: None, .. })
                && (self.chunks.len() as u64) < share / settings.layout.chunk_blocks
                && stream.backlog() <= share
        })
    }

    fn begin_chunk<D>(&mut self, stream: &Stream, image: &mut Image, effects: &mut Vec<Effect<D>>) {
        let layout = image.layout();
        let mut open = self.regions.iter().map(|region| layout.blocks_of(*region));
        let Some(region) = open.find(|blocks| self.next_block < blocks.end) else { return };
        let first_block = self.next_block.max(region.start);
        let extent = layout.chunk_from(first_block).expect("the region has blocks left");
        self.next_block = extent.end;
        stream.send(ToStandby::Compare { first_block }, effects);
        image.hash(stream.link, extent.clone(), effects);
        let step = Step::Hashing { own: None, theirs: None };
        self.chunks.push_back(Chunk { unequal: extent.clone().collect(), extent, step });
    }

    fn finish_chunk<D>(
        &mut self,
        extent: &Extent,
        stream: &Stream,
        image: &Image,
        effects: &mut Vec<Effect<D>>,
    ) {
        let region = image.layout().region_of(extent.start);
        if extent.end < image.layout().blocks_of(region).end {
            return;
        }
        self.regions.remove(&region);
        if let Some(stamp) = image.stamps()[region] {
            stream.send(ToStandby::Stamp { regions: vec![region], stamp }, effects);
        }
    }
}

impl Chunk {
    fn is_repaired(&self) -> bool {
        self.unequal.is_empty() && matches!(self.step, Step::Repairing { running_reads: 0 })
    }

    fn advance<D>(&mut self, stream: &Stream, image: &mut Image, effects: &mut Vec<Effect<D>>) {
        match &self.step {
            Step::Hashing { own: Some(own), theirs: Some(theirs) } => {
                let position = |block: u64| (block - self.extent.start) as usize;
                self.unequal.retain(|&block| own[position(block)] != theirs[position(block)]);
            }
            // Blocks of a discarded read are read again. There are fewer each time.
            Step::Repairing { running_reads: 0 } => {}
            Step::Hashing { .. } | Step::Repairing { .. } => return,
        }
        let extents = contiguous_extents(&self.unequal);
        self.step = Step::Repairing { running_reads: extents.len() };
        for extent in extents {
            image.read(stream.link, extent, effects);
        }
    }
}

fn contiguous_extents(blocks: &BTreeSet<u64>) -> Vec<Extent> {
    let mut extents: Vec<Extent> = Vec::new();
    for &block in blocks {
        match extents.last_mut() {
            Some(last) if last.end == block => last.end += 1,
            _ => extents.push(block..block + 1),
        }
    }
    extents
}
