//! The directory in memory that has a file for each of the cluster's secrets. Whatever reads `{ file = … }` reads those too.
//!
//! A process works for one agent, so it has one such directory.

use cluster_core::ledger::Secret;
use std::{
    fs, io,
    os::unix::{
        ffi::OsStrExt as _,
        fs::{DirBuilderExt as _, MetadataExt as _},
    },
    path::{Path, PathBuf},
    sync::OnceLock,
};

/// The first one that is in memory and writable is used. Only root can write the first.
const PARENTS: [(&str, &str); 2] = [("/run", "holdfast/secrets"), ("/dev/shm", "holdfast-secrets")];
/// Stands for the directory until there is one. Nothing creates it.
const ABSENT: &str = "/run/holdfast/secrets";

static DIRECTORY: OnceLock<PathBuf> = OnceLock::new();

/// Several agents may share a host, so the name depends on `data_dir` (FNV-1a).
fn candidates(data_dir: &Path) -> impl Iterator<Item = PathBuf> {
    let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
    let hash = data_dir.as_os_str().as_bytes().iter().fold(0xcbf2_9ce4_8422_2325, mix);
    let is_in_memory = |mount: &str| {
        rustix::fs::statfs(mount).is_ok_and(|found| i128::from(found.f_type) == i128::from(libc::TMPFS_MAGIC))
    };
    let usable = PARENTS.into_iter().filter(move |(mount, _)| is_in_memory(mount));
    usable.map(move |(mount, name)| PathBuf::from(format!("{mount}/{name}-{hash:016x}")))
}

/// Any user can create a directory in /dev/shm.
fn is_private(directory: &Path) -> bool {
    let own = rustix::process::geteuid().as_raw();
    fs::symlink_metadata(directory)
        .is_ok_and(|about| about.is_dir() && about.uid() == own && about.mode() & super::OTHERS == 0)
}

/// Finds the directory of the agent with this `data_dir`, and has this process use it.
pub fn find(data_dir: &Path) -> Option<PathBuf> {
    let found = candidates(data_dir).find(|directory| is_private(directory))?;
    DIRECTORY.get_or_init(|| found.clone());
    Some(found)
}

/// As [`find`], and creates the directory if it is missing.
pub fn create(data_dir: &Path) -> io::Result<PathBuf> {
    for directory in candidates(data_dir) {
        if find(data_dir).is_none() {
            let parent = directory.parent().map_or(Ok(()), fs::create_dir_all);
            let _next_is_tried = parent.and_then(|()| fs::DirBuilder::new().mode(0o700).create(&directory));
        }
    }
    find(data_dir)
        .ok_or_else(|| io::Error::other("neither /run nor /dev/shm is a tmpfs that the agent can write"))
}

/// The path of the file with this secret.
#[must_use]
pub fn file_of(name: &str) -> String {
    DIRECTORY.get().map_or(Path::new(ABSENT), PathBuf::as_path).join(name).display().to_string()
}

/// Names the file of a cluster's secret instead, for a process that doesn't know the directory.
#[must_use]
pub fn resolved(secret: &Secret) -> Secret {
    secret.name().map_or_else(|| secret.clone(), |name| Secret::File(file_of(name)))
}
