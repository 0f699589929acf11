//! Finds the data that one mount namespace has written outside the paths that move. Blocks on local disks.

use super::{
    content::{self, Content},
    mount_table::{Location, Mount, MountTable},
    namespace::Namespace,
};
use holdfast_common::mounts::database_file::{self, without_journal_suffix};
use std::{
    collections::{BTreeSet, VecDeque},
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// The most directory entries of one container that are read, the shallowest first.
const ENTRIES_MAX: usize = 20_000;
/// The same for the host's directories that a container mounts, and for the working directories of another service.
const HOST_ENTRIES_MAX: usize = 2_000;
/// The search stops at this many files.
const FOUND_MAX: usize = 64;

pub struct Search<'s> {
    pub namespace: &'s Namespace,
    pub is_container: bool,
    pub host: &'s MountTable,
    /// The places whose files move, or needn't move.
    pub covered: &'s [Location],
    pub ignored: &'s [String],
    /// When the start was over. What was written before is written at each start.
    pub settled_at: Option<SystemTime>,
}

pub fn is_ignored(ignored: &[String], path: &Path) -> bool {
    ignored.iter().any(|entry| path.starts_with(entry) || without_journal_suffix(path) == Path::new(entry))
}

/// An image may have any modification time, and `chown` alters only the change time.
fn is_written_since(about: &fs::Metadata, since: SystemTime) -> bool {
    let (seconds, nanoseconds) = (about.mtime(), about.mtime_nsec()).min((about.ctime(), about.ctime_nsec()));
    let written = Duration::new(seconds.try_into().unwrap_or(0), nanoseconds.try_into().unwrap_or(0));
    about.is_file() && UNIX_EPOCH + written >= since
}

