//! The runner of a check: starts the command, reads its output, and leaves none of its processes behind.

use super::{
    super::{fork::exit, members},
    Answer, Output, Request,
    site::{Site, WorkingDir},
};
use cluster_core::text::{Text, catalogue::checks};
use holdfast_common::kernel::ProcessHandle;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
    process::{Pid, Signal, WaitOptions, kill_process, kill_process_group, wait},
};
use std::{
    ffi::OsStr,
    fs, io, mem,
    os::{
        fd::{AsFd as _, AsRawFd as _, OwnedFd},
        unix::process::{CommandExt as _, ExitStatusExt as _},
    },
    process::{Child, Command, Stdio},
    ptr,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

/// How much output is read at once. It is the usual size of a pipe, so one read after the exit gets the rest.
const READ_PAGES: usize = 16;
const END_CHECK_EVERY: Duration = Duration::from_millis(2);

enum End {
    Exited,
    Late,
    /// The service has ended, or the agent no longer waits for the answer.
    Cancelled,
}

pub fn run(request: &Request, site: Site) -> Answer {
    prepare();
    let limit = Duration::from_millis(request.timeout_ms);
    let [program, arguments @ ..] = request.command.as_slice() else {
        return Answer::NotRun(checks::EMPTY_COMMAND.text());
    };
    let site = Arc::new(site);
    let mut command = Command::new(program);
    command.args(arguments).env_clear().envs(&site.env);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let to_enter = Arc::clone(&site);
    // SAFETY: this process has one thread, so the child may call any function.
    unsafe { command.pre_exec(move || to_enter.enter()) };
    let mut output = Output::hiding(&site.secrets);
    let ran = command.spawn().and_then(|mut child| {
        let end = follow(&mut child, &site.main.1, limit, &mut output);
        // The command leads the group, and isn't reaped yet.
        let _empty = kill_process_group(Pid::from_child(&child), Signal::KILL);
        Ok((child.wait()?, end?))
    });
    kill_orphans();
    match ran {
        Ok((_, End::Cancelled)) => Answer::Unknown,
        _ if site.has_ended() => Answer::Unknown,
        Ok((status, End::Exited)) => output.answer(exit(status.into_raw())),
        Ok((_, End::Late)) => Answer::late(limit),
        Err(error) => Answer::NotRun(
            explain(request, &site, &error).unwrap_or_else(|| checks::CANNOT_START.with(&[&program, &error])),
        ),
    }
}

/// The mistake in a command that couldn't be started.
fn explain(request: &Request, site: &Site, error: &io::Error) -> Option<Text> {
    let path = site.env.get(OsStr::new("PATH")).and_then(|path| path.to_str()).unwrap_or_default();
    let dir = match &site.working_dir {
        WorkingDir::Path(dir) => dir.clone(),
        WorkingDir::Open(dir) => fs::read_link(format!("/proc/self/fd/{}", dir.as_raw_fd())).ok()?,
    };
    holdfast_command_check::explain_as(site.switch.as_ref(), &request.command, &dir, path, error)
}

/// Makes this process the parent of the command's orphans. Signals to the processes of the service don't end it.
fn prepare() {
    // SAFETY: numbers, and a set that is filled before it is used.
    unsafe {
        libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1);
        libc::signal(libc::SIGCHLD, libc::SIG_DFL);
        let mut blocked: libc::sigset_t = mem::zeroed();
        libc::sigfillset(&raw mut blocked);
        libc::sigdelset(&raw mut blocked, libc::SIGALRM);
        libc::sigprocmask(libc::SIG_SETMASK, &raw const blocked, ptr::null_mut());
    }
}

/// Reads the output until the command must end. `main` is the main process of the service.
fn follow(child: &mut Child, main: &ProcessHandle, limit: Duration, output: &mut Output) -> io::Result<End> {
    let (until, stdin) = (Instant::now() + limit, io::stdin());
    let command = ProcessHandle::of_child(Pid::from_child(child));
    let mut pipes = [child.stdout.take().map(OwnedFd::from), child.stderr.take().map(OwnedFd::from)];
    pipes.iter().flatten().try_for_each(|pipe| rustix::io::ioctl_fionbio(pipe, true))?;
    let mut buffer = vec![0; READ_PAGES * rustix::param::page_size()];
    loop {
        let left = until.saturating_duration_since(Instant::now());
        let sleep = left.min(command.longest_sleep()).min(main.longest_sleep());
        let watched = [stdin.as_fd()].into_iter().chain(command.pidfd()).chain(main.pidfd());
        let watched = watched.chain(pipes.iter().flatten().map(OwnedFd::as_fd));
        let mut fds: Vec<_> = watched.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)).collect();
        // The result is ignored, because everything is checked below.
        let _ready = poll(&mut fds, Timespec::try_from(sleep).ok().as_ref());
        let input_closed = !fds[0].revents().is_empty();
        let exited = command.has_exited();
        for (pipe, push) in pipes.iter_mut().zip([Output::push_stdout, Output::push_stderr]) {
            match pipe.as_ref().map(|pipe| rustix::io::read(pipe, &mut buffer[..])) {
                Some(Ok(length @ 1..)) => push(output, &buffer[..length]),
                Some(Err(Errno::AGAIN | Errno::INTR)) => {}
                _ => *pipe = None,
            }
        }
        if exited {
            return Ok(End::Exited);
        } else if main.has_exited() || input_closed {
            return Ok(End::Cancelled);
        } else if left.is_zero() {
            return Ok(End::Late);
        }
    }
}

/// Kills and reaps the processes that have left the command's group.
fn kill_orphans() {
    // /proc is that of the host. Its process ids aren't valid in this namespace.
    let own = fs::read_link("/proc/self").ok().and_then(|link| link.to_str()?.parse().ok());
    while let Ok(reaped) = wait(WaitOptions::NOHANG) {
        if reaped.is_some() {
            continue;
        }
        for pid in own.into_iter().flat_map(members::children_of).filter_map(|child| local_pid(&child)) {
            // A child keeps its pid until it is reaped above.
            let _gone = kill_process(pid, Signal::KILL);
        }
        thread::sleep(END_CHECK_EVERY);
    }
}

/// The pid of a child in the namespace of this process. The child may be in a namespace further inside.
fn local_pid(child: &members::Member) -> Option<Pid> {
    let depth = pids_by_namespace(child.parent)?.len().checked_sub(1)?;
    Pid::from_raw(*pids_by_namespace(child.id.pid)?.get(depth)?)
}

/// The pids of a process, from the host's namespace to its own.
fn pids_by_namespace(host_pid: u32) -> Option<Vec<i32>> {
    let status = fs::read(format!("/proc/{host_pid}/status")).ok()?;
    let status = String::from_utf8_lossy(&status);
    let field = |name| status.lines().find_map(|line| line.strip_prefix(name));
    // A kernel without PID namespaces has only the second field.
    field("NSpid:").or_else(|| field("Pid:"))?.split_whitespace().map(|pid| pid.parse().ok()).collect()
}
