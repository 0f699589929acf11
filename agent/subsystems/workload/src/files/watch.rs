//! Reports installed files that were changed on this host, and keeps their owners and modes the same on all hosts.
//!
//! A round looks only at metadata. The files of a workload are read when that metadata or the workload has changed.

use super::{Installation, is_in_volume};
use crate::health_checks::Process;
use cluster_core::{
    host::Provision,
    ids::{Generation, InstanceId, NodeId, RequestId},
    ledger::{Body, Concern, Ledger, Report, WorkloadSpec},
    text::{Text, catalogue::files},
};
use holdfast_files::{Condition, Inspection, Store};
use holdfast_node::LocalNode;
use holdfast_secrets::Values;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::MetadataExt as _,
    path::Path,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::watch,
    task::spawn_blocking,
    time::{sleep, timeout},
};

const ROUND_EVERY: Duration = Duration::from_secs(10);
/// A change of the ledger begins a round earlier, but not before this pause.
const PAUSE_MIN: Duration = Duration::from_millis(500);
/// How long an overwritten change is reported, unless its copy is deleted.
const COPY_REPORTED_FOR: Duration = Duration::from_secs(7 * 24 * 3_600);

/// What the ledger says about the files of one workload on this host.
#[derive(PartialEq)]
struct Expectation {
    spec: WorkloadSpec,
    provision: Provision,
    /// The paths of all its versions. A removed file may have left a copy.
    paths: BTreeSet<String>,
    /// An instance that serves here with these files.
    serving: Option<(u32, Generation)>,
}

/// While this stays the same, so does the result of an inspection.
#[derive(PartialEq)]
struct Situation {
    expected: Expectation,
    secrets_through: u64,
    stamps: Vec<Option<Stamp>>,
    /// The paths with a recent copy of an overwritten change.
    overwritten: Vec<String>,
}

#[derive(PartialEq)]
struct Stamp {
    inode: u64,
    changed_seconds: i64,
    changed_nanoseconds: i64,
}

/// Runs until the agent exits.
pub async fn run(local: LocalNode, store: Arc<Store>, secrets: watch::Receiver<Arc<Values>>) {
    let mut applied = local.applied.clone();
    let mut inspected: BTreeMap<String, Situation> = BTreeMap::new();
    let mut names: BTreeSet<String> = BTreeSet::new();
    loop {
        super::deleted::remove_secrets(&local, &store).await;
        names.extend(store.workloads());
        let expectations = local.read(|ledger| expectations(ledger, &local, names));
        names = expectations.iter().map(|expected| expected.spec.name.clone()).collect();
        let mut before = core::mem::take(&mut inspected);
        let values = secrets.borrow().clone();
        for situation in observe(expectations, store.clone(), values.clone()).await {
            let name = situation.expected.spec.name.clone();
            let is_known = before.remove(&name).is_some_and(|known| known == situation);
            if is_known || review(&local, &store, &values, &situation).await.is_some() {
                inspected.insert(name, situation);
            }
        }
        sleep(PAUSE_MIN).await;
        if matches!(timeout(ROUND_EVERY, applied.changed()).await, Ok(Err(_))) {
            return;
        }
    }
}

/// Empty while this copy of the ledger may be older than the start of the agent.
fn expectations(ledger: &Ledger, local: &LocalNode, mut names: BTreeSet<String>) -> Vec<Expectation> {
    let me = local.identity.node;
    let Some(node) = ledger.nodes.get(&me).filter(|node| node.session == local.identity.session) else {
        return Vec::new();
    };
    // An earlier agent may have reported a file that this host no longer has.
    for (name, observations) in node.examination.iter().flat_map(|found| &found.observations) {
        if observations.iter().any(|observation| observation.concern == Concern::ChangedFile) {
            names.insert(name.clone());
        }
    }
    names.iter().filter_map(|name| Expectation::of(ledger, name, me)).collect()
}

impl Expectation {
    fn of(ledger: &Ledger, name: &str, me: NodeId) -> Option<Self> {
        let workload = ledger.workloads.get(name).filter(|workload| !workload.deleted)?;
        let placed =
            workload.slots.iter().filter_map(|(index, slot)| Some((*index, slot.placement.as_ref()?)));
        let here: Vec<_> = placed.filter(|(_, placement)| placement.node == me).collect();
        let spec = here.first().map_or(&workload.spec, |(_, placement)| workload.spec_of(placement));
        // During an update, the files may be those of either version.
        let is_changing =
            here.iter().any(|(_, placed)| placed.is_reloading() || workload.is_outdated(placed));
        let serving = here.iter().find(|(_, placed)| !is_changing && placed.serves_since(spec).is_some());
        let specs = workload.versions.iter().filter_map(|version| version.spec.as_deref()).chain([spec]);
        Some(Self {
            spec: spec.clone(),
            provision: Provision::of(ledger, workload),
            paths: specs.flat_map(|spec| spec.files.keys()).cloned().collect(),
            serving: serving.map(|(index, placement)| (*index, placement.generation)),
        })
    }
}

