//! Copies volumes and directories into the data, and records how far an adoption has come. Sources are never changed.

use super::{Adoption, Record, Storage, VERSION, is_empty, sync};
use crate::{
    Error, checksum,
    project::{ANONYMOUS, Choice, Import, Project, Source, is_within, overlap},
};
use cluster_core::ledger::{DirectorySummary, FoundDirectory};
use holdfast_common::{
    mounts::volume::{BYTES_PER_INODE, SpaceRequests},
    transfer::Transfer,
};
use holdfast_mirror::{Context as _, Pass, marks};
use std::{
    fs,
    path::{Path, PathBuf},
};

impl Storage {
    /// Checks that the project may start on this node. Returns what still has to be copied in.
    pub fn pending_imports(
        &mut self,
        project: &Project,
        workload: &str,
        node: &str,
    ) -> Result<Vec<(String, Import)>, Error> {
        self.check_not_given_back(project, workload)?;
        self.check_no_give_back_elsewhere(project, node)?;
        match &self.record.adoption {
            Adoption::GivenBack { .. } if self.valid_choice(project) == Choice::Workload => {
                self.record.adoption = Adoption::None;
                self.record.returned.clear();
            }
            Adoption::GivenBack { .. } => self.forget_what_was_given_back(),
            Adoption::Failed { version, why } if *version == checksum(&project.encode()) => {
                return Err(Error::AdoptionFailed(why.clone()));
            }
            Adoption::None | Adoption::Failed { .. } | Adoption::Done { .. } => {}
        }
        self.undo_other_replacements(project)?;
        let mut pending = Vec::new();
        for (path, import) in &project.imports {
            if self.replaces(import) || self.fills_used_place(project, path, import)? {
                self.begin_replacement(path, import);
                pending.push((path.clone(), import.clone()));
            } else if !self.was_used(path) {
                pending.push((path.clone(), import.clone()));
            }
        }
        let is_detached = |(path, import): &(String, Import)| {
            // Only its node can tell whether it was pruned.
            (import.node != node || exists(&import.source))
                && project.applied_on.as_ref() == Some(&import.node)
                && !project.imports.contains_key(path)
        };
        pending.extend(self.record.returned.clone().into_iter().filter(is_detached));
        let original = project.original.iter().filter(|_| self.awaits_adoption(project));
        let mut places = pending
            .iter()
            .map(|(_, import)| (import.source.to_string(), &import.node))
            .chain(original.map(|original| (format!("the project {}", project.name), &original.node)));
        match places.find(|(_, place)| *place != node) {
            Some((source_name, node)) => {
                Err(Error::DataElsewhere { source_name, node: node.clone(), workload: workload.to_owned() })
            }
            None => Ok(pending),
        }
    }

    /// Whether an announced import goes to an empty place that a service has had. Fails if that place has files, because the
    /// service would get those, although `apply` has promised the host's.
    fn fills_used_place(&self, project: &Project, path: &str, import: &Import) -> Result<bool, Error> {
        let is_open = import.announced.as_ref().is_some_and(|id| !self.record.replaced.contains(id));
        if !is_open || !self.was_used(path) {
            return Ok(false);
        }
        if self.record.copying.contains(path) || is_empty(&self.root.join(path))? {
            return Ok(true);
        }
        let is_update = self.record.last_use.id == project.id;
        Err(Error::ImportHasRival { source_name: import.source.to_string(), is_update })
    }

    /// Fails unless an original that this workload has copied in before may be copied in again. That is right if the data just
    /// lacks it, as after the restore of an older snapshot.
    pub fn check_outdated_import(&self, project: &Project, source: &Source) -> Result<(), Error> {
        if self.has_unused_source(project) {
            return Err(Error::SourceRenamed(source.to_string()));
        }
        let is_new_data = self.record.used.is_empty() && self.record.carried_out.is_none();
        if is_new_data && project.as_compose && project.decision.is_none() {
            return Err(Error::NewerDataMissing(source.to_string()));
        }
        Ok(())
    }

    fn forget_what_was_given_back(&mut self) {
        // A restored ledger may have an earlier adoption, which must not be repeated.
        let Record {
            replaced,
            returned,
            not_given_back: used,
            used: formerly_used,
            mut outdated,
            mut files,
            ..
        } = std::mem::take(&mut self.record);
        outdated.extend(formerly_used.difference(&used).cloned());
        // The version has what Compose has last written to a small file.
        files
            .iter_mut()
            .filter(|(path, _)| !used.contains(*path))
            .for_each(|(_, file)| *file = Default::default());
        self.record =
            Record { version: VERSION, replaced, returned, used, outdated, files, ..Record::default() };
    }

    /// Whether this import is newer than the data, and hasn't been carried out.
    pub(super) fn replaces(&self, import: &Import) -> bool {
        import.replaces.as_ref().is_some_and(|id| !self.record.replaced.contains(id))
    }

    /// Whether all that was given back is in anonymous volumes, which this host still has.
    fn has_only_detached_volumes(&self) -> bool {
        let (mounts, returned) = (&self.record.last_use.mounts, &self.record.returned);
        !mounts.is_empty()
            && mounts
                .iter()
                .all(|mount| returned.get(&mount.path).is_some_and(|import| exists(&import.source)))
    }

