//! The side files of a disk. An operation on them takes several steps, each of which may fail or be the last one before a
//! crash.

use super::{
    LAYOUT, SETTINGS,
    disk::{SECTORS, Sector, sectors_of},
};
use crate::sim::rng::Rng;
use cluster_core::volume::{
    Extent, Pieces, Side, SideOperation, UndoLog,
    side::{Kept, SideFile, abandon_after_error, save},
};

pub type Sectors = [Sector; SECTORS];

/// The steps of a save to the undo log that sync.
pub const SYNC_OF_PIECES: usize = 1;
pub const SYNC_OF_MARKS: usize = 3;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Content {
    /// `None`: it is empty.
    pub id: Option<u64>,
    marks: Pieces,
    sectors: Sectors,
}

impl Content {
    pub fn as_found(&self) -> Option<UndoLog> {
        Some(UndoLog { id: self.id?, marked: self.marks.clone() })
    }

    /// The positions and values of the marked sectors.
    pub fn marked(&self) -> impl Iterator<Item = (usize, Sector)> {
        let blocks =
            |piece| piece * SETTINGS.piece_blocks..LAYOUT.blocks.min((piece + 1) * SETTINGS.piece_blocks);
        let positions = self.marks.iter().flat_map(move |piece| sectors_of(&blocks(piece)));
        positions.map(|position| (position, self.sectors[position]))
    }

    /// What a reader gets of this file and the image.
    pub fn over(&self, mut image: Sectors) -> Sectors {
        self.marked().for_each(|(position, value)| image[position] = value);
        image
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::Emptied(id) => *self = Self { id, ..Self::default() },
            Change::Sector(position, value) => self.sectors[position] = value,
            Change::Mark(piece) => self.marks.insert(piece),
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Change {
    Emptied(Option<u64>),
    Sector(usize, Sector),
    Mark(u64),
}

/// It has a cache of its own, which a sync of the image doesn't write.
#[derive(Debug, Default)]
pub struct File {
    durable: Content,
    pub cached: Content,
    unsynced: Vec<Change>,
}

/// How far an operation has come.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    pub done: usize,
    pub fails_at: Option<usize>,
    /// Only planted mistakes skip a step.
    pub skips: Option<usize>,
}

impl File {
    pub fn new(content: Content) -> Self {
        Self { durable: content.clone(), cached: content, unsynced: Vec::new() }
    }

    pub fn after_power_failure(&self, rng: &mut Rng) -> Content {
        let mut content = self.durable.clone();
        self.unsynced.iter().filter(|_| rng.percent(50)).for_each(|change| content.apply(*change));
        content
    }

    /// Runs the product's sequence, and carries out only its next step. Returns the result after the last one.
    pub fn advance(
        &mut self,
        operation: &SideOperation,
        image: &Sectors,
        progress: &mut Progress,
    ) -> Option<Kept> {
        if matches!(operation, SideOperation::Save(..)) && progress.done == 0 && self.cached.id.is_none() {
            return Some(Kept::Abandoned);
        }
        let mut steps = Steps { file: self, image, progress: *progress, next: 0 };
        let result = match operation {
            SideOperation::Save(side, extent) => save(*side, &mut steps, core::slice::from_ref(extent)),
            SideOperation::BeginUndo { id } => {
                let result =
                    steps.take(|file, _| file.change(Change::Emptied(Some(*id)))).and_then(|()| steps.sync());
                abandon_after_error(Side::Undo, &mut steps, result)
            }
            SideOperation::ResumeUndo => {
                let result = steps.sync();
                abandon_after_error(Side::Undo, &mut steps, result)
            }
            SideOperation::BeginView => steps.always(|file| file.change(Change::Emptied(Some(0)))),
            SideOperation::End(_) => steps.always(|file| file.change(Change::Emptied(None))),
            SideOperation::RollBack => unreachable!("it changes the image"),
        };
        progress.done += 1;
        (progress.done >= steps.next).then(|| result.expect("only one step of an operation fails"))
    }

    fn change(&mut self, change: Change) {
        self.cached.apply(change);
        self.unsynced.push(change);
    }
}

struct Steps<'a> {
    file: &'a mut File,
    image: &'a Sectors,
    progress: Progress,
    next: usize,
}

impl Steps<'_> {
    fn take(&mut self, step: impl FnOnce(&mut File, &Sectors)) -> Result<(), ()> {
        let number = self.next;
        self.next += 1;
        if self.progress.fails_at == Some(number) {
            return Err(());
        }
        if number == self.progress.done && self.progress.skips != Some(number) {
            step(self.file, self.image);
        }
        Ok(())
    }

    fn always(&mut self, step: impl FnOnce(&mut File)) -> Result<Kept, ()> {
        self.progress.fails_at = None;
        self.take(|file, _| step(file)).map(|()| Kept::Valid)
    }
}

impl SideFile for Steps<'_> {
    type Error = ();

    fn copy(&mut self, extents: &[Extent]) -> Result<(), ()> {
        self.take(|file, image| {
            extents
                .iter()
                .flat_map(sectors_of)
                .for_each(|position| file.change(Change::Sector(position, image[position])));
        })
    }

    fn mark(&mut self, extents: &[Extent]) -> Result<(), ()> {
        let pieces = extents.iter().cloned().flatten().map(|block| block / SETTINGS.piece_blocks);
        self.take(|file, _| pieces.for_each(|piece| file.change(Change::Mark(piece))))
    }

    fn sync(&mut self) -> Result<(), ()> {
        self.take(|file, _| *file = File::new(file.cached.clone()))
    }

    fn invalidate(&mut self, (): ()) -> Result<(), ()> {
        self.take(|file, _| file.change(Change::Emptied(None)))
    }
}
