//! Keeps services from starting with files that only look like their data: an incomplete copy, or what was given back.

use super::{Adoption, Record, Storage, is_empty, keep_aside, read_record, sync};
use crate::{
    Error,
    plan::Plan,
    project::{Choice, MountKind, Project, is_within, overlap},
};
use holdfast_mirror::{Context as _, if_exists};
use std::{collections::BTreeSet, fs, io, path::Path};

/// Has the name of the node on which a give-back has begun. It is no part of the record, which the running project may write.
const BEGUN_GIVE_BACK: &str = "giving-back-1";

/// The node on which this project was given back, if the data at `root` can be read here and says so.
#[must_use]
pub fn given_back_on(root: &Path, project: &Project) -> Option<String> {
    match read_record(root).ok()?.adoption {
        Adoption::GivenBack { id, node } if id == project.id => Some(node),
        _ => None,
    }
}

impl Storage {
    /// Examines the places that no service has had, and that nothing is copied into. Outdated files there are set aside, as
    /// their source is gone. An incomplete copy needs the operator's choice, because its source has more.
    pub(super) fn clear_outdated_places(&mut self, plan: &Plan) -> Result<(), Error> {
        let choice = self.valid_choice(&plan.version.project);
        if choice == Choice::Workload {
            return Ok(());
        }
        for place in self.unused_places(plan) {
            let is_in = |paths: &BTreeSet<String>| paths.iter().any(|path| overlap(path, &place));
            let (is_incomplete, directory) = (is_in(&self.record.copying), self.root.join(&place));
            if !(is_incomplete || is_in(&self.record.outdated)) || is_empty(&directory)? {
                continue;
            }
            if is_incomplete && choice.is_open() {
                return Err(Error::CopyIncomplete(place));
            }
            self.check_inside(&directory)?;
            self.save()?;
            keep_aside(&directory)?;
        }
        Ok(())
    }

    /// A directory comes before what is in it.
    fn unused_places(&self, plan: &Plan) -> BTreeSet<String> {
        let mounts = plan.services.values().flat_map(|service| service.mounts.values());
        let directories = mounts
            .map(|placed| &placed.mount)
            .filter(|mount| matches!(mount.kind, MountKind::Data | MountKind::Volume));
        let is_unused = |place: &String| {
            let is_copied = |path: &&String| self.record.copying.contains(*path);
            let imported =
                plan.version.project.imports.keys().chain(self.record.returned.keys().filter(is_copied));
            !self.record.used.iter().chain(imported).any(|path| overlap(path, place))
        };
        directories.map(|mount| mount.path.clone()).filter(is_unused).collect()
    }

    /// Makes the copies durable that services get now. Any other copy stays incomplete.
    pub(super) fn finish_copies(&mut self) -> Result<(), Error> {
        let Record { used, returned, copying, outdated, .. } = &mut self.record;
        let is_complete =
            |path: &String| returned.contains_key(path) || used.iter().any(|used| overlap(used, path));
        for path in copying.extract_if(.., is_complete) {
            sync(&self.root.join(&path))?;
            outdated.retain(|other| !is_within(other, &path));
        }
        outdated.retain(|path| !used.contains(path));
        Ok(())
    }

    /// For data that moves by snapshots. The last one is written at the stop, when the give-back isn't recorded yet.
    pub fn note_begun_give_back(&self, node: &str) -> Result<(), Error> {
        let file = self.root.join(BEGUN_GIVE_BACK);
        let written = holdfast_common::files::replace(&file, &[node.as_bytes()]);
        Ok(written.map_err(io::Error::other).at("write", &file)?)
    }

    pub fn forget_begun_give_back(&self) -> Result<(), Error> {
        let file = self.root.join(BEGUN_GIVE_BACK);
        Ok(if_exists(fs::remove_file(&file)).map(drop).at("remove", &file)?)
    }

    /// Only the node of a give-back knows whether it was completed.
    pub(super) fn check_no_give_back_elsewhere(&self, project: &Project, node: &str) -> Result<(), Error> {
        let file = self.root.join(BEGUN_GIVE_BACK);
        let is_chosen = !self.valid_choice(project).is_open()
            || project.imports.values().any(|import| self.replaces(import));
        match if_exists(fs::read_to_string(&file)).at("read", &file)? {
            Some(other) if other != node && !is_chosen => Err(Error::GiveBackBegun(other)),
            _ => Ok(()),
        }
    }
}
