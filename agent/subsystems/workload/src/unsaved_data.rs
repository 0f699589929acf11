//! Saves data on this node that no instance uses and no snapshot has: the newest data of an instance that is to start
//! elsewhere, and what an instance went on without.

use crate::{
    backups,
    data::{self, Here},
};
use cluster_core::{
    ids::{Generation, NodeId},
    ledger::{Body, DataPlace, InstanceState, Ledger, Mark, Slot, Workload},
    time::WallTime,
};
use holdfast_backup::Settings;
use std::{collections::BTreeMap, path::PathBuf, time::Duration};
use tokio::{sync::mpsc, time::sleep};
use tokio_util::task::AbortOnDropHandle;

/// An instance that starts again on this node within this time needs no snapshot.
const NEWEST_AFTER: Duration = Duration::from_secs(5);
/// Pauses after failed attempts: they double up to the longest.
const RETRY_MIN: Duration = Duration::from_secs(5);
const RETRY_MAX: Duration = Duration::from_secs(300);

/// Workload, index, and the placement that wrote the data.
type Key = (String, u32, Generation);

pub struct UnsavedData {
    exe: PathBuf,
    reports: mpsc::Sender<Body>,
    running: BTreeMap<Key, (Job, AbortOnDropHandle<()>)>,
}

/// How one set of data is saved.
#[derive(Clone)]
struct Job {
    command: &'static str,
    settings: Settings,
    after: Duration,
    /// When a person ordered another attempt.
    order: Option<WallTime>,
}

impl Job {
    /// Whether `newer` may succeed where this job fails, or is ordered.
    fn is_replaced_by(&self, newer: &Self) -> bool {
        let store = |Self { settings, .. }: &Self| {
            let knows_snapshot = settings.missing_snapshot(core::iter::empty()).is_some();
            let Settings { repository, password, former_clusters, .. } = settings.clone();
            (repository, password, former_clusters, knows_snapshot)
        };
        store(self) != store(newer) || (newer.order.is_some() && newer.order != self.order)
    }
}

impl UnsavedData {
    #[must_use]
    pub const fn new(exe: PathBuf, reports: mpsc::Sender<Body>) -> Self {
        Self { exe, reports, running: BTreeMap::new() }
    }

    /// Begins to save what the ledger shows as unsaved on this node, and ends what isn't needed any more.
    pub fn update(&mut self, ledger: &Ledger, here: Here<'_>) {
        let mut wanted = BTreeMap::new();
        for (name, workload) in ledger.workloads.marked(Mark::Data) {
            for (index, slot) in &workload.slots {
                for (generation, job) in jobs(ledger, workload, *index, slot, here) {
                    wanted.insert((name.to_owned(), *index, generation), job);
                }
            }
        }
        self.running.retain(|key, (job, _)| wanted.get(key).is_some_and(|newer| !job.is_replaced_by(newer)));
        for (key, job) in wanted {
            if self.running.contains_key(&key) {
                continue;
            }
            let work = save(self.exe.clone(), self.reports.clone(), here.node, key.clone(), job.clone());
            self.running.insert(key, (job, AbortOnDropHandle::new(tokio::spawn(work))));
        }
    }
}

fn jobs(
    ledger: &Ledger,
    workload: &Workload,
    index: u32,
    slot: &Slot,
    here: Here<'_>,
) -> Vec<(Generation, Job)> {
    let settings = |generation, path: &str| {
        let settings = data::settings(ledger, workload, &workload.spec, index, generation, here)?;
        Some(Settings { path: path.to_owned(), ..settings })
    };
    let mut jobs = Vec::new();
    let newest = slot.data.as_ref().filter(|newest| {
        newest.node == here.node && !newest.saved && newest.until.is_some() && slot.placement.is_none()
    });
    if let Some((newest, settings)) = newest.and_then(|n| Some((n, settings(n.generation, &n.path)?))) {
        let waits = matches!(ledger.data_place(workload, slot), DataPlace::AfterSave(_));
        let settings = Settings { after_crash: slot.last == InstanceState::Failed, ..settings };
        let order = slot.backup.as_ref().and_then(|backup| backup.ordered_at);
        let after = if waits || order.is_some() { Duration::ZERO } else { NEWEST_AFTER };
        let job = Job { command: "last-backup", settings, after, order };
        jobs.push((newest.generation, job));
    }
    let left = slot.left.iter().filter(|left| left.is_unsaved_on(here.node, here.name));
    for (left, settings) in left.filter_map(|left| Some((left, settings(left.generation, &left.path)?))) {
        let job = Job { command: "save-left", settings, after: Duration::ZERO, order: None };
        jobs.push((left.generation, job));
    }
    jobs
}

/// Tries until the data is saved, and reports each result.
async fn save(
    exe: PathBuf,
    reports: mpsc::Sender<Body>,
    node: NodeId,
    (workload, index, generation): Key,
    job: Job,
) {
    sleep(job.after).await;
    let mut pause = RETRY_MIN;
    loop {
        let saved = backups::save(&exe, job.command, &job.settings).await;
        if let Err(why) = &saved {
            tracing::warn!(
                workload,
                index,
                why = why.as_str(),
                "data of an instance that doesn't run here can't be saved"
            );
        }
        let is_saved = saved.is_ok();
        let (snapshot, error) = match saved {
            Ok(snapshot) => (snapshot.map(Box::new), None),
            Err(why) => (None, Some(why)),
        };
        let workload = workload.clone();
        let body = Body::DataSaved { workload, index, node, generation, snapshot, error };
        if reports.send(body).await.is_err() || is_saved {
            return;
        }
        sleep(pause).await;
        pause = (pause * 2).min(RETRY_MAX);
    }
}
