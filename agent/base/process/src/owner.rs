//! The thread of a process: starts it, waits for it, and kills it when its [`Handle`] is dropped.

use crate::{Kill, PROCESSES_MAX};
use holdfast_common::{children, kernel::ProcessHandle};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    io::Errno,
    process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, kill_process_group, waitid},
};
use std::{
    ffi::OsStr,
    io,
    process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, ExitStatus},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::{Duration, Instant},
};
use tokio::sync::oneshot;

/// A process that was killed this long ago and hasn't ended is named in the log.
const ENDS_WITHIN: Duration = Duration::from_secs(5);

/// The processes that have a thread.
static RUNNING: AtomicUsize = AtomicUsize::new(0);

/// Counts a process until its thread ends.
struct Place;

impl Place {
    fn take() -> io::Result<Self> {
        let running = RUNNING.fetch_add(1, Ordering::Relaxed);
        let place = Self;
        if running < PROCESSES_MAX {
            return Ok(place);
        }
        Err(io::Error::other(format!(
            "{PROCESSES_MAX} programs that this agent has started still run; end those that hang"
        )))
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        RUNNING.fetch_sub(1, Ordering::Relaxed);
    }
}

/// What the caller gets of a process that runs.
pub struct Started {
    pub stdin: Option<ChildStdin>,
    pub stdout: Option<ChildStdout>,
    pub stderr: Option<ChildStderr>,
    pub ended: oneshot::Receiver<io::Result<ExitStatus>>,
    pub handle: Handle,
}

#[derive(Debug)]
struct State {
    /// `None` once the process was waited for: its id can be reused.
    pid: Option<Pid>,
    killed: Option<Instant>,
}

/// Kills the process when this is dropped.
#[derive(Debug)]
pub struct Handle {
    kill: Kill,
    state: Arc<Mutex<State>>,
}

impl Drop for Handle {
    fn drop(&mut self) {
        let mut state = lock(&self.state);
        let Some(pid) = state.pid else { return };
        // The process may have ended, but it is still a zombie.
        let _ended = match self.kill {
            Kill::Nothing => return,
            Kill::Process => kill_process(pid, Signal::KILL),
            Kill::Group | Kill::GroupAlways => kill_process_group(pid, Signal::KILL),
        };
        state.killed = Some(Instant::now());
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Starts a thread for the process. Fails if there is no room for another one.
pub fn start(command: Command, kill: Kill, started: oneshot::Sender<io::Result<Started>>) -> io::Result<()> {
    let place = Place::take()?;
    let thread = thread::Builder::new().name("holdfast-child".to_owned());
    thread.spawn(move || run(command, kill, started, place)).map(drop)
}

fn run(mut command: Command, kill: Kill, started: oneshot::Sender<io::Result<Started>>, _place: Place) {
    let (mut child, _awaited) = match children::spawn(&mut command) {
        Ok(spawned) => spawned,
        Err(error) => return drop(started.send(Err(error))),
    };
    let program = command.get_program().to_owned();
    // This closes the ends of pipes that the command still holds.
    drop(command);
    let pid = Pid::from_raw(child.id().cast_signed());
    let state = Arc::new(Mutex::new(State { pid, killed: None }));
    let (sender, ended) = oneshot::channel();
    let (stdin, stdout, stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
    let handle = Handle { kill, state: state.clone() };
    // If the caller has given up, the handle comes back and is dropped, which kills the process.
    drop(started.send(Ok(Started { stdin, stdout, stderr, ended, handle })));
    if let Some(pid) = pid {
        await_end(pid, &program, &state);
    }
    let _given_up = sender.send(reap(&mut child, kill, &state));
}

/// Returns once the process has ended. It stays a zombie, so that its id isn't reused.
fn await_end(pid: Pid, program: &OsStr, state: &Mutex<State>) {
    if let Some(pidfd) = ProcessHandle::of_child(pid).pidfd() {
        let timeout = Timespec { tv_sec: ENDS_WITHIN.as_secs().cast_signed(), tv_nsec: 0 };
        let mut named = false;
        while !matches!(poll(&mut [PollFd::new(&pidfd, PollFlags::IN)], Some(&timeout)), Ok(1..)) {
            if !named && lock(state).killed.is_some_and(|at| at.elapsed() >= ENDS_WITHIN) {
                named = true;
                let pid = pid.as_raw_nonzero();
                tracing::warn!(
                    pid,
                    ?program,
                    "a killed program doesn't end: it waits for a disk or a device"
                );
            }
        }
    }
    // Without a pidfd, this blocks until the end.
    while let Err(Errno::INTR) = waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT) {}
}

/// Waits for a process that has ended.
fn reap(child: &mut Child, kill: Kill, state: &Mutex<State>) -> io::Result<ExitStatus> {
    let mut state = lock(state);
    if let Some(pid) = state.pid.take()
        && kill == Kill::GroupAlways
    {
        // The process led the group, and is a zombie. So the group's id is still its own.
        let _empty = kill_process_group(pid, Signal::KILL);
    }
    child.wait()
}
