//! A handle of one process, to signal it and to notice its exit, even if its PID is reused.

use crate::proc_stat;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::{Errno, pread, retry_on_intr},
    process::{
        Pid, PidfdFlags, Signal, WaitId, WaitIdOptions, kill_process, pidfd_open, pidfd_send_signal, waitid,
    },
};
use std::{
    fs::File,
    io,
    os::fd::{AsFd as _, AsRawFd as _, BorrowedFd, OwnedFd},
    time::Duration,
};

/// How often a process without a pidfd is checked by a caller that waits for its exit.
const CHECK_EVERY: Duration = Duration::from_millis(20);
/// Enough for the fields of `/proc/PID/stat` up to the number of threads.
const STAT_BYTES: usize = 512;

/// Refers to the same process for as long as it exists.
///
/// Without a pidfd, a signal takes two system calls: a check that the process still has its PID, and kill(2). To reach
/// another process, the PID would have to be released and assigned again between the two.
#[derive(Debug)]
pub struct ProcessHandle {
    pid: Pid,
    reference: Reference,
}

#[derive(Debug)]
enum Reference {
    Pidfd(OwnedFd),
    /// The open `/proc/PID/stat`. Reading it fails once the process is reaped, whichever process has the PID by then.
    Stat(File),
    /// A child keeps its PID until the caller reaps it.
    Child,
}

impl ProcessHandle {
    /// Opens the process that has this PID now, if there is one. Check afterwards that it is the intended process.
    pub fn open(pid: u32) -> io::Result<Option<Self>> {
        let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) else { return Ok(None) };
        if let Some(pidfd) = working_pidfd(pid) {
            return Ok(Some(Self { pid, reference: Reference::Pidfd(pidfd) }));
        }
        match File::open(format!("/proc/{}/stat", pid.as_raw_pid())) {
            Ok(stat) => Ok(Some(Self { pid, reference: Reference::Stat(stat) })),
            Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ESRCH)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Opens a child that isn't reaped while the handle is in use. /proc may be that of another PID namespace.
    #[must_use]
    pub fn of_child(pid: Pid) -> Self {
        Self { pid, reference: working_pidfd(pid).map_or(Reference::Child, Reference::Pidfd) }
    }

    /// A descriptor that becomes readable when the process exits, if the kernel has one.
    #[must_use]
    pub fn pidfd(&self) -> Option<BorrowedFd<'_>> {
        if let Reference::Pidfd(pidfd) = &self.reference { Some(pidfd.as_fd()) } else { None }
    }

    /// How long a caller that polls `pidfd` may sleep before it calls `has_exited` again.
    #[must_use]
    pub fn longest_sleep(&self) -> Duration {
        if self.pidfd().is_some() { Duration::MAX } else { CHECK_EVERY }
    }

    /// Whether all threads of the process are known to have exited. A zombie has exited.
    #[must_use]
    pub fn has_exited(&self) -> bool {
        match &self.reference {
            Reference::Pidfd(pidfd) => is_readable(pidfd),
            Reference::Stat(stat) => is_zombie(stat).unwrap_or_else(|errno| errno == Errno::SRCH),
            Reference::Child => {
                let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
                matches!(waitid(WaitId::Pid(self.pid), options), Ok(Some(_)) | Err(Errno::CHILD))
            }
        }
    }

    /// Fails with `ESRCH` once the process is reaped.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        match self.pidfd() {
            Some(pidfd) => Ok(pidfd_send_signal(pidfd, signal)?),
            None => Ok(kill_process(self.checked_pid()?, signal)?),
        }
    }

    /// Sends a signal with a value, as sigqueue(3) does. Fails with `ESRCH` once the process is reaped.
    pub fn queue_signal(&self, signal: i32, value: i32) -> io::Result<()> {
        let info = queued_info(signal, value);
        let check = |result| if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) };
        if let Some(pidfd) = self.pidfd() {
            // SAFETY: the descriptor and the siginfo_t live through the call.
            let sent = check(unsafe {
                libc::syscall(libc::SYS_pidfd_send_signal, pidfd.as_raw_fd(), signal, &raw const info, 0)
            });
            // QEMU's user-mode emulation renumbers real-time signals, but not in `info`. Only this call compares both.
            if !sent.as_ref().is_err_and(|error| error.raw_os_error() == Some(libc::EINVAL)) {
                return sent;
            }
            if self.has_exited() {
                return Err(Errno::SRCH.into());
            }
        }
        let pid = self.checked_pid()?.as_raw_pid();
        // SAFETY: the siginfo_t lives through the call.
        check(unsafe { libc::syscall(libc::SYS_rt_sigqueueinfo, pid, signal, &raw const info) })
    }

    /// The PID, if the process still has it.
    fn checked_pid(&self) -> io::Result<Pid> {
        if let Reference::Stat(stat) = &self.reference {
            pread(stat, &mut [0; 1], 0)?;
        }
        Ok(self.pid)
    }
}

