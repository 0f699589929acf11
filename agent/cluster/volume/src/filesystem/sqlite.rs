//! Makes the commits of SQLite's default mode durable.
//!
//! SQLite commits by deleting `NAME-journal`, and syncs that deletion only with `synchronous = EXTRA`. After a power
//! failure or a failover, the journal would be back, and would undo a commit that the program has confirmed. So each
//! directory in which such a journal appears gets ext4's attribute `D`, with which a deletion waits for the disk. The
//! attribute is set while SQLite syncs its first journal, and moves with the volume. A mount with `dirsync` would do the
//! same, but would slow down the creation of every file.

use holdfast_common::kernel::{checked, open_fanotify_with_names};
use rustix::{
    event::{PollFd, PollFlags, poll},
    fs::{IFlags, ioctl_getflags, ioctl_setflags},
    io::retry_on_intr,
};
use std::{
    ffi::CStr,
    fs::File,
    io::{self, PipeReader, Read as _},
    mem::offset_of,
    os::fd::{AsRawFd as _, FromRawFd as _},
    thread,
    time::Duration,
};

const JOURNAL_SUFFIX: &[u8] = b"-journal";
const EVENTS_BYTES: usize = 64 << 10;
/// Lets the events of a busy file system gather. It is shorter than the syncs between a journal's creation and deletion.
const GATHER_FOR: Duration = Duration::from_millis(1);
/// In an event, where the handle of the directory begins. The name of the new file follows the handle.
const HANDLE_AT: usize =
    size_of::<libc::fanotify_event_metadata>() + offset_of!(libc::fanotify_event_info_fid, handle);
const HANDLE_BYTES_MAX: usize = size_of::<libc::file_handle>() + libc::MAX_HANDLE_SZ as usize;

/// Learns of each new file in a file system, in whichever mount or container it is created.
pub struct JournalWatch<'r> {
    root: &'r File,
    events: File,
}

impl<'r> JournalWatch<'r> {
    /// Fails before Linux 5.9.
    pub fn begin(root: &'r File) -> io::Result<Self> {
        let events = open_fanotify_with_names()?;
        let whole = libc::FAN_MARK_ADD | libc::FAN_MARK_FILESYSTEM;
        // SAFETY: both descriptors are open, and the string is static.
        checked(unsafe {
            libc::fanotify_mark(events.as_raw_fd(), whole, libc::FAN_CREATE, root.as_raw_fd(), c".".as_ptr())
        })?;
        Ok(Self { root, events })
    }

    /// Returns when the other end of `stop` is closed.
    pub fn run(mut self, stop: &PipeReader) -> io::Result<()> {
        let mut buffer = vec![0; EVENTS_BYTES];
        loop {
            let mut sources = [PollFd::new(&self.events, PollFlags::IN), PollFd::new(stop, PollFlags::IN)];
            retry_on_intr(|| poll(&mut sources, None))?;
            if !sources[1].revents().is_empty() {
                return Ok(());
            }
            let length = self.events.read(&mut buffer)?;
            for creation in creations(&buffer[..length]).filter(|one| one.name.ends_with(JOURNAL_SUFFIX)) {
                // The directory may be gone. Otherwise the next journal brings another attempt.
                let _tried_again = self.make_synchronous(creation.directory);
            }
            thread::sleep(GATHER_FOR);
        }
    }

    fn make_synchronous(&self, handle: &[u8]) -> io::Result<()> {
        #[repr(align(8))]
        struct Aligned([u8; HANDLE_BYTES_MAX]);
        let mut copy = Aligned([0; HANDLE_BYTES_MAX]);
        copy.0.get_mut(..handle.len()).ok_or(io::ErrorKind::InvalidData)?.copy_from_slice(handle);
        let flags = libc::O_RDONLY | libc::O_DIRECTORY | libc::O_CLOEXEC;
        // SAFETY: the buffer has a whole handle from the kernel, and nothing else owns the new descriptor.
        let directory = unsafe {
            let opened =
                libc::syscall(libc::SYS_open_by_handle_at, self.root.as_raw_fd(), copy.0.as_mut_ptr(), flags);
            File::from_raw_fd(checked(libc::c_int::try_from(opened).unwrap_or(-1))?)
        };
        let attributes = ioctl_getflags(&directory)?;
        if !attributes.contains(IFlags::DIRSYNC) {
            ioctl_setflags(&directory, attributes | IFlags::DIRSYNC)?;
            // The first journal may have been deleted meanwhile.
            directory.sync_all()?;
        }
        Ok(())
    }
}

struct Creation<'e> {
    /// A `struct file_handle`.
    directory: &'e [u8],
    name: &'e [u8],
}

/// Leaves out the event that reports a full queue.
fn creations(mut events: &[u8]) -> impl Iterator<Item = Creation<'_>> {
    let next_event = move || {
        let (event, rest) = events.split_at_checked(leading_length(events)?.max(1))?;
        events = rest;
        Some(event)
    };
    std::iter::from_fn(next_event).filter_map(|event| {
        let handle = event.get(HANDLE_AT..)?;
        let (directory, name) =
            handle.split_at_checked(size_of::<libc::file_handle>() + leading_length(handle)?)?;
        Some(Creation { directory, name: CStr::from_bytes_until_nul(name).ok()?.to_bytes() })
    })
}

/// An event begins with its length, and a handle with that of its content.
fn leading_length(bytes: &[u8]) -> Option<usize> {
    usize::try_from(u32::from_ne_bytes(*bytes.first_chunk()?)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::filesystem::mount;
    use std::{fs, path::Path, process::Command, time::Instant};

    fn is_synchronous(directory: &Path) -> bool {
        ioctl_getflags(File::open(directory).unwrap()).unwrap().contains(IFlags::DIRSYNC)
    }

    #[test]
    #[ignore = "needs root: run `.ci/run`, or add `-- --ignored`"]
    fn only_a_directory_with_a_journal_becomes_synchronous() {
        let place = tempfile::tempdir().unwrap();
        let script = "truncate -s 16M image && mkfs.ext4 -q image && mkdir root && mount -o loop image root";
        assert!(Command::new("sh").args(["-c", script]).current_dir(&place).status().unwrap().success());
        let root = File::open(place.path().join("root")).unwrap();
        // The file system goes away with its last descriptor, also if the test fails.
        mount::detach(&place.path().join("root")).unwrap();
        let [uploads, database] =
            ["uploads", "deep/database"].map(|path| crate::host::path_of(&root).join(path));
        let watch = JournalWatch::begin(&root).unwrap();
        let (stop, running) = io::pipe().unwrap();
        thread::scope(|scope| {
            let watcher = scope.spawn(|| watch.run(&stop));
            for (directory, name) in [(&uploads, "journal.pdf"), (&database, "app.db-journal")] {
                fs::create_dir_all(directory).unwrap();
                fs::write(directory.join(name), "").unwrap();
            }
            let deadline = Instant::now() + Duration::from_secs(30);
            while !is_synchronous(&database) && Instant::now() < deadline {
                thread::sleep(Duration::from_millis(5));
            }
            drop(running);
            watcher.join().unwrap().unwrap();
        });
        assert!(is_synchronous(&database));
        assert!(!is_synchronous(&uploads));
    }
}
