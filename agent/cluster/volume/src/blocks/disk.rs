//! Carries out operations on the image: concurrently where `Operation::must_follow` permits it, with results in order.

use super::{
    aio::{self, Aio, Transfer},
    sides::Sides,
};
use crate::{
    buffer::{Blocks, Buffer},
    image::{BLOCK_BYTES, DATA_OFFSET, Image, has_shrunk},
};
use aws_lc_rs::digest::{SHA256, digest};
use cluster_core::volume::{Digest, Extent, IoId, LinkId, Operation, Output, SideOperation, side::Kept};
use std::{collections::VecDeque, fs::File, io, os::fd::OwnedFd};

/// The rest of the kernel's queue is for the service's reads.
const STARTED_MAX: usize = aio::DEPTH / 2;
/// With this many operations or bytes in the queue, no more input is read.
const QUEUED_MAX: usize = 4_096;
const QUEUED_BYTES_MAX: usize = 12 << 20;

const SPARE_BUFFERS_MAX: usize = 16;
/// Larger writes are bulk data, which is rarely synced block by block.
const SMALL_WRITE_BLOCKS: u64 = 8;

/// Who gets the result of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    Protocol,
    OwnVerification,
    VerificationOf(LinkId),
}

pub enum Done {
    Operation(Client, Output<Blocks>),
    Read(IoId, Buffer),
    /// All operations are abandoned, and none is running.
    Failed(io::Error),
}

enum Purpose {
    Operation { number: usize },
    Read(IoId),
}

struct Queued {
    operation: Operation<Blocks>,
    client: Client,
    output: Option<Output<Blocks>>,
    /// It has begun before its turn.
    is_early: bool,
}

/// A read of the service that overlaps a queued write.
struct DeferredRead {
    io: IoId,
    extent: Extent,
    /// The number of the last such write.
    after: usize,
}

pub struct Disk {
    pub image: Image,
    pub sides: Sides,
    aio: Aio<Purpose>,
    queue: VecDeque<Queued>,
    queued_bytes: usize,
    /// The number of the queue's first operation.
    first: usize,
    /// How many operations at the front of the queue have been started.
    started: usize,
    /// The operations on side files in the queue, other than saves. A save must not pass them.
    side_barriers: usize,
    has_unsynced_writes: bool,
    deferred_reads: Vec<DeferredRead>,
    reads: VecDeque<Done>,
    error: Option<io::Error>,
    /// Of earlier reads. Clearing a new buffer would cost as much as copying it.
    spare_buffers: VecDeque<Buffer>,
}

impl Disk {
    pub fn new(image: Image, undo_log: Option<File>) -> io::Result<Self> {
        let aio = Aio::new()?;
        Ok(Self {
            sides: Sides::new(&image.file, undo_log, aio.signal.try_clone()?)?,
            image,
            aio,
            queue: VecDeque::new(),
            queued_bytes: 0,
            first: 0,
            started: 0,
            side_barriers: 0,
            // An earlier process may have left some.
            has_unsynced_writes: true,
            deferred_reads: Vec::new(),
            reads: VecDeque::new(),
            error: None,
            spare_buffers: VecDeque::new(),
        })
    }

    pub const fn signal(&self) -> &OwnedFd {
        &self.aio.signal
    }

    pub fn has_room(&self) -> bool {
        self.aio.running() + self.deferred_reads.len() < aio::DEPTH
            && self.queue.len() < QUEUED_MAX
            && self.queued_bytes < QUEUED_BYTES_MAX
    }

    pub fn waits_s(&self) -> u64 {
        let starts = self.aio.oldest_start().into_iter().chain(self.sides.oldest_save());
        starts.min().map_or(0, |since| since.elapsed().as_secs())
    }

