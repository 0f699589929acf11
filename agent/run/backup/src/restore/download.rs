//! Writes a snapshot to the work directory of the data directory, and to those of the file systems that are mounted inside
//! of it.

use super::{archive, sparse};
use crate::{
    DataError, Snapshot,
    directory::{Directory, Work, copy_owner},
    output::{self, Progress},
    restic::{
        Restic,
        process::{Event, Job, account},
    },
    snapshot::Format,
};
use cluster_core::text::ToText;
use holdfast_common::{
    mounts::volume::{BYTES_PER_INODE, SpaceRequests},
    transfer::Counter,
};
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    ffi::OsString,
    fs,
    path::{Component, Path, PathBuf},
};

/// Without a lock, a restore looks damaged if another host removes old data meanwhile. The next attempt reads the new
/// index.
const ATTEMPTS: u32 = 3;
/// A database runs on the disk during its restore, and must not run out of space. A tenth of the snapshot's size, within
/// these limits, stays free.
const DATABASE_RESERVE_MIN: u64 = 64 << 20;
const DATABASE_RESERVE_MAX: u64 = 1 << 30;
/// Mounts each first path of `$0` pairs at the second one, and runs the other arguments.
const WITH_MOUNTS: &str = r#"n=$0; while [ "$n" -gt 0 ]; do
    mkdir -p "$2" && mount --bind "$1" "$2" || exit 1; shift 2; n=$((n - 1)); done; exec "$@""#;

/// The part of a snapshot that belongs on one file system.
struct Part {
    directory: Directory,
    work: Work,
    bytes: u64,
}

impl Part {
    fn new_path(&self) -> PathBuf {
        self.work.path.join("new")
    }

    fn check_space(&self, is_sparse: bool, reserve: u64) -> Result<(), DataError> {
        let free = Directory::free_space(&self.work)?;
        let needed = self.bytes.saturating_add(reserve);
        if needed <= free || is_sparse {
            return Ok(());
        }
        Err(DataError::NoSpace {
            path: self.directory.path.clone(),
            needed: output::size(needed),
            free: output::size(free),
            kept: self.directory.kept_pattern(),
        })
    }
}

/// A snapshot on its way to the place of a data directory. What it wrote is removed when it is dropped.
pub(crate) struct Download<'a> {
    snapshot: &'a Snapshot,
    data: Part,
    /// File systems that are mounted inside the data directory.
    inner: Vec<Part>,
    /// Where the data directory is in the snapshot.
    root: PathBuf,
    is_sparse: bool,
}

impl<'a> Download<'a> {
    /// Locks the file systems, and checks their space.
    pub fn prepare(
        restic: &Restic<'_>,
        directory: &Directory,
        work: Work,
        snapshot: &'a Snapshot,
    ) -> Result<Self, DataError> {
        if let Format::Unknown(format) = &snapshot.content.format {
            return Err(DataError::UnknownFormat {
                snapshot: snapshot.short_id().to_owned(),
                format: format.clone(),
            });
        }
        let bytes = match snapshot.size {
            Some(size) => size,
            None => stats_of(restic, snapshot)?.total_size,
        };
        let data = Part { directory: directory.clone(), work, bytes };
        let is_sparse = snapshot.sparse && restic.knows_sparse();
        let mut download = Self { snapshot, data, inner: Vec::new(), root: PathBuf::new(), is_sparse };
        for mount in directory.inner_mounts().into_iter().filter(Directory::is_writable) {
            let work = mount.lock()?;
            download.inner.push(Part { directory: mount, work, bytes: 0 });
        }
        if !download.inner.is_empty() {
            download.measure_parts(restic)?;
        }
        if let Some(volume) = SpaceRequests::of_mount(&directory.path) {
            let files = stats_of(restic, snapshot)?.total_file_count;
            volume.make_room(
                &directory.path,
                download.data.bytes.saturating_add(files.saturating_mul(BYTES_PER_INODE)),
            );
        }
        let reserve = match restic.settings.database {
            Some(_) => (bytes / 10).clamp(DATABASE_RESERVE_MIN, DATABASE_RESERVE_MAX),
            None => 0,
        };
        for part in download.inner.iter().chain([&download.data]) {
            part.check_space(is_sparse, reserve)?;
        }
        Ok(download)
    }

    /// The size of all files.
    pub fn bytes(&self) -> u64 {
        self.inner.iter().chain([&self.data]).map(|part| part.bytes).sum()
    }

