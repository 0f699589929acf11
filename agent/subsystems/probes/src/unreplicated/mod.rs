//! Notices data that a service writes outside the directory that moves with it, and reports that as an observation.
//!
//! Each workload has a task with at most one scan, in a thread of its own. So a hanging disk delays nothing else, and leaves
//! the last report as it is.

mod content;
mod findings;
mod links;
mod mount_table;
pub mod mounted_databases;
mod namespace;
mod pace;
mod scanner;
mod search;

use crate::thread;
use cluster_core::{
    ledger::{Concern, Feature, Ledger, Storage, WorkloadSpec},
    limits::clip,
    text::{Part, Text, catalogue::volumes},
};
use findings::Findings;
use holdfast_node::LocalNode;
use pace::{PAUSE_MIN, Pace};
use rustix::time::{ClockId, clock_gettime};
use scanner::{Scanner, Service};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};
use tokio::{
    sync::watch::{Receiver, Sender, channel},
    task::JoinSet,
    time::{sleep, timeout},
};

/// The ledger is read at most this often.
const FOLLOW_EVERY: Duration = Duration::from_secs(1);
/// A longer path would displace the advice.
const PATH_BYTES: usize = 512;

/// Follows the singletons and the workloads with data on this host until the agent exits.
pub async fn watch(local: LocalNode) {
    let mut applied = local.applied.clone();
    let mut watched: BTreeMap<String, Sender<Service>> = BTreeMap::new();
    let mut tasks = JoinSet::new();
    loop {
        if let Some(mut reported) = local.read(|ledger| reported_files(&local, ledger)) {
            let services = local.read(|ledger| services(&local, ledger));
            for name in watched.keys().chain(reported.keys()).filter(|name| !services.contains_key(*name)) {
                local.observations.set(name, Concern::UnreplicatedWrites, Vec::new());
                local.observations.set(name, Concern::OnlyDatabase, Vec::new());
            }
            watched.retain(|name, _| services.contains_key(name));
            for (name, service) in services {
                let sender = watched.entry(name.clone()).or_insert_with(|| {
                    let (sender, changes) = channel(service.clone());
                    let findings = Findings::inherit(reported.remove(&name).unwrap_or_default());
                    tasks.spawn(watch_service(local.clone(), name, changes, Scanner::new(findings)));
                    sender
                });
                if *sender.borrow() != service {
                    sender.send_replace(service);
                }
            }
        }
        while tasks.try_join_next().is_some() {}
        sleep(FOLLOW_EVERY).await;
        if applied.changed().await.is_err() {
            return;
        }
    }
}

/// By workload. `None` while this node's copy of the ledger may be old.
fn reported_files(local: &LocalNode, ledger: &Ledger) -> Option<BTreeMap<String, Vec<PathBuf>>> {
    let node =
        ledger.nodes.get(&local.identity.node).filter(|node| node.session == local.identity.session)?;
    let mut files: BTreeMap<String, Vec<PathBuf>> = BTreeMap::new();
    for (name, observations) in node.examination.iter().flat_map(|found| &found.observations) {
        let is_ours = |concern| matches!(concern, Concern::UnreplicatedWrites | Concern::OnlyDatabase);
        for observation in observations.iter().filter(|one| is_ours(one.concern)) {
            files.entry(name.clone()).or_default().extend(file_of(&observation.text));
        }
    }
    Some(files)
}

fn services(local: &LocalNode, ledger: &Ledger) -> BTreeMap<String, Service> {
    let mut services = BTreeMap::new();
    let mut directories = BTreeSet::new();
    for (name, _, placement) in ledger.placements_on(local.identity.node) {
        let Some(workload) = ledger.workloads.get(name) else { continue };
        let running = workload.spec_of(placement);
        let has_undeclared_data = ledger.has(Feature::SafeDefaults)
            && running.has_undeclared_data()
            && workload.spec.has_undeclared_data();
        if running.data_directory().is_none() && !has_undeclared_data {
            continue;
        }
        // The volume of a lender stays mounted while the lender is stopped.
        let lenders = running.lenders().iter().filter_map(|lender| Some(&ledger.workloads.get(lender)?.spec));
        directories
            .extend(lenders.chain([running]).flat_map(WorkloadSpec::data_directories).map(PathBuf::from));
        if may_dump_its_data(&workload.spec) {
            continue;
        }
        let uses_containers = running.driver.capabilities().uses_containers;
        let follows_links = ledger.has(Feature::SafeDefaults) && !uses_containers;
        let service = services.entry(name.to_owned()).or_insert_with(|| Service {
            version: workload.version,
            healthy_instances: Vec::new(),
            healthy_since: UNIX_EPOCH,
            uses_containers,
            has_undeclared_data,
            needs_every_write: ledger.has(Feature::SafeDefaults) && running.storage.has_volume(),
            data_directories: Vec::new(),
            linking_directories: running
                .data_directories()
                .filter(|_| follows_links)
                .map(PathBuf::from)
                .collect(),
            ignored: workload.spec.ignored_paths.clone(),
            ignored_on_host: ignored_sources(&workload.spec),
        });
        if let Some(since) = placement.serves_since(running) {
            service.healthy_since = service.healthy_since.max(UNIX_EPOCH + Duration::from_millis(since.0));
            service.healthy_instances.push(placement.instance);
        }
    }
    for service in services.values_mut() {
        service.data_directories = directories.iter().cloned().collect();
    }
    services
}

