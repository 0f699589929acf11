//! Waits for other processes that write to the directory. A restore has its own PID namespace, so it can't find them in /proc.

use super::{Directory, walk::walk};
use crate::output;
use rustix::fs::{Mode, OFlags};
use std::{io, os::fd::AsRawFd as _, path::Path, thread, time::Duration};

const POLL: Duration = Duration::from_millis(100);
/// The `fcntl` command that chooses the signal for a broken lease.
const F_SETSIG: libc::c_int = 10;
/// ext4, XFS, btrfs, ZFS, F2FS and tmpfs. A network file system refuses leases for other reasons, too.
const LOCAL_FILE_SYSTEMS: [u32; 6] =
    [0xef53, 0x5846_5342, 0x9123_683e, 0x2fc1_2fc1, 0xf2f5_2010, 0x0102_1994];

impl Directory {
    /// Returns once no process has one of the files open or mapped for writing. It would continue to write to the replaced
    /// file. A failure instead of the wait would move the service away from that process.
    pub fn await_writers(&self) {
        let written = || {
            let names = self.entries(&self.path).unwrap_or_default();
            let mut entries = names.iter().flat_map(|name| walk(&self.path.join(name))).flatten();
            entries.find(|entry| entry.metadata.is_file() && is_written(&entry.path))
        };
        while let Some(file) = written() {
            output::print(&format!(
                "the restore waits, because another process has {} open for writing: stop that process (`fuser` names it), \
                 or run `holdfast backup cancel`",
                file.path.display()
            ));
            while is_written(&file.path) {
                thread::sleep(POLL);
            }
        }
    }
}

/// The kernel grants a read lease only while nobody can write to the file. The lease ends with the descriptor.
fn is_written(path: &Path) -> bool {
    let access = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let Ok(file) = rustix::fs::open(path, access, Mode::empty()) else { return false };
    // SAFETY: numbers only. Unlike the usual signal, SIGURG doesn't kill this process.
    let is_refused = unsafe {
        libc::fcntl(file.as_raw_fd(), F_SETSIG, libc::SIGURG) == 0
            && libc::fcntl(file.as_raw_fd(), libc::F_SETLEASE, libc::F_RDLCK) != 0
    };
    is_refused
        && io::Error::last_os_error().kind() == io::ErrorKind::WouldBlock
        && rustix::fs::fstatfs(&file).is_ok_and(|about| LOCAL_FILE_SYSTEMS.contains(&(about.f_type as u32)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs::File, process::Command};

    #[test]
    fn a_writer_is_found_and_a_reader_is_not() {
        // Unlike the temporary directory, this one is never on an overlay.
        let place = tempfile::tempdir_in("/dev/shm").unwrap();
        let (read, written) = (place.path().join("read"), place.path().join("written"));
        // Another test may fork, and its child would inherit a descriptor of this process.
        assert!(Command::new("touch").arg(&read).status().unwrap().success());
        let _open = (File::open(&read).unwrap(), File::create(&written).unwrap());
        assert_eq!([&read, &written].map(|path| is_written(path)), [false, true]);
    }
}
