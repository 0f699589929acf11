//! Installs the files of a workload before its start, and for a reload.

mod candidates;
mod command;
mod deleted;
mod key_pairs;
mod reload;
pub mod watch;

use crate::health_checks::Process;
use candidates::Candidate;
pub use candidates::variables_with;
use cluster_core::{
    host::{Installed, Provision},
    ledger::{FileSource, FileSpec, ReloadSpec, WorkloadSpec},
    text::{Text, ToText as _, catalogue::files},
};
use command::HostCommand;
use holdfast_files::{Content, FileError, Inheritance, Store, Transaction, WantedFile};
use holdfast_secrets::Values;
use std::{path::Path, sync::Arc, time::Duration};
use tokio::sync::OwnedMutexGuard;

/// The files of one version of a workload, with the values that its secrets have now.
#[derive(Clone)]
pub struct Installation {
    pub store: Arc<Store>,
    pub values: Arc<Values>,
    pub spec: WorkloadSpec,
    pub process: Process,
    pub provision: Provision,
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, FileError> + Send + 'static,
) -> Result<T, Text> {
    let done = tokio::task::spawn_blocking(work).await.map_err(|error| error.to_string())?;
    done.map_err(|error| error.to_text())
}

async fn apply(mut staged: Transaction) -> Result<Transaction, Text> {
    blocking(move || staged.apply().map(|()| staged)).await
}

async fn commit(applied: Transaction) {
    let _agent_stops = tokio::task::spawn_blocking(move || applied.commit()).await;
}

/// Undoes the transaction because of `why`. Returns the whole story.
async fn undo(mut transaction: Transaction, why: Text) -> Text {
    match blocking(move || transaction.undo()).await {
        Ok(()) => why,
        Err(error) => files::NOT_UNDONE.with(&[&why, &error]),
    }
}

impl Installation {
    /// Installs the files for a start, with the first values of its secrets that pass the checks.
    pub async fn before_start(self) -> Result<Installed, Text> {
        let _locks = self.lock().await;
        let mut first_error = None;
        for Candidate { installation, earlier_secrets, secrets_through, mismatch } in self.candidates() {
            let installed = match mismatch {
                Some(why) => Err(why),
                None => installation.install().await,
            };
            match installed {
                Ok(has_changed_files) => {
                    let refusal = first_error.filter(|_| !earlier_secrets.is_empty());
                    return Ok(Installed { has_changed_files, secrets_through, earlier_secrets, refusal });
                }
                Err(why) => first_error = first_error.or(Some(why)),
            }
        }
        Err(first_error.expect("the newest values are always a candidate"))
    }

    /// Returns whether a file has changed. The check runs only then, so that it can't hold up a plain restart.
    async fn install(&self) -> Result<bool, Text> {
        let staged = self.stage().await?;
        let has_changed_files = staged.changes_files();
        // The check of a container runs inside it, so only a reload has one.
        let is_checked = has_changed_files && !self.spec.driver.capabilities().checks_files_inside;
        let applied = match self.spec.reload.as_deref().filter(|_| is_checked) {
            Some(reload) => self.check_and_apply(staged, reload).await?,
            None => apply(staged).await?,
        };
        commit(applied).await;
        Ok(has_changed_files)
    }

    /// Installs the file of the workload's unit, if that is one of its files and the host has none. A host without the
    /// unit would never get the workload.
    pub async fn provide_unit(self) -> Result<(), Text> {
        let Some((path, file)) = unit_file(&self.spec) else { return Ok(()) };
        if tokio::fs::symlink_metadata(path).await.is_ok() {
            return Ok(());
        }
        let _locks = self.lock().await;
        let wanted = [self.wanted(path, file)?];
        let staged =
            blocking(move || Transaction::stage_additions(self.store, &self.spec.name, &wanted)).await?;
        commit(apply(staged).await?).await;
        Ok(())
    }

    async fn lock(&self) -> Vec<OwnedMutexGuard<()>> {
        let mut paths = self.store.paths_of(&self.spec.name);
        paths.extend(self.spec.files.keys().cloned());
        // Stands for the files that another version of the workload adds meanwhile.
        paths.insert(self.spec.name.clone());
        self.store.lock(paths).await
    }

