//! What a rehearsal needs of a standby: a view of its copy, and a file system for everything else that is written.

use super::View;
use crate::{
    error::{Context as _, Error},
    filesystem::{ext4, further::store::Store, mount, owners},
    host,
    settings::RunDirectory,
};
use std::{
    fs::{self, File},
    os::{
        fd::{AsFd, AsRawFd as _, BorrowedFd},
        unix::fs::OpenOptionsExt as _,
    },
    path::{Path, PathBuf},
};

/// The scratch file system may take half of the space that images could still take, within these limits.
const SCRATCH_MIN: u64 = 256 << 20;
const SCRATCH_MAX: u64 = 1 << 40;
const SHUT_DOWN: libc::Ioctl = libc::_IOR::<u32>(b'X' as u32, 125);
const WITHOUT_FLUSH: u32 = 2;

/// The volume as this host would mount it after a failover. Its descriptor is closed by the server when the view ends.
pub struct StandbyView {
    view: View,
    root_path: PathBuf,
    root: File,
}

impl StandbyView {
    /// The calling thread gets a mount namespace of its own.
    ///
    /// # Errors
    /// The view can't begin, or can't be mounted.
    pub fn open(run: &RunDirectory, has_numeric_owners: bool) -> Result<Self, Error> {
        let (view, root_path) = (View::open(run)?, run.root());
        if !has_numeric_owners {
            owners::adapt(&root_path)?;
        }
        Ok(Self { view, root: File::open(&root_path).at("open", &root_path)?, root_path })
    }

    #[must_use]
    pub fn data(&self) -> &Path {
        &self.view.data
    }

    /// For each path of `data.also` that the volume has, its directory in the view.
    pub fn further_directories(&self) -> Result<Vec<(String, PathBuf)>, Error> {
        let store = Store::in_root(&self.root_path);
        Ok(store.list()?.into_iter().map(|path| (path.clone(), store.complete(&path))).collect())
    }

    /// # Errors
    /// The view has ended, so what was read from it may be wrong.
    pub fn confirm(&self) -> Result<(), Error> {
        self.view.check()
    }

    /// For a view that has ended. Otherwise the kernel would count its failed requests as damage of a file system.
    pub fn abandon(&self) {
        let how = WITHOUT_FLUSH;
        // SAFETY: the number lives through the call.
        unsafe { libc::ioctl(self.root.as_raw_fd(), SHUT_DOWN, &raw const how) };
    }
}

impl AsFd for StandbyView {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.view.connection.as_fd()
    }
}

/// Mounts a new file system in a file of `directory`. That file has no name, so its space is free again with the last mount.
///
/// # Errors
/// The disk is nearly full, or the host can't mount it.
pub fn mount_scratch(directory: &Path, point: &Path) -> Result<(), Error> {
    host::check_space(directory, 2 * SCRATCH_MIN)?;
    let path = directory.join(format!(".scratch-{:016x}", rand::random::<u64>()));
    let file = File::options()
        .read(true)
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&path)
        .at("create", &path)?;
    fs::remove_file(&path).at("remove", &path)?;
    file.set_len((host::spare_bytes(directory)? / 2).min(SCRATCH_MAX)).at("extend", &path)?;
    let (device, _stays_connected) = mount::connect_free_device(&file)?;
    ext4::format_scratch(&device)?;
    mount::attach(&device, point, "ext4", 0, "noinit_itable,nobarrier").at("mount", &device)
}
