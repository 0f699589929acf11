//! Precautions before a rewind: its records are kept, and it can be told afterwards whether it has changed anything.

use super::{
    error::{Error, Result},
    files::{DataDir, check_space, copy_durably, empty_directory},
    host::Host,
    wal::{self, Layout, Segment, names_in},
};
use cluster_core::database::server::{Keep, Position};
use holdfast_common::clock;
use std::{
    fs,
    hash::{DefaultHasher, Hash as _, Hasher as _},
    io,
    path::{Path, PathBuf},
};

const REWOUND: &str = "rewound-";
/// The number of rewinds whose records are kept, if the ledger says that none of them was confirmed.
const REWINDS_KEPT: usize = 3;

/// Copies the segments with the records from `fork` on, for `pg_waldump`. Returns their directory.
pub fn keep_records(host: &Host, dir: &mut DataDir, fork: u64, end: Position, keep: Keep) -> Result<PathBuf> {
    let layout = dir.layout()?;
    let source = wal::directory(&host.path);
    let segments = segments_with_records(layout, &source, fork, end)?;
    remove_oldest(&host.aside)?;
    check_space(&host.aside, segments.len() as u64 * layout.segment_bytes)?;
    let target = match keep {
        Keep::ForGood => dir.keep_for_good()?,
        Keep::ForNow => empty_directory(host.aside.join(format!("{REWOUND}{}", clock::wall().0)))?,
    };
    for name in segments.into_iter().map(|segment| layout.name(segment)) {
        copy_durably(&source.join(&name), &target.join(&name))?;
    }
    Ok(target)
}

fn segments_with_records(layout: Layout, dir: &Path, fork: u64, end: Position) -> Result<Vec<Segment>> {
    let has_records = |segment: Segment| match end {
        Position::Exactly(end) => segment.start < end,
        // Spare segments can fill all of `max_wal_size`, and the rewind would wait for that much space.
        Position::AtLeast(known) => segment.start < known || !layout.is_spare(dir, segment),
    };
    let mut segments = layout.segments_in(dir)?;
    segments.retain(|segment| segment.start >= layout.segment_start(fork) && has_records(*segment));
    Ok(segments)
}

fn remove_oldest(aside: &Path) -> Result<()> {
    let mut names = names_in(aside)?;
    names.retain(|name| name.starts_with(REWOUND));
    names.sort_unstable();
    for dir in names.iter().rev().skip(REWINDS_KEPT - 1).map(|name| aside.join(name)) {
        fs::remove_dir_all(&dir).map_err(Error::file(&dir))?;
    }
    Ok(())
}

/// Changes with the name, the size or the time of any file below a directory.
#[derive(Debug, PartialEq, Eq)]
pub struct Fingerprint(u64);

impl Fingerprint {
    pub fn of(data: &Path) -> Result<Self> {
        // The WAL may be behind a symbolic link.
        let sum = || Ok(sum_below(data)?.wrapping_add(sum_below(&wal::directory(data))?));
        sum().map(Self).map_err(Error::file(data))
    }
}

fn sum_below(dir: &Path) -> io::Result<u64> {
    let mut sum = 0_u64;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        let mut hasher = DefaultHasher::new();
        (entry.path(), metadata.len(), metadata.modified()?).hash(&mut hasher);
        sum = sum.wrapping_add(hasher.finish());
        if metadata.is_dir() {
            sum = sum.wrapping_add(sum_below(&entry.path())?);
        }
    }
    Ok(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGMENT_BYTES: u64 = 16 << 20;
    const LAYOUT: Layout = Layout { segment_bytes: SEGMENT_BYTES, page_bytes: 8 << 10 };

    /// The beginning of a file that was written as the segment with this number.
    fn header_of(number: u64) -> Vec<u8> {
        [[1; 8], (number * SEGMENT_BYTES).to_ne_bytes()].concat()
    }

    /// The numbers of the segments that are kept if the fork is in segment 4.
    fn kept(files: &[(u64, Vec<u8>)], end: Position) -> Vec<u64> {
        let dir = tempfile::tempdir().unwrap();
        for (number, content) in files {
            let name = LAYOUT.name(Segment { start: number * SEGMENT_BYTES, timeline: 1 });
            fs::write(dir.path().join(name), content).unwrap();
        }
        let segments = segments_with_records(LAYOUT, dir.path(), 4 * SEGMENT_BYTES + 100, end).unwrap();
        segments.iter().map(|segment| segment.start / SEGMENT_BYTES).collect()
    }

    #[test]
    fn recycled_and_empty_segments_are_not_kept() {
        let files =
            [(3, header_of(3)), (4, header_of(4)), (5, header_of(5)), (6, header_of(2)), (7, vec![0; 16])];
        assert_eq!(kept(&files, Position::AtLeast(4 * SEGMENT_BYTES)), [4, 5]);
        assert_eq!(kept(&files, Position::Exactly(4 * SEGMENT_BYTES + 200)), [4]);
    }

    #[test]
    fn damaged_segments_are_kept() {
        let files = [(4, header_of(4)), (5, vec![0; 16]), (6, Vec::new()), (7, header_of(1))];
        assert_eq!(kept(&files, Position::AtLeast(5 * SEGMENT_BYTES + 200)), [4, 5, 6]);
    }
}
