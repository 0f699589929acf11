//! Keeps the I/O process from ever waiting for the file system that it serves.

use crate::filesystem::mount;
use holdfast_common::kernel::checked;
use std::{io, path::Path};

const PR_SET_IO_FLUSHER: libc::c_int = 57;

/// Applies each measure that the host permits.
pub fn isolate() {
    // SAFETY: a static string.
    unsafe { libc::prctl(libc::PR_SET_NAME, c"holdfast-io".as_ptr()) };
    // At a shutdown, all processes get SIGTERM at once. The service still needs its volume then.
    // SAFETY: numbers only.
    unsafe { libc::signal(libc::SIGTERM, libc::SIG_IGN) };
    // A write beyond a limit on the size of files is an I/O error like any other.
    // SAFETY: numbers only.
    unsafe { libc::signal(libc::SIGXFSZ, libc::SIG_IGN) };
    // The guard has reported what isn't permitted.
    let _reported = holdfast_guard::guard::harden::harden("volume");
    super::heap::allocator::keep_freed_memory();
    avoid_own_file_system();
}

/// The least that a process needs which serves the blocks of a file system.
pub fn avoid_own_file_system() {
    // Memory that the kernel allocates for this process isn't freed by writing to a volume.
    // SAFETY: numbers only.
    unsafe { libc::prctl(PR_SET_IO_FLUSHER, 1_usize, 0_usize, 0_usize, 0_usize) };
    let _not_permitted = leave_mounts();
}

/// The last process of a mount namespace unmounts its file systems before it closes its files. If a host is a container
/// and is killed, that must not be this process: it would wait for its own answer forever.
fn leave_mounts() -> io::Result<()> {
    // SAFETY: numbers only.
    checked(unsafe { libc::unshare(libc::CLONE_NEWNS) })?;
    let root = Path::new("/");
    // Only after this does the detaching leave the host's mounts alone.
    mount::change(root, libc::MS_REC | libc::MS_PRIVATE)?;
    mount::detach(root)
}
