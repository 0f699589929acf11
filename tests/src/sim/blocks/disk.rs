//! A disk with a volatile cache. It runs operations in any order that their contract permits, and a power failure keeps
//! any subset of the sectors that weren't synced.

use super::{Data, LAYOUT};
use crate::sim::rng::Rng;
use cluster_core::{
    ids::Generation,
    volume::{Content, Digest, Extent, Header, Operation, Output, Stamp},
};
use core::ops::Range;
use std::collections::VecDeque;

/// A sector holds the number of the write that filled it. Numbers only grow.
pub type Sector = u32;

const SECTORS_PER_BLOCK: usize = LAYOUT.block_bytes as usize / size_of::<Sector>();
pub const SECTORS: usize = LAYOUT.blocks as usize * SECTORS_PER_BLOCK;

pub fn sectors_of(extent: &Extent) -> Range<usize> {
    extent.start as usize * SECTORS_PER_BLOCK..extent.end as usize * SECTORS_PER_BLOCK
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageFile {
    pub header: Header,
    pub stamps: Vec<Option<Stamp>>,
    pub sectors: [Sector; SECTORS],
}

impl ImageFile {
    pub fn new(content: Content) -> Self {
        let header = Header { content, oldest_accepted: Generation(0), had_io_error: false };
        Self { header, stamps: vec![None; LAYOUT.regions()], sectors: [0; SECTORS] }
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
}

#[derive(Debug)]
struct Queued {
    operation: Operation<Data>,
    handling: Handling,
    output: Option<Output<Data>>,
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
}

impl Disk {
    pub fn new(file: ImageFile) -> Self {
        Self { durable: file.clone(), cached: file, unsynced: Vec::new(), queue: VecDeque::new() }
    }

    pub fn is_idle(&self) -> bool {
        self.queue.is_empty()
    }

    pub fn submit(&mut self, operation: Operation<Data>, handling: Handling) {
        self.queue.push_back(Queued { operation, handling, output: None });
    }

    /// Runs one of the operations that may begin.
    pub fn work(&mut self, rng: &mut Rng) {
        let may_begin = |position: &usize| {
            let queued = &self.queue[*position];
            queued.output.is_none() && !self.queue.range(..position).any(|earlier| earlier.blocks(queued))
        };
        let candidates: Vec<usize> = (0..self.queue.len()).filter(may_begin).collect();
        let Some(position) = rng.pick(&candidates) else { return };
        let output = match self.queue[position].handling {
            Handling::Skipped => Output::Done,
            Handling::Correct | Handling::Passable => self.execute(self.queue[position].operation.clone()),
        };
        self.queue[position].output = Some(output);
    }

    /// The oldest operation, if it is done.
    pub fn take_result(&mut self) -> Option<(Operation<Data>, Output<Data>)> {
        let output = self.queue.front_mut()?.output.take()?;
        Some((self.queue.pop_front()?.operation, output))
    }

    pub fn abandon_operations(&mut self) {
        self.queue.clear();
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
        }
        Output::Done
    }

    fn change(&mut self, change: Change) {
        self.cached.apply(change);
        self.unsynced.push(change);
    }
}