    pub fn push(&mut self, operation: Operation<Blocks>, client: Client) {
        self.queued_bytes += written_bytes(&operation);
        let mut queued = Queued { operation, client, output: None, is_early: false };
        match &queued.operation {
            Operation::Side(save @ SideOperation::Save(..)) if self.side_barriers == 0 => {
                queued.is_early = true;
                queued.output = self.sides.start(self.first + self.queue.len(), save.clone()).map(output_of);
            }
            Operation::Side(SideOperation::Save(..)) => {}
            Operation::Side(_) => self.side_barriers += 1,
            _ => {}
        }
        self.queue.push_back(queued);
    }

    /// A read of the service needs no place in the order. It waits only for the queued writes that it overlaps, because these
    /// may have been answered.
    pub fn read(&mut self, io: IoId, extent: Extent) {
        let read = Operation::Read(extent.clone());
        let is_awaited = |queued: &Queued| {
            matches!(queued.operation, Operation::Write(..)) && read.must_follow(&queued.operation)
        };
        match self.queue.iter().rposition(is_awaited) {
            Some(position) => {
                self.deferred_reads.push(DeferredRead { io, extent, after: self.first + position });
            }
            None => self.start_service_read(io, &extent),
        }
    }

    fn start_service_read(&mut self, io: IoId, extent: &Extent) {
        if self.error.is_none() {
            self.error = self.submit_read(extent, Purpose::Read(io)).err();
        }
    }

    pub fn recycle(&mut self, buffer: Buffer) {
        self.spare_buffers.push_front(buffer);
        self.spare_buffers.truncate(SPARE_BUFFERS_MAX);
    }

    pub fn free_spare_buffers(&mut self) {
        self.spare_buffers.clear();
    }

    /// Takes the results from the kernel, and from the threads of side files.
    pub fn collect(&mut self) -> io::Result<()> {
        for (purpose, result) in self.aio.completed()? {
            match (purpose, result) {
                (_, Err(error)) => self.error = Some(error),
                (Purpose::Read(io), Ok(Transfer::Read(buffer))) => {
                    self.reads.push_back(Done::Read(io, buffer))
                }
                (Purpose::Read(_), Ok(_)) => unreachable!("a read returns its buffer"),
                (Purpose::Operation { number }, Ok(transfer)) => {
                    let queued = &mut self.queue[number - self.first];
                    queued.output = Some(match (&queued.operation, transfer) {
                        (Operation::Hash(_), Transfer::Read(buffer)) => Output::Digests(digests(&buffer)),
                        (_, Transfer::Read(buffer)) => Output::Data(buffer.into()),
                        _ => Output::Done,
                    });
                }
            }
        }
        while let Some((number, result)) = self.sides.next_outcome() {
            match result {
                Ok(kept) => self.queue[number - self.first].output = Some(output_of(kept)),
                Err(error) => self.error = Some(error),
            }
        }
        Ok(())
    }

    /// Starts what may start, and returns the next result. Must be called until there is none.
    pub fn advance(&mut self) -> Option<Done> {
        if let Some(read) = self.reads.pop_front() {
            return Some(read);
        }
        while self.aio.running() < aio::DEPTH
            && let Some(position) = self.deferred_reads.iter().position(|read| read.after < self.first)
        {
            let DeferredRead { io, extent, .. } = self.deferred_reads.remove(position);
            self.start_service_read(io, &extent);
        }
        while self.error.is_none() && self.may_start_next() {
            self.error = self.start_next().err();
        }
        if self.error.is_some() {
            return self.abandon();
        }
        let output = self.queue.front_mut().filter(|_| self.started > 0)?.output.take()?;
        let queued = self.queue.pop_front()?;
        self.first += 1;
        self.started -= 1;
        self.queued_bytes -= written_bytes(&queued.operation);
        if matches!(&queued.operation, Operation::Side(side) if !matches!(side, SideOperation::Save(..))) {
            self.side_barriers -= 1;
        }
        Some(Done::Operation(queued.client, output))
    }

