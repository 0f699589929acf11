//! Finds what was edited in an original after it had been copied in. Changes nothing, and blocks.

use crate::Error;
use holdfast_mirror::{
    Context as _, Entry,
    marks::{self, changed_ns, modified_ns},
};
use std::{
    fs::{self, File},
    io::{self, BufRead as _, BufReader},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// More edits than these aren't carried over, because the record lists each of them.
const CARRIED_MAX: usize = 10_000;
/// Files up to this size are compared even if their times are equal, because some deployments give all files one time.
const ALWAYS_COMPARED_BYTES: u64 = 1 << 20;

/// The paths are relative to the original. An original that is one file has the empty path.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Edits {
    /// Files and symbolic links that the live data lacks, or has with another content or mode.
    pub changed: Vec<PathBuf>,
    /// What only the live data still has. A deletion is never carried over, because people clear originals away.
    pub removed: Vec<PathBuf>,
    pub bytes: u64,
    /// Whether a changed file can't take its place, for example because a service has written that file, too.
    pub has_conflict: bool,
}

pub struct Original {
    top: Entry,
    /// 0 unless this workload has copied it in.
    copied_at_ns: i64,
}

/// What the live data has at the path of an edited file.
enum Counterpart {
    Missing,
    Present(Box<Entry>),
    /// A directory above it is something else there.
    Blocked,
}

impl Original {
    /// `None` if it is gone.
    pub fn open(path: &Path, workload: &str) -> Result<Option<Self>, Error> {
        let Some(real) = holdfast_mirror::if_exists(path.canonicalize()).at("read", path)? else {
            return Ok(None);
        };
        let is_own = marks::copied_to(&real).is_some_and(|copied_to| copied_to == workload);
        let copied_at_ns = if is_own { marks::copied_at_ns(&real) } else { 0 };
        Ok(Some(Self { top: Entry::existing(&real)?, copied_at_ns }))
    }

    /// Without symbolic links.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.top.shown
    }

    /// Compares the files that were changed after the copy with `live`. If the data is on another host, all of them count.
    pub fn edits(&self, live: Option<&Path>) -> Result<Edits, Error> {
        let mut edits = Edits::default();
        let mut examine = |entry: &Entry| -> Result<(), Error> {
            let path = entry.shown.strip_prefix(&self.top.shown).unwrap_or(&entry.shown);
            // The mark itself changes the top, so only its time of modification tells an edit.
            let is_modified = modified_ns(&entry.metadata) > self.copied_at_ns;
            let is_changed = if path.as_os_str().is_empty() {
                is_modified
            } else {
                changed_ns(&entry.metadata) > self.copied_at_ns
            };
            let is_file = entry.metadata.is_file() || entry.metadata.is_symlink();
            if let Some(live) = live.filter(|_| entry.metadata.is_dir() && is_modified) {
                edits.removed.extend(self.removed_from(entry, path, live)?);
            } else if is_file && is_changed && !marks::is_compose_file(&path.to_string_lossy()) {
                let counterpart = live.map_or(Ok(Counterpart::Missing), |live| counterpart(live, path))?;
                self.compare(entry, path, &counterpart, &mut edits)?;
            }
            Ok(())
        };
        examine(&self.top)?;
        self.top.visit(&mut examine)?;
        edits.has_conflict |= edits.changed.len() > CARRIED_MAX;
        Ok(edits)
    }

    fn compare(
        &self,
        entry: &Entry,
        path: &Path,
        live: &Counterpart,
        edits: &mut Edits,
    ) -> Result<(), Error> {
        let has_conflict = match live {
            Counterpart::Present(live) if is_same(entry, live).at("compare", &entry.shown)? => return Ok(()),
            Counterpart::Present(live) => {
                live.metadata.is_dir() || modified_ns(&live.metadata) > self.copied_at_ns
            }
            Counterpart::Missing => false,
            Counterpart::Blocked => true,
        };
        edits.has_conflict |= has_conflict || path.to_str().is_none();
        edits.bytes += entry.metadata.len();
        edits.changed.push(path.to_owned());
        Ok(())
    }

    fn removed_from(&self, directory: &Entry, path: &Path, live: &Path) -> Result<Vec<PathBuf>, Error> {
        let Counterpart::Present(live) = counterpart(live, path)? else { return Ok(Vec::new()) };
        let names = directory.names()?;
        let mut removed = Vec::new();
        // An original that was emptied is no longer needed.
        if names.is_empty() && path.as_os_str().is_empty() {
            return Ok(removed);
        }
        for name in live.names()?.difference(&names) {
            if live.child(name)?.is_some_and(|child| modified_ns(&child.metadata) <= self.copied_at_ns) {
                removed.push(path.join(name));
            }
        }
        Ok(removed)
    }

    /// Whether a file in `live` was written after the copy. Then the directory has data, and not only configuration, and
    /// files of the original could belong to another state of that data. An edit that was made in both places doesn't count.
    pub fn is_superseded_by(&self, live: &Path) -> Result<bool, Error> {
        let Some(top) = Entry::open(live)? else { return Ok(false) };
        let mut is_written = false;
        let mut examine = |entry: &Entry| -> Result<(), Error> {
            // The engine creates empty files as mount points.
            let has_content = entry.metadata.is_file() && entry.metadata.len() > 0;
            if !is_written && has_content && modified_ns(&entry.metadata) > self.copied_at_ns {
                let path = entry.shown.strip_prefix(&top.shown).unwrap_or(&entry.shown);
                is_written = match counterpart(self.path(), path)? {
                    Counterpart::Present(own) => !is_same(&own, entry).at("compare", &entry.shown)?,
                    Counterpart::Missing | Counterpart::Blocked => true,
                };
            }
            Ok(())
        };
        examine(&top)?;
        top.visit(&mut examine)?;
        Ok(is_written)
    }
}

/// Follows no symbolic link.
fn counterpart(live: &Path, path: &Path) -> Result<Counterpart, Error> {
    let mut found = Entry::open(live)?;
    for name in path {
        found = match found {
            Some(directory) if directory.metadata.is_dir() => directory.child(name)?,
            Some(_) => return Ok(Counterpart::Blocked),
            None => break,
        };
    }
    Ok(found.map(Box::new).map_or(Counterpart::Missing, Counterpart::Present))
}

/// The owners may differ, because entry points often set them.
fn is_same(one: &Entry, other: &Entry) -> io::Result<bool> {
    if one.metadata.mode() != other.metadata.mode() || one.metadata.len() != other.metadata.len() {
        return Ok(false);
    }
    // A copy keeps the time of modification, so large files needn't be read after a `chown`.
    let is_read =
        one.metadata.is_symlink() || (one.metadata.is_file() && one.metadata.len() <= ALWAYS_COMPARED_BYTES);
    if !is_read && modified_ns(&one.metadata) == modified_ns(&other.metadata) {
        return Ok(true);
    }
    if one.metadata.is_symlink() {
        return Ok(fs::read_link(&one.shown)? == fs::read_link(&other.shown)?);
    }
    let (mut one, mut other) =
        (BufReader::new(File::open(one.path())?), BufReader::new(File::open(other.path())?));
    loop {
        let (left, right) = (one.fill_buf()?, other.fill_buf()?);
        let length = left.len().min(right.len());
        if length == 0 || left[..length] != right[..length] {
            return Ok(left.is_empty() && right.is_empty());
        }
        one.consume(length);
        other.consume(length);
    }
}
