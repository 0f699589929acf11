//! The child processes of this process: those that it started and waits for, and orphans.
//!
//! An agent is a subreaper: the kernel makes it the parent of processes whose own parent has died, such as those of a
//! killed guard. Each child must be waited for. Until then it is a zombie, and the init of its PID namespace can't end,
//! so the instance in that namespace never counts as ended.
//!
//! `reap_orphans` waits for every child except those that were started with `spawn`, whose exit status is needed.

use std::{
    collections::BTreeSet,
    io, mem,
    process::{Child, Command, Output, Stdio},
    sync::{Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

/// A start that takes longer hangs, for example because the disk of the program doesn't answer. Its child hasn't ended
/// then, so orphans needn't wait for the start.
const STARTS_WITHIN: Duration = Duration::from_secs(5);

#[derive(Default)]
struct Children {
    /// When each start that is under way began. The process id isn't known yet.
    starting: Vec<Instant>,
    /// The processes whose exit status is needed.
    awaited: BTreeSet<u32>,
    /// Whether `reap_orphans` stopped because of one of these, so that it must run again.
    stopped: bool,
}

static CHILDREN: Mutex<Children> =
    Mutex::new(Children { starting: Vec::new(), awaited: BTreeSet::new(), stopped: false });

/// While this exists, `reap_orphans` doesn't wait for the child. Drop it after the child was waited for.
#[derive(Debug)]
pub struct Awaited(u32);

/// Starts a child process, and returns once its program runs. The exit status of a child that was started in another
/// way may be lost.
///
/// # Errors
/// The program can't be started.
pub fn spawn(command: &mut Command) -> io::Result<(Child, Awaited)> {
    let began = Instant::now();
    lock().starting.push(began);
    let spawned = command.spawn();
    let mut children = lock();
    if let Some(at) = children.starting.iter().position(|start| *start == began) {
        children.starting.swap_remove(at);
    }
    let spawned = spawned.map(|child| {
        children.awaited.insert(child.id());
        let awaited = Awaited(child.id());
        (child, awaited)
    });
    continue_reaping(children);
    spawned
}

/// Runs a command without input to its end, and returns its output.
///
/// # Errors
/// The program can't be started.
pub fn output(command: &mut Command) -> io::Result<Output> {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let (child, _awaited) = spawn(command)?;
    child.wait_with_output()
}

impl Drop for Awaited {
    fn drop(&mut self) {
        let mut children = lock();
        children.awaited.remove(&self.0);
        continue_reaping(children);
    }
}

/// Waits for all children that have ended and whose exit status nobody needs. Call it at each SIGCHLD, and once at the
/// start: a program that replaces itself keeps its children. Never blocks.
pub fn reap_orphans() {
    while let Some(pid) = ended_child() {
        let mut children = lock();
        let starts = children.starting.iter().any(|began| began.elapsed() < STARTS_WITHIN);
        if starts || children.awaited.contains(&pid) {
            children.stopped = true;
            return;
        }
        // SAFETY: a null status is allowed. Under the lock, the child can't become one that is awaited.
        unsafe { libc::waitpid(pid.cast_signed(), std::ptr::null_mut(), libc::WNOHANG) };
    }
}

fn lock() -> MutexGuard<'static, Children> {
    CHILDREN.lock().unwrap_or_else(PoisonError::into_inner)
}

fn continue_reaping(mut children: MutexGuard<'_, Children>) {
    if mem::take(&mut children.stopped) {
        drop(children);
        reap_orphans();
    }
}

/// A child that has ended and wasn't waited for. The kernel returns the same one until it was.
fn ended_child() -> Option<u32> {
    // SAFETY: all-zero is a valid siginfo_t, and the pointer is valid.
    unsafe {
        let mut info: libc::siginfo_t = mem::zeroed();
        let options = libc::WEXITED | libc::WNOHANG | libc::WNOWAIT;
        let found = libc::waitid(libc::P_ALL, 0, &raw mut info, options);
        (found == 0 && info.si_pid() > 0).then(|| info.si_pid().cast_unsigned())
    }
}
