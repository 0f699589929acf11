//! Precautions before a rewind: its records are kept, and it can be told afterwards whether it has changed anything.

use super::{
    error::{Error, Result},
    files::{DataDir, check_space, copy_durably, empty_directory},
    host::Host,
    wal::{self, names_in},
};
use crate::engine::{Keep, Position};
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
    let end = match end {
        Position::Exactly(end) => end,
        Position::AtLeast(_) => u64::MAX,
    };
    let mut segments = layout.segments_in(&source)?;
    segments.retain(|segment| (layout.segment_start(fork)..end).contains(&segment.start));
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
