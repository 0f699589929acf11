//! Knows all that services have written and flushed, and judges images by that.

use super::{
    Data, LAYOUT,
    disk::{Disk, ImageFile, SECTORS, Sector, sectors_of},
};
use crate::sim::rng::Rng;
use cluster_core::{
    ids::Generation,
    volume::{Content, Event, Extent, IoId, Stamp},
};
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    #[error("an image that may be promoted, or was promoted, lacks a flushed write")]
    LostFlush,
    #[error("an image claims to be consistent, but no power failure could have left it so")]
    ImpossibleImage,
    #[error("regions with equal stamps differ")]
    WrongStamp,
    #[error("an image that the ledger relies on is marked inconsistent")]
    UnusableSuccessor,
    #[error("an undo log doesn't lead back to the state in which it began")]
    WrongUndo,
    #[error("a view doesn't show the consistent state in which it began")]
    WrongView,
    #[error("two consistent standbys catch up at the same time")]
    ConcurrentCatchUps,
    #[error("the queue for a standby exceeds its limit")]
    UnboundedQueue,
    #[error("a server has rejected a valid request or message")]
    Misunderstanding,
    #[error("the volume doesn't serve with three equal copies after the faults")]
    NoRecovery,
}

const WRITE_BLOCKS_MAX: u64 = 3;

type Sectors = [Sector; SECTORS];

#[derive(Debug)]
enum Request {
    /// `flushed` is what the service knew to be durable when it began the write.
    Write {
        extent: Extent,
        flushed: Sectors,
    },
    Flush {
        completed: Sectors,
    },
}

/// What the service of one generation has seen.
#[derive(Debug)]
struct Mount {
    initial: Sectors,
    completed: Sectors,
    flushed: Sectors,
    /// The images with which later primaries continued from this generation.
    successors: Vec<Sectors>,
}

#[derive(Debug, Default)]
pub struct Checker {
    /// The id of a request is its position plus one, and a write fills its sectors with that.
    requests: Vec<(Generation, Request)>,
    mounts: BTreeMap<Generation, Mount>,
    stamped: BTreeMap<(usize, Stamp), Vec<Sector>>,
}

fn contains(sectors: &Sectors, required: &Sectors) -> bool {
    sectors.iter().zip(required).all(|(found, required)| found >= required)
}

pub fn require(condition: bool, otherwise: Violation) -> Result<(), Violation> {
    if condition { Ok(()) } else { Err(otherwise) }
}

impl Checker {
    /// Notes the image with which a generation begins, if it is new. `parent` is unset if a loss was accepted.
    pub fn note_generation(&mut self, generation: Generation, initial: Sectors, parent: Option<Generation>) {
        if self.mounts.contains_key(&generation) {
            return;
        }
        self.mounts.insert(
            generation,
            Mount { initial, completed: initial, flushed: initial, successors: Vec::new() },
        );
        if let Some(parent) = parent.and_then(|parent| self.mounts.get_mut(&parent)) {
            parent.successors.push(initial);
        }
    }

    fn begin_write(&mut self, generation: Generation, extent: Extent) -> IoId {
        self.begin(generation, Request::Write { extent, flushed: self.mounts[&generation].flushed })
    }

    fn begin_flush(&mut self, generation: Generation) -> IoId {
        self.begin(generation, Request::Flush { completed: self.mounts[&generation].completed })
    }

    fn begin(&mut self, generation: Generation, request: Request) -> IoId {
        self.requests.push((generation, request));
        IoId(self.requests.len() as u64)
    }

    pub fn is_flush(&self, io: IoId) -> bool {
        matches!(self.requests[io.0 as usize - 1].1, Request::Flush { .. })
    }

    pub fn complete(&mut self, io: IoId) -> Result<(), Violation> {
        let (generation, request) = &self.requests[io.0 as usize - 1];
        let mount = self.mounts.get_mut(generation).expect("the request has found it");
        match request {
            Request::Write { extent, .. } => {
                for sector in &mut mount.completed[sectors_of(extent)] {
                    *sector = (*sector).max(io.0 as Sector);
                }
            }
            Request::Flush { completed } => {
                for (flushed, completed) in mount.flushed.iter_mut().zip(completed) {
                    *flushed = (*flushed).max(*completed);
                }
            }
        }
        require(mount.successors.iter().all(|image| contains(image, &mount.flushed)), Violation::LostFlush)
    }

    /// Whether the image has all that services have flushed up to this generation.
    pub fn has_all_flushes(&self, generation: Generation, file: &ImageFile) -> bool {
        let mut mounts = self.mounts.range(..=generation).map(|(_, mount)| mount);
        mounts.all(|mount| mount.flushed == mount.initial || contains(&file.sectors, &mount.flushed))
    }