    /// Whether the original containers still have to be stopped.
    #[must_use]
    pub fn awaits_adoption(&self, project: &Project) -> bool {
        project.original.as_ref().is_some_and(|original| match &self.record.adoption {
            Adoption::Done { id } => original.runs && *id != project.id,
            Adoption::None | Adoption::Failed { .. } | Adoption::GivenBack { .. } => true,
        })
    }

    /// Fails if this workload has given its data back, which is therefore outdated. So are the sources on other hosts.
    pub fn check_not_given_back(&self, project: &Project, workload: &str) -> Result<(), Error> {
        // The files of the version and of lenders need no import. The volumes of images aren't among the data paths.
        let needs_no_import = project.data_paths().into_iter().all(|path| project.files.contains_key(path))
            && self.record.returned.values().all(|import| exists(&import.source));
        let is_chosen = |node: &str| {
            self.valid_choice(project) == Choice::Workload
                || project.imports.values().any(|import| import.node == node || import.replaces.is_some())
                || (project.applied_on.as_deref() == Some(node)
                    && (needs_no_import || self.has_only_detached_volumes()))
        };
        match &self.record.adoption {
            Adoption::GivenBack { id, node } if *id == project.id || !is_chosen(node) => {
                Err(Error::GivenBack { node: node.clone(), workload: workload.to_owned() })
            }
            _ => Ok(()),
        }
    }

    /// Has a volume without `size` grow for these sources, which are listed by their paths in the data.
    pub fn make_room(&self, sources: &[(String, PathBuf)]) {
        let Some(volume) = SpaceRequests::of_mount(&self.root) else { return };
        let space = |path: &Path| {
            let mut found = FoundDirectory::default();
            // The copy reports what can't be read.
            marks::survey(path, &mut found).map_or(0, |()| space_for(found.summary))
        };
        let missing = |(path, source): &(String, PathBuf)| {
            let copied = if self.record.copying.contains(path) { space(&self.root.join(path)) } else { 0 };
            space(source).saturating_sub(copied)
        };
        volume.make_room(&self.root, sources.iter().map(missing).sum());
    }

    /// Shows the progress of a pass over these sources, until the result is dropped.
    pub fn show_progress(&mut self, workload: &str, pass: Pass, sources: &[PathBuf]) -> Transfer {
        self.mirror.show_progress(workload, pass, sources)
    }

    /// One pass of a copy. A later pass writes only what has changed.
    pub fn copy_in(&mut self, pass: Pass, path: &str, source: &Path) -> Result<(), Error> {
        let source_name = source.display().to_string();
        let source = source.canonicalize().map_err(|_| Error::SourceMissing(source_name.clone()))?;
        let target = self.root.join(path);
        self.check_inside(&target)?;
        if self.root.starts_with(&source) || self.record.used.iter().any(|used| is_within(used, path)) {
            return Err(Error::TargetFilled { source_name, target });
        }
        if self.record.copying.insert(path.to_owned()) {
            if !is_empty(&target)? {
                self.note_kept(path, &keep_aside(&target)?);
            }
            self.save()?;
        }
        target.parent().map_or(Ok(()), fs::create_dir_all).at("create", &target)?;
        self.mirror.copy(pass, &source, &target, &|| false)?;
        // Otherwise the services would be stopped while the whole copy is written to the disks.
        if pass == Pass::Early { sync(&target) } else { Ok(()) }
    }

    pub fn note_failed_adoption(&mut self, project: &Project, why: &str) -> Result<(), Error> {
        self.record = self.saved.clone();
        self.record.adoption = Adoption::Failed { version: checksum(&project.encode()), why: why.to_owned() };
        self.save()
    }

    /// From now on, this workload refuses to start with its outdated data. `destinations` are listed by their paths in the data.
    pub fn note_given_back(
        &mut self,
        project: &Project,
        node: &str,
        destinations: &[(String, PathBuf)],
    ) -> Result<(), Error> {
        for (path, destination) in destinations.iter().filter(|(path, _)| is_within(path, ANONYMOUS)) {
            let source = Source::Path(destination.display().to_string());
            self.record.returned.insert(path.clone(), Import::new(node.to_owned(), source));
        }
        let stays = |used: &&String| {
            !destinations.iter().any(|(path, _)| overlap(used, path))
                && !is_empty(&self.root.join(used)).unwrap_or(false)
        };
        self.record.not_given_back = self.record.used.iter().filter(stays).cloned().collect();
        self.record.adoption = Adoption::GivenBack { id: project.id.clone(), node: node.to_owned() };
        self.save()
    }
}

fn exists(source: &Source) -> bool {
    matches!(source, Source::Path(directory) if Path::new(directory).exists())
}

/// The space that these files need in a volume.
#[must_use]
pub const fn space_for(files: DirectorySummary) -> u64 {
    files.bytes + files.entries * BYTES_PER_INODE
}

/// Renames a file or a directory to `PATH.kept-N`, and returns that.
pub fn keep_aside(path: &Path) -> Result<PathBuf, Error> {
    let kept = holdfast_mirror::exchange::name_for_kept(path);
    fs::rename(path, &kept).at("rename", path)?;
    Ok(kept)
}
