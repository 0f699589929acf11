//! Stores the output of a slot: one byte stream across all restarts, in segment files of which the newest are kept.
//!
//! A segment file is named by the stream offset of its first byte. So no file is renamed, an offset stays valid after a
//! rotation, and a reader sees which part of the stream is gone. The stream has no notion of lines.
//! `times` records when it was written, and `select` finds where a reader begins.
//!
//! The stream also goes on if the workload is deleted and another one gets its name. An empty file marks where the
//! output of another origin begins.

pub mod select;
mod times;

use self::times::TimeIndex;
use super::spec::{LogLimits, OutputSource};
use cluster_core::time::WallTime;
use holdfast_common::{clock, files};
use std::{
    fs, io,
    io::{Read, Seek, SeekFrom, Write},
    ops::Range,
    path::{Path, PathBuf},
    time::SystemTime,
};

/// The most that one read returns.
pub const MAX_READ_BYTES: usize = 1 << 20;
/// The most marks that are kept for one slot. The origin of older output is then unknown.
const MARKS_MAX: usize = 16;

/// Where to read from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum From {
    /// This many bytes before the end of the stream.
    Tail(u64),
    /// At this offset of the stream, or at the oldest offset that is kept.
    Offset(u64),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chunk {
    /// The stream offset of the first byte in `bytes`.
    pub offset: u64,
    pub bytes: Vec<u8>,
    /// The present end of the stream. There is more to read while `offset + bytes.len()` is below it.
    pub end: u64,
}

/// The directory with the output of all workloads, which has a subdirectory for each.
#[must_use]
pub fn all_dir(guards: &Path) -> PathBuf {
    guards.join("logs")
}

/// The directory of a slot's segments.
#[must_use]
pub fn slot_dir(guards: &Path, workload: &str, index: u32) -> PathBuf {
    all_dir(guards).join(workload).join(index.to_string())
}

fn segment_path(dir: &Path, start: u64) -> PathBuf {
    dir.join(format!("{start:020}.log"))
}

/// For each segment, oldest first: the offset after it, and when it was last written.
pub fn ends(dir: &Path) -> io::Result<Vec<(u64, SystemTime)>> {
    let segments = match segments(dir) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Vec::new(),
        other => other?,
    };
    let end = |(start, length)| {
        // One that was rotated away just now has no time.
        let written = fs::metadata(segment_path(dir, start)).and_then(|meta| meta.modified());
        Some((start + length, written.ok()?))
    };
    Ok(segments.into_iter().filter_map(end).collect())
}

/// Start and length of each segment, oldest first.
fn segments(dir: &Path) -> io::Result<Vec<(u64, u64)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let start = entry.file_name().to_str().and_then(|n| n.strip_suffix(".log")?.parse().ok());
        if let Some(start) = start {
            match entry.metadata() {
                Ok(meta) => found.push((start, meta.len())),
                Err(e) if e.kind() == io::ErrorKind::NotFound => {} // rotated away just now
                Err(e) => return Err(e),
            }
        }
    }
    found.sort_unstable();
    Ok(found)
}

/// The file that marks where the output of `origin` begins.
fn mark_path(dir: &Path, start: u64, origin: OutputSource) -> PathBuf {
    let kind = if origin.in_journal { "journal" } else { "origin" };
    dir.join(format!("{start:020}.{}.{kind}", origin.created_at.0))
}

fn parse_mark(name: &str) -> Option<(u64, OutputSource)> {
    let (start, rest) = name.split_once('.')?;
    let (created_at, kind) = rest.split_once('.')?;
    let in_journal = match kind {
        "origin" => false,
        "journal" => true,
        _ => return None,
    };
    Some((start.parse().ok()?, OutputSource { created_at: WallTime(created_at.parse().ok()?), in_journal }))
}

/// Where the output of each origin begins, oldest first. What comes before the first mark has an unknown origin.
fn marks(dir: &Path) -> io::Result<Vec<(u64, OutputSource)>> {
    let entries = match fs::read_dir(dir) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => other?,
    };
    let mut found = Vec::new();
    for entry in entries {
        found.extend(entry?.file_name().to_str().and_then(parse_mark));
    }
    found.sort_unstable_by_key(|(start, _)| *start);
    Ok(found)
}

/// Where the output of the workload that was created then begins: after that of all others. `u64::MAX` if it has
/// written nothing here. Output of an unknown origin may be its own.
fn begin_of(dir: &Path, created_at: WallTime) -> io::Result<u64> {
    let marks = marks(dir)?;
    let is_other = |(_, origin): &(u64, OutputSource)| {
        origin.created_at != created_at && origin.created_at != WallTime::default()
    };
    Ok(match marks.iter().rposition(is_other) {
        None => 0,
        Some(other) => marks.get(other + 1).map_or(u64::MAX, |(start, _)| *start),
    })
}

