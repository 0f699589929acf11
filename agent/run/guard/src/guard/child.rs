//! Code of the guard's forked children: the namespace's init, and the steps from the fork to the workload's program.
//!
//! It only makes system calls. A failure is sent to the guard through a pipe, as two numbers.

use super::{harden, plan::Plan};
use cluster_core::text::{
    Text,
    catalogue::{general, starts},
};
use holdfast_common::{inherited, service::hardening};
use std::{ffi::CString, os::fd::RawFd, path::Path, ptr};

const EXIT_FAILED: libc::c_int = 127;

/// Runs as the init of a PID namespace: reaps orphans, and dies with its guard.
pub fn init(life: RawFd) -> ! {
    // SAFETY: system calls on numbers, and on buffers that live through them.
    unsafe {
        libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
        libc::prctl(libc::PR_SET_NAME, c"holdfast-init".as_ptr());
        libc::setsid();
        // The kernel kills the workload only once this process has had the CPU time to exit.
        harden::raise_session_priority();
        libc::chdir(c"/".as_ptr());
        // While SIGCHLD is ignored, the kernel reaps every orphan.
        libc::signal(libc::SIGCHLD, libc::SIG_IGN);
        libc::dup2(life, 0);
        let _no_proc = holdfast_common::kernel::descriptors::close_from(1);
        // If the guard died before the first prctl call, no signal comes. The socket is closed in any case.
        super::handover::init::serve();
        libc::_exit(0)
    }
}

/// Bits of the exit status of `set_up`: what couldn't be set up in the new namespace.
pub const NO_PROC: i32 = 1;
pub const PIDS_REPEAT: i32 = 2;

/// Prepares the PID namespace from inside. The next process ids follow `last_pid`. Also checks whether a /proc of the
/// namespace can be mounted.
pub fn set_up(last_pid: &str) -> ! {
    let mut missing = 0;
    if !set_last_pid(last_pid) {
        missing |= PIDS_REPEAT;
    }
    if mount_proc() != 0 {
        missing |= NO_PROC;
    }
    // SAFETY: numbers only.
    unsafe { libc::_exit(missing) }
}

/// Makes the next process ids of the caller's PID namespace follow this number. Returns whether that is permitted.
pub fn set_last_pid(last_pid: &str) -> bool {
    std::fs::write("/proc/sys/kernel/ns_last_pid", last_pid).is_ok()
}

/// Mounts a /proc that shows the caller's PID namespace, in a new mount namespace. All other mounts stay shared with
/// the host.
pub fn mount_proc() -> libc::c_int {
    const FLAGS: libc::c_ulong = libc::MS_NOSUID | libc::MS_NODEV | libc::MS_NOEXEC;
    // SAFETY: constant strings; null where the kernel ignores the argument.
    unsafe {
        let (proc, none) = (c"/proc".as_ptr(), ptr::null());
        if libc::unshare(libc::CLONE_NEWNS) != 0
            // Otherwise the new mount would cover the host's /proc, too.
            || libc::mount(ptr::null(), proc, ptr::null(), libc::MS_PRIVATE, none) != 0
        {
            return -1;
        }
        if libc::mount(c"proc".as_ptr(), proc, c"proc".as_ptr(), FLAGS, none) != 0 {
            return -1;
        }
    }
    if crate::sandbox::is_inside() && crate::sandbox::protect_kernel_settings().is_err() { -1 } else { 0 }
}

/// Exits with 1 if the caller's PID namespace has processes other than its init and the caller, and with 0 otherwise.
pub fn check_for_others() -> ! {
    // SAFETY: numbers only. Signal 0 only checks whether there are processes.
    unsafe {
        let none =
            libc::kill(-1, 0) != 0 && std::io::Error::last_os_error().raw_os_error() == Some(libc::ESRCH);
        libc::_exit(i32::from(!none))
    }
}

/// Sends SIGKILL to all processes of the caller's PID namespace except its init and the caller.
pub fn kill_others() -> ! {
    // SAFETY: numbers only.
    unsafe {
        libc::kill(-1, libc::SIGKILL);
        libc::_exit(0)
    }
}

