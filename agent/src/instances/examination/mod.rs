//! Finds out which workloads this host couldn't start, and reports each change to the ledger.
//!
//! A workload is examined when it changes, every few seconds while something is missing, and otherwise in rotation. So the
//! cost doesn't grow with the number of workloads.

mod downloads;
mod images;
mod projects;

use cluster_core::{
    database::volume::Volume,
    host::Findings,
    ids::RequestId,
    ledger::{
        Body, Examination, FileSpec, Ledger, Node, Obstacle, PinnedImage, Role, Workload, WorkloadSpec,
        service_of_volume,
    },
    limits::{OBSTACLES_MAX, SENTENCE_BYTES},
    recovery::places::fulfils,
    text::Text,
};
use downloads::Downloads;
use holdfast_files::Store;
use holdfast_node::LocalNode;
use holdfast_probes::start_problems;
use holdfast_secrets::Values;
use holdfast_workload::{
    files::{Installation, unit_file},
    health_checks::Process,
};
use images::LocalImages;
use projects::Projects;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until, timeout},
};

/// How often some workloads are examined again, and how many.
const ROTATE_EVERY: Duration = Duration::from_secs(10);
const ROTATED: usize = 32;
/// The same while something is missing or unreported. A person may be installing it.
const RETRY_EVERY: Duration = Duration::from_secs(2);
/// A file system or a directory service may hang. No workload is kept from this host then.
const EXAMINED_WITHIN: Duration = Duration::from_secs(5);
/// Each attempt leaves a thread behind, so the next one waits this long.
const PAUSE_AFTER_HANG: Duration = Duration::from_secs(600);
/// How long an examination waits until this host has decrypted new secrets.
const DECRYPTED_WITHIN: Duration = Duration::from_secs(2);

/// A workload that this host may get.
struct Known {
    version: u64,
    /// The checksums of the downloads of all its versions.
    downloads: BTreeSet<String>,
    /// `Workload::local_images`.
    images: BTreeSet<PinnedImage>,
    has_services: bool,
}

pub struct Examiner {
    local: LocalNode,
    store: Arc<Store>,
    secrets: watch::Receiver<Arc<Values>>,
    findings: watch::Sender<Findings>,
    downloads: Downloads,
    projects: Projects,
    images: LocalImages,
    known: BTreeMap<String, Known>,
    found: Examination,
    /// The ledger's position at the last look, and the highest version up to there.
    seen: Option<u64>,
    through: u64,
    /// The workloads to examine next.
    due: BTreeSet<String>,
    /// How many workloads the rotation has examined.
    rotated: usize,
    paused_until: Instant,
}

impl Examiner {
    pub fn new(
        local: LocalNode,
        store: Arc<Store>,
        secrets: watch::Receiver<Arc<Values>>,
        findings: watch::Sender<Findings>,
    ) -> Self {
        Self {
            projects: Projects::new(local.clone()),
            images: LocalImages::new(local.identity.cluster_name.clone()),
            local,
            downloads: Downloads::new(store.clone()),
            store,
            secrets,
            findings,
            known: BTreeMap::new(),
            found: Examination::default(),
            seen: None,
            through: 0,
            due: BTreeSet::new(),
            rotated: 0,
            paused_until: Instant::now(),
        }
    }

    /// Runs until the agent ends.
    pub async fn run(mut self) {
        let local = self.local.clone();
        let mut applied = local.applied.clone();
        let mut observations = local.observations.subscribe();
        let mut rotated_at = Instant::now();
        // What the ledger has accepted, until this node's copy shows it.
        let mut reported = None;
        loop {
            let mut is_reported = true;
            if local.read(|ledger| self.follow(ledger)).is_some() {
                self.examine().await;
                local.read(|ledger| self.collect_observations(ledger));
                is_reported = self.report(&mut reported).await;
            }
            let pause =
                if is_reported && self.found.obstacles.is_empty() { ROTATE_EVERY } else { RETRY_EVERY };
            tokio::select! {
                changed = applied.changed() => if changed.is_err() { return },
                Ok(()) = self.secrets.changed() => self.due.extend(self.found.obstacles.keys().cloned()),
                Ok(()) = observations.changed() => {}
                Some(sum) = self.downloads.next_finished() => {
                    let users = self.known.iter().filter(|(_, known)| known.downloads.contains(&sum));
                    self.due.extend(users.map(|(name, _)| name.clone()));
                }
                Some(()) = self.images.changed() => {
                    let users = self.known.iter().filter(|(_, known)| !known.images.is_empty());
                    self.due.extend(users.map(|(name, _)| name.clone()));
                }
                projects = self.projects.next_change() => self.due.extend(projects),
                () = sleep_until(rotated_at + pause), if self.seen.is_some() => {
                    rotated_at = Instant::now();
                    reported = None;
                    self.rotate();
                }
            }
        }
    }

