//! Reads the plain directory at the path of a volume, also below its mount, and the originals that are kept beside it.

use crate::{
    error::{Context as _, Error, if_exists},
    host,
};
use cluster_core::{
    ledger::FoundDirectory,
    limits::{SENTENCE_BYTES, clip},
};
use holdfast_common::kernel::checked;
use holdfast_common::mounts;
use holdfast_mirror::{Entry, marks::count_new_files};
use std::{
    ffi::CString,
    fs::{self, File},
    io,
    os::{fd::FromRawFd as _, unix::ffi::OsStrExt as _},
    path::{Path, PathBuf},
};

/// Leaves out those that are empty.
pub fn list(path: &str, baseline_ns: i64) -> Vec<FoundDirectory> {
    read_all(path, baseline_ns).into_iter().map(|(found, _)| found).collect()
}

/// The time of the last change of any file in these directories. Zero if they have none.
pub fn last_change_ns(path: &str) -> i64 {
    read_all(path, 0).into_iter().map(|(_, changed_ns)| changed_ns).max().unwrap_or(0)
}

/// The path comes first, so that a directory which is renamed meanwhile isn't missed.
fn read_all(path: &str, baseline_ns: i64) -> Vec<(FoundDirectory, i64)> {
    let real = mounts::resolve(Path::new(path));
    let read = |kept_as: Option<String>, top: Result<Option<Entry>, Error>| {
        let mut found = FoundDirectory { path: path.to_owned(), kept_as, ..FoundDirectory::default() };
        let changed_ns = top.and_then(|top| {
            top.map_or(Ok(0), |top| Ok(count_new_files(&top, baseline_ns, &|_| false, &mut found)?))
        });
        found.problem = changed_ns.as_ref().err().map(|error| clip(&error.to_string(), SENTENCE_BYTES));
        (found.summary.entries > 0 || found.problem.is_some()).then(|| (found, changed_ns.unwrap_or(0)))
    };
    let mut all = Vec::from_iter(read(None, open_plain(&real)));
    for kept in kept_beside(&real) {
        all.extend(read(Some(kept.display().to_string()), Entry::open(&kept).map_err(Error::from)));
    }
    all
}

fn kept_beside(path: &Path) -> Vec<PathBuf> {
    let prefix = host::with_suffix(path, ".kept-");
    let is_kept = |other: &PathBuf| {
        let number = other.as_os_str().as_bytes().strip_prefix(prefix.as_os_str().as_bytes());
        number.is_some_and(|number| !number.is_empty() && number.iter().all(u8::is_ascii_digit))
    };
    let siblings = path.parent().and_then(|parent| fs::read_dir(parent).ok()).into_iter().flatten().flatten();
    let mut kept: Vec<PathBuf> = siblings.map(|entry| entry.path()).filter(is_kept).collect();
    kept.sort_unstable();
    kept
}

/// Never leads into a volume. `None` if nothing is there, or if it can't be seen until the volume is unmounted.
fn open_plain(path: &Path) -> Result<Option<Entry>, Error> {
    if let Some(point) = mounts::missing(path) {
        return Err(Error::NotMounted(point));
    }
    let Some(about) = if_exists(fs::symlink_metadata(path)).at("read", path)? else { return Ok(None) };
    // A link that leads nowhere may lead to a disk that isn't mounted.
    if about.is_symlink() {
        return Err(io::ErrorKind::NotFound).at("follow", path);
    }
    loop {
        let sources = mounts::sources_at(path);
        let top = if !sources.iter().any(|source| mounts::volume::is_device(source)) {
            Entry::open(path)?
        } else if sources.iter().all(|source| mounts::volume::is_device(source)) {
            open_below_mounts(path)?
        } else {
            None
        };
        if mounts::sources_at(path) == sources {
            return Ok(top);
        }
    }
}

/// Uses a private copy of the parent's mount, which lacks the mounts on top of it. `None` before Linux 5.2.
fn open_below_mounts(path: &Path) -> Result<Option<Entry>, Error> {
    const OPEN_TREE_CLONE: libc::c_int = 1;
    let Some((parent, name)) = path.parent().zip(path.file_name()) else { return Ok(None) };
    let parent = CString::new(parent.as_os_str().as_bytes()).at("open", path)?;
    // SAFETY: the string lives through the call.
    let opened = checked(unsafe {
        libc::syscall(libc::SYS_open_tree, libc::AT_FDCWD, parent.as_ptr(), OPEN_TREE_CLONE | libc::O_CLOEXEC)
    });
    let Some(descriptor) = opened.ok().and_then(|number| i32::try_from(number).ok()) else { return Ok(None) };
    // SAFETY: the call has returned a new descriptor.
    let copy = unsafe { File::from_raw_fd(descriptor) };
    Ok(Entry::open(&host::path_of(&copy).join(name))?)
}
