//! Visits all files of a directory.

use std::{
    fs::{self, Metadata},
    io,
    path::{Path, PathBuf},
};

pub(crate) struct Entry {
    pub path: PathBuf,
    pub metadata: Metadata,
}

/// `root` and everything below it. Symbolic links aren't followed. The walk continues after an error.
pub(crate) fn walk(root: &Path) -> impl Iterator<Item = io::Result<Entry>> + use<> {
    let mut pending = vec![root.to_owned()];
    std::iter::from_fn(move || pending.pop().map(|path| visit(path, &mut pending)))
}

fn visit(path: PathBuf, pending: &mut Vec<PathBuf>) -> io::Result<Entry> {
    let metadata = fs::symlink_metadata(&path)?;
    if metadata.is_dir() {
        for child in fs::read_dir(&path)? {
            pending.push(child?.path());
        }
    }
    Ok(Entry { path, metadata })
}