/// A file in a volume moves with its owner and mode, and an open file would keep the volume from being unmounted.
fn watched_paths(spec: &WorkloadSpec) -> impl Iterator<Item = &String> {
    spec.files.keys().filter(|path| !is_in_volume(spec, path))
}

async fn observe(expectations: Vec<Expectation>, store: Arc<Store>, values: Arc<Values>) -> Vec<Situation> {
    if expectations.is_empty() {
        return Vec::new();
    }
    let situation_of = move |expected: Expectation| Situation {
        secrets_through: values.newest_of(expected.spec.loaded_secrets()),
        stamps: watched_paths(&expected.spec).map(|path| stamp(path)).collect(),
        overwritten: expected
            .paths
            .iter()
            .filter(|path| is_recent(&store.edited_copy(path)))
            .cloned()
            .collect(),
        expected,
    };
    spawn_blocking(move || expectations.into_iter().map(situation_of).collect()).await.unwrap_or_default()
}

fn stamp(path: &str) -> Option<Stamp> {
    let found = fs::symlink_metadata(path).ok()?;
    Some(Stamp {
        inode: found.ino(),
        changed_seconds: found.ctime(),
        changed_nanoseconds: found.ctime_nsec(),
    })
}

fn is_recent(copy: &Path) -> bool {
    let written = fs::symlink_metadata(copy).and_then(|found| found.modified());
    written.is_ok_and(|at| at.elapsed().unwrap_or_default() < COPY_REPORTED_FOR)
}

/// `None` if the review must be repeated.
async fn review(
    local: &LocalNode,
    store: &Arc<Store>,
    values: &Arc<Values>,
    situation: &Situation,
) -> Option<()> {
    let Expectation { spec, provision, serving, .. } = &situation.expected;
    let installation = Installation {
        store: store.clone(),
        values: values.clone(),
        spec: spec.clone(),
        process: Process::default(),
        provision: provision.clone(),
    };
    // A long reload must not delay the other workloads.
    let locks = timeout(PAUSE_MIN, installation.lock()).await.ok()?;
    let present = local.read(|ledger| Expectation::of(ledger, &spec.name, local.identity.node))?;
    if present != situation.expected {
        return None;
    }
    let serves = serving.is_some();
    let found = spawn_blocking(move || installation.inspect(serves)).await.ok()?;
    drop(locks);
    local.observations.set(&spec.name, Concern::ChangedFile, describe(store, situation, &found));
    let Some((index, generation)) = *serving else { return Some(()) };
    let inherited: BTreeMap<_, _> = local.read(|ledger| {
        let workload = ledger.workloads.get(&spec.name);
        let inherited = found.into_iter().filter(|(path, file)| {
            file.has_inherited
                && workload.is_some_and(|known| known.takes_file_access(path, file.original.as_ref()))
        });
        inherited.map(|(path, file)| (path, file.original)).collect()
    });
    if !inherited.is_empty() {
        let body = Body::InstanceReported {
            node: local.identity.node,
            workload: spec.name.clone(),
            index,
            generation,
            instance: InstanceId(0),
            report: Report::FileAccess { inherited },
        };
        local.raft.propose(format!("node:{}", local.identity.name).into(), RequestId(0), body).await.ok()?;
    }
    Some(())
}

impl Installation {
    /// Blocks on the disk and on the user database.
    fn inspect(&self, serves: bool) -> BTreeMap<String, Inspection> {
        let installed = self.store.paths_of(&self.spec.name);
        let mut found = BTreeMap::new();
        for path in watched_paths(&self.spec).filter(|path| installed.contains(*path)) {
            let Ok(wanted) = self.wanted(path, &self.spec.files[path]) else { continue };
            let is_decided = matches!(self.provision.file_access.get(path), Some(Some(_)));
            if serves
                && is_decided
                && let Err(error) = self.store.align_access(&wanted)
            {
                tracing::warn!(path, %error, "can't give a file the owner and mode that it has on other hosts");
            }
            match self.store.inspect(&wanted) {
                Ok(inspection) => drop(found.insert(path.clone(), inspection)),
                Err(error) => {
                    tracing::warn!(path, %error, "can't tell whether an installed file was changed")
                }
            }
        }
        found
    }
}

fn describe(store: &Store, situation: &Situation, found: &BTreeMap<String, Inspection>) -> Vec<Text> {
    // A boot empties /run, and a job may consume its file.
    let is_in_use = situation.expected.serving.is_some() && situation.expected.spec.is_service();
    let changes = found.iter().filter_map(|(path, file)| match file.condition {
        Condition::Changed => Some(files::CHANGED_ON_HOST.with(&[path])),
        Condition::AccessChanged => is_in_use.then(|| files::ACCESS_CHANGED_ON_HOST.with(&[path])),
        Condition::Removed => is_in_use.then(|| files::REMOVED_ON_HOST.with(&[path])),
        Condition::Unchanged | Condition::Unknown => None,
    });
    let copies = situation
        .overwritten
        .iter()
        .filter(|path| found.get(*path).is_none_or(|file| file.condition != Condition::Changed))
        .map(|path| files::CHANGE_KEPT.with(&[path, &store.edited_copy(path).display().to_string()]));
    changes.chain(copies).collect()
}