    fn abandon(&mut self) -> Option<Done> {
        let error = self.error.take_if(|_| self.aio.running() == 0 && self.sides.is_idle())?;
        self.queue.clear();
        self.deferred_reads.clear();
        self.started = 0;
        self.side_barriers = 0;
        self.queued_bytes = 0;
        self.has_unsynced_writes = true;
        Some(Done::Failed(error))
    }

    fn may_start_next(&self) -> bool {
        let Some(next) = self.queue.get(self.started) else { return false };
        let mut running = self.queue.range(..self.started).filter(|earlier| earlier.output.is_none());
        self.started < STARTED_MAX
            && self.aio.running() < aio::DEPTH
            && !running.any(|earlier| next.operation.must_follow(&earlier.operation))
    }

    fn start_next(&mut self) -> io::Result<()> {
        let position = self.started;
        self.started += 1;
        let purpose = Purpose::Operation { number: self.first + position };
        match self.queue[position].operation.clone() {
            Operation::Read(extent) | Operation::Hash(extent) => return self.submit_read(&extent, purpose),
            Operation::Write(extent, data) => {
                if extent.end - extent.start <= SMALL_WRITE_BLOCKS && self.aio.running() == 0 {
                    self.image.initialize_from(offset_of(&extent))?;
                }
                self.has_unsynced_writes = true;
                return self.aio.submit(&self.image.file, offset_of(&extent), Transfer::Write(data), purpose);
            }
            Operation::Sync if has_shrunk(&self.image.file, self.image.capacity_bytes) => {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            Operation::Sync if self.has_unsynced_writes => {
                self.has_unsynced_writes = false;
                return self.aio.submit(&self.image.file, 0, Transfer::Sync, purpose);
            }
            Operation::Sync => {}
            Operation::Side(_) if self.queue[position].is_early => return Ok(()),
            Operation::Side(operation) => {
                self.has_unsynced_writes |= operation == SideOperation::RollBack;
                self.queue[position].output =
                    self.sides.start(self.first + position, operation).map(output_of);
                return Ok(());
            }
            // These two are rare, and so they are written at once.
            Operation::SetStamp { region, stamp } => {
                self.has_unsynced_writes = true;
                self.image.set_stamp(region, stamp)?;
            }
            Operation::SetHeader(header) => {
                self.has_unsynced_writes = true;
                self.image.set_header(header)?;
            }
        }
        self.queue[position].output = Some(Output::Done);
        Ok(())
    }

    fn submit_read(&mut self, extent: &Extent, purpose: Purpose) -> io::Result<()> {
        let length = ((extent.end - extent.start) * BLOCK_BYTES) as usize;
        let spare = self.spare_buffers.iter().position(|spare| spare.len() == length);
        let buffer = spare
            .and_then(|position| self.spare_buffers.remove(position))
            .unwrap_or_else(|| Buffer::zeroed(length));
        self.aio.submit(&self.image.file, offset_of(extent), Transfer::Read(buffer), purpose)
    }
}

const fn offset_of(extent: &Extent) -> u64 {
    DATA_OFFSET + extent.start * BLOCK_BYTES
}

const fn output_of(kept: Kept) -> Output<Blocks> {
    match kept {
        Kept::Valid => Output::Done,
        Kept::Abandoned => Output::Abandoned,
    }
}

fn written_bytes(operation: &Operation<Blocks>) -> usize {
    if let Operation::Write(_, data) = operation { data.as_ref().len() } else { 0 }
}

/// Most blocks of a young volume are zeros. Their digest is zeros, too, which saves hashing them.
fn digests(blocks: &[u8]) -> Vec<Digest> {
    const ZEROS: &[u8] = &[0; BLOCK_BYTES as usize];
    let of = |block: &[u8]| {
        if block == ZEROS {
            Digest::default()
        } else {
            digest(&SHA256, block).as_ref().try_into().expect("SHA-256 has 32 bytes")
        }
    };
    blocks.chunks(ZEROS.len()).map(of).collect()
}

#[cfg(test)]
#[path = "disk_tests.rs"]
mod tests;
