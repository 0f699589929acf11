//! Saves what was changed on the host in the read-only files, because each start writes these files from scratch.

use super::{Storage, keep_aside};
use crate::{
    Error, checksum,
    plan::{CONFIGURATION, Plan, Version},
    project::{MountKind, is_within},
};
use holdfast_mirror::{Context as _, Entry};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::ffi::OsStringExt as _,
    path::{Path, PathBuf},
};

/// The directory in the data with the copies.
pub(super) const EDITED: &str = "edited";

/// A file that differs from the version.
#[derive(Debug)]
pub struct Edit {
    /// As in `Project::files`.
    pub path: PathBuf,
    pub copy: PathBuf,
}

/// What a version has in one read-only mount.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Tree {
    /// As in `Project::files`.
    path: String,
    /// Of each file at or below `path`.
    checksums: BTreeMap<String, String>,
}

impl Tree {
    fn of(version: &Version, path: &str) -> Self {
        let files = version.contents.iter().filter(|(inner, _)| is_within(inner, path));
        let checksums = files.map(|(inner, content)| (inner.clone(), checksum(content))).collect();
        Self { path: path.to_owned(), checksums }
    }
}

impl Storage {
    /// Lets a later version tell edits from what was written to `place`. Files in memory don't outlive their instance.
    pub(super) fn record_tree(&mut self, version: &Version, path: &str, place: &Path) {
        if let Ok(place) = place.strip_prefix(&self.root) {
            self.record.read_only.insert(place.to_owned(), Tree::of(version, path));
        }
    }

    /// Copies each changed or added file in the read-only mounts of `plan`, and in those that earlier versions have left.
    /// Returns the edits that had no copy yet.
    pub fn save_edits(&mut self, plan: &Plan) -> Result<Vec<Edit>, Error> {
        let recorded = self.record.read_only.iter();
        let mut trees: BTreeMap<PathBuf, Tree> =
            recorded.map(|(place, tree)| (self.root.join(place), tree.clone())).collect();
        let mounts = plan.services.values().flat_map(|service| service.mounts.values());
        for placed in mounts.filter(|placed| placed.mount.kind == MountKind::ReadOnlyFiles) {
            trees.entry(placed.source.clone()).or_insert_with(|| Tree::of(&plan.version, &placed.mount.path));
        }
        let mut edits = Vec::new();
        for (place, tree) in trees {
            let Some(top) = Entry::open(&place)? else { continue };
            let depth = place.components().count();
            let mut save = |entry: &Entry| -> Result<(), Error> {
                let mut path = PathBuf::from(&tree.path);
                path.extend(entry.shown.components().skip(depth));
                edits.extend(self.save_if_edited(&tree, entry, path)?);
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

    fn save_if_edited(&mut self, tree: &Tree, entry: &Entry, path: PathBuf) -> Result<Option<Edit>, Error> {
        let content = if entry.metadata.is_file() {
            fs::read(entry.path()).at("read", &entry.shown)?
        } else if entry.metadata.is_symlink() {
            fs::read_link(&entry.shown).at("read", &entry.shown)?.into_os_string().into_vec()
        } else {
            return Ok(None);
        };
        let applied = path.to_str().and_then(|path| tree.checksums.get(path));
        // The files aren't synced, so a power failure may leave them blank.
        let is_blank = content.iter().all(|byte| *byte == 0);
        if is_blank || applied == Some(&checksum(&content)) {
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
