//! Positions in the write-ahead log (WAL), and its files.

use super::error::{Error, Result};
use serde::{Deserialize, Deserializer, de::Error as _};
use std::{
    fs::{self, File},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

pub const USUAL_SEGMENT_BYTES: u64 = 16 << 20;
/// The header of the first page of a segment, and that of the other pages.
const LONG_HEADER_BYTES: u64 = 40;
const SHORT_HEADER_BYTES: u64 = 24;
/// Where the header of a page has the position of that page.
const PAGE_POSITION_OFFSET: u64 = 8;
const RECORD_ALIGNMENT: u64 = 8;

/// A position, which PostgreSQL writes like `16/B374D848`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lsn(pub u64);

impl Lsn {
    pub fn parse(text: &str) -> Option<Self> {
        let (high, low) = text.split_once('/')?;
        let half = |digits| u32::from_str_radix(digits, 16).ok().map(u64::from);
        Some(Self(half(high)? << 32 | half(low)?))
    }
}

impl std::fmt::Display for Lsn {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{:X}/{:X}", self.0 >> 32, self.0 & 0xFFFF_FFFF)
    }
}

impl<'de> Deserialize<'de> for Lsn {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?)
            .ok_or_else(|| D::Error::custom("no position in the WAL"))
    }
}

/// A line of a timeline's history: where an earlier timeline was left.
#[derive(Clone, Copy, Debug)]
pub struct Fork {
    pub parent: u32,
    pub position: u64,
}

impl Fork {
    pub fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace();
        Some(Self { parent: words.next()?.parse().ok()?, position: Lsn::parse(words.next()?)?.0 })
    }
}

/// A file of the WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Segment {
    pub start: u64,
    pub timeline: u32,
}

/// The sizes that were chosen when the database was created.
#[derive(Clone, Copy, Debug)]
pub struct Layout {
    pub segment_bytes: u64,
    pub page_bytes: u64,
}

pub fn directory(data: &Path) -> PathBuf {
    data.join("pg_wal")
}

/// The names of the files in a directory.
pub fn names_in(dir: &Path) -> Result<Vec<String>> {
    let entries = fs::read_dir(dir).map_err(Error::file(dir))?;
    entries
        .map(|entry| Ok(entry.map_err(Error::file(dir))?.file_name().to_string_lossy().into_owned()))
        .collect()
}

impl Layout {
    pub const fn segment_start(self, position: u64) -> u64 {
        position - position % self.segment_bytes
    }

    pub fn name(self, segment: Segment) -> String {
        let low = (segment.start & 0xFFFF_FFFF) / self.segment_bytes;
        format!("{:08X}{:08X}{low:08X}", segment.timeline, segment.start >> 32)
    }

    pub fn parse(self, name: &str) -> Option<Segment> {
        let part = |at: usize| u32::from_str_radix(name.get(at..at + 8)?, 16).ok();
        let start = (u64::from(part(8)?) << 32).checked_add(u64::from(part(16)?) * self.segment_bytes)?;
        (name.len() == 24).then_some(Segment { start, timeline: part(0)? })
    }

    /// The segments in a directory, by their positions and then by their timelines.
    pub fn segments_in(self, dir: &Path) -> Result<Vec<Segment>> {
        let mut segments: Vec<Segment> = names_in(dir)?.iter().filter_map(|name| self.parse(name)).collect();
        segments.sort_unstable();
        Ok(segments)
    }

    /// Whether the server has only prepared this segment for later records. It renames an old segment or fills a new one
    /// with zeros, so the first page has an earlier position than the name says. A file that can't be read isn't spare.
    pub fn is_spare(self, dir: &Path, segment: Segment) -> bool {
        self.position_of_page(dir, segment, segment.start).is_some_and(|position| position < segment.start)
    }

    /// The position in the header of the page that begins at `page`. Once that page is written, they are equal.
    pub fn position_of_page(self, dir: &Path, segment: Segment, page: u64) -> Option<u64> {
        let mut position = [0; 8];
        let file = File::open(dir.join(self.name(segment))).ok()?;
        file.read_exact_at(&mut position, page - segment.start + PAGE_POSITION_OFFSET).ok()?;
        Some(u64::from_ne_bytes(position))
    }

    /// Where the checkpoint record at this position ends. Each record begins with its length.
    pub fn end_of_checkpoint(self, data: &Path, timeline: u32, start: u64) -> Result<u64> {
        let file = directory(data).join(self.name(Segment { start, timeline }));
        let mut length = [0; 4];
        File::open(&file)
            .and_then(|opened| opened.read_exact_at(&mut length, start % self.segment_bytes))
            .map_err(Error::file(&file))?;
        let length = u64::from(u32::from_ne_bytes(length));
        if length == 0 || length >= self.page_bytes {
            return Err(Error::Damaged(file));
        }
        Ok(self.end_of_short_record(start, length))
    }

    fn end_of_short_record(self, start: u64, length: u64) -> u64 {
        let next_page = (start + 1).next_multiple_of(self.page_bytes);
        let header = if start + length <= next_page {
            0
        } else if next_page.is_multiple_of(self.segment_bytes) {
            LONG_HEADER_BYTES
        } else {
            SHORT_HEADER_BYTES
        };
        (start + length + header).next_multiple_of(RECORD_ALIGNMENT)
    }

    /// A position that a recovery reaches, if this one was flushed. A flush that ends with a page may end within a
    /// record, which a recovery drops.
    pub fn recoverable(self, flushed: Lsn) -> Option<u64> {
        (flushed.0 % self.page_bytes > LONG_HEADER_BYTES).then_some(flushed.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const USUAL: Layout = Layout { segment_bytes: 16 << 20, page_bytes: 8 << 10 };

    #[test]
    fn positions_have_two_halves() {
        assert_eq!(
            ["16/B374D848", "0/0", "", "1/100000000"].map(Lsn::parse),
            [Some(Lsn(0x16_B374_D848)), Some(Lsn(0)), None, None]
        );
    }

    #[test]
    fn the_name_of_a_segment_has_its_timeline_and_its_position() {
        let segment = Segment { start: 0x16_B300_0000, timeline: 10 };
        assert_eq!(USUAL.name(segment), "0000000A00000016000000B3");
        assert_eq!(USUAL.parse("0000000A00000016000000B3"), Some(segment));
        assert_eq!(USUAL.parse("0000000A00000016000000B3.partial"), None);
    }

    #[test]
    fn a_record_that_crosses_a_page_includes_its_header() {
        let ends = [0x28, 0x1F88, 0x1F90, 0xFF_FF90].map(|start| USUAL.end_of_short_record(start, 114));
        assert_eq!(ends, [0xA0, 0x2000, 0x2020, 0x100_0030]);
    }
}
