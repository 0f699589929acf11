//! Finds out which kernel features are missing whose fallback is weaker.

use super::{ProcessHandle, checked};
use std::{
    fs::{self, File},
    io,
    os::fd::FromRawFd as _,
};

const PR_GET_IO_FLUSHER: libc::c_int = 58;

/// What the kernel offers. Every kind of workload runs without these features, and no lease depends on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Features {
    /// Process descriptors (Linux 5.3). Without them, the exit of an instance is noticed up to 0.1 s later, and a signal
    /// is sent by PID, directly after a check that the PID still belongs to the process.
    pub pidfd: bool,
    /// `clone3` with `set_tid` (Linux 5.5). Without it, on a host that creates processes very rapidly, a workload may get
    /// another PID in its namespace than on the host. Its PID file is then wrong on the host.
    pub chosen_pids: bool,
    /// `/proc/pressure` (Linux 4.20; some distributions need the boot option `psi=1`). Without it, there are no pressure
    /// metrics, and a lack of memory is detected only by its usage and by OOM kills.
    pub pressure: bool,
    /// `PR_SET_IO_FLUSHER` (Linux 5.6). Without it, a volume may stall while its host is out of memory. Using it also
    /// takes `CAP_SYS_RESOURCE`, which isn't checked here.
    pub io_flusher: bool,
    /// fanotify with the names of new files (Linux 5.9). Without it, a volume doesn't notice the journals of SQLite, and a
    /// failover may undo the last commit. Using it also takes `CAP_SYS_ADMIN`, which isn't checked here.
    pub names_of_new_files: bool,
}

impl Features {
    /// Takes a few system calls, and changes nothing.
    #[must_use]
    pub fn probe() -> Self {
        let own = ProcessHandle::open(std::process::id()).ok().flatten();
        Self {
            pidfd: own.is_some_and(|handle| handle.pidfd().is_some()),
            chosen_pids: can_choose_pids(),
            // If it is turned off, the file may exist and refuse to be read.
            pressure: fs::read("/proc/pressure/memory").is_ok(),
            io_flusher: knows_io_flusher(),
            names_of_new_files: reports_names_of_new_files(),
        }
    }
}

/// `struct clone_args` of clone3(2).
#[repr(C)]
#[derive(Default)]
pub struct CloneArgs {
    pub flags: u64,
    pub pidfd: u64,
    pub child_tid: u64,
    pub parent_tid: u64,
    pub exit_signal: u64,
    pub stack: u64,
    pub stack_size: u64,
    pub tls: u64,
    pub set_tid: u64,
    pub set_tid_size: u64,
}

/// A kernel that knows `set_tid` rejects a size without an array as invalid. Others fail with `E2BIG` or `ENOSYS`.
fn can_choose_pids() -> bool {
    let invalid = CloneArgs { set_tid_size: 1, ..CloneArgs::default() };
    // SAFETY: the structure lives through the call, which creates no process.
    let result = unsafe { libc::syscall(libc::SYS_clone3, &raw const invalid, size_of::<CloneArgs>()) };
    result < 0 && io::Error::last_os_error().raw_os_error() == Some(libc::EINVAL)
}

fn knows_io_flusher() -> bool {
    // SAFETY: numbers only.
    let result = unsafe { libc::prctl(PR_GET_IO_FLUSHER, 0_usize, 0_usize, 0_usize, 0_usize) };
    result >= 0 || io::Error::last_os_error().raw_os_error() != Some(libc::EINVAL)
}

/// Opens a group of fanotify whose events have the directory and the name of a file.
pub fn open_fanotify_with_names() -> io::Result<File> {
    let flags = libc::FAN_CLASS_NOTIF | libc::FAN_CLOEXEC | libc::FAN_REPORT_DFID_NAME;
    // SAFETY: the call takes only numbers, and returns a descriptor that nothing else owns.
    Ok(unsafe { File::from_raw_fd(checked(libc::fanotify_init(flags, 0))?) })
}

fn reports_names_of_new_files() -> bool {
    let errno = open_fanotify_with_names().err().and_then(|error| error.raw_os_error());
    !matches!(errno, Some(libc::EINVAL | libc::ENOSYS))
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_old_kernel::Refusal;

    #[test]
    fn each_missing_feature_is_found_by_itself() {
        let here = Features::probe();
        for errno in [libc::ENOSYS, libc::EPERM] {
            let found = Refusal::of_new_calls(errno).run(Features::probe);
            assert_eq!(found, Features { pidfd: false, chosen_pids: false, ..here });
        }
        let found = Refusal::of(libc::SYS_pidfd_send_signal, libc::EPERM).run(Features::probe);
        assert_eq!(found, Features { pidfd: false, ..here });
        let found = Refusal::of(libc::SYS_clone3, libc::E2BIG).run(Features::probe);
        assert_eq!(found, Features { chosen_pids: false, ..here });
        let found = Refusal::of(libc::SYS_prctl, libc::EINVAL).run(Features::probe);
        assert_eq!(found, Features { io_flusher: false, ..here });
        for errno in [libc::EINVAL, libc::ENOSYS] {
            let found = Refusal::of(libc::SYS_fanotify_init, errno).run(Features::probe);
            assert_eq!(found, Features { names_of_new_files: false, ..here });
        }
    }
}
