//! Imitates an older kernel for a test, with a seccomp filter. It needs no privileges.

use libc::{BPF_ABS, BPF_JEQ, BPF_JGE, BPF_JMP, BPF_LD, BPF_RET, BPF_W, c_int, c_long, c_ulong, sock_filter};
use std::{io, panic, thread};

/// Offsets in `struct seccomp_data`.
const CALL_NUMBER: u32 = 0;
const SECOND_ARGUMENT: u32 = 24;

/// Runs a test on this kernel, as on Linux 4.18, and as in a container with an old seccomp profile.
pub fn on_all_kernels(test: impl Fn() + Sync) {
    test();
    as_linux_4_18(&test);
    Refusal::of_new_calls(libc::EPERM).run(|| {
        // With EPERM for clone3, the C library can't start processes. The newer filter decides.
        Refusal::of(libc::SYS_clone3, libc::ENOSYS).install();
        test();
    });
}

/// Runs a test without the system calls that came after Linux 4.18.
pub fn as_linux_4_18<T: Send>(test: impl FnOnce() -> T + Send) -> T {
    Refusal::of_new_calls(libc::ENOSYS).run(test)
}

/// System calls that fail, and their error.
pub struct Refusal {
    /// Skips the instruction after its last one for a permitted call.
    condition: Vec<sock_filter>,
    errno: c_int,
}

impl Refusal {
    #[must_use]
    pub fn of(call: c_long, errno: c_int) -> Self {
        Self { condition: vec![load(CALL_NUMBER), skip_unless(BPF_JEQ, call as u32, 1)], errno }
    }

    /// All system calls that came after Linux 4.18.
    #[must_use]
    pub fn of_new_calls(errno: c_int) -> Self {
        let first = libc::SYS_pidfd_send_signal as u32;
        Self { condition: vec![load(CALL_NUMBER), skip_unless(BPF_JGE, first, 1)], errno }
    }

    #[must_use]
    pub fn of_ioctl(request: u32, errno: c_int) -> Self {
        let is_ioctl = [load(CALL_NUMBER), skip_unless(BPF_JEQ, libc::SYS_ioctl as u32, 3)];
        let is_request = [load(SECOND_ARGUMENT), skip_unless(BPF_JEQ, request, 1)];
        Self { condition: [is_ioctl, is_request].concat(), errno }
    }

    /// Runs `test` in a new thread. The filter applies to that thread, and to the threads and processes that it starts.
    pub fn run<T: Send>(self, test: impl FnOnce() -> T + Send) -> T {
        let filtered = || {
            self.install();
            test()
        };
        thread::scope(|scope| scope.spawn(filtered).join())
            .unwrap_or_else(|panic| panic::resume_unwind(panic))
    }

    fn install(self) {
        let mut code = self.condition;
        code.extend(
            [libc::SECCOMP_RET_ERRNO | self.errno.cast_unsigned(), libc::SECCOMP_RET_ALLOW].map(answer),
        );
        let program = libc::sock_fprog { len: code.len() as u16, filter: code.as_mut_ptr() };
        // SAFETY: the kernel copies the program during the call.
        let is_installed = unsafe {
            libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1_usize, 0_usize, 0_usize, 0_usize) == 0
                && libc::prctl(
                    libc::PR_SET_SECCOMP,
                    c_ulong::from(libc::SECCOMP_MODE_FILTER),
                    &raw const program,
                ) == 0
        };
        assert!(is_installed, "cannot install a seccomp filter: {}", io::Error::last_os_error());
    }
}

const fn load(offset: u32) -> sock_filter {
    sock_filter { code: (BPF_LD | BPF_W | BPF_ABS) as u16, jt: 0, jf: 0, k: offset }
}

const fn skip_unless(comparison: u32, value: u32, skipped: u8) -> sock_filter {
    sock_filter { code: (BPF_JMP | comparison) as u16, jt: 0, jf: skipped, k: value }
}

const fn answer(action: u32) -> sock_filter {
    sock_filter { code: BPF_RET as u16, jt: 0, jf: 0, k: action }
}
