//! Copies the volumes and directories of this host into a project's data, and marks them as its originals.

use super::{provision::Provider, volumes};
use crate::{
    error::{Error, has_status},
    output::say,
};
use holdfast_common::files;
use holdfast_compose::{
    Error as ProjectError,
    project::{Import, Project, Source},
    storage::Storage,
};
use holdfast_mirror::{Pass, marks};
use std::{fs, path::PathBuf};

impl Provider {
    pub(super) async fn pending_imports(&self, project: &Project) -> Result<Vec<(String, Import)>, Error> {
        let (project, settings) = (project.clone(), self.settings.clone());
        self.with_storage(move |storage| {
            storage.pending_imports(&project, &settings.workload, &settings.node)
        })
        .await
    }

    pub(super) async fn copy_in(&self, pass: Pass, project: &Project) -> Result<(), Error> {
        let pending = self.pending_imports(project).await?;
        if pending.is_empty() {
            return Ok(());
        }
        let mut directories = Vec::new();
        for (_, import) in &pending {
            directories.push(self.directory_of(&import.source).await?);
        }
        let (workload, sources) = (self.settings.workload.clone(), directories.clone());
        let _shown =
            self.with_storage(move |storage| Ok(storage.show_progress(&workload, pass, &sources))).await?;
        for ((path, Import { source, replaces, .. }), directory) in pending.into_iter().zip(directories) {
            let is_outdated = replaces.is_none()
                && marks::copied_to(&directory).is_some_and(|copied_to| copied_to == self.settings.workload);
            let project = project.clone();
            let copy = move |storage: &mut Storage| {
                if is_outdated {
                    storage.check_outdated_import(&project, &source)?;
                }
                storage.copy_in(pass, &path, &directory)
            };
            self.with_storage(copy).await?;
        }
        Ok(())
    }

    /// The services that mount the edited originals must be stopped.
    pub(super) async fn carry_edits(&self, project: &Project) -> Result<(), Error> {
        let (project, settings) = (project.clone(), self.settings.clone());
        let carry =
            move |storage: &mut Storage| storage.carry_edits(&project, &settings.workload, &settings.node);
        for original in self.with_storage(carry).await? {
            say(&format!(
                "the edits of {original} weren't carried over, because the project has moved, or a service has written \
                 the same files; apply it again"
            ));
        }
        Ok(())
    }

    async fn directory_of(&self, source: &Source) -> Result<PathBuf, Error> {
        match source {
            Source::Path(directory) => Ok(directory.into()),
            Source::Volume(name) => match self.docker().inspect_volume(name).await {
                Err(error) if has_status(&error, 404) => {
                    Err(ProjectError::SourceMissing(source.to_string()).into())
                }
                found => {
                    let missing = || ProjectError::SourceMissing(source.to_string()).into();
                    volumes::directory_of(&found?).ok_or_else(missing)
                }
            },
        }
    }

    /// Also checks that the project may start on this host.
    pub(super) async fn make_room(&self, project: &Project) -> Result<(), Error> {
        let mut sources = Vec::new();
        for (path, Import { source, .. }) in self.pending_imports(project).await? {
            sources.push((path, self.directory_of(&source).await?));
        }
        let (project, settings) = (project.clone(), self.settings.clone());
        self.with_storage(move |storage| {
            storage.make_room(&sources);
            storage.make_room_for_edits(&project, &settings.workload, &settings.node);
            Ok(())
        })
        .await
    }

    /// Marks what was just copied in, and lists all originals on this host for the agent, which watches them.
    pub(super) async fn mark_originals(&self, project: &Project, copied: &[(String, Import)]) {
        for (_, Import { source, .. }) in copied {
            if let Ok(directory) = self.directory_of(source).await {
                marks::set_copied(&directory, &self.settings.workload);
            }
        }
        let mut originals = Vec::new();
        // People edit the files of a version, and apply them.
        for (path, import) in project.imports.iter().filter(|(path, _)| !project.files.contains_key(*path)) {
            if import.node == self.settings.node {
                let renamed = project.sources.get(path);
                originals.extend(self.directory_of(renamed.unwrap_or(&import.source)).await);
            }
        }
        // The workload continues although it has given these back, as after a restore. So they are outdated from now on.
        let workload = &self.settings.workload;
        for original in originals.iter().filter(|one| marks::given_back_by(one).as_ref() == Some(workload)) {
            marks::set_copied(original, workload);
        }
        let file = &self.settings.originals;
        let list = serde_json::to_vec(&originals).expect("the paths come from texts");
        // A host without volumes lacks the directory, and watches nothing.
        let is_watched = !originals.is_empty() && file.parent().is_some_and(|directory| directory.exists());
        if is_watched
            && !fs::read(file).is_ok_and(|known| known == list)
            && let Err(error) = files::replace(file, &[&list])
        {
            say(&format!("later writes to the original volumes won't get a note: {error}"));
        }
    }
}