/// The next output at `offset` or later that the host's journal doesn't have. It begins at `u64::MAX` if there is none.
pub fn outside_journal(dir: &Path, offset: u64) -> io::Result<Range<u64>> {
    let marks = marks(dir)?;
    let later = marks.partition_point(|(start, _)| *start <= offset);
    let is_in_journal = marks[..later].last().is_some_and(|(_, origin)| origin.in_journal);
    let next = |from: u64, in_journal: bool| {
        let found = marks[later..].iter().find(|(start, o)| *start >= from && o.in_journal == in_journal);
        found.map_or(u64::MAX, |(start, _)| *start)
    };
    let start = if is_in_journal { next(offset, false) } else { offset };
    Ok(start..next(start, true))
}

/// Appends to the output of a slot. A slot has one writer at a time, which belongs to its guard.
pub struct Writer {
    dir: PathBuf,
    limits: LogLimits,
    file: fs::File,
    start: u64,
    length: u64,
    times: TimeIndex,
}

impl Writer {
    /// Continues the stream where the last writer stopped.
    pub fn open(dir: &Path, limits: LogLimits) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        let (start, length) = segments(dir)?.last().copied().unwrap_or((0, 0));
        let file = open_segment(dir, start)?;
        let last_write = file.metadata().and_then(|about| about.modified()).map(times::wall_time);
        let times = TimeIndex::new(dir, last_write.unwrap_or_else(|_| clock::host_wall()));
        Ok(Self { dir: dir.to_owned(), limits, file, start, length, times })
    }

    /// Marks where the output of this origin begins, unless the run before had the same. Must be called before the
    /// first write of a run.
    pub fn begin(&self, origin: OutputSource) -> io::Result<()> {
        let end = self.start + self.length;
        let mut marks = marks(&self.dir)?;
        // That run wrote nothing, or a crash of the host has shortened the output.
        while let Some((start, unused)) = marks.pop_if(|(start, _)| *start >= end) {
            fs::remove_file(mark_path(&self.dir, start, unused))?;
        }
        if marks.last().copied().unwrap_or_default().1 == origin {
            return Ok(());
        }
        files::create(&mark_path(&self.dir, end, origin))?;
        let surplus = (marks.len() + 1).saturating_sub(MARKS_MAX);
        let mut oldest = marks.into_iter().take(surplus);
        oldest.try_for_each(|(start, old)| fs::remove_file(mark_path(&self.dir, start, old)))
    }

    /// Appends `bytes`. After an error the rest of them is lost, and the next call continues the stream. Output is
    /// never held up.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.write_at(bytes, clock::host_wall())
    }

    fn write_at(&mut self, mut bytes: &[u8], now: WallTime) -> io::Result<()> {
        if !bytes.is_empty() {
            self.times.note_write(self.start + self.length, now);
        }
        while !bytes.is_empty() {
            let room = self.limits.segment_bytes.max(1).saturating_sub(self.length);
            if room == 0 {
                self.rotate()?;
                continue;
            }
            let fits = usize::try_from(room).map_or(bytes.len(), |room| room.min(bytes.len()));
            let written = self.file.write(&bytes[..fits])?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            self.length += written as u64;
            bytes = &bytes[written..];
        }
        Ok(())
    }

    fn rotate(&mut self) -> io::Result<()> {
        let start = self.start + self.length;
        // Old segments are removed first, so that a rotation frees space on a full disk.
        let kept = segments(&self.dir)?;
        let keep = usize::try_from(self.limits.segments.max(1) - 1).unwrap_or(usize::MAX);
        for (old, _) in kept.iter().take(kept.len().saturating_sub(keep)) {
            fs::remove_file(segment_path(&self.dir, *old))?;
        }
        self.file = open_segment(&self.dir, start)?;
        (self.start, self.length) = (start, 0);
        Ok(())
    }
}

fn open_segment(dir: &Path, start: u64) -> io::Result<fs::File> {
    fs::OpenOptions::new().create(true).append(true).open(segment_path(dir, start))
}

/// Reads up to `max` bytes, at most `MAX_READ_BYTES`. A slot without output has an empty stream.
pub fn read(dir: &Path, from: From, max: usize) -> io::Result<Chunk> {
    read_after(dir, 0, from, max)
}

/// As `read`, but with `created_at` only the output of the workload that was created then.
pub fn read_of(dir: &Path, created_at: Option<WallTime>, from: From, max: usize) -> io::Result<Chunk> {
    let begin = created_at.map_or(Ok(0), |created_at| begin_of(dir, created_at))?;
    read_after(dir, begin, from, max)
}

