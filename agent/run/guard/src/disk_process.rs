//! A process that does the disk work of a guard or the keeper, so that a hanging disk blocks only this process.
//!
//! It is forked twice, so that it isn't a child of the guard: a guard takes its process tree for empty once it has no
//! child left. It becomes a child of the agent, which waits for it (`holdfast_common::children`). The work itself is in
//! `guard::recorder` and `keeper::disk`.

use std::{
    fs, io,
    os::fd::{AsRawFd, FromRawFd as _, OwnedFd, RawFd},
    panic::{AssertUnwindSafe, catch_unwind},
    ptr,
};

/// The process name that `ps` shows. Linux truncates it after 15 bytes.
pub(crate) const NAME: &std::ffi::CStr = c"holdfast-disk";
/// The name of a guard's reaper, which is started in the same way.
pub const REAPER_NAME: &std::ffi::CStr = c"holdfast-reaper";

/// Runs `work` in a new process, which keeps the standard streams and the descriptors in `keep`, and closes all others.
/// What `work` owns is closed in this process. Call it only while this process has one thread.
pub fn start(keep: &[RawFd], work: impl FnOnce()) -> io::Result<()> {
    // SAFETY: this process has one thread, so the child may call any function. The child never returns.
    let child = match unsafe { libc::fork() } {
        -1 => return Err(io::Error::last_os_error()),
        0 => {
            // SAFETY: as above.
            let code = match unsafe { libc::fork() } {
                -1 => io::Error::last_os_error().raw_os_error().unwrap_or(libc::EAGAIN),
                0 => run(keep, work),
                _ => 0,
            };
            // SAFETY: ends this process without the exit handlers that it has from its parent.
            unsafe { libc::_exit(code) }
        }
        child => child,
    };
    let mut status = 0;
    // SAFETY: a valid pointer to the status.
    while unsafe { libc::waitpid(child, &raw mut status, 0) } < 0 {
        let error = io::Error::last_os_error();
        if error.kind() != io::ErrorKind::Interrupted {
            return Err(error);
        }
    }
    match libc::WEXITSTATUS(status) {
        0 if libc::WIFEXITED(status) => Ok(()),
        errno => Err(io::Error::from_raw_os_error(errno)),
    }
}

/// Returns the exit code.
fn run(keep: &[RawFd], work: impl FnOnce()) -> libc::c_int {
    // SAFETY: system calls on numbers and a static string.
    unsafe {
        libc::setsid();
        libc::prctl(libc::PR_SET_NAME, NAME.as_ptr());
        let mut all: libc::sigset_t = std::mem::zeroed();
        libc::sigfillset(&raw mut all);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const all, ptr::null_mut());
    }
    // An instance has no output without this process. So exempt it from the OOM killer like its guard, if that is
    // permitted.
    let _weaker = fs::write("/proc/self/oom_score_adj", "-1000");
    close_others(keep);
    i32::from(catch_unwind(AssertUnwindSafe(work)).is_err())
}

/// Closes all descriptors of a forked process except the standard streams and those in `keep`.
pub(crate) fn close_others(keep: &[RawFd]) {
    let Ok(open) = fs::read_dir("/proc/self/fd") else { return };
    let open: Vec<RawFd> = open.filter_map(|fd| fd.ok()?.file_name().to_str()?.parse().ok()).collect();
    for fd in open.into_iter().filter(|fd| *fd > 2 && !keep.contains(fd)) {
        // SAFETY: the owner of the descriptor is code of the parent, to which this process never returns.
        unsafe { libc::close(fd) };
    }
}

/// A pair of connected sockets that preserve packet boundaries.
pub fn packets() -> io::Result<(OwnedFd, OwnedFd)> {
    let mut ends = [0; 2];
    // SAFETY: `ends` has room for two descriptors, and nothing else owns them.
    unsafe {
        let kind = libc::SOCK_SEQPACKET | libc::SOCK_CLOEXEC;
        if libc::socketpair(libc::AF_UNIX, kind, 0, ends.as_mut_ptr()) != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok((OwnedFd::from_raw_fd(ends[0]), OwnedFd::from_raw_fd(ends[1])))
    }
}

/// A pipe: the reading end, and the writing end, which never blocks.
pub fn pipe() -> io::Result<(OwnedFd, OwnedFd)> {
    let mut ends = [0; 2];
    // SAFETY: `ends` has room for two descriptors, and nothing else owns them.
    unsafe {
        if libc::pipe2(ends.as_mut_ptr(), libc::O_CLOEXEC) != 0 {
            return Err(io::Error::last_os_error());
        }
        let (read, write) = (OwnedFd::from_raw_fd(ends[0]), OwnedFd::from_raw_fd(ends[1]));
        if libc::fcntl(write.as_raw_fd(), libc::F_SETFL, libc::O_NONBLOCK) != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok((read, write))
    }
}

/// Redirects this process's standard error to `to`. The file that it was before is on a disk.
pub fn redirect_stderr(to: &OwnedFd) -> io::Result<()> {
    // SAFETY: two descriptors that are open.
    if unsafe { libc::dup2(to.as_raw_fd(), 2) } < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Copies output of the other process to this process's standard error. Returns false at the end of the stream.
pub fn copy_stderr(from: &OwnedFd) -> bool {
    let mut buffer = [0u8; 4_096];
    // SAFETY: the buffer has that length.
    let got = unsafe { libc::read(from.as_raw_fd(), buffer.as_mut_ptr().cast(), buffer.len()) };
    let Ok(got) = usize::try_from(got) else { return true };
    // What can't be written is lost.
    let _lost = io::Write::write_all(&mut io::stderr(), &buffer[..got]);
    got > 0
}