impl Search<'_> {
    pub fn run(&self) -> BTreeSet<PathBuf> {
        let open = self.namespace.open_files.iter().filter(|path| self.is_data(path));
        let mut found: BTreeSet<PathBuf> = open.take(FOUND_MAX).cloned().collect();
        let Some(settled_at) = self.settled_at else { return found };
        if self.is_container {
            let mounts = &self.namespace.mounts.0;
            let binds = || mounts.iter().filter(|mount| mount.is_writable_bind());
            let is_searched = |mount: &&Mount| {
                self.host.path_of(mount).is_some_and(|path| content::is_searched_source(&path))
            };
            found.extend(binds().filter_map(|mount| self.lost_part_of_database(&mount.point)));
            self.walk(mounts.iter().filter(|mount| mount.is_private()), ENTRIES_MAX, settled_at, &mut found);
            self.walk(binds().filter(is_searched), HOST_ENTRIES_MAX, settled_at, &mut found);
        } else {
            found.extend(self.written_databases(self.files_in_working_directories()));
        }
        found
    }

    /// The databases among `files` that were written after the start. Many programs open theirs only briefly.
    pub fn written_databases(&self, files: impl IntoIterator<Item = PathBuf>) -> Vec<PathBuf> {
        let is_written_database = |path: &PathBuf| {
            self.may_be_data(path)
                && self.is_written_after_start(path)
                && self.content_of(path) == Content::Database
        };
        files.into_iter().filter(is_written_database).take(FOUND_MAX).collect()
    }

    /// Redis, for example, writes its snapshots there. Files of other users are left out.
    fn files_in_working_directories(&self) -> Vec<PathBuf> {
        let mut files = Vec::new();
        let mut entries_left = HOST_ENTRIES_MAX;
        for (directory, user) in &self.namespace.working_directories {
            if !content::is_searched(directory) || !self.stays_on_host(directory) {
                continue;
            }
            for entry in fs::read_dir(self.namespace.reach(directory))
                .into_iter()
                .flatten()
                .flatten()
                .take(entries_left)
            {
                entries_left -= 1;
                let is_candidate = |about: fs::Metadata| {
                    about.uid() == *user && is_written_since(&about, self.namespace.started_at)
                };
                if entry.file_type().is_ok_and(|kind| kind.is_file())
                    && entry.metadata().is_ok_and(is_candidate)
                {
                    files.push(directory.join(entry.file_name()));
                }
            }
        }
        files
    }

    /// What a failover loses of an SQLite database that is mounted as one file. Its journal may exist only during a commit.
    fn lost_part_of_database(&self, mount_point: &Path) -> Option<PathBuf> {
        if !self.is_written(mount_point, self.namespace.started_at) {
            return None;
        }
        let head = database_file::head(&self.namespace.reach(mount_point)).ok()?;
        let journal = database_file::sqlite_journal(mount_point, &head)?;
        [mount_point.to_owned(), journal].into_iter().find(|file| self.stays_on_host(file))
    }

    /// Whether a reported file is still at risk. A journal comes and goes, so its database stands for it.
    pub fn remains(&self, path: &Path, written_since: SystemTime) -> bool {
        self.stays_on_host(path)
            && [path, without_journal_suffix(path)].iter().any(|file| self.is_written(file, written_since))
    }

    /// Whether a reported file is still at risk after a restart of the service, which may not have written it again yet.
    pub fn outlasts_restart(&self, path: &Path) -> bool {
        let namespace = self.namespace;
        if !self.is_of_host(path) {
            let is_from_this_container = namespace.created_at.is_some_and(|since| self.remains(path, since));
            return is_from_this_container && !self.is_written(path, namespace.started_at);
        }
        let is_in_use = self.is_container
            || namespace.open_files.contains(path)
            || namespace
                .working_directories
                .iter()
                .any(|(directory, _)| path.parent() == Some(directory.as_path()));
        is_in_use && self.remains(path, UNIX_EPOCH)
    }

    /// A directory that moves, in which a Redis has no append-only file open. That Redis has its last writes only in memory.
    pub fn redis_without_log(&self) -> Option<&PathBuf> {
        let moves = |directory: &Path| {
            let is_covered = |found: Location| self.covered.iter().any(|place| place.contains(&found));
            !is_ignored(self.ignored, directory)
                && self.namespace.mounts.locate(directory).is_some_and(is_covered)
        };
        let has_log = |directory: &Path| {
            self.namespace.open_files.iter().any(|file| {
                file.starts_with(directory) && file.extension().is_some_and(|extension| extension == "aof")
            })
        };
        let mut directories = self.namespace.redis_directories.iter().filter(|_| self.settled_at.is_some());
        directories.find(|directory| moves(directory) && !has_log(directory))
    }

    pub fn is_database(&self, path: &Path) -> bool {
        self.content_of(path) == Content::Database
    }

    fn stays_on_host(&self, path: &Path) -> bool {
        let is_uncovered = |file: Location| !self.covered.iter().any(|place| place.contains(&file));
        !is_ignored(self.ignored, path) && self.namespace.mounts.locate(path).is_some_and(is_uncovered)
    }

    fn is_written(&self, path: &Path, since: SystemTime) -> bool {
        fs::symlink_metadata(self.namespace.reach(path)).is_ok_and(|about| is_written_since(&about, since))
    }

    fn is_written_after_start(&self, path: &Path) -> bool {
        self.settled_at.is_some_and(|since| self.is_written(path, since))
    }

    /// Whether the file isn't one of a container's own.
    fn is_of_host(&self, path: &Path) -> bool {
        !self.is_container || self.namespace.mounts.mount_of(path).is_some_and(Mount::is_writable_bind)
    }

    fn may_be_data(&self, path: &Path) -> bool {
        self.stays_on_host(path) && !content::is_disposable_file(path)
    }

    fn content_of(&self, path: &Path) -> Content {
        let Ok(head) = database_file::head(&self.namespace.reach(path)) else { return Content::Disposable };
        let database = without_journal_suffix(path);
        // Even a reader creates an empty journal. That matters only if the database moves without it.
        if head.is_empty() && database != path && self.stays_on_host(database) {
            return Content::Disposable;
        }
        content::of(path, &head)
    }

    /// Judges a file that is open for writing, or was written after the start.
    fn is_data(&self, path: &Path) -> bool {
        if !self.may_be_data(path) {
            return false;
        }
        // A database of the host has the commits of earlier runs, unless it was installed with the program.
        let has_earlier_commits =
            self.is_of_host(path) && !path.starts_with("/usr") && !path.starts_with("/etc");
        if !has_earlier_commits && !self.is_written(path, self.namespace.started_at) {
            return false;
        }
        match self.content_of(path) {
            Content::Database => true,
            Content::OtherData => self.is_written_after_start(path),
            Content::Disposable => false,
        }
    }

    fn walk<'m>(
        &self,
        roots: impl Iterator<Item = &'m Mount>,
        entries_max: usize,
        since: SystemTime,
        found: &mut BTreeSet<PathBuf>,
    ) {
        let mounts = &self.namespace.mounts;
        // Each directory's path in the container, and on the host.
        let mut directories: VecDeque<_> =
            roots.map(|mount| (mount.point.clone(), self.files_of(mount))).collect();
        let mut entries = 0;
        while let Some((directory, on_host)) = directories.pop_front() {
            if !content::is_searched(&directory) || !self.stays_on_host(&directory) {
                continue;
            }
            for entry in fs::read_dir(on_host).into_iter().flatten().flatten() {
                entries += 1;
                if entries > entries_max || found.len() >= FOUND_MAX {
                    return;
                }
                let path = directory.join(entry.file_name());
                if mounts.is_mount_point(&path) {
                    continue;
                }
                if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    directories.push_back((path, entry.path()));
                } else if entry.metadata().is_ok_and(|about| is_written_since(&about, since))
                    && self.is_data(&path)
                {
                    found.insert(path);
                }
            }
        }
    }

    /// The upper directory of an overlay spares the search the files of the image.
    fn files_of(&self, mount: &Mount) -> PathBuf {
        let upper = mount.upper_directory.clone().filter(|upper| mount.is_whole() && upper.is_dir());
        upper.unwrap_or_else(|| self.namespace.reach(&mount.point))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::unreplicated::namespace::Process;

    #[test]
    fn only_data_that_the_running_service_has_written_is_found() {
        let root = tempfile::tempdir().unwrap();
        let time = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
        let namespace = Namespace {
            oldest: Process { start_ticks: 0, pid: 1 },
            started_at: time(10),
            created_at: None,
            mounts: MountTable::parse(
                "1 0 0:9 / / rw - overlay a rw\n2 1 7:0 /a /data/app.db rw - ext4 b rw",
            ),
            root: root.path().to_owned(),
            open_files: ["/data/app.db", "/data/app.db-wal", "/app/of-image.db"].map(PathBuf::from).into(),
            working_directories: BTreeSet::new(),
            redis_directories: BTreeSet::new(),
            sockets: BTreeSet::new(),
        };
        for (path, written) in [
            ("/app/of-image.db", 5),
            ("/app/generated.db", 15),
            ("/app/generated.json", 15),
            ("/data/app.db-wal", 15),
            ("/data/app.db", 25),
            ("/app/uploads/photo", 25),
            ("/app/access.log", 25),
            ("/tmp/part", 25),
        ] {
            let file = namespace.reach(Path::new(path));
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(&file, "text").unwrap();
            fs::File::open(&file).unwrap().set_modified(time(written)).unwrap();
        }
        let covered = MountTable::parse("1 0 7:0 / /srv rw - ext4 b rw").locate_tree(Path::new("/srv"));
        let search = Search {
            namespace: &namespace,
            is_container: true,
            host: &MountTable(Vec::new()),
            covered: &covered,
            ignored: &[],
            settled_at: Some(time(20)),
        };
        let (photo, journal) = (Path::new("/app/uploads/photo"), Path::new("/data/app.db-wal"));
        assert_eq!(Vec::from_iter(search.run()), [photo, journal]);
        assert_eq!(Vec::from_iter(Search { settled_at: None, ..search }.run()), [journal]);
        let ignored = ["/app/uploads/", "/data/app.db"].map(str::to_owned);
        assert!(Search { ignored: &ignored, ..search }.run().is_empty());

        assert!(!search.remains(photo, time(30)), "a later process hasn't written it");
        for file in [photo, journal] {
            fs::remove_file(namespace.reach(file)).unwrap();
        }
        assert!(search.remains(journal, UNIX_EPOCH) && !search.remains(photo, UNIX_EPOCH));
    }

    const SQLITE: &str = "SQLite format 3\0";
    const HOST: &str = "1 0 8:1 / / rw - ext4 a rw\n2 1 7:0 / /srv rw - ext4 b rw";

    fn second(seconds: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(seconds)
    }

    /// It has started at second 10. Each file has its content, and the second of its last write.
    fn namespace_with(root: &Path, mounts: &str, files: &[(&str, &str, u64)]) -> Namespace {
        let namespace = Namespace {
            oldest: Process { start_ticks: 0, pid: 1 },
            started_at: second(10),
            created_at: Some(second(7)),
            mounts: MountTable::parse(mounts),
            root: root.to_owned(),
            open_files: BTreeSet::new(),
            working_directories: BTreeSet::new(),
            redis_directories: BTreeSet::new(),
            sockets: BTreeSet::new(),
        };
        for &(path, content, written) in files {
            let file = namespace.reach(Path::new(path));
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(&file, content).unwrap();
            fs::File::open(&file).unwrap().set_modified(second(written)).unwrap();
        }
        namespace
    }

    #[test]
    fn closed_files_in_the_mounts_of_a_container_are_found() {
        let root = tempfile::tempdir().unwrap();
        let mounts = "1 0 0:9 / / rw - overlay a rw\n\
                      2 1 7:0 /store /one/store rw - ext4 b rw\n\
                      3 1 8:1 /opt/uploads /uploads rw - ext4 a rw\n\
                      4 1 8:1 /opt/static /static ro - ext4 a rw\n\
                      5 1 8:1 /var/log/app /out rw - ext4 a rw\n\
                      6 1 8:1 / /host rw - ext4 a rw";
        let files = [
            ("/one/store", SQLITE, 25),
            ("/uploads/photo", "a", 25),
            ("/static/logo", "a", 25),
            ("/out/requests", "a", 25),
            ("/host/notes", "a", 25),
            ("/app/of-image.db", SQLITE, 5),
            ("/app/of-image.db-wal", "", 25),
        ];
        let namespace = namespace_with(root.path(), mounts, &files);
        let host = MountTable::parse(HOST);
        let covered = host.locate_tree(Path::new("/srv"));
        let search = Search {
            namespace: &namespace,
            is_container: true,
            host: &host,
            covered: &covered,
            ignored: &[],
            settled_at: Some(second(20)),
        };
        assert_eq!(Vec::from_iter(search.run()), ["/one/store-journal", "/uploads/photo"].map(PathBuf::from));
    }

    #[test]
    fn an_idle_database_and_a_snapshot_of_a_process_are_found() {
        let root = tempfile::tempdir().unwrap();
        let files = [
            ("/opt/app.db", SQLITE, 5),
            ("/usr/share/app/cities.db", SQLITE, 5),
            ("/var/lib/redis/dump.rdb", "REDIS0010", 25),
            ("/var/lib/redis/old.rdb", "REDIS0010", 5),
            ("/var/lib/redis/notes", "a", 25),
        ];
        let mut namespace = namespace_with(root.path(), HOST, &files);
        namespace.open_files = ["/opt/app.db", "/usr/share/app/cities.db"].map(PathBuf::from).into();
        namespace
            .working_directories
            .insert(("/var/lib/redis".into(), root.path().metadata().unwrap().uid()));
        let search = Search {
            namespace: &namespace,
            is_container: false,
            host: &namespace.mounts,
            covered: &[],
            ignored: &[],
            settled_at: Some(second(20)),
        };
        assert_eq!(
            Vec::from_iter(search.run()),
            ["/opt/app.db", "/var/lib/redis/dump.rdb"].map(PathBuf::from)
        );
    }

    #[test]
    fn a_restart_resolves_only_the_reports_of_files_that_it_leaves_behind() {
        let root = tempfile::tempdir().unwrap();
        let files =
            [("/of-image", "a", 5), ("/of-last-run", "a", 8), ("/generated", "a", 15), ("/open", "a", 5)];
        let mut namespace = namespace_with(root.path(), HOST, &files);
        namespace.open_files.insert("/open".into());
        for (is_container, kept) in [(true, "/of-last-run"), (false, "/open")] {
            let search = Search {
                namespace: &namespace,
                is_container,
                host: &namespace.mounts,
                covered: &[],
                ignored: &[],
                settled_at: Some(second(20)),
            };
            for (path, ..) in files {
                assert_eq!(search.outlasts_restart(Path::new(path)), path == kept, "{path}");
            }
        }
    }
}
