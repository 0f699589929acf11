//! The runner of a check: starts the command, reads its output, and leaves none of its processes behind.

use super::{
    super::{fork::exit, members},
    Answer, Output, Request,
    site::{Site, WorkingDir},
};
use cluster_core::text::{Text, catalogue::checks};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
    process::{
        Pid, PidfdFlags, Signal, WaitOptions, kill_process_group, pidfd_open, pidfd_send_signal, wait,
    },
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

/// How much output is read at once. It is the usual size of a pipe.
const READ_BYTES: usize = 64 << 10;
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
    match &site.working_dir {
        WorkingDir::Path(dir) => holdfast_command_check::explain(&request.command, dir, path, error),
        WorkingDir::Open(dir) => {
            let dir = fs::read_link(format!("/proc/self/fd/{}", dir.as_raw_fd())).ok()?;
            holdfast_command_check::explain(&request.command, &dir, path, error)
        }
    }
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

/// Reads the output until the command must end. `main` is the pidfd of the service.
fn follow(child: &mut Child, main: &OwnedFd, limit: Duration, output: &mut Output) -> io::Result<End> {
    let (until, stdin) = (Instant::now() + limit, io::stdin());
    let pidfd = pidfd_open(Pid::from_child(child), PidfdFlags::empty())?;
    let mut pipes = [child.stdout.take().map(OwnedFd::from), child.stderr.take().map(OwnedFd::from)];
    pipes.iter().flatten().try_for_each(|pipe| rustix::io::ioctl_fionbio(pipe, true))?;
    let mut buffer = vec![0; READ_BYTES];
    loop {
        let left = until.saturating_duration_since(Instant::now());
        let watched = [pidfd.as_fd(), main.as_fd(), stdin.as_fd()].into_iter();
        let watched = watched.chain(pipes.iter().flatten().map(OwnedFd::as_fd));
        let mut fds: Vec<_> = watched.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)).collect();
        // The result is ignored, because everything is checked below.
        let _ready = poll(&mut fds, Timespec::try_from(left).ok().as_ref());
        let [exited, main_ended, input_closed] = [0, 1, 2].map(|at| !fds[at].revents().is_empty());
        for (pipe, push) in pipes.iter_mut().zip([Output::push_stdout, Output::push_stderr]) {
            match pipe.as_ref().map(|pipe| rustix::io::read(pipe, &mut buffer[..])) {
                Some(Ok(length @ 1..)) => push(output, &buffer[..length]),
                Some(Err(Errno::AGAIN | Errno::INTR)) => {}
                _ => *pipe = None,
            }
        }
        if exited {
            return Ok(End::Exited);
        } else if main_ended || input_closed {
            return Ok(End::Cancelled);
        } else if left.is_zero() {
            return Ok(End::Late);
        }
    }
}

/// Kills and reaps the processes that have left the command's group.
fn kill_orphans() {
    // /proc is that of the host. Its process ids aren't valid in this namespace, but its directories are pidfds.
    let own = fs::read_link("/proc/self").ok().and_then(|link| link.to_str()?.parse().ok());
    while let Ok(reaped) = wait(WaitOptions::NOHANG) {
        if reaped.is_some() {
            continue;
        }
        for child in own.into_iter().flat_map(members::children_of) {
            if let Ok(directory) = fs::File::open(format!("/proc/{}", child.id.pid)) {
                let _gone = pidfd_send_signal(directory, Signal::KILL);
            }
        }
        thread::sleep(END_CHECK_EVERY);
    }
}