    fn rotate(&mut self) {
        let count = self.known.len();
        self.due.extend(self.found.obstacles.keys().cloned());
        self.due.extend(self.known.keys().cycle().skip(self.rotated).take(ROTATED.min(count)).cloned());
        self.rotated = (self.rotated + ROTATED) % count.max(1);
    }

    /// Notes the workloads that have changed. `None` while there is nothing to examine, or the ledger may be old.
    fn follow(&mut self, ledger: &Ledger) -> Option<()> {
        let identity = &self.local.identity;
        let node = ledger.nodes.get(&identity.node).filter(|node| node.session == identity.session)?;
        let has_work = node.examination.is_some() || self.seen.is_some() || !ledger.workloads.is_empty();
        if node.profile.role != Role::Member || !has_work {
            return None;
        }
        let names: Vec<String> = match self.seen.and_then(|seen| ledger.workloads.changed_since(seen)) {
            Some(changed) => changed.map(str::to_owned).collect(),
            None => ledger.workloads.keys().chain(self.known.keys()).cloned().collect(),
        };
        self.seen = Some(ledger.applied.index);
        for name in names {
            self.note(ledger.workloads.get(&name), name, node);
        }
        Some(())
    }

    fn note(&mut self, workload: Option<&Workload>, name: String, node: &Node) {
        // This host may have got a copy.
        let service = service_of_volume(&name)
            .filter(|service| self.known.get(*service).is_some_and(|known| known.has_services));
        self.due.extend(service.map(str::to_owned));
        let version = workload.map(|workload| workload.version);
        self.through = self.through.max(version.unwrap_or_default());
        if self.known.get(&name).map(|known| known.version) == version {
            return;
        }
        let Some(workload) =
            workload.filter(|found| !found.deleted && fulfils(&found.spec.placement.require, node))
        else {
            self.found.obstacles.remove(&name);
            self.due.extend(self.known.remove(&name).map(|_| name));
            return;
        };
        let specs =
            workload.versions.iter().filter_map(|version| version.spec.as_deref()).chain([&workload.spec]);
        let downloads = specs
            .flat_map(|spec| spec.files.values())
            .filter_map(FileSpec::sha256)
            .map(str::to_owned)
            .collect();
        self.downloads.forget_failures(&workload.spec);
        self.known.insert(
            name.clone(),
            Known {
                version: workload.version,
                downloads,
                images: workload.local_images().cloned().collect(),
                has_services: workload.spec.driver.services().is_some(),
            },
        );
        self.due.insert(name);
    }

    async fn examine(&mut self) {
        let due = core::mem::take(&mut self.due);
        if !due.is_empty() {
            let needed = self.known.values().flat_map(|known| &known.downloads).cloned().collect();
            self.found.downloads = self.downloads.retain(needed).await;
            self.retain_images();
            self.projects.retain(|name| self.known.contains_key(name));
            let specs: Vec<WorkloadSpec> = self.local.read(|ledger| {
                let unchanged = |name: &String| {
                    ledger.workloads.get(name).filter(|workload| {
                        self.known.get(name).is_some_and(|known| known.version == workload.version)
                    })
                };
                due.iter().filter_map(unchanged).map(|workload| workload.spec.clone()).collect()
            });
            self.await_secrets(&specs).await;
            let values = self.secrets.borrow().clone();
            let mut problems = self.search(&specs).await;
            for spec in specs {
                let (name, version) = (spec.name.clone(), self.known[&spec.name].version);
                let lacks_secret = spec.secret_names().any(|secret| values.get(secret).is_err());
                let of_download = self.downloads.start_missing(&spec, &self.found.downloads);
                let of_engine = self.projects.watch(&spec, self.may_have_data(&name));
                let of_unit = self.provide_unit(spec).await;
                self.found.obstacles.remove(&name);
                if let Some(text) = problems
                    .remove(&name)
                    .or(of_download)
                    .or(of_engine)
                    .or(of_unit)
                    .filter(|_| self.found.obstacles.len() < OBSTACLES_MAX)
                {
                    self.found
                        .obstacles
                        .insert(name, Obstacle { version, text: text.clipped(SENTENCE_BYTES), lacks_secret });
                }
            }
        }
        self.findings.send_replace(Findings {
            through: self.through,
            blocked: self.found.obstacles.keys().cloned().collect(),
        });
    }

