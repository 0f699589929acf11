//! A disk with a volatile cache. It runs operations in any order that their contract permits, and a power failure keeps
//! any subset of the sectors that weren't synced.

use super::{
    Data, LAYOUT,
    side::{self, Progress, Sectors},
};
use crate::sim::rng::Rng;
use cluster_core::volume::{
    Content, Digest, Extent, Header, Operation, Output, Side, SideOperation, Stamp, side::Kept,
};
use core::ops::Range;
use std::collections::VecDeque;

/// A sector holds the number of the write that filled it. Numbers only grow.
pub type Sector = u32;

const SECTORS_PER_BLOCK: usize = LAYOUT.block_bytes as usize / size_of::<Sector>();
pub const SECTORS: usize = LAYOUT.blocks as usize * SECTORS_PER_BLOCK;

/// How many operations on a side file fail.
const SIDE_FAILURES_PERCENT: u64 = 4;

pub fn sectors_of(extent: &Extent) -> Range<usize> {
    extent.start as usize * SECTORS_PER_BLOCK..extent.end as usize * SECTORS_PER_BLOCK
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageFile {
    pub header: Header,
    pub stamps: Vec<Option<Stamp>>,
    pub sectors: [Sector; SECTORS],
    /// Only for the checker: the sectors when its last undo log began.
    pub before_undo: Sectors,
}

impl ImageFile {
    pub fn new(content: Content) -> Self {
        let (header, sectors) = (Header::new(content), [0; SECTORS]);
        Self { header, stamps: vec![None; LAYOUT.regions()], sectors, before_undo: sectors }
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::Sector(position, value) => self.sectors[position] = value,
            Change::Stamp(region, stamp) => self.stamps[region] = stamp,
            Change::Header(header) => self.header = header,
        }
    }

    fn read(&self, extent: &Extent) -> Data {
        self.sectors[sectors_of(extent)].iter().flat_map(|sector| sector.to_le_bytes()).collect()
    }

    /// A block is shorter than a digest, so it is its own.
    fn digest(&self, block: u64) -> Digest {
        let mut bytes = self.read(&(block..block + 1));
        bytes.resize(size_of::<Digest>(), 0);
        bytes.try_into().expect("it has the length of a digest")
    }
}

#[derive(Clone, Copy, Debug)]
enum Change {
    Sector(usize, Sector),
    Stamp(usize, Option<Stamp>),
    Header(Header),
}

/// How an operation is carried out. Only planted mistakes deviate from the contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handling {
    Correct,
    Skipped,
    /// Later writes don't wait for it.
    Passable,
    /// An operation on a side file lacks the step with this number.
    SkipsStep(usize),
    /// An operation on a side file doesn't sync after a failure.
    FailsWithoutSync,
}

#[derive(Debug)]
struct Queued {
    operation: Operation<Data>,
    handling: Handling,
    output: Option<Output<Data>>,
    progress: Progress,
}

impl Queued {
    fn blocks(&self, later: &Self) -> bool {
        let is_passed =
            self.handling == Handling::Passable && matches!(later.operation, Operation::Write(..));
        self.output.is_none() && !is_passed && later.operation.must_follow(&self.operation)
    }
}

#[derive(Debug)]
pub struct Disk {
    durable: ImageFile,
    /// What a read returns.
    pub cached: ImageFile,
    unsynced: Vec<Change>,
    queue: VecDeque<Queued>,
    pub undo_log: side::File,
    view: side::File,
    /// Only for the checker: the image when the view began.
    viewed: ImageFile,
}

impl Disk {
    pub fn new(file: ImageFile) -> Self {
        Self {
            durable: file.clone(),
            viewed: file.clone(),
            cached: file,
            unsynced: Vec::new(),
            queue: VecDeque::new(),
            undo_log: side::File::default(),
            view: side::File::default(),
        }
    }

    pub fn is_idle(&self) -> bool {
        self.queue.is_empty()
    }

    pub fn submit(&mut self, operation: Operation<Data>, handling: Handling) {
        self.queue.push_back(Queued { operation, handling, output: None, progress: Progress::default() });
    }

