//! Saves what was changed on the host in the read-only files, because each start writes these files from scratch.

use super::{Storage, keep_aside};
use crate::{
    Error,
    plan::{CONFIGURATION, Plan},
    project::MountKind,
};
use holdfast_mirror::{Context as _, Entry};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The directory in the data with the copies.
const EDITED: &str = "edited";

/// A file that differs from the version.
#[derive(Debug)]
pub struct Edit {
    /// As in `Project::files`.
    pub path: PathBuf,
    pub copy: PathBuf,
}

impl Storage {
    /// Copies each changed or added file in the read-only mounts of `plan`. Returns the edits that had no copy yet.
    pub fn save_edits(&mut self, plan: &Plan) -> Result<Vec<Edit>, Error> {
        let mut edits = Vec::new();
        let mounts = plan.services.values().flat_map(|service| service.mounts.values());
        for placed in mounts.filter(|placed| placed.mount.kind == MountKind::ReadOnlyFiles) {
            let Some(top) = Entry::open(&placed.source)? else { continue };
            let depth = placed.source.components().count();
            let mut save = |entry: &Entry| -> Result<(), Error> {
                let mut path = PathBuf::from(&placed.mount.path);
                path.extend(entry.shown.components().skip(depth));
                edits.extend(self.save_if_edited(plan, entry, path)?);
                Ok(())
            };
            save(&top)?;
            top.visit(&mut save)?;
        }
        Ok(edits)
    }

    /// Moves all read-only files in the data aside, and returns their new place. Unlike a copy, this needs no free space.
    pub fn keep_read_only_files(&self) -> Result<PathBuf, Error> {
        keep_aside(&self.root.join(CONFIGURATION))
    }

    fn save_if_edited(&mut self, plan: &Plan, entry: &Entry, path: PathBuf) -> Result<Option<Edit>, Error> {
        if !entry.metadata.is_file() {
            return Ok(None);
        }
        let content = fs::read(entry.path()).at("read", &entry.shown)?;
        let applied = path.to_str().and_then(|path| plan.version.contents.get(path));
        // The files aren't synced, so a power failure may leave them blank.
        let is_blank = content.iter().all(|byte| *byte == 0);
        if is_blank || applied == Some(&content) {
            return Ok(None);
        }
        let copy = match self.edit_copies.get(&entry.shown) {
            Some(copy) => copy.clone(),
            None => place_for_copy(&self.root.join(EDITED).join(&path), &content),
        };
        if has_content(&copy, &content) {
            return Ok(None);
        }
        self.check_inside(&copy)?;
        copy.parent().map_or(Ok(()), fs::create_dir_all).at("write", &copy)?;
        // Waits for the fsync of the copy, which only root can read.
        holdfast_common::files::replace(&copy, &[&content]).map_err(io::Error::other).at("write", &copy)?;
        self.edit_copies.insert(entry.shown.clone(), copy.clone());
        Ok(Some(Edit { path, copy }))
    }
}

/// The first `PATH.kept-N` that is free, or already has this content.
fn place_for_copy(path: &Path, content: &[u8]) -> PathBuf {
    let mut candidates = (1_u64..).map(|number| path.with_added_extension(format!("kept-{number}")));
    candidates.find(|copy| !copy.exists() || has_content(copy, content)).expect("some name is free")
}

fn has_content(path: &Path, content: &[u8]) -> bool {
    fs::read(path).is_ok_and(|found| found == content)
}