    fn retain_images(&mut self) {
        let wanted = self.known.values().flat_map(|known| &known.images).cloned().collect();
        let me = self.local.identity.node;
        let reported =
            self.local.read(|ledger| Some(ledger.nodes.get(&me)?.examination.as_ref()?.downloads.clone()));
        self.found.downloads.extend(self.images.retain(wanted, &reported.unwrap_or_default()));
    }

    /// A service with a volume starts only on the hosts of its copies.
    fn may_have_data(&self, name: &str) -> bool {
        let me = self.local.identity.node;
        self.local.read(|ledger| {
            Volume::of_service(ledger, name).is_none_or(|volume| volume.copies.workload.has_copy_on(me))
        })
    }

    async fn await_secrets(&self, specs: &[WorkloadSpec]) {
        let names: BTreeSet<&str> = self.local.read(|ledger| {
            let is_readable =
                |name: &&str| ledger.secrets.key_of(name).is_some_and(|key| !key.holders.is_empty());
            specs.iter().flat_map(WorkloadSpec::secret_names).filter(is_readable).collect()
        });
        let mut secrets = self.secrets.clone();
        let has_all = |values: &Arc<Values>| names.iter().all(|name| values.get(name).is_ok());
        let _reported_as_missing =
            timeout(DECRYPTED_WITHIN, async { secrets.wait_for(has_all).await.is_ok() }).await;
    }

    /// The first problem of each workload that has one.
    async fn search(&mut self, specs: &[WorkloadSpec]) -> BTreeMap<String, Text> {
        if Instant::now() >= self.paused_until {
            if let Ok(Ok(problems)) =
                timeout(EXAMINED_WITHIN, start_problems::obstacles(specs.to_vec())).await
            {
                return problems.into_iter().map(|problem| (problem.workload, problem.text.into())).collect();
            }
            tracing::warn!(
                "can't examine what this host can start: a file system or the user database doesn't answer"
            );
            self.paused_until = Instant::now() + PAUSE_AFTER_HANG;
        }
        BTreeMap::new()
    }

    async fn provide_unit(&self, spec: WorkloadSpec) -> Option<Text> {
        unit_file(&spec)?;
        let values = self.secrets.borrow().clone();
        Installation {
            store: self.store.clone(),
            values,
            spec,
            process: Process::default(),
            provision: Default::default(),
        }
        .provide_unit()
        .await
        .err()
    }

    fn collect_observations(&mut self, ledger: &Ledger) {
        let examination =
            ledger.nodes.get(&self.local.identity.node).and_then(|node| node.examination.as_ref());
        if let Some(reported) = examination {
            self.found.observations =
                self.local.observations.report(&reported.observations, |name| self.known.contains_key(name));
        }
    }

    /// Returns whether the ledger has the findings.
    async fn report(&self, reported: &mut Option<Examination>) -> bool {
        let identity = &self.local.identity;
        let is_known = self.local.read(|ledger| {
            reported.as_ref().or_else(|| ledger.nodes.get(&identity.node)?.examination.as_ref())
                == Some(&self.found)
        });
        if is_known {
            return true;
        }
        let body = Body::HostExamined { node: identity.node, found: self.found.clone() };
        let written =
            self.local.raft.propose(format!("node:{}", identity.name).into(), RequestId(0), body).await;
        *reported = written.is_ok().then(|| self.found.clone());
        written.is_ok()
    }
}
