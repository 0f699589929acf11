//! Reads a directory tree that a running service may change. Each entry is opened relative to its directory, without
//! following links, so the service can't lead this process to files outside of the tree.

use crate::{Context as _, Error, if_exists, open_handle, path_of};
use cluster_core::ledger::DirectorySummary;
use std::{
    collections::BTreeSet,
    ffi::{OsStr, OsString},
    fs::{self, File, Metadata},
    io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// Each level takes a descriptor and a part of the stack.
const DEPTH_MAX: usize = 256;

pub struct Entry {
    pub handle: File,
    pub metadata: Metadata,
    /// For messages.
    pub shown: PathBuf,
    depth: usize,
}

impl Entry {
    /// `None` if nothing is there.
    pub fn open(path: &Path) -> Result<Option<Self>, Error> {
        Self::open_as(path, path.to_owned(), 0)
    }

    pub fn existing(path: &Path) -> Result<Self, Error> {
        Self::open(path)?.ok_or(io::ErrorKind::NotFound).at("open", path)
    }

    fn open_as(path: &Path, shown: PathBuf, depth: usize) -> Result<Option<Self>, Error> {
        if depth > DEPTH_MAX {
            return Err(io::Error::other(format!("it is nested more than {DEPTH_MAX} levels deep")))
                .at("open", &shown);
        }
        let Some(handle) = if_exists(open_handle(path)).at("open", &shown)? else { return Ok(None) };
        Ok(Some(Self { metadata: handle.metadata().at("read", &shown)?, handle, shown, depth }))
    }

    pub(crate) fn try_clone(&self) -> io::Result<Self> {
        let Self { handle, metadata, shown, depth } = self;
        Ok(Self {
            handle: handle.try_clone()?,
            metadata: metadata.clone(),
            shown: shown.clone(),
            depth: *depth,
        })
    }

    /// Leads to the entry itself, also if that is a symbolic link.
    pub fn path(&self) -> PathBuf {
        path_of(&self.handle)
    }

    pub fn child(&self, name: &OsStr) -> Result<Option<Self>, Error> {
        Self::open_as(&self.path().join(name), self.shown.join(name), self.depth + 1)
    }

    /// Empty unless it is a directory.
    pub fn names(&self) -> Result<BTreeSet<OsString>, Error> {
        if !self.metadata.is_dir() {
            return Ok(BTreeSet::new());
        }
        let names = fs::read_dir(self.path())
            .and_then(|entries| entries.map(|entry| Ok(entry?.file_name())).collect());
        Ok(if_exists(names).at("list", &self.shown)?.unwrap_or_default())
    }

    /// Visits everything below this entry.
    pub fn visit<E: From<Error>>(&self, visitor: &mut impl FnMut(&Self) -> Result<(), E>) -> Result<(), E> {
        for name in self.names()? {
            if let Some(child) = self.child(&name)? {
                visitor(&child)?;
                child.visit(visitor)?;
            }
        }
        Ok(())
    }
}

/// A missing directory is empty. A single file is its own content.
pub fn summarize(path: &Path) -> Result<DirectorySummary, Error> {
    let mut summary = DirectorySummary::default();
    let Some(top) = Entry::open(path)? else { return Ok(summary) };
    if top.metadata.is_file() {
        add_to_summary(&mut summary, &top.metadata);
    }
    top.visit::<Error>(&mut |Entry { metadata, .. }| {
        add_to_summary(&mut summary, metadata);
        Ok(())
    })?;
    Ok(summary)
}

/// The content of a regular file without its holes. Each name of the file gets an equal share.
pub fn stored_bytes(entry: &Metadata) -> u64 {
    if entry.is_file() { entry.len().min(entry.blocks() * 512) / entry.nlink().max(1) } else { 0 }
}

pub fn add_to_summary(summary: &mut DirectorySummary, entry: &Metadata) {
    summary.entries += 1;
    summary.bytes += stored_bytes(entry);
    summary.modified_s = summary.modified_s.max(entry.mtime());
}