/// Everything that the child of a workload or a step needs. It is complete before the fork.
pub struct Job<'a> {
    pub plan: &'a Plan,
    pub stdin: RawFd,
    pub output: RawFd,
    pub failure: RawFd,
    /// The `cgroup.procs` of its cgroups.
    pub cgroup_procs: Vec<RawFd>,
    /// Whether to mount a /proc of its PID namespace.
    pub own_proc: bool,
    /// The guard's pid, if there is no namespace. Then only a parent-death signal ends the child with its guard.
    pub parent: Option<u32>,
    pub arguments: Vec<*const libc::c_char>,
    pub environment: Vec<*const libc::c_char>,
}

/// The null-terminated array that execve(2) needs.
pub fn pointers(texts: &[CString]) -> Vec<*const libc::c_char> {
    texts.iter().map(|text| text.as_ptr()).chain([ptr::null()]).collect()
}

/// The step that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
enum Step {
    Setup,
    Cgroup,
    OpenFiles,
    Proc,
    Groups,
    Group,
    User,
    WorkingDir,
    Exec,
}

const STEPS: [Step; 9] = [
    Step::Setup,
    Step::Cgroup,
    Step::OpenFiles,
    Step::Proc,
    Step::Groups,
    Step::Group,
    Step::User,
    Step::WorkingDir,
    Step::Exec,
];

/// Executes the program of a workload or a step. If that fails, reports it and exits.
pub fn program(job: &Job<'_>) -> ! {
    let step = match prepare(job) {
        Ok(()) => exec(job),
        Err(step) => step,
    };
    let errno = std::io::Error::last_os_error().raw_os_error().unwrap_or(libc::EIO);
    let mut message = [step as u8, 0, 0, 0, 0];
    message[1..].copy_from_slice(&errno.to_ne_bytes());
    // SAFETY: the buffer has that length.
    unsafe {
        libc::write(job.failure, message.as_ptr().cast(), message.len());
        libc::_exit(EXIT_FAILED)
    }
}

fn prepare(job: &Job<'_>) -> Result<(), Step> {
    let check = |rc: libc::c_int, step| if rc < 0 { Err(step) } else { Ok(()) };
    // SAFETY: system calls on numbers, and on texts that the plan owns.
    unsafe {
        check(libc::setsid(), Step::Setup)?;
        // Resets what the guard's privileges gave this process. This must happen before the change of user.
        inherited::reset_to(job.plan.default_limits);
        for procs in &job.cgroup_procs {
            check(if libc::write(*procs, c"0".as_ptr().cast(), 1) == 1 { 0 } else { -1 }, Step::Cgroup)?;
        }
        if let Some(most) = job.plan.open_files {
            let limit = libc::rlimit { rlim_cur: most, rlim_max: most };
            check(libc::setrlimit(libc::RLIMIT_NOFILE, &raw const limit), Step::OpenFiles)?;
        }
        for (from, to) in [(job.stdin, 0), (job.output, 1), (job.output, 2)] {
            check(libc::dup2(from, to), Step::Setup)?;
        }
        if job.own_proc {
            check(mount_proc(), Step::Proc)?;
        }
        if let Some(switch) = &job.plan.switch {
            // Programs may open /dev/stdout and /dev/stderr, which only the owner of the pipe can do.
            check(libc::fchown(1, switch.uid, switch.gid), Step::User)?;
            check(libc::setgroups(switch.groups.len(), switch.groups.as_ptr()), Step::Groups)?;
            check(libc::setresgid(switch.gid, switch.gid, switch.gid), Step::Group)?;
            check(libc::setresuid(switch.uid, switch.uid, switch.uid), Step::User)?;
        }
        // The change of user clears the parent-death signal, so it is set afterwards.
        check(libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL), Step::Setup)?;
        if job.parent.is_some_and(|guard| libc::getppid().cast_unsigned() != guard) {
            libc::_exit(EXIT_FAILED);
        }
        check(libc::chdir(job.plan.working_dir.as_ptr()), Step::WorkingDir)
    }
}

/// Tries each candidate, as execvp(3) does. An error other than a missing file is remembered and reported.
fn exec(job: &Job<'_>) -> Step {
    let mut worst = libc::ENOENT;
    // SAFETY: null-terminated arrays of strings that the plan owns; errno is this thread's own.
    unsafe {
        for candidate in &job.plan.candidates {
            libc::execve(candidate.as_ptr(), job.arguments.as_ptr(), job.environment.as_ptr());
            match *libc::__errno_location() {
                libc::ENOENT | libc::ENOTDIR => {}
                other => worst = other,
            }
        }
        *libc::__errno_location() = worst;
    }
    Step::Exec
}