    /// Finds out how much of the snapshot belongs on each file system.
    fn measure_parts(&mut self, restic: &Restic<'_>) -> Result<(), DataError> {
        #[derive(Deserialize)]
        struct Node {
            path: PathBuf,
            #[serde(default)]
            size: u64,
        }
        let mut roots = roots(&self.snapshot.content.path);
        let mut sizes = BTreeMap::new();
        let mut watch = |event: Event<'_>| {
            if let Event::Output(line) = event
                && let Ok(node) = serde_json::from_slice::<Node>(line)
            {
                // The first directories of the list are above the others.
                if let Some(found) = roots.iter().position(|root| *root == node.path) {
                    roots.swap(0, found);
                    roots.truncate(1);
                }
                let Ok(below) = node.path.strip_prefix(&roots[0]) else { return };
                let path = self.data.directory.path.join(below);
                let part = self.inner.iter().rposition(|part| path.starts_with(&part.directory.path));
                *sizes.entry(part).or_insert(0) += node.size;
            }
        };
        let args = ["ls", "--json", "--no-lock", &self.snapshot.id].map(Into::into).into();
        restic.run(Job {
            action: "listing a snapshot of",
            args,
            watch: Some(&mut watch),
            ..Job::default()
        })?;
        for (part, bytes) in sizes {
            part.map_or(&mut self.data, |number| &mut self.inner[number]).bytes = bytes;
        }
        self.root = roots.swap_remove(0);
        Ok(())
    }

    /// Writes the snapshot and reads it back. Returns the data directory, and the same for each file system inside.
    pub fn run(
        &self,
        restic: &Restic<'_>,
        done: &Counter,
    ) -> Result<(PathBuf, Vec<(Directory, PathBuf)>), DataError> {
        let mut result = self.try_run(restic, done);
        for _ in 1..ATTEMPTS {
            if matches!(result, Err(DataError::Damaged { .. })) {
                result = self.try_run(restic, done);
            }
        }
        result?;
        let target = self.data.new_path();
        if self.snapshot.content.format == Format::Archive {
            return Ok((target, Vec::new()));
        }
        let candidates = roots(&self.snapshot.content.path).into_iter().map(|root| below(&target, &root));
        let new = candidates.into_iter().find(|path| path.is_dir()).ok_or_else(|| DataError::Failed {
            action: "restoring a snapshot of",
            repository: restic.repository.to_text(),
            cause: format!(
                "the snapshot {} has no directory {}",
                self.snapshot.short_id(),
                self.snapshot.content.path
            ),
        })?;
        let inner: Vec<_> = self.inner.iter().map(|part| (part.directory.clone(), part.new_path())).collect();
        if self.snapshot.sparse && !restic.knows_sparse() {
            for new in inner.iter().map(|(_, new)| new).chain([&new]) {
                sparse::restore(new).map_err(DataError::io("restore sparse files in", new))?;
            }
        }
        Ok((new, inner))
    }

    fn try_run(&self, restic: &Restic<'_>, done: &Counter) -> Result<(), DataError> {
        let target = self.data.new_path();
        for part in self.inner.iter().chain([&self.data]) {
            // What an earlier attempt left.
            part.work.clear().map_err(DataError::io("remove an incomplete restore in", &part.work.path))?;
        }
        let mut progress = Progress::new("restored", self.bytes());
        let mut watch = |event: Event<'_>| {
            if let Event::Tick { pid } = event
                && let Some(written) = account(pid, "wchar: ")
            {
                done.set(written);
                progress.update(written);
            }
        };
        if self.snapshot.content.format == Format::Archive {
            return archive::restore(restic, self.snapshot, &target, &mut watch);
        }
        let mut pairs: Vec<OsString> = Vec::new();
        for part in &self.inner {
            let (mount, new) = (&part.directory.path, part.new_path());
            fs::create_dir(&new)
                .and_then(|()| copy_owner(mount, &new))
                .map_err(DataError::io("create", &new))?;
            let inside = mount.strip_prefix(&self.data.directory.path).unwrap_or(mount);
            pairs.extend([new.into(), below(&target, &self.root).join(inside).into()]);
        }
        let mut wrapper: Vec<OsString> = Vec::new();
        if !self.inner.is_empty() {
            wrapper.extend(["unshare", "--mount", "sh", "-c", WITH_MOUNTS].map(Into::into));
            wrapper.push(self.inner.len().to_string().into());
            wrapper.append(&mut pairs);
        }
        // Without a lock, so that neither a full store nor the lock of a dead host prevents a restore.
        let mut args: Vec<OsString> = ["restore", "--no-lock", "--verify", "--target"].map(Into::into).into();
        args.push(target.into());
        if self.is_sparse {
            args.push("--sparse".into());
        }
        args.push(self.snapshot.id.clone().into());
        let action = "restoring a snapshot of";
        restic.run(Job { action, args, wrapper, watch: Some(&mut watch), ..Job::default() }).map(drop)
    }
}

/// Where the data directory may be in a snapshot. Those of Holdfast begin with it. Those that people write have its whole
/// path.
fn roots(path: &str) -> Vec<PathBuf> {
    let path = Path::new(path);
    let name = path.file_name().map(|name| Path::new("/").join(name));
    name.into_iter().chain([path.to_owned()]).collect()
}

fn below(target: &Path, path: &Path) -> PathBuf {
    let inside: PathBuf = path.components().filter(|part| matches!(part, Component::Normal(_))).collect();
    target.join(inside)
}

/// Reads the size from the repository, for snapshots without a tag for it.
#[derive(Deserialize)]
struct Stats {
    total_size: u64,
    #[serde(default)]
    total_file_count: u64,
}

fn stats_of(restic: &Restic<'_>, snapshot: &Snapshot) -> Result<Stats, DataError> {
    let action = "measuring a snapshot of";
    let args = vec!["stats".into(), "--json".into(), "--no-lock".into(), snapshot.id.clone().into()];
    let json = restic.run(Job { action, args, ..Job::default() })?;
    serde_json::from_slice(&json).map_err(|error| DataError::Failed {
        action,
        repository: restic.repository.to_text(),
        cause: error.to_string(),
    })
}