    /// Runs one of the operations that may begin.
    pub fn work(&mut self, rng: &mut Rng) {
        let may_begin = |position: &usize| {
            let queued = &self.queue[*position];
            queued.output.is_none() && !self.queue.range(..position).any(|earlier| earlier.blocks(queued))
        };
        let candidates: Vec<usize> = (0..self.queue.len()).filter(may_begin).collect();
        let Some(position) = rng.pick(&candidates) else { return };
        self.queue[position].output = match self.queue[position].operation.clone() {
            _ if self.queue[position].handling == Handling::Skipped => Some(Output::Done),
            Operation::Side(operation) if operation != SideOperation::RollBack => {
                self.advance_side(position, &operation, rng)
            }
            operation => Some(self.execute(operation)),
        };
    }

    fn advance_side(
        &mut self,
        position: usize,
        operation: &SideOperation,
        rng: &mut Rng,
    ) -> Option<Output<Data>> {
        let Queued { handling, progress, .. } = &mut self.queue[position];
        if progress.done == 0 {
            progress.fails_at =
                rng.percent(SIDE_FAILURES_PERCENT).then(|| rng.below(side::SYNC_OF_MARKS + 1));
            progress.skips = match *handling {
                Handling::SkipsStep(step) => progress.fails_at.is_none().then_some(step),
                Handling::FailsWithoutSync => progress.fails_at.map(|step| step + 2),
                Handling::Correct | Handling::Skipped | Handling::Passable => None,
            };
        }
        let file = match operation {
            SideOperation::BeginView => {
                self.viewed.clone_from(&self.cached);
                &mut self.view
            }
            SideOperation::BeginUndo { .. } => {
                self.cached.before_undo = self.cached.sectors;
                self.durable.before_undo = self.cached.sectors;
                &mut self.undo_log
            }
            SideOperation::Save(Side::View, _) | SideOperation::End(Side::View) => &mut self.view,
            _ => &mut self.undo_log,
        };
        Some(match file.advance(operation, &self.cached.sectors, progress)? {
            Kept::Valid => Output::Done,
            Kept::Abandoned => Output::Abandoned,
        })
    }

    /// Whether an operation on a side file has begun, and isn't done.
    pub fn is_amid_side_operation(&self) -> bool {
        self.queue.iter().any(|queued| queued.progress.done > 0 && queued.output.is_none())
    }

    /// While a view is valid: the image when it began, and what its reader would get now.
    pub fn view(&self) -> Option<(&ImageFile, Sectors)> {
        self.view.cached.id.map(|_| (&self.viewed, self.view.cached.over(self.cached.sectors)))
    }

    /// The oldest operation, if it is done.
    pub fn take_result(&mut self) -> Option<(Operation<Data>, Output<Data>)> {
        let output = self.queue.front_mut()?.output.take()?;
        Some((self.queue.pop_front()?.operation, output))
    }

    pub fn abandon_operations(&mut self) {
        self.queue.clear();
        self.view = side::File::default();
    }

    /// One of the states that a power failure could leave now.
    pub fn after_power_failure(&self, rng: &mut Rng) -> ImageFile {
        let mut file = self.durable.clone();
        for change in &self.unsynced {
            match *change {
                Change::Stamp(region, _) if rng.percent(10) => file.apply(Change::Stamp(region, None)),
                change if rng.percent(50) => file.apply(change),
                _ => {}
            }
        }
        file
    }

    pub fn lose_cache(&mut self, rng: &mut Rng) {
        self.cached = self.after_power_failure(rng);
        self.undo_log = side::File::new(self.undo_log.after_power_failure(rng));
        self.sync();
    }

    pub fn sync(&mut self) {
        self.durable.clone_from(&self.cached);
        self.unsynced.clear();
    }

    fn execute(&mut self, operation: Operation<Data>) -> Output<Data> {
        match operation {
            Operation::Read(extent) => return Output::Data(self.cached.read(&extent)),
            Operation::Hash(extent) => {
                return Output::Digests(extent.map(|block| self.cached.digest(block)).collect());
            }
            Operation::Write(extent, data) => {
                for (position, bytes) in sectors_of(&extent).zip(data.as_chunks().0) {
                    self.change(Change::Sector(position, Sector::from_le_bytes(*bytes)));
                }
            }
            Operation::SetStamp { region, stamp } => self.change(Change::Stamp(region, stamp)),
            Operation::SetHeader(header) => self.change(Change::Header(header)),
            Operation::Sync => self.sync(),
            Operation::Side(_roll_back) => {
                for (position, value) in Vec::from_iter(self.undo_log.cached.marked()) {
                    self.change(Change::Sector(position, value));
                }
            }
        }
        Output::Done
    }

    fn change(&mut self, change: Change) {
        self.cached.apply(change);
        self.unsynced.push(change);
    }
}
