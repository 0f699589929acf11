//! Reads from `/proc` what the processes of a service have open, for each of their mount namespaces.

use super::mount_table::MountTable;
use crate::outdated::scan::is_gone;
use holdfast_common::proc_stat;
use rustix::time::{ClockId, clock_gettime};
use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    fs,
    io::{self, BufRead as _, BufReader},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

/// The most descriptors of one service that are read.
const DESCRIPTORS_MAX: usize = 20_000;
const STANDARD_STREAMS: [&str; 3] = ["0", "1", "2"];
const START_TIME_FIELD: usize = 22;
const REDIS_PROGRAMS: [&[u8]; 3] = [b"redis-server", b"valkey-server", b"keydb-server"];
/// The state of a socket in `/proc/net/tcp`.
const LISTENING: &str = "0A";

/// The oldest process comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Process {
    pub start_ticks: u64,
    pub pid: u32,
}

/// A container, or the processes of another service that see the same files.
pub struct Namespace {
    pub oldest: Process,
    pub started_at: SystemTime,
    /// When its root directory was created. A container that restarts keeps that directory.
    pub created_at: Option<SystemTime>,
    pub mounts: MountTable,
    /// Where the agent reaches the namespace's `/`.
    pub root: PathBuf,
    /// The files that are open for writing, as the service names them.
    pub open_files: BTreeSet<PathBuf>,
    /// The working directories other than `/`, each with the user of a process that works there.
    pub working_directories: BTreeSet<(PathBuf, u32)>,
    /// Those of Redis and its forks, which keep their files there.
    pub redis_directories: BTreeSet<PathBuf>,
    /// The other descriptors, such as `socket:[4711]`.
    pub sockets: BTreeSet<PathBuf>,
}

impl Namespace {
    /// Leaves out the processes that have exited, and those that the agent may not examine.
    pub fn all_of(pids: &[u32]) -> io::Result<Vec<Self>> {
        let process = |&pid: &u32| {
            let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
            Some(Process {
                start_ticks: proc_stat::field(&String::from_utf8_lossy(&stat), START_TIME_FIELD)?,
                pid,
            })
        };
        let mut namespaces: BTreeMap<PathBuf, Self> = BTreeMap::new();
        let mut descriptors_left = DESCRIPTORS_MAX;
        let mut add = |process: Process| -> io::Result<()> {
            let namespace = match namespaces.entry(fs::read_link(format!("/proc/{}/ns/mnt", process.pid))?) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(Self::of(process)?),
            };
            namespace.add_descriptors(process.pid, &mut descriptors_left)
        };
        for process in pids.iter().filter_map(process).collect::<BTreeSet<_>>() {
            match add(process) {
                Err(error) if is_gone(&error) || error.kind() == io::ErrorKind::PermissionDenied => {}
                result => result?,
            }
        }
        Ok(namespaces.into_values().collect())
    }

    fn of(oldest: Process) -> io::Result<Self> {
        let uptime: Duration = clock_gettime(ClockId::Boottime).try_into().unwrap_or_default();
        let started =
            Duration::from_millis(oldest.start_ticks.saturating_mul(1_000) / procfs::ticks_per_second());
        let root = PathBuf::from(format!("/proc/{}/root", oldest.pid));
        Ok(Self {
            oldest,
            started_at: SystemTime::now() - uptime.saturating_sub(started),
            created_at: fs::metadata(&root).and_then(|about| about.created()).ok(),
            mounts: MountTable::of(oldest.pid)?,
            root,
            open_files: BTreeSet::new(),
            working_directories: BTreeSet::new(),
            redis_directories: BTreeSet::new(),
            sockets: BTreeSet::new(),
        })
    }

    fn add_descriptors(&mut self, pid: u32, left: &mut usize) -> io::Result<()> {
        // In a chroot, the kernel's paths begin with this directory.
        let prefix = fs::read_link(&self.root)?;
        if let Ok(directory) = fs::read_link(format!("/proc/{pid}/cwd"))?.strip_prefix(&prefix)
            && !directory.as_os_str().is_empty()
        {
            let user = fs::metadata(format!("/proc/{pid}"))?.uid();
            self.working_directories.insert((Path::new("/").join(directory), user));
            if REDIS_PROGRAMS.contains(&fs::read(format!("/proc/{pid}/comm"))?.trim_ascii_end()) {
                self.redis_directories.insert(Path::new("/").join(directory));
            }
        }
        for entry in fs::read_dir(format!("/proc/{pid}/fd"))?.flatten().take(*left) {
            *left -= 1;
            if STANDARD_STREAMS.iter().any(|stream| entry.file_name() == *stream) {
                continue;
            }
            let Ok(target) = fs::read_link(entry.path()) else { continue };
            if let Ok(path) = target.strip_prefix(&prefix) {
                // The link itself has the mode in which the file was opened.
                if entry.metadata().is_ok_and(|link| !link.permissions().readonly()) {
                    self.open_files.insert(Path::new("/").join(path));
                }
            } else {
                self.sockets.insert(target);
            }
        }
        Ok(())
    }

    /// Where the agent reaches a path of the service.
    pub fn reach(&self, path: &Path) -> PathBuf {
        self.root.join(path.strip_prefix("/").unwrap_or(path))
    }

    /// Whether one of its processes listens on a TCP port.
    pub fn listens(&self) -> bool {
        let listener = |line: io::Result<String>| {
            let line = line.ok()?;
            let mut fields = line.split_whitespace();
            let (state, inode) = (fields.nth(3)?, fields.nth(5)?);
            (state == LISTENING).then(|| PathBuf::from(format!("socket:[{inode}]")))
        };
        let open = |table: &str| fs::File::open(format!("/proc/{}/net/{table}", self.oldest.pid)).ok();
        // The listeners come first, after the heading.
        let tables = ["tcp", "tcp6"].into_iter().filter_map(open);
        let mut listeners =
            tables.flat_map(|table| BufReader::new(table).lines().skip(1).map_while(listener));
        !self.sockets.is_empty() && listeners.any(|socket| self.sockets.contains(&socket))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn written_files_and_listeners_are_found() {
        let directory = tempfile::tempdir().unwrap();
        let [read, written] =
            ["read", "written"].map(|name| directory.path().canonicalize().unwrap().join(name));
        fs::write(&read, "").unwrap();
        let _open = [fs::File::open(&read).unwrap(), fs::File::create(&written).unwrap()];
        let _listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let own = Namespace::all_of(&[std::process::id(), u32::MAX]).unwrap().remove(0);
        assert!(own.open_files.contains(&written) && !own.open_files.contains(&read));
        assert!(own.reach(&written).exists());
        assert!(own.listens());
    }
}