/// Why the program doesn't run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Failure {
    step: Step,
    errno: i32,
}

impl Failure {
    /// Reads the child's message. Returns `None` if the pipe was closed because the program runs.
    pub fn receive(fd: RawFd) -> Option<Self> {
        let mut message = [0u8; 5];
        // SAFETY: the buffer has that length. Five bytes written to a pipe arrive together.
        let got = unsafe { libc::read(fd, message.as_mut_ptr().cast(), message.len()) };
        let [step, errno @ ..] = message;
        let step = STEPS.get(usize::from(step)).copied().filter(|_| got == 5)?;
        Some(Self { step, errno: i32::from_ne_bytes(errno) })
    }

    /// The message for the operator. It names the key in the workload's file and says what to do.
    pub fn sentence(self, plan: &Plan) -> Text {
        let Plan { workload, .. } = plan;
        match self.reason(plan) {
            (Some(key), why) => starts::OF_KEY.with(&[&workload, &key, &why]),
            (None, why) => general::OF_WORKLOAD.with(&[&workload, &why]),
        }
    }

    /// The key of the workload that causes it, if there is one, and what to do.
    pub fn reason(self, plan: &Plan) -> (Option<&'static str>, Text) {
        let Plan { user, .. } = plan;
        let why = std::io::Error::from_raw_os_error(self.errno);
        let dir = plan.working_dir.to_string_lossy();
        match self.step {
            Step::Exec => (Some("exec.command"), self.exec_reason(plan)),
            Step::WorkingDir if self.errno == libc::ENOENT => {
                (Some("exec.working_dir"), starts::PATH_MISSING.with(&[&dir.to_string()]))
            }
            Step::WorkingDir => {
                let denied = plan.switch.as_ref().filter(|_| self.errno == libc::EACCES);
                let closed = denied.and_then(|user| hardening::closed_mode(Path::new(&*dir), user));
                let why = closed.unwrap_or_else(|| hardening::describe(Path::new(&*dir), &why));
                (Some("exec.working_dir"), starts::CANNOT_ENTER.with(&[&user, &dir.to_string(), &why]))
            }
            Step::Groups | Step::Group | Step::User if rustix::process::geteuid().is_root() => {
                (Some("exec.user"), starts::ROOT_CANNOT_BECOME.with(&[&user, &why]))
            }
            Step::Groups | Step::Group | Step::User => {
                (Some("exec.user"), starts::CANNOT_BECOME.with(&[&user, &why]))
            }
            Step::OpenFiles => (Some("resources.open_files"), starts::LIMIT_REFUSED.with(&[&why])),
            Step::Cgroup => (None, starts::CANNOT_ENTER_CGROUP.with(&[&why])),
            Step::Proc => (None, starts::CANNOT_MOUNT_PROC.with(&[&why])),
            Step::Setup => (None, starts::CANNOT_SET_UP.with(&[&why])),
        }
    }

    fn exec_reason(self, plan: &Plan) -> Text {
        let Plan { program, user, path, .. } = plan;
        let command: Vec<String> =
            plan.arguments.iter().map(|word| word.to_string_lossy().into_owned()).collect();
        let (dir, error) =
            (plan.working_dir.to_string_lossy(), std::io::Error::from_raw_os_error(self.errno));
        if let Some(why) =
            holdfast_command_check::explain_as(plan.switch.as_ref(), &command, Path::new(&*dir), path, &error)
        {
            return why;
        }
        match self.errno {
            libc::ENOENT if Path::new(program).exists() => starts::INTERPRETER_MISSING.with(&[&program]),
            libc::ENOENT if !program.contains('/') => starts::NOT_IN_PATH.with(&[&program]),
            libc::ENOENT => starts::PROGRAM_MISSING.with(&[&program]),
            libc::EACCES => starts::EXECUTE_DENIED.with(&[&user, &program]),
            libc::ENOEXEC => starts::NOT_A_PROGRAM.with(&[&program]),
            _ => starts::CANNOT_EXECUTE.with(&[&program, &error]),
        }
    }
}
