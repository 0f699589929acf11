//! Moves the service's files from a plain directory into the volume, and back. The first pass runs beside the service, and
//! the last one while it is stopped. The source is never deleted.

use super::{DATA, Worker, mount, original};
use crate::{
    error::{Context as _, Error, if_exists},
    host, say,
};
use cluster_core::{
    database::volume::orders::Task,
    ledger::{DirectorySummary, MountState, VolumeSpec},
};
use holdfast_common::{
    mounts::{self, volume::BYTES_PER_INODE},
    user::User,
};
use holdfast_mirror::{mirror, summarize};
use std::{
    fs::{self, File, Permissions},
    io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, chown},
    path::{Path, PathBuf},
};

const INITIAL_BYTES_MIN: u64 = 1 << 30;

/// The capacity of a new volume for this directory.
pub fn initial_bytes(directory: DirectorySummary, spec: &VolumeSpec) -> Result<u64, Error> {
    let content = space_for(directory).max(directory.entries * BYTES_PER_INODE);
    let content = content.saturating_add(spec.expected_bytes);
    let automatic = content.saturating_mul(2).clamp(INITIAL_BYTES_MIN, *VolumeSpec::SIZE_BYTES.end());
    let bytes = spec.size_bytes.unwrap_or(automatic);
    // The journal and the inodes take up to a sixth.
    let needed = content.saturating_add(content / 5);
    if needed <= bytes { Ok(bytes) } else { Err(Error::TooSmall(needed)) }
}

/// Each entry may leave most of a block unused.
const fn space_for(directory: DirectorySummary) -> u64 {
    directory.bytes + directory.entries * crate::image::BLOCK_BYTES
}

impl Worker {
    /// Fills the new file system, and returns once the ledger has recorded that.
    pub(super) fn adopt(&self, root: &File, system: u64) -> Result<(), Error> {
        let data = self.run.root().join(DATA);
        self.copy_into(&data, root)?;
        self.state().progress.is_copied = true;
        self.wait_until(|orders| orders.service_is_stopped)?;
        self.retry(|| check_no_writer(self.path()))?;
        self.copy_into(&data, root)?;
        self.state().progress.is_filled = true;
        self.wait_until(|orders| orders.system == Some(system) && orders.task != Task::Retire)?;
        self.state().progress.is_copied = false;
        // Nothing should start with the outdated files by mistake. If they can't be renamed, the mount covers them.
        match keep_if_filled(self.path()) {
            Ok(kept) => self.state().progress.kept = kept,
            Err(error) => say(error),
        }
        Ok(())
    }

    fn copy_into(&self, data: &Path, root: &File) -> Result<(), Error> {
        host::check_directory(self.path())?;
        if self.path().try_exists().at("read", self.path())? {
            mirror(self.path(), data, &|| self.is_cancelled())?;
        } else {
            let name = self.state().orders.user.clone();
            let user = name.and_then(|name| User::find(&name));
            let mode = if user.is_some() { 0o700 } else { 0o755 };
            fs::create_dir_all(data)
                .and_then(|()| fs::set_permissions(data, Permissions::from_mode(mode)))
                .and_then(|()| user.map_or(Ok(()), |user| chown(data, Some(user.uid), Some(user.gid))))
                .at("create", self.path())?;
        }
        holdfast_common::kernel::sync_tree(root).to("sync the volume")
    }

    /// Returns once the path is a plain directory. Until the last step, a failure leaves the volume mounted.
    pub(super) fn give_back(&self, root: &File) -> Result<(), Error> {
        if mounts::sources_at(self.path()).iter().any(|source| *source != self.run.disk()) {
            return Err(Error::DiskBelow(self.path().to_owned()));
        }
        let source = host::path_of(root).join(DATA);
        let staging = Staging::create(self.path())?;
        host::check_space(&staging.path, space_for(summarize(&source)?))?;
        let target = host::path_of(&staging.directory).join(DATA);
        let is_cancelled = || self.is_cancelled() || self.state().orders.task != Task::GiveBack;
        let copy = || {
            mirror(&source, &target, &is_cancelled)?;
            holdfast_common::kernel::sync_tree(&staging.directory).at("sync", &staging.path)
        };
        copy()?;
        self.state().progress.is_copied = true;
        self.wait_until(|orders| orders.service_is_stopped || orders.task != Task::GiveBack)?;
        check_no_writer(self.path())?;
        self.withdraw_from_service()?;
        copy()?;
        mount::detach_own(&self.run, self.path())?;
        keep_if_filled(self.path())?;
        host::rename_durably(&target, self.path())?;
        self.state().progress.mount = MountState::GivenBack;
        Ok(())
    }

    /// From now on the service can't start with the volume, even if it gets `copies` again.
    fn withdraw_from_service(&self) -> Result<(), Error> {
        let mut state = self.state();
        if state.orders.task != Task::GiveBack || !state.users.are_gone() {
            return Err(Error::Cancelled);
        }
        state.users.close();
        state.progress.mount = MountState::Unmounted;
        Ok(())
    }
}

/// A directory beside the service's that only root can enter. It is removed with what it still has.
struct Staging {
    path: PathBuf,
    directory: File,
}

impl Staging {
    fn create(beside: &Path) -> Result<Self, Error> {
        let path = host::with_suffix(beside, ".holdfast-copy");
        if_exists(fs::remove_dir_all(&path)).at("remove", &path)?;
        fs::DirBuilder::new().mode(0o700).create(&path).at("create", &path)?;
        let flags = libc::O_DIRECTORY | libc::O_NOFOLLOW;
        let directory = File::options().read(true).custom_flags(flags).open(&path).at("open", &path)?;
        // The service may own the parent, and could have exchanged the directory.
        if directory.metadata().at("read", &path)?.uid() != 0 {
            return Err(io::ErrorKind::PermissionDenied).at("create", &path);
        }
        Ok(Self { path, directory })
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        let _removed_next_time = fs::remove_dir_all(&self.path);
    }
}

fn keep_if_filled(path: &Path) -> Result<Option<PathBuf>, Error> {
    let is_filled =
        if_exists(fs::read_dir(path)).at("list", path)?.is_some_and(|mut entries| entries.next().is_some());
    is_filled.then(|| host::keep_aside(path)).transpose()
}

/// A process that Holdfast doesn't run would continue to write to the old files.
fn check_no_writer(directory: &Path) -> Result<(), Error> {
    for pid in original::processes().to("list the processes")? {
        for descriptor in fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten() {
            let Some(path) = fs::read_link(descriptor.path()).ok().filter(|path| path.starts_with(directory))
            else {
                continue;
            };
            let writes = descriptor.metadata().is_ok_and(|link| link.mode() & libc::S_IWUSR != 0);
            // In a container, the same path may be another file.
            let identity = |path: &Path| fs::metadata(path).ok().map(|about| (about.dev(), about.ino()));
            if writes && identity(&path).is_some_and(|own| Some(own) == identity(&descriptor.path())) {
                return Err(Error::InUse { pid, path });
            }
        }
    }
    Ok(())
}
