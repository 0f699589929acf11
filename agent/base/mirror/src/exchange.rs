//! Replaces the entries of a directory that can't be renamed as a whole, such as a mount point.

use crate::{Context as _, Error, copy::copy_extended_attributes, if_exists};
use rustix::fs::{IFlags, Mode, OFlags, ioctl_getflags, ioctl_setflags};
use std::{
    ffi::{OsStr, OsString},
    fs::{self, File},
    io,
    os::unix::{
        ffi::OsStrExt as _,
        fs::{MetadataExt as _, chown},
    },
    path::{Path, PathBuf},
};

/// The names of Holdfast's own entries in a mount point begin with this.
pub const IN_MOUNT_POINT: &str = ".holdfast";
/// What `chattr +i` and `chattr +a` set. Even root can't rename or remove such a file.
const LOCKS: IFlags = IFlags::IMMUTABLE.union(IFlags::APPEND);

/// Renames that happen completely or not at all. A rename must not overwrite a file.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Renames(Vec<(PathBuf, PathBuf)>);

impl Renames {
    pub fn push(&mut self, from: PathBuf, to: PathBuf) {
        self.0.push((from, to));
    }

    /// # Errors
    /// One has failed. The earlier ones are undone, unless that has failed, too.
    pub fn run(&self) -> Result<(), Error> {
        self.0.iter().try_for_each(|(from, to)| rename(from, to)).or_else(|error| self.undo().and(Err(error)))
    }

    /// Undoes those that have happened, also in another process. It may be interrupted and repeated.
    pub fn undo(&self) -> Result<(), Error> {
        let exists = |path: &Path| Ok(if_exists(fs::symlink_metadata(path)).at("read", path)?.is_some());
        for (from, to) in self.0.iter().rev() {
            if exists(to)? && !exists(from)? {
                rename(to, from)?;
            }
        }
        Ok(())
    }

    /// Each path is followed by a zero byte. Those in `base` are relative, because another host may have it in another place.
    #[must_use]
    pub fn to_bytes(&self, base: &Path) -> Vec<u8> {
        let paths = self
            .0
            .iter()
            .flat_map(|(from, to)| [from, to])
            .map(|path| path.strip_prefix(base).unwrap_or(path));
        paths.flat_map(|path| path.as_os_str().as_bytes().iter().copied().chain([0])).collect()
    }

    #[must_use]
    pub fn from_bytes(bytes: &[u8], base: &Path) -> Self {
        let paths: Vec<PathBuf> =
            bytes.split(|byte| *byte == 0).map(|path| base.join(OsStr::from_bytes(path))).collect();
        Self(paths.as_chunks().0.iter().map(|[from, to]| (from.clone(), to.clone())).collect())
    }
}

/// A locked file has its lock again afterwards.
fn rename(from: &Path, to: &Path) -> Result<(), Error> {
    let refusal = match fs::rename(from, to) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => error,
        other => return other.at("rename", from),
    };
    let Some((file, flags)) = unlock(from) else { return Err(refusal).at("rename", from) };
    let renamed = fs::rename(from, to).at("rename", from);
    renamed.and(ioctl_setflags(file, flags).at("lock", to))
}

/// Returns the file and its former flags, if it had a lock that could be removed.
fn unlock(path: &Path) -> Option<(File, IFlags)> {
    fs::symlink_metadata(path).ok().filter(|about| about.is_file() || about.is_dir())?;
    let access = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(path, access, Mode::empty()).ok()?);
    let flags = ioctl_getflags(&file).ok().filter(|flags| flags.intersects(LOCKS))?;
    ioctl_setflags(&file, flags.difference(LOCKS)).ok().map(|()| (file, flags))
}

/// Removes a directory with all that is in it, including locked files.
pub fn remove_tree(root: &Path) -> io::Result<()> {
    match fs::remove_dir_all(root) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
        other => return other,
    }
    let mut pending = vec![root.to_owned()];
    while let Some(path) = pending.pop() {
        unlock(&path);
        if fs::symlink_metadata(&path)?.is_dir() {
            pending.extend(fs::read_dir(&path)?.flatten().map(|entry| entry.path()));
        }
    }
    fs::remove_dir_all(root)
}

/// The first of `PATH.kept-1`, `PATH.kept-2` and so on that doesn't exist.
#[must_use]
pub fn name_for_kept(path: &Path) -> PathBuf {
    let mut names = (1_u64..).map(|number| path.with_added_extension(format!("kept-{number}")));
    names.find(|name| fs::symlink_metadata(name).is_err()).expect("some name is free")
}

/// Gives `directory` the entries and the access rights of `staged`, which is removed. The former entries move to the new
/// directory `kept`, which is returned if there were any. If a rename fails, the earlier ones are rolled back.
pub fn exchange_content(directory: &Path, staged: &Path, kept: PathBuf) -> Result<Option<PathBuf>, Error> {
    let about = fs::metadata(staged).at("read", staged)?;
    let names_in = |path: &Path| -> Result<Vec<_>, Error> {
        let entries = fs::read_dir(path).and_then(|all| all.map(|entry| Ok(entry?.file_name())).collect());
        entries.at("list", path)
    };
    let new = names_in(staged)?;
    fs::create_dir(&kept).at("create", &kept)?;
    let is_own = |name: &OsString| {
        kept.starts_with(directory) && name.as_bytes().starts_with(IN_MOUNT_POINT.as_bytes())
    };
    let (staying, former): (Vec<_>, Vec<_>) = names_in(directory)?.into_iter().partition(is_own);
    let mut renames = Renames::default();
    former.iter().for_each(|name| renames.push(directory.join(name), kept.join(name)));
    // An adoption may have copied in what an earlier exchange has kept.
    for name in new.iter().filter(|name| !staying.contains(name)) {
        renames.push(staged.join(name), directory.join(name));
    }
    let exchanged = renames.run();
    let has_entries = fs::remove_dir(&kept).is_err();
    exchanged?;
    chown(directory, Some(about.uid()), Some(about.gid()))
        .and_then(|()| copy_extended_attributes(staged, directory))
        .and_then(|()| fs::set_permissions(directory, about.permissions()))
        .at("set the owner and mode of", directory)?;
    fs::remove_dir_all(staged).at("remove", staged)?;
    File::open(directory)
        .and_then(|directory| holdfast_common::kernel::sync_tree(&directory))
        .at("sync", directory)?;
    Ok(has_entries.then_some(kept))
}

#[cfg(test)]
#[path = "exchange_tests.rs"]
mod tests;
