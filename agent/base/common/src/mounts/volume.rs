//! Recognises the mounts of volumes, and has a volume grow before Holdfast itself writes much into it.
//!
//! The server of a volume that can grow offers a file beside its device. A process repeats its request there until the space
//! is free, so the request of a process that has exited expires.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::{FileExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
    thread::sleep,
    time::{Duration, Instant},
};

/// Has a directory for each copy of a volume on this host.
pub const RUN_DIRECTORY: &str = "/run/holdfast-volumes";
/// A volume has one inode for this many bytes, so each file needs at least this space.
pub const BYTES_PER_INODE: u64 = 8_192;

const REPEAT_EVERY: Duration = Duration::from_millis(200);
const EXPIRES_AFTER: Duration = Duration::from_secs(3);
const GROWS_WITHIN: Duration = Duration::from_secs(120);

/// Whether the source of a mount is that of any volume.
#[must_use]
pub fn is_device(source: &Path) -> bool {
    source.starts_with(RUN_DIRECTORY)
}

/// A volume as it was at one moment, in a state that a power failure could have left.
pub trait FrozenView {
    /// The service's directory in the view. Writes to it reach nobody else.
    fn data(&self) -> &Path;

    /// What was read so far is right only if this succeeds.
    ///
    /// # Errors
    /// The view has ended, such as for lack of space.
    fn confirm(&self) -> io::Result<()>;
}

/// Syncs the volume that is mounted at this path, and mounts a view of it. The calling thread gets a mount namespace of its
/// own, and the view lasts as long as that.
pub type OpenView = fn(&Path) -> io::Result<Box<dyn FrozenView>>;

/// The file with the number of bytes that should be free.
pub struct SpaceRequests(PathBuf);

impl SpaceRequests {
    /// A server outlives its agent, so the name has the version of the format.
    #[must_use]
    pub fn of_device(device: &Path) -> Self {
        Self(device.with_file_name("wanted-space-1"))
    }

    /// `None` unless a volume that can grow is mounted at this path.
    #[must_use]
    pub fn of_mount(path: &Path) -> Option<Self> {
        let device = super::sources_at(&super::resolve(path)).pop().filter(|source| is_device(source))?;
        Some(Self::of_device(&device)).filter(|requests| requests.0.exists())
    }

    /// Blocks until the volume at `path` has this much free space, or can't get it. The caller finds out when it writes.
    pub fn make_room(&self, path: &Path, bytes: u64) {
        let began = Instant::now();
        while free_bytes(path).is_ok_and(|free| free < bytes) && began.elapsed() < GROWS_WITHIN {
            if self.write(bytes).is_err() {
                return;
            }
            sleep(REPEAT_EVERY);
        }
        let _expires_anyway = self.write(0);
    }

    fn write(&self, bytes: u64) -> io::Result<()> {
        File::options().write(true).open(&self.0)?.write_all_at(&bytes.to_le_bytes(), 0)
    }

    /// For the server: offers the file, and returns the present request.
    #[must_use]
    pub fn receive(&self) -> Option<u64> {
        let file = File::options().read(true).append(true).create(true).mode(0o600).open(&self.0).ok()?;
        let age = file.metadata().ok()?.modified().ok()?.elapsed().unwrap_or_else(|ahead| ahead.duration());
        let mut bytes = [0; 8];
        file.read_exact_at(&mut bytes, 0).ok()?;
        Some(u64::from_le_bytes(bytes)).filter(|bytes| *bytes > 0 && age < EXPIRES_AFTER)
    }

    /// For the server: a process that waits gives up.
    pub fn refuse(&self) {
        let _not_offered = fs::remove_file(&self.0);
    }
}

/// The space for new files, as far as the volume at this path also has the inodes.
pub fn free_bytes(path: &Path) -> io::Result<u64> {
    let about = rustix::fs::statvfs(path)?;
    Ok(about.f_bavail.saturating_mul(about.f_frsize).min(about.f_favail.saturating_mul(BYTES_PER_INODE)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{thread, time::SystemTime};

    #[test]
    fn a_request_lasts_until_it_is_refused_or_no_longer_repeated() {
        let place = tempfile::tempdir().unwrap();
        let requests = SpaceRequests::of_device(&place.path().join("disk"));
        assert_eq!(requests.receive(), None);
        thread::scope(|scope| {
            let asker = scope.spawn(|| requests.make_room(place.path(), u64::MAX));
            while requests.receive() != Some(u64::MAX) {
                assert!(!asker.is_finished());
                sleep(REPEAT_EVERY);
            }
            requests.refuse();
        });
        assert_eq!(requests.receive(), None);
        requests.write(7).unwrap();
        File::open(&requests.0).unwrap().set_modified(SystemTime::now() - EXPIRES_AFTER).unwrap();
        assert_eq!(requests.receive(), None);
    }
}
