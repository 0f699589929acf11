//! Makes the content of one file equal to that of another, and writes only the blocks that differ.

use holdfast_common::transfer::Counter;
use rustix::{fs::SeekFrom, io::Errno};
use std::{
    fs::File,
    io,
    num::NonZero,
    ops::Range,
    os::unix::fs::FileExt as _,
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

pub const PIECE_BYTES: usize = 256 << 10;
/// A thread compares at least this much of a file.
pub const SHARE_BYTES_MIN: u64 = 16 << 20;
const THREADS_MAX: usize = 8;

pub fn threads_max() -> usize {
    thread::available_parallelism().map_or(1, NonZero::get).min(THREADS_MAX)
}

pub struct Buffers {
    wanted: Vec<u8>,
    present: Vec<u8>,
}

impl Buffers {
    pub fn new() -> Self {
        Self { wanted: vec![0; PIECE_BYTES], present: vec![0; PIECE_BYTES] }
    }
}

pub struct Files {
    pub source: File,
    pub target: File,
    /// Counts the bytes that were made equal.
    pub done: Counter,
}

impl Files {
    /// Several threads compare a large file, because the service may be stopped meanwhile. One thread writes a new copy, which
    /// keeps its blocks in order.
    pub fn make_equal(
        &self,
        length: u64,
        buffers: &mut Buffers,
        is_cancelled: &dyn Fn() -> bool,
    ) -> io::Result<()> {
        let compared = self.target.metadata()?.len().min(length);
        self.target.set_len(length)?;
        let threads = match compared / SHARE_BYTES_MIN {
            0 | 1 => return self.make_range_equal(0..length, buffers, is_cancelled),
            shares => shares.min(threads_max() as u64),
        };
        let share = length.div_ceil(threads).next_multiple_of(PIECE_BYTES as u64);
        let range = |index: u64| index * share..length.min((index + 1) * share);
        let has_failed = AtomicBool::new(false);
        let help = |index| {
            self.make_range_equal(range(index), &mut Buffers::new(), &|| has_failed.load(Ordering::Relaxed))
        };
        thread::scope(|scope| {
            let spawn = |index| thread::Builder::new().spawn_scoped(scope, move || help(index));
            let helpers: Vec<_> = (1..threads).map(spawn).collect();
            let own = self.make_range_equal(range(0), buffers, is_cancelled);
            has_failed.store(own.is_err(), Ordering::Relaxed);
            own?;
            helpers.into_iter().try_for_each(|helper| {
                helper?.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            })
        })
    }

    fn make_range_equal(
        &self,
        range: Range<u64>,
        Buffers { wanted, present }: &mut Buffers,
        is_cancelled: &dyn Fn() -> bool,
    ) -> io::Result<()> {
        let mut offset = range.start;
        while offset < range.end {
            offset = next_data(&self.source, offset)?.min(next_data(&self.target, offset)?);
            if offset >= range.end {
                break;
            }
            if is_cancelled() {
                return Err(io::ErrorKind::Interrupted.into());
            }
            let most = (range.end - offset).min(PIECE_BYTES as u64) as usize;
            let read = self.source.read_at(&mut wanted[..most], offset)?;
            if read == 0 {
                // The service has truncated the file meanwhile.
                break;
            }
            self.target.read_exact_at(&mut present[..read], offset)?;
            write_differences(&self.target, offset, &wanted[..read], &present[..read])?;
            offset += read as u64;
            self.done.add(read as u64);
        }
        Ok(())
    }
}

/// Writes only the blocks that differ, so that small holes stay holes.
fn write_differences(target: &File, offset: u64, wanted: &[u8], present: &[u8]) -> io::Result<()> {
    const BLOCK: usize = 4 << 10;
    let differ: Vec<bool> =
        wanted.chunks(BLOCK).zip(present.chunks(BLOCK)).map(|(wanted, present)| wanted != present).collect();
    let mut start = 0;
    for run in differ.chunk_by(bool::eq) {
        let end = wanted.len().min(start + run.len() * BLOCK);
        if run[0] {
            target.write_all_at(&wanted[start..end], offset + start as u64)?;
        }
        start = end;
    }
    Ok(())
}

/// The first offset from this one on that isn't in a hole.
fn next_data(file: &File, offset: u64) -> io::Result<u64> {
    match rustix::fs::seek(file, SeekFrom::Data(offset)) {
        Err(Errno::NXIO) => Ok(u64::MAX),
        other => Ok(other?),
    }
}
