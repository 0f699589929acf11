//! Undoes the replacement of data by an import, if another version starts before any service has had the copy.

use super::{Storage, files, is_empty, keep_aside};
use crate::{
    Error,
    project::{Import, Project, is_within},
};
use holdfast_mirror::{Context as _, Mirror, if_exists};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, fs, io, path::Path};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Replacement {
    /// The values of `Import::ids`.
    import: BTreeSet<String>,
    /// What was taken out of `Record::used`.
    used: BTreeSet<String>,
    /// The name that the former files have beside their place.
    kept: Option<String>,
}

impl Storage {
    /// From now on, the place counts as one that no service has had.
    pub(super) fn begin_replacement(&mut self, path: &str, import: &Import) {
        let used: BTreeSet<String> = self.record.used.extract_if(.., |used| is_within(used, path)).collect();
        if !used.is_empty() {
            let replacement = Replacement { import: import.ids().collect(), used, kept: None };
            self.record.replacing.entry(path.to_owned()).or_insert(replacement);
        }
    }

    pub(super) fn note_kept(&mut self, path: &str, kept: &Path) {
        if let Some(replacement) = self.record.replacing.get_mut(path) {
            replacement.kept = kept.file_name().map(|name| name.to_string_lossy().into_owned());
        }
    }

    /// Undoes those that this version doesn't continue.
    pub(super) fn undo_other_replacements(&mut self, project: &Project) -> Result<(), Error> {
        for (path, replacement) in self.record.replacing.clone() {
            let import = project.imports.get(&path).map(|import| import.ids().collect());
            if import.as_ref() != Some(&replacement.import) {
                self.undo_replacement(&path, replacement)?;
            }
        }
        Ok(())
    }

    /// The record is saved between the steps, so that a repetition can't take the former files for the copy.
    fn undo_replacement(&mut self, path: &str, replacement: Replacement) -> Result<(), Error> {
        let place = self.root.join(path);
        self.check_inside(&place)?;
        // Services may have written into the copy if they mount a directory above it.
        if self.record.copying.remove(path) && !self.was_used(path) {
            if_exists(files::remove(&place)).at("remove", &place)?;
        }
        self.mirror = Mirror::default();
        self.save()?;
        if let Some(kept) =
            replacement.kept.map(|name| place.with_file_name(name)).filter(|kept| kept.exists())
        {
            if !is_empty(&place)? {
                keep_aside(&place)?;
            }
            fs::rename(&kept, &place).at("rename", &kept)?;
            holdfast_common::files::sync_parent(&place).map_err(io::Error::other).at("sync", &place)?;
        }
        self.record.used.extend(replacement.used);
        self.record.replacing.remove(path);
        self.save()
    }
}
