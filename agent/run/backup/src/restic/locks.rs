//! The locks that restic leaves in a repository.
//!
//! A lock has the host name and process id of its holder. `restic unlock` removes a lock if it has this host's name and
//! there is no such process. Processes of Holdfast run in PID namespaces of their own, so this judgement can be wrong,
//! and restic sends a signal to the process to find out. Therefore Holdfast's restic has a host name that tells which
//! directory's flock it holds, and `unlock` runs only where it sees neither other processes nor this host's name.

use super::{Restic, process::Job, repository::Repository};
use crate::{DataError, Settings, output};
use cluster_core::time::span;
use serde::Deserialize;
use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    thread,
    time::{Duration, Instant},
};

/// How long to wait for the locks of other instances. Their exclusive ones last seconds, except while they prune.
pub(crate) const LOCKED_FOR: Duration = Duration::from_secs(120);
pub(crate) const POLL: Duration = Duration::from_millis(20);
const LOCK_RETRY: Duration = Duration::from_secs(1);
/// restic renews a lock every 5 minutes. It regards older ones as stale itself.
const STALE_AFTER_MS: i64 = 30 * 60 * 1_000;
/// Between the node's name and the directory in a host name of Holdfast.
const OURS: &str = ".holdfast-";
/// The longest node name that fits into a host name beside the rest.
const NODE_BYTES: usize = 40;
/// Stale locks of all hosts are removed under this name, which no host has.
const NOBODY: &str = "nobody.holdfast-unlock";
/// Runs the arguments as a process whose id, and whose threads' ids, are higher than the first argument. The shell is
/// process 1 of its namespace.
const AFTER_PIDS: &str = r#"i=0; while [ "$i" -lt "$0" ]; do (exit 0); i=$((i + 1)); done; "$@"; exit $?"#;
/// restic has fewer threads.
const THREADS: u32 = 200;

/// As `restic cat lock` prints it.
#[derive(Clone, Debug, Deserialize)]
struct Lock {
    #[serde(skip)]
    id: String,
    time: String,
    #[serde(default)]
    hostname: String,
    #[serde(default)]
    username: String,
    #[serde(default)]
    pid: u32,
    #[serde(default)]
    exclusive: bool,
}

impl Lock {
    fn is_stale(&self) -> bool {
        let time = self.time.parse::<jiff::Timestamp>();
        time.is_ok_and(|time| {
            jiff::Timestamp::now().as_millisecond() - time.as_millisecond() > STALE_AFTER_MS
        })
    }

    /// Whether a process on this host has the lock. The name may be that of a node or of its host.
    fn is_of(&self, host: &str) -> bool {
        let node = self.hostname.split_once(OURS).map(|(node, _)| node);
        self.hostname == host || node == Some(node_part(host).as_str())
    }

    /// For messages.
    fn holder(&self) -> String {
        let time = self.time.parse::<jiff::Timestamp>().unwrap_or_default();
        let age = jiff::Timestamp::now().as_millisecond() - time.as_millisecond();
        let age = span(u64::try_from(age).unwrap_or(0));
        match self.hostname.split_once(OURS) {
            Some((node, _)) => format!("a backup by Holdfast on {node} has locked it for {age}"),
            None => format!(
                "the restic of {} on {} with the process id {} has locked it for {age}",
                self.username, self.hostname, self.pid
            ),
        }
    }
}

/// The host name for a restic that holds the flock of the data directory.
pub(crate) fn holder_name(settings: &Settings, directory: &Path) -> String {
    let hash = fnv(directory.as_os_str().as_encoded_bytes());
    format!("{}{OURS}{hash:08x}", node_part(&settings.node))
}

fn node_part(name: &str) -> String {
    if name.len() <= NODE_BYTES {
        return name.to_owned();
    }
    let end = name.floor_char_boundary(NODE_BYTES - 9);
    format!("{}-{:08x}", &name[..end], fnv(name.as_bytes()))
}

/// The hash FNV-1a. All builds must compute the same one.
fn fnv(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}

