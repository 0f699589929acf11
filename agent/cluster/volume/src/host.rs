//! What a copy needs of its host: devices, programs, space, and a directory that can be replaced by a mount.

use crate::error::{Context as _, Error, if_exists};
use holdfast_common::{mounts, user::DEFAULT_PATH};
pub(crate) use holdfast_mirror::{open_handle, path_of};
use std::{
    fs::{self, File},
    path::{Path, PathBuf},
};

/// Images leave a twentieth of their file system free, within these limits.
const RESERVE_MIN: u64 = 64 << 20;
const RESERVE_MAX: u64 = 5 << 30;

/// # Errors
/// This host can't keep a copy.
pub fn available() -> Result<(), Error> {
    if !rustix::process::geteuid().is_root() {
        return Err(Error::NotRoot);
    }
    check_shared_mounts()?;
    open_fuse()?;
    open_loop_control()?;
    ["mke2fs", "e2fsck", "resize2fs"].into_iter().try_for_each(|name| program(name).map(drop))
}

/// Only the agent can check this, because the processes that it starts don't inherit its environment.
///
/// # Errors
/// The agent's unit has private mounts. Containers and other units would write to the directory below a volume.
pub fn check_shared_mounts() -> Result<(), Error> {
    let mounts_of = |process: &str| fs::read_link(format!("/proc/{process}/ns/mnt")).ok();
    let is_unit = std::env::var_os("INVOCATION_ID").is_some();
    if is_unit && mounts_of("1").is_some_and(|of_host| Some(of_host) != mounts_of("self")) {
        return Err(Error::OwnMounts);
    }
    Ok(())
}

/// Returns the path without symbolic links. The directory needn't exist.
///
/// # Errors
/// The directory can't be adopted.
pub fn check_directory(path: &Path) -> Result<PathBuf, Error> {
    let path = mounts::resolve(path);
    if let Some(point) = mounts::missing(&path) {
        return Err(Error::NotMounted(point));
    }
    // A link that leads nowhere may lead to a disk that isn't mounted.
    if if_exists(fs::symlink_metadata(&path)).at("read", &path)?.is_some() {
        fs::read_dir(&path).at("read", &path)?;
    }
    match mounts::mounted().into_iter().find(|point| point.starts_with(&path) && *point != path) {
        Some(point) => Err(Error::NestedMount(point)),
        None => Ok(path),
    }
}

pub(crate) fn open_fuse() -> Result<File, Error> {
    open_device("/dev/fuse", "fuse")
}

pub(crate) fn open_loop_control() -> Result<File, Error> {
    open_device("/dev/loop-control", "loop")
}

fn open_device(device: &'static str, module: &'static str) -> Result<File, Error> {
    File::options().read(true).write(true).open(device).map_err(|source| Error::NoDevice {
        device,
        module,
        source,
    })
}

pub(crate) fn program(name: &'static str) -> Result<PathBuf, Error> {
    let mut candidates = std::env::split_paths(DEFAULT_PATH).map(|directory| directory.join(name));
    candidates.find(|path| path.is_file()).ok_or(Error::NoProgram(name))
}

/// The space that images may still take.
pub(crate) fn spare_bytes(path: &Path) -> Result<u64, Error> {
    Ok(beyond_reserve(&rustix::fs::statvfs(path).at("measure", path)?))
}

pub(crate) fn beyond_reserve(about: &rustix::fs::StatVfs) -> u64 {
    let reserve = (about.f_blocks * about.f_frsize / 20).clamp(RESERVE_MIN, RESERVE_MAX);
    (about.f_bavail * about.f_frsize).saturating_sub(reserve)
}

pub(crate) fn check_space(path: &Path, needed: u64) -> Result<(), Error> {
    let free = spare_bytes(path)?;
    if needed <= free { Ok(()) } else { Err(Error::NoSpace { path: path.to_owned(), needed, free }) }
}

pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

pub(crate) fn rename_durably(from: &Path, to: &Path) -> Result<(), Error> {
    fs::rename(from, to).at("rename", from)?;
    File::open(to.parent().unwrap_or(to)).and_then(|parent| parent.sync_all()).at("sync", to)
}

/// Renames a file or a directory to a name that is free, and returns that name.
pub(crate) fn keep_aside(path: &Path) -> Result<PathBuf, Error> {
    let kept = holdfast_mirror::exchange::name_for_kept(path);
    rename_durably(path, &kept)?;
    crate::say(format_args!("{} is kept as {}", path.display(), kept.display()));
    Ok(kept)
}
