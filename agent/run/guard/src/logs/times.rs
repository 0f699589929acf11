//! Records when the output of a slot was written, in the file `times` beside its segments.
//!
//! Each entry is true by itself. So a missing entry only makes a search less exact: after a full disk, after old entries
//! were thinned out, or for output of a guard that records no times. All times are by the host's clock.

use cluster_core::time::WallTime;
use holdfast_common::files;
use std::{
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

const FILE: &str = "times";
/// The shortest time between two entries.
pub const RESOLUTION_MS: u64 = 1_000;
/// The most entries in the file: 384 KiB.
const ENTRIES_MAX: usize = 16_384;
/// When the file is full, entries stay about this fraction of their age apart.
const THINNED_TO: u64 = 512;
const ENTRY_BYTES: usize = 24;

/// Stored as three little-endian numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    pub offset: u64,
    /// The last write before `offset`.
    pub previous: WallTime,
    /// The write at `offset`.
    pub at: WallTime,
}

impl Entry {
    fn encode(self) -> impl Iterator<Item = u8> {
        [self.offset, self.previous.0, self.at.0].into_iter().flat_map(u64::to_le_bytes)
    }

    fn decode(bytes: &[u8; ENTRY_BYTES]) -> Self {
        let number = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("eight bytes"));
        Self { offset: number(0), previous: WallTime(number(8)), at: WallTime(number(16)) }
    }
}

pub fn wall_time(time: SystemTime) -> WallTime {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    WallTime(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// The entries for the output before `end`, oldest first. None if the file can't be read.
pub fn read(dir: &Path, end: u64) -> Vec<Entry> {
    let bytes = fs::read(dir.join(FILE)).unwrap_or_default();
    let entries = bytes.as_chunks().0.iter().map(Entry::decode);
    // A crash of the host may leave zeros, and entries of output that it has lost.
    entries.filter(|entry| entry.at != WallTime::default() && entry.offset < end).collect()
}

/// Appends entries. It ignores errors, because output without times is better than none.
pub struct TimeIndex {
    dir: PathBuf,
    /// `None` until the first write, and after an error. The file is then written anew.
    file: Option<fs::File>,
    entries: usize,
    last_entry: Option<WallTime>,
    last_write: WallTime,
}

impl TimeIndex {
    /// `last_write`: when the output that exists was last written.
    pub fn new(dir: &Path, last_write: WallTime) -> Self {
        Self { dir: dir.to_owned(), file: None, entries: 0, last_entry: None, last_write }
    }

    /// Must be called before output is written at `offset`.
    pub fn note_write(&mut self, offset: u64, now: WallTime) {
        let previous = std::mem::replace(&mut self.last_write, now);
        if self.last_entry.is_some_and(|last| last.0.abs_diff(now.0) < RESOLUTION_MS) {
            return;
        }
        self.last_entry = Some(now);
        self.file = self.append(Entry { offset, previous, at: now }).ok();
    }

    fn append(&mut self, entry: Entry) -> io::Result<fs::File> {
        let mut file = match self.file.take().filter(|_| self.entries < ENTRIES_MAX) {
            Some(file) => file,
            None => self.rewrite(entry)?,
        };
        file.write_all(&entry.encode().collect::<Vec<u8>>())?;
        self.entries += 1;
        Ok(file)
    }

    /// Writes the file again with the valid entries before `next`, and makes room if it is full.
    fn rewrite(&mut self, next: Entry) -> io::Result<fs::File> {
        let mut entries = read(&self.dir, next.offset);
        if entries.len() >= ENTRIES_MAX {
            thin_out(&mut entries, next.at);
        }
        let path = self.dir.join(FILE);
        let unfinished = files::beside(&path);
        let mut file = files::create(&unfinished)?;
        file.write_all(&entries.iter().copied().flat_map(Entry::encode).collect::<Vec<u8>>())?;
        fs::rename(unfinished, path)?;
        self.entries = entries.len();
        Ok(file)
    }
}

/// Removes at least half of the entries: the older they are, the more.
fn thin_out(entries: &mut Vec<Entry>, now: WallTime) {
    let mut kept = WallTime::default();
    entries.retain(|entry| {
        let stays = entry.at.0.abs_diff(kept.0) >= entry.at.0.abs_diff(now.0) / THINNED_TO;
        if stays {
            kept = entry.at;
        }
        stays
    });
    let surplus = entries.len().saturating_sub(ENTRIES_MAX / 2);
    entries.drain(..surplus);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_bounded_and_old_entries_stay_close_together() {
        let dir = tempfile::tempdir().unwrap();
        let mut index = TimeIndex::new(dir.path(), WallTime(1));
        let (begin, seconds) = (1_700_000_000_000, 86_400);
        for second in 0..seconds {
            index.note_write(2 * second, WallTime(begin + second * 1_000));
            index.note_write(2 * second + 1, WallTime(begin + second * 1_000 + 500));
        }
        let entries = read(dir.path(), u64::MAX);
        assert!(entries.len() <= ENTRIES_MAX);
        assert_eq!(entries[0].offset, 0);
        for pair in entries.windows(2) {
            let age = begin + seconds * 1_000 - pair[0].at.0;
            assert!(pair[1].at.0 - pair[0].at.0 <= RESOLUTION_MS.max(age / 100), "{pair:?}");
            assert_eq!(pair[1].previous.0, pair[1].at.0 - 500);
        }
    }

    #[test]
    fn what_a_crash_leaves_is_removed() {
        let dir = tempfile::tempdir().unwrap();
        let mut index = TimeIndex::new(dir.path(), WallTime(1));
        index.note_write(0, WallTime(1_000));
        index.note_write(50, WallTime(3_000));
        index.file.unwrap().write_all(&[0; ENTRY_BYTES + 5]).unwrap();
        TimeIndex::new(dir.path(), WallTime(1_000)).note_write(20, WallTime(9_000));
        let found: Vec<_> = read(dir.path(), 100).iter().map(|entry| (entry.offset, entry.at.0)).collect();
        assert_eq!(found, [(0, 1_000), (20, 9_000)]);
    }
}