    async fn stage(&self) -> Result<Transaction, Text> {
        let wanted: Vec<WantedFile> =
            self.spec.files.iter().map(|(path, file)| self.wanted(path, file)).collect::<Result<_, _>>()?;
        let (store, name) = (self.store.clone(), self.spec.name.clone());
        let volume = self.provision.volume.filter(|_| self.spec.storage.has_volume());
        let directories: Vec<String> = self.spec.data_directories().map(str::to_owned).collect();
        blocking(move || {
            if let Some(state) = volume {
                for directory in &directories {
                    store.release_moved_files(&name, &wanted, Path::new(directory), state.generation)?;
                }
            }
            Transaction::stage(store, &name, &wanted)
        })
        .await
    }

    fn wanted(&self, path: &str, file: &FileSpec) -> Result<WantedFile, Text> {
        let content = match &file.source {
            FileSource::Content(content) => Content::Plain(content.to_vec()),
            FileSource::Substituted { content, .. } => Content::Secret(self.values.substitute(content)?),
            FileSource::Secret(name) => Content::Secret(self.values.get(name)?.to_vec()),
            FileSource::Download { sha256, .. } => Content::Download(sha256.clone()),
        };
        let is_secret = matches!(content, Content::Secret(_));
        let process = self.spec.driver.capabilities().runs_host_command.then_some(&self.spec.exec);
        let reader = process.filter(|_| is_secret).and_then(|exec| exec.user.clone());
        let is_program = process.and_then(|exec| exec.command.first()).is_some_and(|program| program == path);
        let executable = is_program.then_some(if is_secret { 0o700 } else { 0o755 });
        Ok(WantedFile {
            path: path.to_owned(),
            content,
            owner: file.owner.clone().or(reader),
            group: file.group.clone(),
            mode: file.mode.or(executable),
            inheritance: self
                .provision
                .file_access
                .get(path)
                .cloned()
                .map_or(Inheritance::Local, Inheritance::Shared),
            volume: self.provision.volume.filter(|_| is_in_volume(&self.spec, path)),
            is_rotated: self.provision.last_good.as_ref().is_some_and(|last_good| {
                file.secret_names().into_iter().any(|name| last_good.versions.contains_key(name))
            }),
        })
    }

    /// Where no preview is possible, the check sees the files in place, and they are put back if it fails.
    async fn check_and_apply(
        &self,
        mut staged: Transaction,
        reload: &ReloadSpec,
    ) -> Result<Transaction, Text> {
        if reload.check.is_empty() {
            return apply(staged).await;
        }
        let check =
            HostCommand { of: self, words: &reload.check, limit: Duration::from_millis(reload.timeout_ms) };
        let refused = |why: Text| files::CHECK_FAILED.with(&[&why]);
        let (preview, staged) = blocking(move || Ok((staged.preview()?, staged))).await?;
        if let Ok(process) = check.start(Some(preview)).await {
            return match check.finish(process).await {
                Ok(()) => apply(staged).await,
                Err(why) => Err(undo(staged, refused(why)).await),
            };
        }
        let applied = apply(staged).await?;
        match check.run().await {
            Ok(()) => Ok(applied),
            Err(why) => Err(undo(applied, refused(why)).await),
        }
    }
}

fn is_in_volume(spec: &WorkloadSpec, path: &str) -> bool {
    spec.storage.has_volume()
        && spec.data_directories().any(|directory| Path::new(path).starts_with(directory))
}

/// The file of the workload that defines its unit.
#[must_use]
pub fn unit_file(spec: &WorkloadSpec) -> Option<(&String, &FileSpec)> {
    let unit = spec.driver.unit()?;
    let template = unit.split_once('@').map(|(name, _)| format!("{name}@.service"));
    spec.files.iter().find(|(path, _)| {
        template.as_deref().into_iter().chain([unit]).any(|name| Path::new(path).ends_with(name))
    })
}
