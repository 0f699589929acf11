//! The mounts and loop devices of a volume.

use super::{further::store, loop_setup};
use crate::{
    blocks::fuse::TRANSFER_MAX,
    error::{Context as _, Error, if_exists},
    host,
    settings::RunDirectory,
};
use holdfast_common::kernel::checked;
use holdfast_common::mounts;
pub use holdfast_common::mounts::{attach, change, detach};
use rustix::fs::{AtFlags, StatxFlags, statx};
use std::{
    fs::{self, File},
    io,
    os::{
        fd::AsRawFd as _,
        unix::fs::{MetadataExt as _, OpenOptionsExt as _, symlink},
    },
    path::{Path, PathBuf},
};

const LOOP_SET_CAPACITY: libc::Ioctl = 0x4c07;
const LOOP_GET_FREE: libc::Ioctl = 0x4c82;
/// Another process may take a free loop device first.
const LOOP_ATTEMPTS: u32 = 32;

/// Whether the top mount at this path is the volume.
pub fn is_own(run: &RunDirectory, path: &Path) -> bool {
    mounts::sources_at(path).last() == Some(&run.disk())
}

/// Whether the path leads into the file system of `root`. Cheaper than `is_own`, but the file system must be alive.
pub fn is_at(root: &File, path: &Path) -> bool {
    matches!((root.metadata(), fs::metadata(path)), (Ok(own), Ok(found)) if own.dev() == found.dev())
}

/// Removes the mounts of this copy, also those that a killed server has left.
pub fn detach_own(run: &RunDirectory, path: &Path) -> Result<(), Error> {
    let further = mounts::points_of(&run.disk(), &Path::new("/").join(store::DIRECTORY));
    further
        .iter()
        .map(PathBuf::as_path)
        .chain([path, &run.root()])
        .try_for_each(|point| detach_at(run, point))
}

/// Leaves other file systems at this point alone.
pub fn detach_at(run: &RunDirectory, point: &Path) -> Result<(), Error> {
    while is_own(run, point) {
        detach(point).at("unmount", point)?;
    }
    Ok(())
}

/// The root of the disk that the volume covers at this point, if there is one.
pub fn open_disk_below(run: &RunDirectory, point: &Path) -> Result<Option<File>, Error> {
    let sources = mounts::sources_at(point);
    let covering = sources.iter().rev().take_while(|source| **source == run.disk()).count();
    if covering == sources.len() {
        return Ok(None);
    }
    // Only this thread loses the volume's mount. The open directory stays usable when its namespace ends.
    let uncover = || {
        // SAFETY: numbers only.
        checked(unsafe { libc::unshare(libc::CLONE_NEWNS) })?;
        change(Path::new("/"), libc::MS_REC | libc::MS_PRIVATE)?;
        (0..covering).try_for_each(|_| detach(point))?;
        File::open(point)
    };
    let opened = std::thread::scope(|scope| scope.spawn(uncover).join());
    opened.unwrap_or_else(|panic| std::panic::resume_unwind(panic)).map(Some).at("open the disk at", point)
}

/// A new connection of FUSE. It is mounted nowhere, so nothing is left when its processes are killed.
pub struct FuseMount {
    /// The end that answers requests.
    pub device: File,
    /// A handle of the only file. It causes no request.
    pub file: File,
    /// A write to it fails all requests. `None` in a container that doesn't permit this.
    pub abort: Option<File>,
}

impl FuseMount {
    pub fn new(run: &RunDirectory) -> Result<Self, Error> {
        let point = run.blocks();
        let _not_mounted = detach(&point);
        File::create(&point).at("create", &point)?;
        let device = host::open_fuse()?;
        let options = format!(
            "fd={},rootmode=100000,user_id=0,group_id=0,allow_other,max_read={TRANSFER_MAX}",
            device.as_raw_fd()
        );
        let flags = libc::MS_NOSUID | libc::MS_NODEV | libc::MS_NOATIME;
        attach(Path::new("holdfast"), &point, "fuse", flags, &options).at("mount FUSE at", &point)?;
        let file = host::open_handle(&point).at("open", &point)?;
        detach(&point).at("unmount", &point)?;
        Ok(Self { abort: open_abort(run, &file).ok(), device, file })
    }
}

/// The host may not have mounted the control file system of FUSE.
fn open_abort(run: &RunDirectory, file: &File) -> io::Result<File> {
    let connection =
        statx(file, "", AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC, StatxFlags::empty())?.stx_dev_minor;
    let point = run.path().join("control");
    fs::create_dir_all(&point)?;
    attach(Path::new("holdfast"), &point, "fusectl", 0, "")?;
    let abort = File::options().write(true).open(point.join(format!("{connection}/abort")));
    detach(&point).and(abort)
}

/// Returns the path of the loop device, and the open device.
pub fn connect_free_device(backing: &File) -> Result<(PathBuf, File), Error> {
    let control = host::open_loop_control()?;
    for _ in 0..LOOP_ATTEMPTS {
        // SAFETY: numbers only.
        let number =
            checked(unsafe { libc::ioctl(control.as_raw_fd(), LOOP_GET_FREE) }).to("find a loop device")?;
        let path = PathBuf::from(format!("/dev/loop{number}"));
        let device = File::options().read(true).write(true).open(&path).at("open", &path)?;
        match loop_setup::connect(&device, backing) {
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy => continue,
            other => other.at("set up", &path)?,
        }
        return Ok((path, device));
    }
    Err(io::ErrorKind::ResourceBusy).to("find a loop device")
}

/// The kernel frees it when it is neither open nor mounted.
pub struct LoopDevice {
    pub path: PathBuf,
    pub device: File,
    backing: File,
    link: PathBuf,
}

impl Drop for LoopDevice {
    fn drop(&mut self) {
        // Another volume may get this device next.
        let _absent = fs::remove_file(&self.link);
    }
}

impl LoopDevice {
    pub fn attach(run: &RunDirectory, fuse_file: &File) -> Result<Self, Error> {
        let backing = File::options()
            .read(true)
            .write(true)
            .custom_flags(libc::O_DIRECT)
            .open(host::path_of(fuse_file))
            .to("open the volume")?;
        // The kernel learns the size by this request.
        backing.metadata().to("open the volume")?;
        let (path, device) = connect_free_device(&backing)?;
        let link = run.disk();
        if_exists(fs::remove_file(&link)).and_then(|_| symlink(&path, &link)).at("create", &link)?;
        Ok(Self { path, device, backing, link })
    }

    /// Adapts the device to an image that has grown. Returns its size.
    pub fn update_size(&self) -> Result<u64, Error> {
        let bytes = self.backing.metadata().at("resize", &self.path)?.len();
        // SAFETY: numbers only.
        checked(unsafe { libc::ioctl(self.device.as_raw_fd(), LOOP_SET_CAPACITY, 0) })
            .at("resize", &self.path)?;
        Ok(bytes)
    }
}