    /// Begins a flush, or a write that begins in these blocks.
    pub fn random_request(&mut self, generation: Generation, blocks: &Extent, rng: &mut Rng) -> Event<Data> {
        if rng.percent(25) {
            return Event::Flush(self.begin_flush(generation));
        }
        let first_block = rng.between(blocks.start, blocks.end);
        let extent = first_block..LAYOUT.blocks.min(first_block + rng.between(1, WRITE_BLOCKS_MAX + 1));
        let io = self.begin_write(generation, extent.clone());
        Event::Write {
            io,
            first_block,
            data: (io.0 as Sector).to_le_bytes().repeat(sectors_of(&extent).len()),
        }
    }

    /// Lets the disk run one operation, and notes a generation that begins with it.
    pub fn watch_disk(&mut self, disk: &mut Disk, rng: &mut Rng) {
        let before = disk.cached.header;
        disk.work(rng);
        if let (Content::Consistent(parent), Content::Consistent(generation)) =
            (before.content, disk.cached.header.content)
        {
            self.note_generation(generation, disk.cached.sectors, (!before.had_io_error).then_some(parent));
        }
    }

    pub fn has_exactly_all_writes(&self, generation: Generation, file: &ImageFile) -> bool {
        file.header.content == Content::Consistent(generation)
            && file.sectors == self.mounts[&generation].completed
    }

    pub fn check(&mut self, file: &ImageFile, may_be_promoted: bool) -> Result<(), Violation> {
        if file.header.had_io_error {
            return Ok(());
        }
        self.check_stamps(file)?;
        let Content::Consistent(generation) = file.header.content else {
            return require(!may_be_promoted, Violation::UnusableSuccessor);
        };
        if may_be_promoted {
            // A later generation in which nothing has happened may have been forgotten by its own primary.
            let has_flushes = |mount: &Mount| contains(&file.sectors, &mount.flushed);
            let mut later = self.mounts.range(generation..).map(|(_, mount)| mount);
            require(has_flushes(&self.mounts[&generation]), Violation::LostFlush)?;
            require(
                later.all(|mount| mount.flushed == mount.initial || has_flushes(mount)),
                Violation::LostFlush,
            )?;
        }
        require(self.is_possible(generation, &file.sectors), Violation::ImpossibleImage)
    }

    /// Judges the view, and the undo log with which a power failure could leave this image.
    pub fn check_side_files(&self, disk: &Disk, file: &ImageFile, rng: &mut Rng) -> Result<(), Violation> {
        if let Some((began, shown)) = disk.view() {
            let is_possible = |generation| self.is_possible(generation, &shown);
            let is_consistent =
                matches!(began.header.content, Content::Consistent(generation) if is_possible(generation));
            require(shown == began.sectors && is_consistent, Violation::WrongView)?;
        }
        let Some(undo) = file.header.undo.filter(|_| !file.header.had_io_error) else { return Ok(()) };
        let log = disk.undo_log.after_power_failure(rng);
        let is_right = || {
            log.over(file.sectors) == file.before_undo && self.is_possible(undo.generation, &file.before_undo)
        };
        require(log.id != Some(undo.id) || is_right(), Violation::WrongUndo)
    }

    fn check_stamps(&mut self, file: &ImageFile) -> Result<(), Violation> {
        for (region, stamp) in file.stamps.iter().enumerate() {
            let Some(stamp) = stamp else { continue };
            let sectors = &file.sectors[sectors_of(&LAYOUT.blocks_of(region))];
            let first_seen = self.stamped.entry((region, *stamp)).or_insert_with(|| sectors.to_vec());
            require(first_seen == sectors, Violation::WrongStamp)?;
        }
        Ok(())
    }

    /// A file system relies on this: if a write is there, so is all that was flushed before that write began.
    fn is_possible(&self, generation: Generation, sectors: &Sectors) -> bool {
        let initial = &self.mounts[&generation].initial;
        let mut newest: Option<(Sector, &Sectors)> = None;
        for (position, &value) in
            sectors.iter().enumerate().filter(|(position, value)| initial[*position] != **value)
        {
            match (value as usize).checked_sub(1).map(|index| &self.requests[index]) {
                Some((writer, Request::Write { extent, flushed }))
                    if *writer == generation && sectors_of(extent).contains(&position) =>
                {
                    newest = newest.max(Some((value, flushed)));
                }
                _ => return false,
            }
        }
        newest.is_none_or(|(_, flushed)| contains(sectors, flushed))
    }
}
