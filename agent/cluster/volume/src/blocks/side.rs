//! Carries out the operations on one side file, in a thread of its own.
//!
//! A write to a sparse file may wait for the journal of the host's file system, even if it is asynchronous. That must not
//! hold up the thread that serves the volume.

use super::aio::{Aio, Transfer};
use crate::{
    buffer::Buffer,
    image::{DATA_OFFSET, read},
    say,
    side_file::{self, PIECE_BYTES, offset_of_piece, pieces_of},
    view::protocol::ViewMessage,
};
use cluster_core::volume::{
    Extent, Side, SideOperation,
    side::{Kept, SideFile, abandon_after_error, save},
};
use std::{
    fs::File,
    io,
    net::Shutdown,
    os::{
        fd::OwnedFd,
        unix::{fs::FileExt as _, net::UnixStream},
    },
    sync::{
        Arc,
        mpsc::{self, Receiver, Sender},
    },
    thread,
};

/// This many pieces are in memory at a time.
const PIECES_AT_ONCE: usize = 32;
const STACK_BYTES: usize = 128 << 10;

/// The number of an operation in the disk's queue, and its result.
pub type Outcome = (usize, io::Result<Kept>);
type Job = (usize, SideOperation);

/// Where a thread reports.
#[derive(Clone)]
pub struct Reporter {
    pub outcomes: Sender<Outcome>,
    pub signal: Arc<OwnedFd>,
}

pub struct ViewFiles {
    pub saved: File,
    pub marks: File,
    pub reader: Arc<UnixStream>,
}

pub enum Target {
    View(ViewFiles),
    Undo(File),
}

/// The thread closes its files and ends when this is dropped.
pub struct SideThread(Sender<Job>);

impl SideThread {
    pub fn start(image: &File, target: Target, reporter: Reporter) -> io::Result<Self> {
        let (jobs, queue) = mpsc::channel();
        let image = image.try_clone()?;
        let run = move || Worker { image, target, aio: None, is_invalid: false }.run(&queue, &reporter);
        thread::Builder::new().stack_size(STACK_BYTES).spawn(run)?;
        Ok(Self(jobs))
    }

    pub fn push(&self, number: usize, operation: SideOperation) {
        self.0.send((number, operation)).expect("the thread runs while it can get work");
    }
}

struct Worker {
    image: File,
    target: Target,
    /// Most copies never need it. Each transfer has the number of its piece.
    aio: Option<Aio<u64>>,
    is_invalid: bool,
}

impl Worker {
    fn run(&mut self, queue: &Receiver<Job>, reporter: &Reporter) {
        while let Ok(first) = queue.recv() {
            let jobs: Vec<Job> = [first].into_iter().chain(queue.try_iter()).collect();
            let is_save = |job: &Job| matches!(job.1, SideOperation::Save(..));
            for batch in jobs.chunk_by(|one, next| is_save(one) && is_save(next)) {
                let result = self.carry_out(batch);
                for (number, _) in batch {
                    let result =
                        result.as_ref().copied().map_err(|error| io::Error::other(error.to_string()));
                    let _exits = reporter.outcomes.send((*number, result));
                }
                let _already_signalled = rustix::io::write(&reporter.signal, &1_u64.to_ne_bytes());
                // Freeing a large log takes a while, and nothing needs to wait for that.
                if batch[0].1 == SideOperation::End(Side::Undo) {
                    let _emptied_by_the_next = self.file().set_len(0);
                }
            }
        }
    }

