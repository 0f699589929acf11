//! Tells the leader whether the new program of a failing update has changed the data, which decides about a rollback.

use crate::thread;
use cluster_core::{
    host::Key,
    ids::NodeId,
    ledger::{Concern, Feature, Ledger, Mark, ServiceProblem, Slot, Workload},
    text::{Text, catalogue::instances},
};
use holdfast_common::clock;
use holdfast_node::LocalNode;
use holdfast_volume::RunDirectory;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};
use tokio::time::sleep;

const FOLLOW_EVERY: Duration = Duration::from_millis(300);

/// When this agent first launched each version of an instance. Clones share their content.
#[derive(Clone, Default)]
pub struct Launches(Arc<Mutex<BTreeMap<(Key, u64), SystemTime>>>);

impl Launches {
    /// Call it after the earlier instance has exited, and before the hooks of the new one.
    pub fn note(&self, key: &Key, version: u64) {
        self.lock().entry((key.clone(), version)).or_insert_with(SystemTime::now);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<(Key, u64), SystemTime>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn first_after(&self, key: &Key, version: u64) -> Option<SystemTime> {
        let launches = self.lock();
        launches.range((key.clone(), version + 1)..=(key.clone(), u64::MAX)).map(|(_, at)| *at).min()
    }
}

/// An instance of this host whose update is failing.
struct Suspect {
    key: Key,
    version: u64,
    good_version: u64,
    directories: Vec<PathBuf>,
    has_volume: bool,
    /// The new code arrives in the running instance, as in a Compose project, so no launch marks its start.
    is_reloaded: bool,
}

#[derive(Default)]
struct Watcher {
    launches: Launches,
    /// The instances that have stayed here since their last good version, so that `launches` has all later starts.
    followed: BTreeSet<Key>,
    /// The first changed path, by instance.
    changed: BTreeMap<Key, PathBuf>,
}

/// Runs until the agent exits.
pub async fn watch(local: LocalNode, launches: Launches) {
    let me = local.identity.node;
    let mut applied = local.applied.clone();
    let mut watcher = Watcher { launches, ..Watcher::default() };
    loop {
        let (mut changed, mut unchanged) = (BTreeMap::new(), BTreeMap::new());
        let (suspects, is_updating) = local.read(|ledger| {
            watcher.follow(ledger, me);
            (suspects(ledger, me), updating(ledger).next().is_some())
        });
        for suspect in suspects {
            let name = suspect.key.0.clone();
            match watcher.first_change(&suspect, me).await {
                Some(path) => {
                    let path = path.to_string_lossy().replace(char::is_control, "?");
                    changed.insert(name.clone(), instances::UPDATE_CHANGED_DATA.with(&[&path, &name]));
                }
                None => drop(unchanged.insert(name, Text::from(suspect.version.to_string()))),
            }
        }
        local.observe_all(Concern::ChangedData, changed);
        local.observe_all(Concern::UnchangedData, unchanged);
        sleep(FOLLOW_EVERY).await;
        if !is_updating && applied.changed().await.is_err() {
            return;
        }
    }
}

fn updating(ledger: &Ledger) -> impl Iterator<Item = (&str, &Workload)> {
    let unsettled = ledger.workloads.marked(Mark::Unsettled);
    unsettled.filter(|(_, workload)| ledger.has(Feature::SafeDefaults) && workload.may_migrate_data())
}

fn is_here(slot: &Slot, me: NodeId) -> bool {
    slot.placement.as_ref().map(|placement| placement.node).or(slot.home) == Some(me)
}

fn suspects(ledger: &Ledger, me: NodeId) -> Vec<Suspect> {
    let mut suspects = Vec::new();
    for (name, workload) in updating(ledger) {
        let Some(update) = workload.update else { continue };
        let is_late = clock::wall().since_ms(update.since) >= workload.spec.update.healthy_within_ms
            || workload
                .failing_services()
                .any(|(_, service)| service.problem != Some(ServiceProblem::Unhealthy));
        let is_failing = |slot: &Slot| {
            let placed = slot.placement.as_ref();
            let is_down = placed.is_none_or(|placed| placed.serves_since(&workload.spec).is_none());
            placed.is_none_or(|placed| !workload.is_outdated(placed))
                && (slot.failure.is_some()
                    || slot.ended_early_at >= Some(update.since)
                    || (is_late && is_down))
        };
        let of_database = workload.observed_database().and_then(|home| Path::new(&home.path).parent());
        for (index, _) in workload.slots.iter().filter(|(_, slot)| is_here(slot, me) && is_failing(slot)) {
            suspects.push(Suspect {
                key: (name.to_owned(), *index),
                version: update.version,
                good_version: workload.good_version,
                directories: workload
                    .spec
                    .data_directories()
                    .map(Path::new)
                    .chain(of_database)
                    .map(Path::to_owned)
                    .collect(),
                has_volume: workload.spec.storage.has_volume(),
                is_reloaded: !workload.spec_at(workload.good_version).changes_process(&workload.spec),
            });
        }
    }
    suspects
}

impl Watcher {
    fn follow(&mut self, ledger: &Ledger, me: NodeId) {
        for (name, index, placement) in ledger.placements_on(me) {
            let is_good =
                |workload: &Workload| workload.update.is_none() || placement.version <= workload.good_version;
            if ledger.workloads.get(name).is_some_and(is_good) {
                self.followed.insert((name.to_owned(), index));
            }
        }
        let is_updating =
            |name: &str| ledger.workloads.get(name).is_some_and(|workload| workload.update.is_some());
        self.followed.retain(|(name, index)| ledger.slot(name, *index).is_some_and(|slot| is_here(slot, me)));
        self.changed.retain(|(name, _), _| is_updating(name));
        self.launches.lock().retain(|((name, _), _), _| is_updating(name));
    }

    /// `None` if the data is certainly as the last good version has left it.
    async fn first_change(&mut self, suspect: &Suspect, me: NodeId) -> Option<PathBuf> {
        let unknown = suspect.directories.first().cloned();
        if let Some(known) = self.changed.get(&suspect.key) {
            return Some(known.clone());
        }
        if suspect.is_reloaded || !self.followed.contains(&suspect.key) {
            return unknown;
        }
        let since = self.launches.first_after(&suspect.key, suspect.good_version)?;
        let directories = suspect.directories.clone();
        let found = thread::run(move || holdfast_mirror::first_change(directories, since)).await;
        // Without its mount, the directory has other files.
        if suspect.has_volume && !RunDirectory::of(me, &suspect.key.0).is_served() {
            return unknown;
        }
        let path = found.unwrap_or(unknown)?;
        Some(self.changed.entry(suspect.key.clone()).or_insert(path).clone())
    }
}