/// Opening, signalling and polling came with different patches, and a seccomp profile may permit only some of them.
fn working_pidfd(pid: Pid) -> Option<OwnedFd> {
    // Flags need Linux 5.10.
    let pidfd = pidfd_open(pid, PidfdFlags::empty()).ok()?;
    // SAFETY: numbers only. Signal 0 isn't delivered.
    let can_signal =
        unsafe { libc::syscall(libc::SYS_pidfd_send_signal, pidfd.as_raw_fd(), 0, 0_usize, 0) } == 0;
    // A descriptor that can't be polled is always readable. If the process has really exited, the fallback says so, too.
    (can_signal && !is_readable(&pidfd)).then_some(pidfd)
}

fn is_readable(pidfd: &OwnedFd) -> bool {
    retry_on_intr(|| poll(&mut [PollFd::new(pidfd, PollFlags::IN)], Some(&Timespec::default()))) == Ok(1)
}

fn is_zombie(stat: &File) -> Result<bool, Errno> {
    let mut buffer = [0; STAT_BYTES];
    let length = pread(stat, &mut buffer, 0)?;
    let text = String::from_utf8_lossy(&buffer[..length]);
    // The state is that of the main thread, which may exit before the others.
    let is_last_thread = matches!(proc_stat::field::<u32>(&text, 20), Some(0 | 1));
    Ok(is_last_thread && matches!(proc_stat::field(&text, 3), Some('Z' | 'X')))
}

fn queued_info(signal: i32, value: i32) -> libc::siginfo_t {
    /// The first fields of `siginfo_t` for queued signals, which the libc crate doesn't let a caller set.
    #[repr(C)]
    struct Queued {
        signo: i32,
        errno: i32,
        code: i32,
        pad: i32,
        pid: i32,
        uid: u32,
        value: libc::sigval,
    }
    // SAFETY: all-zero is a valid siginfo_t, and `Queued` is the kernel's layout of its head on 64-bit Linux.
    unsafe {
        let mut info: libc::siginfo_t = std::mem::zeroed();
        let head = (&raw mut info).cast::<Queued>();
        (*head).signo = signal;
        (*head).code = libc::SI_QUEUE;
        (*head).pid = libc::getpid();
        (*head).uid = libc::getuid();
        (*head).value = libc::sigval { sival_ptr: value as usize as *mut libc::c_void };
        info
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use holdfast_old_kernel::{Refusal, on_all_kernels};
    use holdfast_wait::until;
    use std::{
        os::unix::process::ExitStatusExt as _,
        process::{Child, Command, Stdio},
    };

    /// Exits with 0 when it is waited for, because that closes its input.
    fn start() -> Child {
        Command::new("cat").stdin(Stdio::piped()).spawn().unwrap()
    }

    fn open(child: &Child) -> ProcessHandle {
        ProcessHandle::open(child.id()).unwrap().unwrap()
    }

    #[test]
    fn a_signal_arrives_and_the_exit_is_noticed_before_the_process_is_reaped() {
        on_all_kernels(|| {
            for open in [open, |child: &Child| ProcessHandle::of_child(Pid::from_child(child))] {
                let mut child = start();
                let handle = open(&child);
                assert!(!handle.has_exited());
                handle.signal(Signal::KILL).unwrap();
                until("the exit", || handle.has_exited());
                assert_eq!(child.wait().unwrap().signal(), Some(libc::SIGKILL));
            }
        });
    }

    #[test]
    fn a_queued_signal_arrives() {
        on_all_kernels(|| {
            let mut child = start();
            open(&child).queue_signal(40, 7).unwrap();
            assert_eq!(child.wait().unwrap().signal(), Some(40));
            assert!(ProcessHandle::open(child.id()).unwrap().is_none());
        });
    }

    #[test]
    fn a_queued_signal_arrives_under_an_emulator() {
        let mut child = start();
        let handle = open(&child);
        let queue =
            || Refusal::of(libc::SYS_pidfd_send_signal, libc::EINVAL).run(|| handle.queue_signal(40, 7));
        queue().unwrap();
        assert_eq!(child.wait().unwrap().signal(), Some(40));
        assert_eq!(queue().unwrap_err().raw_os_error(), Some(libc::ESRCH));
    }

    #[test]
    fn no_signal_reaches_the_next_process_with_the_pid() {
        Refusal::of_new_calls(libc::ENOSYS).run(|| {
            let mut first = start();
            let mut handle = open(&first);
            first.wait().unwrap();
            let mut next = start();
            handle.pid = Pid::from_child(&next);
            assert!(handle.has_exited());
            for sent in [handle.signal(Signal::KILL), handle.queue_signal(40, 7)] {
                assert_eq!(sent.unwrap_err().raw_os_error(), Some(libc::ESRCH));
            }
            assert!(next.wait().unwrap().success());
        });
    }

    #[test]
    fn a_process_lives_until_its_last_thread_exits() {
        for (threads, has_exited) in [(2, false), (1, true)] {
            let stat = tempfile::tempfile().unwrap();
            let text = format!("7 (a) Z 1 7 7 0 -1 0 1 0 0 0 0 0 0 0 20 0 {threads} 0 4242");
            rustix::io::write(&stat, text.as_bytes()).unwrap();
            assert_eq!(is_zombie(&stat), Ok(has_exited));
        }
    }
}
