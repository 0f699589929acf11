//! Moves the service's files from a plain directory into the volume, and back. The first pass runs beside the service, and
//! the last one while it is stopped. The source is never deleted.

use super::{DATA, Worker, further::Directories, mount, original::check_no_writer};
use crate::{
    error::{Context as _, Error, if_exists},
    host, say,
    settings::RunDirectory,
};
use cluster_core::{
    database::volume::orders::Task,
    ledger::{DirectorySummary, MountState, VolumeSpec},
};
use holdfast_common::{
    mounts::{self, volume::BYTES_PER_INODE},
    user::User,
};
use holdfast_mirror::{
    Mirror, Pass,
    exchange::{IN_MOUNT_POINT, exchange_content, name_for_kept},
    summarize,
};
use std::{
    fs::{self, File, Permissions},
    io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, chown},
    path::{Path, PathBuf},
};

const INITIAL_BYTES_MIN: u64 = 1 << 30;

/// The capacity of a new volume for the service's directories. `images` is where this host keeps its copies.
pub fn initial_bytes(spec: &VolumeSpec, images: &Path) -> Result<u64, Error> {
    let mut content = 0;
    for path in spec.also.iter().chain([&spec.path]) {
        let path = host::check_directory(Path::new(path))?;
        if mounts::resolve(images).starts_with(&path) {
            return Err(Error::ContainsImages(path));
        }
        content += space_in_volume(summarize(&path)?);
    }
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

pub(super) fn space_in_volume(directory: DirectorySummary) -> u64 {
    space_for(directory).max(directory.entries * BYTES_PER_INODE)
}

impl Worker {
    /// Fills the new file system, and returns once the ledger has recorded that.
    pub(super) fn adopt(&self, root: &File, system: u64) -> Result<(), Error> {
        let data = self.run.root().join(DATA);
        let is_cancelled = || self.is_cancelled();
        let wanted = self.state().orders.also.clone();
        let further = self.new_directories(&wanted)?;
        let mut mirror = Mirror::default();
        let sources: Vec<PathBuf> = further.values().cloned().chain([self.path().to_owned()]).collect();
        let mut copy = |pass| {
            let _shown = mirror.show_progress(&self.service, pass, &sources);
            self.copy_or_create(&mut mirror, pass, self.path(), &data, &is_cancelled)?;
            self.copy_further(&mut mirror, pass, root, &further, &is_cancelled)
        };
        copy(Pass::Early)?;
        self.state().progress.is_copied = true;
        self.wait_until(|orders| orders.service_is_stopped)?;
        self.retry(|| self.check_no_writers(&further))?;
        copy(Pass::Last)?;
        self.finish_further(root, &further)?;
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

    pub(super) fn copy_or_create(
        &self,
        mirror: &mut Mirror,
        pass: Pass,
        source: &Path,
        target: &Path,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<(), Error> {
        host::check_directory(source)?;
        if source.try_exists().at("read", source)? {
            return Ok(mirror.copy(pass, source, target, is_cancelled)?);
        }
        let name = self.state().orders.user.clone();
        let user = name.and_then(|name| User::find(&name));
        let mode = if user.is_some() { 0o700 } else { 0o755 };
        fs::create_dir_all(target)
            .and_then(|()| fs::set_permissions(target, Permissions::from_mode(mode)))
            .and_then(|()| user.map_or(Ok(()), |user| chown(target, Some(user.uid), Some(user.gid))))
            .at("create", source)
    }

    fn check_no_writers(&self, further: &Directories) -> Result<(), Error> {
        further.values().map(PathBuf::as_path).chain([self.path()]).try_for_each(check_no_writer)
    }

    /// Returns once all paths are plain directories. Until the last step, a failure leaves the volume mounted.
    pub(super) fn give_back(&self, root: &File) -> Result<(), Error> {
        let further = self.state().progress.further.clone();
        let mut returns = self.begin_returns(root, &further)?;
        returns.push(Return::begin(&self.run, host::path_of(root).join(DATA), self.path())?);
        let is_cancelled = || self.is_cancelled() || self.state().orders.task != Task::GiveBack;
        let mut copy = |pass| returns.iter_mut().try_for_each(|one| one.copy(pass, &is_cancelled));
        copy(Pass::Early)?;
        self.state().progress.is_copied = true;
        self.wait_until(|orders| orders.service_is_stopped || orders.task != Task::GiveBack)?;
        self.check_no_writers(&further)?;
        self.withdraw_from_service()?;
        copy(Pass::Last)?;
        returns.iter().try_for_each(|one| one.finish(&self.run))?;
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

/// A directory on its way from the volume to the host.
pub(super) struct Return {
    source: PathBuf,
    /// Where the source is mounted.
    point: PathBuf,
    staging: Staging,
    /// The disk that is mounted below the source. It stays, and gets the files. `staging` has a path through it.
    disk: Option<File>,
    mirror: Mirror,
}

impl Return {
    pub(super) fn begin(run: &RunDirectory, source: PathBuf, point: &Path) -> Result<Self, Error> {
        let disk = mount::open_disk_below(run, point)?;
        let name = format!("{IN_MOUNT_POINT}-copy");
        let inside = disk.as_ref().map(|disk| host::path_of(disk).join(&name));
        let staging = Staging::create(inside.unwrap_or_else(|| host::with_suffix(point, &name)))?;
        host::check_space(&staging.path, space_for(summarize(&source)?))?;
        Ok(Self { source, point: point.to_owned(), staging, disk, mirror: Mirror::default() })
    }

    fn target(&self) -> PathBuf {
        host::path_of(&self.staging.directory).join(DATA)
    }

    pub(super) fn copy(&mut self, pass: Pass, is_cancelled: &dyn Fn() -> bool) -> Result<(), Error> {
        let target = self.target();
        self.mirror.copy(pass, &self.source, &target, is_cancelled)?;
        holdfast_common::kernel::sync_tree(&self.staging.directory).at("sync", &self.staging.path)
    }

    /// Replaces the mount by the copy, and keeps the files that were below the mount.
    pub(super) fn finish(&self, run: &RunDirectory) -> Result<(), Error> {
        if let Some(disk) = self.disk.as_ref().map(host::path_of) {
            // Snapshots leave out such a name.
            let former = disk.join(format!("{IN_MOUNT_POINT}-former"));
            let kept = exchange_content(&disk, &self.target(), name_for_kept(&former))?;
            if let Some(name) = kept.as_deref().and_then(Path::file_name) {
                say(format_args!("the disk's former files are kept in {}", self.point.join(name).display()));
            }
            return mount::detach_at(run, &self.point);
        }
        mount::detach_at(run, &self.point)?;
        keep_if_filled(&self.point)?;
        host::rename_durably(&self.target(), &self.point)
    }
}

/// A directory on the file system of the service's that only root can enter. It is removed with what it still has.
struct Staging {
    path: PathBuf,
    directory: File,
}

impl Staging {
    fn create(path: PathBuf) -> Result<Self, Error> {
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