    fn carry_out(&mut self, batch: &[Job]) -> io::Result<Kept> {
        match &batch[0].1 {
            SideOperation::BeginUndo { id } => {
                self.is_invalid = false;
                let result = side_file::begin_log(self.file(), *id).and_then(|()| self.sync());
                abandon_after_error(Side::Undo, self, result)
            }
            SideOperation::ResumeUndo => {
                let result = self.sync();
                abandon_after_error(Side::Undo, self, result)
            }
            SideOperation::Save(..) if self.is_invalid => Ok(Kept::Abandoned),
            SideOperation::Save(side, _) => {
                let extent = |job: &Job| match &job.1 {
                    SideOperation::Save(_, extent) => Some(extent.clone()),
                    _ => None,
                };
                save(*side, self, &Vec::from_iter(batch.iter().filter_map(extent)))
            }
            SideOperation::RollBack => self.roll_back().map(|()| Kept::Valid),
            SideOperation::BeginView | SideOperation::End(_) => Ok(Kept::Valid),
        }
    }

    const fn file(&self) -> &File {
        match &self.target {
            Target::View(ViewFiles { saved: file, .. }) | Target::Undo(file) => file,
        }
    }

    fn roll_back(&self) -> io::Result<()> {
        let capacity_bytes = self.image.metadata()?.len().saturating_sub(DATA_OFFSET);
        let log = side_file::read_log(self.file(), capacity_bytes)?;
        let log = log.ok_or_else(|| io::Error::other("the undo log is damaged"))?;
        for offset in log.marked.iter().map(offset_of_piece) {
            self.image.write_all_at(&read(self.file(), offset, PIECE_BYTES as usize)?, offset)?;
        }
        Ok(())
    }

    fn copy_pieces(&self, aio: &mut Aio<u64>, pieces: &[u64]) -> io::Result<()> {
        let file = self.file();
        let end = pieces.iter().max().map_or(0, |last| offset_of_piece(last + 1));
        if file.metadata()?.len() < end {
            file.set_len(end)?;
        }
        for piece in pieces {
            let buffer = Buffer::zeroed(PIECE_BYTES as usize);
            aio.submit(&self.image, offset_of_piece(*piece), Transfer::Read(buffer), *piece)?;
        }
        let contents = aio.finish_all()?;
        side_file::check_space(file, pieces.len() as u64 * PIECE_BYTES)?;
        for (piece, transfer) in contents {
            let Transfer::Read(content) = transfer else { unreachable!("a read returns its buffer") };
            if content.iter().any(|byte| *byte != 0) {
                aio.submit(file, offset_of_piece(piece), Transfer::Write(content.into()), piece)?;
            }
        }
        aio.finish_all().map(drop)
    }
}

impl SideFile for Worker {
    type Error = io::Error;

    fn copy(&mut self, extents: &[Extent]) -> io::Result<()> {
        // After an error it is dropped, which waits for the transfers that still run.
        let mut aio = self.aio.take().map_or_else(Aio::new, Ok)?;
        let pieces: Vec<u64> = extents.iter().flat_map(pieces_of).collect();
        pieces.chunks(PIECES_AT_ONCE).try_for_each(|pieces| self.copy_pieces(&mut aio, pieces))?;
        self.aio = Some(aio);
        Ok(())
    }

    fn mark(&mut self, extents: &[Extent]) -> io::Result<()> {
        let (Target::View(ViewFiles { marks, .. }) | Target::Undo(marks)) = &self.target;
        side_file::mark(marks, extents.iter().flat_map(pieces_of))
    }

    fn sync(&mut self) -> io::Result<()> {
        self.file().sync_data()
    }

    fn invalidate(&mut self, cause: io::Error) -> io::Result<()> {
        match &self.target {
            Target::View(files) => end_view(&files.reader, &cause.to_string()),
            Target::Undo(file) => {
                say(format_args!(
                    "this copy can't be used until it has caught up, because its undo log has failed: {cause}"
                ));
                file.set_len(0)?;
            }
        }
        self.is_invalid = true;
        Ok(())
    }
}

/// The reader checks its connection after each read. Only the first cause arrives.
pub fn end_view(reader: &UnixStream, cause: &str) {
    let _gone = ViewMessage::Ended(cause.to_owned()).send(reader, &[]);
    let _gone = reader.shutdown(Shutdown::Both);
}
