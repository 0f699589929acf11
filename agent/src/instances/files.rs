//! Installs the files of instances beside the event loop, for a start or a reload.

use cluster_core::{
    host::{Event, Installed, Wanted},
    ids::InstanceId,
    ledger::WorkloadSpec,
    text::{Text, catalogue::files},
};
use holdfast_files::Store;
use holdfast_secrets::Values;
use holdfast_workload::{exec_check::Target, files::Installation, health_checks::Process};
use std::{collections::BTreeMap, sync::Arc};
use tokio::{sync::watch, task::JoinSet};

pub(super) struct Files {
    store: Arc<Store>,
    secrets: watch::Receiver<Arc<Values>>,
    /// At most one for each start and each order to reload.
    jobs: JoinSet<Event<'static>>,
}

impl Files {
    pub fn new(store: Arc<Store>, mut secrets: watch::Receiver<Arc<Values>>) -> Self {
        secrets.mark_changed();
        Self { store, secrets, jobs: JoinSet::new() }
    }

    /// The versions of all secrets, if one has changed since the last call.
    pub fn changed_secrets(&mut self) -> Option<BTreeMap<String, u64>> {
        let values = self.secrets.borrow_and_update();
        values.has_changed().then(|| values.versions())
    }

    pub fn mask_secrets(&self, spec: &WorkloadSpec, said: Text) -> Text {
        said.filtered(|said| self.secrets.borrow().mask(spec.secret_names(), said))
    }

    /// Answers at once if the workload has no files, had none on this host, and has no choice of values.
    pub fn install(
        &mut self,
        instance: InstanceId,
        spec: WorkloadSpec,
        wanted: &Wanted,
    ) -> Option<Event<'static>> {
        if spec.files.is_empty()
            && self.store.paths_of(&spec.name).is_empty()
            && wanted.provision.last_good.is_none()
        {
            let secrets_through = self.secrets.borrow().newest_of(spec.loaded_secrets());
            return Some(Event::Installed(
                instance,
                Ok(Installed { secrets_through, ..Installed::default() }),
            ));
        }
        let work = self.installation(spec, wanted).before_start();
        self.jobs.spawn(async move { Event::Installed(instance, to_its_end(work).await) });
        None
    }

    /// Without a target, the instance has just exited.
    pub fn reload(
        &mut self,
        order: u64,
        spec: WorkloadSpec,
        wanted: &Wanted,
        target: Option<Target>,
        started_with: u64,
    ) {
        let (installation, running) = (self.installation(spec, wanted), wanted.spec.clone());
        let work = async move {
            installation.reload(running, target.ok_or(files::EXITED.text())?, started_with).await
        };
        self.jobs.spawn(async move { Event::Reloaded { order, result: to_its_end(work).await } });
    }

    pub fn results(&mut self) -> Vec<Event<'static>> {
        std::iter::from_fn(|| self.jobs.try_join_next()).flatten().collect()
    }

    fn installation(&self, spec: WorkloadSpec, wanted: &Wanted) -> Installation {
        Installation {
            store: self.store.clone(),
            values: self.secrets.borrow().clone(),
            spec,
            process: Process::of(wanted),
            provision: wanted.provision.clone(),
        }
    }
}

/// The work has a task of its own, so that it isn't aborted midway, and so that a panic has a result.
async fn to_its_end<T: Send + 'static>(
    work: impl Future<Output = Result<T, Text>> + Send + 'static,
) -> Result<T, Text> {
    tokio::spawn(work).await.unwrap_or_else(|_| Err("the installation of the files panicked".into()))
}
