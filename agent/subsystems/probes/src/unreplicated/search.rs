//! Finds the data that one mount namespace has written outside the paths that move. Blocks on local disks.

use super::{
    content::{self, Content},
    mount_table::{Location, Mount},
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
/// The search stops at this many files.
const FOUND_MAX: usize = 64;

pub struct Search<'s> {
    pub namespace: &'s Namespace,
    pub is_container: bool,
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
        if let Some(settled_at) = self.settled_at.filter(|_| self.is_container) {
            self.walk_container(settled_at, &mut found);
        }
        found
    }

    /// Whether a reported file is still at risk. A journal comes and goes, so its database stands for it.
    pub fn remains(&self, path: &Path, written_since: SystemTime) -> bool {
        self.stays_on_host(path)
            && [path, without_journal_suffix(path)].iter().any(|file| self.is_written(file, written_since))
    }

    fn stays_on_host(&self, path: &Path) -> bool {
        let is_uncovered = |file: Location| !self.covered.iter().any(|place| place.contains(&file));
        !is_ignored(self.ignored, path) && self.namespace.mounts.locate(path).is_some_and(is_uncovered)
    }

    fn is_written(&self, path: &Path, since: SystemTime) -> bool {
        fs::symlink_metadata(self.namespace.reach(path)).is_ok_and(|about| is_written_since(&about, since))
    }

    fn is_data(&self, path: &Path) -> bool {
        if !self.stays_on_host(path)
            || content::is_disposable_file(path)
            || !self.is_written(path, self.namespace.started_at)
        {
            return false;
        }
        match database_file::head(&self.namespace.reach(path)).map(|head| content::of(path, &head)) {
            Ok(Content::Database) => true,
            Ok(Content::OtherData) => self.settled_at.is_some_and(|since| self.is_written(path, since)),
            Ok(Content::Disposable) | Err(_) => false,
        }
    }

    fn walk_container(&self, since: SystemTime, found: &mut BTreeSet<PathBuf>) {
        let mounts = &self.namespace.mounts;
        let private = mounts.0.iter().filter(|mount| mount.is_private());
        // Each directory's path in the container, and on the host.
        let mut directories: VecDeque<_> =
            private.map(|mount| (mount.point.clone(), self.files_of(mount))).collect();
        let mut entries = 0;
        while let Some((directory, on_host)) = directories.pop_front() {
            if !content::is_searched(&directory) || !self.stays_on_host(&directory) {
                continue;
            }
            for entry in fs::read_dir(on_host).into_iter().flatten().flatten() {
                entries += 1;
                if entries > ENTRIES_MAX || found.len() >= FOUND_MAX {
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
    use crate::unreplicated::{mount_table::MountTable, namespace::Process};

    #[test]
    fn only_data_that_the_running_service_has_written_is_found() {
        let root = tempfile::tempdir().unwrap();
        let time = |seconds| UNIX_EPOCH + Duration::from_secs(seconds);
        let namespace = Namespace {
            oldest: Process { start_ticks: 0, pid: 1 },
            started_at: time(10),
            mounts: MountTable::parse(
                "1 0 0:9 / / rw - overlay a rw\n2 1 7:0 /a /data/app.db rw - ext4 b rw",
            ),
            root: root.path().to_owned(),
            open_files: ["/data/app.db", "/data/app.db-wal", "/app/of-image.db"].map(PathBuf::from).into(),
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
}
