//! The files and secrets of the instances on this node: what a start installs, and the reloads that the ledger orders.

use super::{Instances, Key, Wanted};
use cluster_core::{
    ids::{Generation, InstanceId},
    ledger::{Ledger, Placement, Reload, Report, Workload, WorkloadSpec},
    text::{Text, catalogue::files},
    time::Instant,
};
use holdfast_files::Store;
use holdfast_guard::sys::OWN_PROGRAM;
use holdfast_secrets::Values;
use holdfast_workload::{
    exec_check::{Runner, Target},
    files::{Installation, Installed},
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::sync::{oneshot, watch};

/// A result that the ledger doesn't show by then is reported again.
const REPORT_AGAIN: Duration = Duration::from_secs(2);

/// Work with files that runs beside the event loop.
pub(super) struct Job<T>(oneshot::Receiver<Result<T, Text>>);

impl<T: Send + 'static> Job<T> {
    fn spawn(work: impl Future<Output = Result<T, Text>> + Send + 'static) -> Self {
        let (done, result) = oneshot::channel();
        tokio::spawn(async move { drop(done.send(work.await)) });
        Self(result)
    }

    pub fn result(&mut self) -> Option<Result<T, Text>> {
        match self.0.try_recv() {
            Ok(result) => Some(result),
            Err(oneshot::error::TryRecvError::Empty) => None,
            Err(oneshot::error::TryRecvError::Closed) => {
                Some(Err("the installation of the files panicked".into()))
            }
        }
    }
}

/// `Reload::Ordered`, with what the node needs for it.
#[derive(Clone, PartialEq)]
pub(super) struct ReloadOrder {
    id: u64,
    generation: Generation,
    spec: WorkloadSpec,
    secrets_through: u64,
}

impl ReloadOrder {
    pub fn of(ledger: &Ledger, workload: &Workload, placement: &Placement) -> Option<Box<Self>> {
        let Some(Reload::Ordered { order, version }) = placement.reload else { return None };
        let spec = workload.spec_at(version).clone();
        Some(Box::new(Self {
            id: order,
            generation: placement.generation,
            secrets_through: newest_secret(ledger, &spec),
            spec,
        }))
    }
}

/// The highest version of the workload's secrets in the ledger.
pub(super) fn newest_secret(ledger: &Ledger, spec: &WorkloadSpec) -> u64 {
    let secrets = spec.secret_names().filter_map(|name| ledger.secrets.values.get(name));
    secrets.map(|secret| secret.version).max().unwrap_or_default()
}

enum Progress {
    Runs(Job<u64>),
    Finished { result: Result<u64, Text>, report_at: Instant },
}

pub struct Files {
    store: Arc<Store>,
    secrets: watch::Receiver<Arc<Values>>,
    /// By the id of the order, until the ledger has the result.
    reloads: BTreeMap<u64, Progress>,
}

impl Files {
    pub const fn new(store: Arc<Store>, secrets: watch::Receiver<Arc<Values>>) -> Self {
        Self { store, secrets, reloads: BTreeMap::new() }
    }

    /// Whether this host has decrypted the workload's secrets up to this version.
    pub(super) fn has_secrets(&self, spec: &WorkloadSpec, through: u64) -> bool {
        self.secrets.borrow().newest_of(spec.secret_names()) >= through
    }

    /// The result of the installation for a workload without files.
    pub(super) fn nothing_installed(&self, spec: &WorkloadSpec) -> Installed {
        Installed {
            has_changed_files: false,
            secrets_through: self.secrets.borrow().newest_of(spec.loaded_secrets()),
        }
    }

    /// Begins to install the files for a start. `None` if the workload has none, and had none on this host.
    pub(super) fn install(&self, wanted: &Wanted) -> Option<Job<Installed>> {
        // The ledger is about to record this reload, so the earlier files must not come back.
        let has_succeeded = |order: &&ReloadOrder| {
            matches!(self.reloads.get(&order.id), Some(Progress::Finished { result: Ok(_), .. }))
        };
        let spec = wanted.reload.as_deref().filter(has_succeeded).map_or(&wanted.spec, |order| &order.spec);
        let has_work = !spec.files.is_empty() || !self.store.paths_of(&spec.name).is_empty();
        has_work.then(|| Job::spawn(self.installation(spec, wanted).before_start()))
    }

    pub(super) fn is_reloading(&self, wanted: &Wanted) -> bool {
        wanted
            .reload
            .as_ref()
            .is_some_and(|order| matches!(self.reloads.get(&order.id), Some(Progress::Runs(_))))
    }

    fn installation(&self, spec: &WorkloadSpec, wanted: &Wanted) -> Installation {
        Installation {
            store: self.store.clone(),
            values: self.secrets.borrow().clone(),
            spec: spec.clone(),
            process: wanted.process.clone(),
        }
    }
}

impl Instances {
    /// Begins the reloads that are ordered, and reports their results.
    pub(super) fn advance_reloads(&mut self, now: Instant) {
        let mut earlier = core::mem::take(&mut self.files.reloads);
        for (key, wanted) in &self.wanted {
            let Some(order) = &wanted.reload else { continue };
            let Some(mut progress) =
                earlier.remove(&order.id).or_else(|| self.begin_reload(now, key, wanted, order))
            else {
                continue;
            };
            if let Progress::Runs(job) = &mut progress
                && let Some(result) = job.result()
            {
                progress = Progress::Finished { result, report_at: now };
            }
            if let Progress::Finished { result, report_at } = &mut progress
                && now >= *report_at
                && self.leaderless_since.is_none()
            {
                *report_at = now + REPORT_AGAIN;
                let report = Report::Reloaded { order: order.id, result: result.clone() };
                self.report(&key.0, key.1, order.generation, InstanceId(0), report);
            }
            self.files.reloads.insert(order.id, progress);
        }
    }

    /// `None` while the instance starts or is paused, or the host lacks a new value.
    fn begin_reload(
        &self,
        now: Instant,
        key: &Key,
        wanted: &Wanted,
        order: &ReloadOrder,
    ) -> Option<Progress> {
        let Some((instance, _)) = self.of_instance.iter().find(|(_, of)| *of == key) else {
            return Some(Progress::Finished { result: Err(files::EXITED.text()), report_at: now });
        };
        if !self.serves(*instance) || !self.files.has_secrets(&order.spec, order.secrets_through) {
            return None;
        }
        let target = Target {
            exe: OWN_PROGRAM.into(),
            state: self.supervisor.started(*instance)?,
            runner: holdfast_workload::drivers::runtime(&wanted.spec.driver).runner(),
        };
        Some(Progress::Runs(Job::spawn(
            self.files.installation(&order.spec, wanted).reload(wanted.spec.clone(), target),
        )))
    }

    /// Masks the instance's secrets in its output.
    pub(super) fn mask_secrets(&self, instance: InstanceId, said: &mut Text) {
        let wanted = self.of_instance.get(&instance).and_then(|key| self.wanted_or_stored(key));
        if let Some(wanted) = wanted {
            *said = core::mem::take(said)
                .filtered(|said| self.files.secrets.borrow().mask(wanted.spec.secret_names(), said));
        }
    }
}