impl Restic<'_> {
    /// Repeats `run` while another restic holds a lock, at most for this time. Removes the locks of dead ones.
    pub fn wait_for_lock<T>(
        &self,
        patience: Duration,
        mut run: impl FnMut() -> Result<T, DataError>,
    ) -> Result<T, DataError> {
        let until = Instant::now() + patience;
        let (mut removed, mut is_waiting) = (BTreeSet::new(), false);
        loop {
            let (repository, cause) = match run() {
                Err(DataError::Locked { repository, cause }) => (repository, cause),
                other => return other,
            };
            let (dead, living): (Vec<_>, Vec<_>) = self
                .locks()?
                .into_iter()
                .partition(|lock| self.is_abandoned(lock) && !removed.contains(&lock.id));
            if !dead.is_empty() && self.remove(&dead)? {
                removed.extend(dead.into_iter().map(|lock| lock.id));
                continue;
            }
            let cause = living.first().map_or(cause, Lock::holder);
            if Instant::now() >= until {
                return Err(DataError::Locked { repository, cause });
            }
            if !is_waiting {
                output::print(&format!("waiting for {repository}: {cause}"));
                is_waiting = true;
            }
            // Two instances that wait for each other should try at different times.
            thread::sleep(LOCK_RETRY + Duration::from_millis(u64::from(std::process::id() % 1_000)));
        }
    }

    /// Removes the locks that killed backups of this directory left.
    pub fn remove_own_locks(&self) -> Result<(), DataError> {
        let mut locks = self.locks()?;
        locks.retain(|lock| self.is_own(lock));
        self.remove(&locks).map(drop)
    }

    /// Whether an earlier holder of the directory's flock had the lock.
    fn is_own(&self, lock: &Lock) -> bool {
        self.lock.is_some() && lock.hostname == self.holder
    }

    /// One server at a time writes the snapshots of a database or a volume, and the former one is stopped. It can't remove
    /// its lock if its host was reset. An exclusive lock stays, because its holder may still be deleting data.
    fn is_of_former_writer(&self, lock: &Lock) -> bool {
        (self.settings.is_dump || self.settings.is_volume) && !lock.exclusive && lock.hostname.contains(OURS)
    }

    /// Whether the process that had the lock has exited, or its work is no longer wanted.
    fn is_abandoned(&self, lock: &Lock) -> bool {
        self.is_own(lock)
            || self.is_of_former_writer(lock)
            || lock.is_stale()
            || self.settings.lost_hosts.iter().any(|host| lock.is_of(host))
    }

    fn locks(&self) -> Result<Vec<Lock>, DataError> {
        let read = |args: &[&str]| {
            let args = args.iter().chain(&["--no-lock"]).map(Into::into).collect();
            let time_limit = Some(self.opens_within);
            self.run(Job { action: "reading the locks of", args, time_limit, ..Job::default() })
        };
        let ids = String::from_utf8_lossy(&read(&["list", "locks"])?).into_owned();
        let lock = |id: &str| {
            // It may be gone meanwhile.
            let found: Lock = serde_json::from_slice(&read(&["cat", "lock", id]).ok()?).ok()?;
            Some(Lock { id: id.to_owned(), ..found })
        };
        Ok(ids.split_whitespace().filter_map(lock).collect())
    }

    /// Returns whether this was possible.
    fn remove(&self, dead: &[Lock]) -> Result<bool, DataError> {
        if let Repository::Directory { path, .. } = &self.repository {
            for lock in dead {
                let file = path.join("locks").join(&lock.id);
                match fs::remove_file(&file) {
                    Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                        return Err(DataError::io("remove the lock of a dead process", file)(error));
                    }
                    _ => {}
                }
            }
            return Ok(true);
        }
        let name = |lock: &Lock| if lock.is_stale() { NOBODY.to_owned() } else { lock.hostname.clone() };
        let names: BTreeSet<String> = dead.iter().map(name).collect();
        for host_name in names {
            let pids = dead.iter().filter(|lock| lock.hostname == host_name).map(|lock| lock.pid);
            let first = free_pids(pids.collect()).to_string();
            let wrapper = ["unshare", "--pid", "--fork", "--kill-child", "sh", "-c", AFTER_PIDS, &first];
            let job = Job {
                action: "removing the locks of dead processes in",
                args: vec!["unlock".into()],
                wrapper: wrapper.map(Into::into).into(),
                host_name: Some(host_name),
                time_limit: Some(self.opens_within),
                ..Job::default()
            };
            if self.run(job).is_err() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// A number so that none of these process ids is among the `THREADS` that follow it.
fn free_pids(mut taken: BTreeSet<u32>) -> u32 {
    let mut first = 0;
    while let Some(pid) = taken.pop_first() {
        if pid < first + THREADS {
            first = first.max(pid);
        }
    }
    first
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster_core::ids::Generation;

    #[test]
    fn names_tell_the_node_and_the_directory() {
        let settings =
            |node: &str| Settings { node: node.into(), generation: Generation(7), ..Settings::default() };
        let name = |node: &str, path: &str| holder_name(&settings(node), Path::new(path));
        assert_eq!(name("n1", "/srv/shop"), "n1.holdfast-63ad4aa0");
        assert_ne!(name("n1", "/srv/shop"), name("n1", "/srv/shop2"));
        let long = ["a", "b"].map(|end| format!("{}{end}", "n".repeat(80)));
        let names = long.each_ref().map(|node| name(node, "/srv/shop"));
        assert!(names[0] != names[1] && names[0].len() < 64, "{names:?}");
        let lock = |hostname: &str| Lock {
            id: String::new(),
            time: String::new(),
            hostname: hostname.into(),
            username: String::new(),
            pid: 1,
            exclusive: false,
        };
        assert!(lock(&names[0]).is_of(&long[0]) && !lock(&names[0]).is_of(&long[1]));
        assert!(lock("n1").is_of("n1") && !lock("n10.holdfast-63ad4aa0").is_of("n1"));
    }

    #[test]
    fn ids_of_dead_processes_stay_free() {
        assert_eq!(free_pids([].into()), 0);
        assert_eq!(free_pids([7, 9_000].into()), 7);
        assert_eq!(free_pids([7, 150, 300].into()), 300);
    }
}