/// Reads nothing from before the offset `begin`.
fn read_after(dir: &Path, begin: u64, from: From, max: usize) -> io::Result<Chunk> {
    let segments = match segments(dir) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Vec::new(),
        other => other?,
    };
    let Some((&(oldest, _), &(last, last_length))) = segments.first().zip(segments.last()) else {
        return Ok(Chunk::default());
    };
    let end = last + last_length;
    let max = max.min(MAX_READ_BYTES);
    let offset = match from {
        From::Tail(bytes) => end.saturating_sub(bytes),
        From::Offset(offset) => offset,
    };
    let offset = offset.max(begin).clamp(oldest, end);
    // A crash of the host may have shortened a segment that isn't the last one.
    let has_more = segments.iter().find(|(start, length)| start + length > offset);
    let offset = has_more.map_or(end, |(start, _)| offset.max(*start));
    let mut bytes = Vec::new();
    for (start, length) in segments {
        let at = offset + bytes.len() as u64;
        if at < start || at >= start + length || bytes.len() == max {
            continue;
        }
        let mut file = match fs::File::open(segment_path(dir, start)) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => continue, // rotated away just now
            other => other?,
        };
        file.seek(SeekFrom::Start(at - start))?;
        let room = ((max - bytes.len()) as u64).min(start + length - at);
        file.take(room).read_to_end(&mut bytes)?;
    }
    Ok(Chunk { offset, bytes, end })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// For any sequence of writes and new writers, the kept bytes are a suffix of the output, at the right offsets
        /// and within the limits.
        #[test]
        fn keeps_a_bounded_suffix(pieces in prop::collection::vec((0usize..40, any::<bool>()), 0..40)) {
            let dir = tempfile::tempdir().unwrap();
            let limits = LogLimits { segment_bytes: 32, segments: 2 };
            let mut writer = Writer::open(dir.path(), limits).unwrap();
            let mut all = Vec::new();
            for (length, reopen) in pieces {
                let piece: Vec<u8> = (0..length).map(|i| ((all.len() + i) % 251) as u8).collect();
                if reopen {
                    writer = Writer::open(dir.path(), limits).unwrap();
                }
                writer.write(&piece).unwrap();
                all.extend(piece);
            }
            let kept = read(dir.path(), From::Offset(0), 1_000).unwrap();
            let from = usize::try_from(kept.offset).unwrap();
            prop_assert_eq!(&kept.bytes[..], &all[from..]);
            prop_assert_eq!(kept.end, all.len() as u64);
            prop_assert!(kept.bytes.len() <= 64);
            prop_assert!(kept.bytes.len() >= all.len().min(32));
            let tail = read(dir.path(), From::Tail(10), 4).unwrap();
            let start = all.len().saturating_sub(10);
            prop_assert_eq!(&tail.bytes[..], &all[start..all.len().min(start + 4)]);
        }
    }

    #[test]
    fn output_belongs_to_the_workload_that_wrote_it() {
        let dir = tempfile::tempdir().unwrap();
        let run = |created_at: u64, text: &str| {
            let mut writer = Writer::open(dir.path(), LogLimits::default()).unwrap();
            writer.begin(OutputSource { created_at: WallTime(created_at), in_journal: false }).unwrap();
            writer.write(text.as_bytes()).unwrap();
        };
        let output = |created_at: u64, from: From| {
            let chunk = read_of(dir.path(), Some(WallTime(created_at)), from, 100).unwrap();
            (chunk.offset, String::from_utf8(chunk.bytes).unwrap())
        };
        let (all, none) = (From::Tail(100), String::new());
        run(0, "by an older agent\n");
        run(10, "one\n");
        run(10, "two\n");
        assert_eq!(output(10, all), (0, "by an older agent\none\ntwo\n".to_owned()));
        assert_eq!(output(20, all), (26, none.clone()), "a new workload of the same name");
        run(20, "");
        assert_eq!(output(20, all), (26, none));
        run(30, "three\n");
        run(30, "four\n");
        assert_eq!(output(30, all), (26, "three\nfour\n".to_owned()));
        assert_eq!(output(30, From::Offset(4)), (26, "three\nfour\n".to_owned()));
        assert_eq!(output(30, From::Tail(5)), (32, "four\n".to_owned()));
        assert_eq!(read(dir.path(), From::Offset(0), 100).unwrap().offset, 0, "exports send what is left");
        for created_at in 0..100 {
            run(created_at, "x");
        }
        assert!(marks(dir.path()).unwrap().len() <= MARKS_MAX);
        assert_eq!(output(99, all).1, "x");
    }

    #[test]
    fn reading_goes_on_after_a_shortened_segment() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(segment_path(dir.path(), 0), "on").unwrap();
        fs::write(segment_path(dir.path(), 4), "two\n").unwrap();
        let chunk = read(dir.path(), From::Offset(2), 100).unwrap();
        assert_eq!(chunk, Chunk { offset: 4, bytes: b"two\n".to_vec(), end: 8 });
    }

    #[test]
    fn no_output_is_an_empty_stream() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read(&dir.path().join("none"), From::Tail(9), 9).unwrap(), Chunk::default());
    }
}
