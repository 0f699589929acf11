//! Scans one service, and remembers what the next scan needs.

use super::{
    findings::Findings,
    links::Links,
    mount_table::MountTable,
    namespace::{Namespace, Process},
    search::Search,
};
use crate::outdated::scan::processes_of_service;
use cluster_core::ids::InstanceId;
use holdfast_common::mounts;
use holdfast_guard::state::State;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

/// How long a start lasts at least, and how long for a healthy container that listens on no port.
const START_MIN: Duration = Duration::from_secs(2);
const START_MAX: Duration = Duration::from_secs(60);

/// What the ledger says of a workload on this host.
#[derive(Clone, PartialEq, Eq)]
pub struct Service {
    /// A new version may replace containers within the same instance.
    pub version: u64,
    pub healthy_instances: Vec<InstanceId>,
    /// When the last of them became healthy.
    pub healthy_since: SystemTime,
    pub uses_containers: bool,
    /// As in `WorkloadSpec`.
    pub has_undeclared_data: bool,
    /// Its volume promises that a failover loses no write.
    pub needs_every_write: bool,
    /// Its own, and those of the other workloads on this host.
    pub data_directories: Vec<PathBuf>,
    /// The directories whose symbolic links are followed. A container resolves its links in its own files.
    pub linking_directories: Vec<PathBuf>,
    pub ignored: Vec<String>,
    /// The entries of `ignored` that may be paths of the host, although the service runs in containers.
    pub ignored_on_host: Vec<String>,
}

/// What is known of a namespace for as long as its oldest process runs.
#[derive(Clone, Default)]
struct Run {
    /// See `Search::settled_at`.
    settled_at: Option<SystemTime>,
    found: BTreeSet<PathBuf>,
}

#[derive(Clone)]
pub struct Scanner {
    pub findings: Findings,
    /// A database among the files of the last scan.
    pub database: Option<PathBuf>,
    /// See `Search::redis_without_log`.
    pub redis_without_log: Option<PathBuf>,
    pub links: Links,
    runs: BTreeMap<Process, Run>,
}

impl Scanner {
    pub fn new(findings: Findings) -> Self {
        Self {
            findings,
            database: None,
            redis_without_log: None,
            links: Links::default(),
            runs: BTreeMap::new(),
        }
    }

    pub fn awaits_start(&self) -> bool {
        self.runs.values().any(|run| run.settled_at.is_none())
    }

    /// Blocks on the disk and on the examined processes. `data_dir` is the agent's directory.
    pub fn scan(&mut self, service: &Service, data_dir: &Path) -> io::Result<()> {
        let mut processes = Vec::new();
        for instance in &service.healthy_instances {
            let state = State::read(&data_dir.join("guards"), *instance).map_err(io::Error::other)?;
            processes.extend(processes_of_service(&state)?);
        }
        let host = MountTable::of(std::process::id())?;
        let mut namespaces = Namespace::all_of(&processes)?;
        let mut directories = service.data_directories.clone();
        directories.push(data_dir.to_owned());
        if service.uses_containers {
            // The engine's own processes see the files of the host.
            let root = Path::new("/");
            namespaces.retain(|namespace| namespace.mounts.locate(root) != host.locate(root));
            // The services may have these at other paths.
            directories.extend(service.ignored_on_host.iter().map(PathBuf::from));
        } else {
            // These may lead through symbolic links.
            directories.extend(service.ignored.iter().map(PathBuf::from));
        }
        if namespaces.is_empty() {
            return Err(io::Error::other("none of its processes can be examined"));
        }
        let covered: Vec<_> =
            directories.iter().flat_map(|path| host.locate_tree(&mounts::resolve(path))).collect();

        self.links.update(&service.linking_directories, |target| {
            host.locate(target).is_some_and(|found| !covered.iter().any(|place| place.contains(&found)))
        });

        self.database = None;
        self.redis_without_log = None;
        let is_first_scan = self.runs.is_empty();
        self.runs.retain(|process, _| namespaces.iter().any(|namespace| namespace.oldest == *process));
        for namespace in &namespaces {
            let run = self.runs.entry(namespace.oldest).or_default();
            if run.settled_at.is_none() && has_started(service, namespace) {
                // The start may have been long ago, for example under an earlier agent.
                let latest_end = namespace.started_at.max(service.healthy_since) + START_MAX;
                run.settled_at = Some(latest_end.min(SystemTime::now()));
            }
            let search = Search {
                namespace,
                is_container: service.uses_containers,
                host: &host,
                covered: &covered,
                ignored: &service.ignored,
                settled_at: run.settled_at,
            };
            let mut found = search.run();
            let no_longer_open: Vec<PathBuf> = run.found.difference(&found).cloned().collect();
            found.extend(search.written_databases(no_longer_open));
            for path in self.findings.reported() {
                let is_inherited = is_first_scan && search.remains(path, namespace.started_at);
                let is_of_this_run = run.found.contains(path) && search.remains(path, UNIX_EPOCH);
                if is_inherited
                    || is_of_this_run
                    || (run.settled_at.is_some() && search.outlasts_restart(path))
                {
                    found.insert(path.clone());
                }
            }
            self.database =
                self.database.take().or_else(|| found.iter().find(|path| search.is_database(path)).cloned());
            self.redis_without_log =
                self.redis_without_log.take().or_else(|| search.redis_without_log().cloned());
            run.found = found;
        }
        let mut found: BTreeSet<PathBuf> = self.runs.values().flat_map(|run| &run.found).cloned().collect();
        if self.awaits_start() {
            // It isn't known yet what the new processes write.
            found.extend(self.findings.reported().cloned());
        }
        self.findings.add_scan(Instant::now(), &found);
        Ok(())
    }
}

/// A container without a health check is healthy while its entry point still generates files.
fn has_started(service: &Service, namespace: &Namespace) -> bool {
    let age = namespace.started_at.elapsed().unwrap_or_default();
    age >= START_MIN && (!service.uses_containers || age >= START_MAX || namespace.listens())
}