/// The absolute paths that a Compose project mounts from its host, because `data.ignore` has them.
fn ignored_sources(spec: &WorkloadSpec) -> Vec<String> {
    let sources = spec.driver.shares().volumes.iter();
    sources.filter(|source| search::is_ignored(&spec.ignored_paths, Path::new(source))).cloned().collect()
}

/// A hook may copy the data into the directory before each snapshot.
fn may_dump_its_data(spec: &WorkloadSpec) -> bool {
    matches!(&spec.storage, Storage::Snapshots(data) if data.backup.before.is_some())
}

/// Returns when `changes` is closed.
async fn watch_service(local: LocalNode, name: String, mut changes: Receiver<Service>, mut scanner: Scanner) {
    let mut pace = Pace::default();
    loop {
        let service = changes.borrow_and_update().clone();
        let mut pause = PAUSE_MIN;
        if !service.healthy_instances.is_empty() {
            match scan(&mut scanner, service.clone(), local.identity.data_dir.clone()).await {
                Ok(cpu_time) => {
                    pause =
                        pace.pause_after(cpu_time, service.data_directories.len(), scanner.awaits_start());
                    pause = pace.shorten(pause, scanner.findings.awaits_confirmation());
                }
                Err(error) => tracing::debug!(workload = name, %error, "can't look for unreplicated writes"),
            }
        }
        if changes.has_changed().is_err() {
            return;
        }
        scanner.findings.dismiss(|path| search::is_ignored(&service.ignored, path));
        let redis = scanner.redis_without_log.iter().filter(|_| service.needs_every_write);
        let texts = redis.map(|directory| volumes::REDIS_WITHOUT_LOG.with(&[&shown(directory)]));
        let links = scanner.links.found.iter();
        let texts =
            texts.chain(links.map(|link| volumes::LINK_OUT_OF_DATA.with(&[&link.path, &link.target])));
        let texts = texts.chain(scanner.findings.reported().map(|path| describe(&service, path))).collect();
        local.observations.set(&name, Concern::UnreplicatedWrites, texts);
        // Without the wait for a second scan, because the service may be moved at any time.
        let database = scanner.database.iter().filter(|_| service.has_undeclared_data);
        local.observations.set(
            &name,
            Concern::OnlyDatabase,
            database.map(|path| shown(path).into()).collect(),
        );
        match timeout(pause, changes.changed()).await {
            Ok(Ok(())) => pace = Pace::default(),
            Ok(Err(_closed)) => return,
            Err(_elapsed) => {}
        }
    }
}

/// Returns the scan's CPU time. A failed scan leaves `scanner` unchanged.
async fn scan(scanner: &mut Scanner, service: Service, data_dir: PathBuf) -> io::Result<Duration> {
    let mut next = scanner.clone();
    let work = move || -> io::Result<(Scanner, Duration)> {
        next.scan(&service, &data_dir)?;
        // The thread was started for this scan.
        Ok((next, clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()))
    };
    let (next, cpu_time) = thread::run(work).await.map_err(io::Error::other)??;
    *scanner = next;
    Ok(cpu_time)
}

fn describe(service: &Service, path: &Path) -> Text {
    let template = if service.has_undeclared_data {
        volumes::UNDECLARED_FILE
    } else if service.uses_containers {
        volumes::UNREPLICATED_CONTAINER_FILE
    } else {
        volumes::UNREPLICATED_FILE
    };
    template.with(&[&shown(path)])
}

fn shown(path: &Path) -> String {
    clip(&path.to_string_lossy().replace(char::is_control, "?"), PATH_BYTES)
}

/// The value that `describe` has put into a text.
fn file_of(text: &Text) -> Option<PathBuf> {
    let names_file = !text.has(volumes::REDIS_WITHOUT_LOG) && !text.has(volumes::LINK_OUT_OF_DATA);
    let Part::Template(_, values) = text.parts().filter(|_| names_file)? else {
        return None;
    };
    let Part::Literal(path) = values.first()? else { return None };
    Some(PathBuf::from(*path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_agent_keeps_a_reported_file_while_it_cannot_scan() {
        let service = Service {
            version: 1,
            healthy_instances: Vec::new(),
            healthy_since: UNIX_EPOCH,
            uses_containers: true,
            has_undeclared_data: false,
            needs_every_write: false,
            data_directories: Vec::new(),
            linking_directories: Vec::new(),
            ignored: Vec::new(),
            ignored_on_host: Vec::new(),
        };
        let path = Path::new("/data/my app.db-wal");
        let mut scanner = Scanner::new(Findings::inherit(file_of(&describe(&service, path))));
        scanner.scan(&service, Path::new("/no/such/directory")).unwrap_err();
        assert_eq!(Vec::from_iter(scanner.findings.reported()), [path]);
    }
}
