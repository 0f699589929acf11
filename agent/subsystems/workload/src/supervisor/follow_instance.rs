//! Follows an instance from the start or adoption of its guard to the end of its process tree.
//!
//! A process handle shows that the guard has ended, even if it isn't a child of this agent. `prove_tree_empty` proves
//! that the process tree is gone, too.

use super::{
    Orders, Shared, blocking,
    exit_watch::exit_of,
    prove_tree_empty::{EndProof, prove_tree_empty},
    remains,
    search::search,
};
use cluster_core::{
    ids::InstanceId,
    instance::{Cause, Outcome},
    text::{Text, catalogue::starts},
};
use holdfast_common::{clock, kernel::ProcessHandle, priority};
use holdfast_guard::{
    spec::{GuardEvent, GuardSpec},
    state::{self, Lock, Phase, State, StateError},
    sys::{self, ProcessId},
};
use rustix::process::Signal;
use std::{
    ffi::OsString,
    io,
    os::unix::process::CommandExt,
    process::Stdio,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use tracing::{error, warn};

/// How often the state file of an instance that starts is read.
const START_CHECK_EVERY: Duration = Duration::from_millis(10);
/// How often a guard is checked on a kernel without pidfds.
const GUARD_CHECK_EVERY: Duration = Duration::from_millis(100);
/// How often the process tree is checked once its guard has ended.
const PROOF_CHECK_EVERY: Duration = Duration::from_millis(10);
/// If the end isn't proven within this time, it is reported as unconfirmed.
const UNPROVEN_AFTER: Duration = Duration::from_secs(2);
/// Pause before a failed disk operation is retried, and before an unreadable state file is read again.
const DISK_RETRY: Duration = Duration::from_secs(1);

struct Follower {
    shared: Arc<Shared>,
    instance: InstanceId,
    orders: watch::Receiver<Orders>,
    ended: Arc<AtomicBool>,
    started: Arc<OnceLock<Arc<State>>>,
}

/// Returns once the end of the instance is reported, and proven if it can be.
pub(super) async fn follow_instance(
    shared: Arc<Shared>,
    instance: InstanceId,
    new: Option<GuardSpec>,
    orders: watch::Receiver<Orders>,
    ended: Arc<AtomicBool>,
    started: Arc<OnceLock<Arc<State>>>,
) {
    let mut follower = Follower { shared: Arc::clone(&shared), instance, orders, ended, started };
    let guard = match new {
        Some(spec) => match blocking(move || launch(&shared, spec)).await {
            Ok(Some(guard)) => Some(guard),
            Ok(None) => follower.find_guard().await,
            Err(reason) => return follower.report_end(Outcome::StartFailed(reason), true).await,
        },
        None => follower.find_guard().await,
    };
    if let Some(guard) = guard {
        follower.watch_guard(guard).await;
    }
    follower.prove_end().await;
}

impl Follower {
    async fn send_event(&self, event: GuardEvent) {
        // If the channel is closed, the agent is ending. The next one adopts the instance.
        let _ = self.shared.events.send(event).await;
    }

    async fn report_end(&self, outcome: Outcome, confirmed: bool) {
        let (ended_at, last_lines) = match self.read().await {
            Ok(State { phase: Phase::Ended { ended_at, last_lines, .. }, .. }) => {
                (Some(clock::from_host(ended_at)), last_lines)
            }
            Ok(state) => (state.killed.map(|killed| clock::from_host(killed.at)), Vec::new()),
            Err(_) => (None, Vec::new()),
        };
        let left = if confirmed { String::new() } else { self.describe_remains().await };
        self.ended.store(confirmed, Ordering::Release);
        let instance = self.instance;
        self.send_event(GuardEvent::Ended { instance, outcome, confirmed, left, ended_at, last_lines }).await;
    }

    /// What is left of the instance, as far as it can be found.
    async fn describe_remains(&self) -> String {
        let (shared, instance) = (Arc::clone(&self.shared), self.instance);
        blocking(move || {
            State::read(&shared.dir, instance).map_or_else(|_| String::new(), |s| remains::describe(&s))
        })
        .await
    }

    async fn read(&self) -> Result<State, StateError> {
        let (shared, instance) = (Arc::clone(&self.shared), self.instance);
        blocking(move || State::read(&shared.dir, instance)).await
    }

    /// Finds the guard of an adopted instance, if there is one. A guard that was just starting finds its lock or its
    /// state taken, and exits.
    async fn find_guard(&self) -> Option<ProcessId> {
        loop {
            let state = match self.read().await {
                Ok(state) => state,
                Err(e) => {
                    error!(instance = %self.instance, "{e}");
                    match self.search_guard().await {
                        Ok(found) => return found,
                        Err(e) => error!(instance = %self.instance, "cannot search for its guard: {e}"),
                    }
                    sleep(DISK_RETRY).await;
                    continue;
                }
            };
            if state.guard.is_some() || state.phase != Phase::Starting || state.spec.boot != self.shared.boot
            {
                return state.guard.filter(|_| state.spec.boot == self.shared.boot);
            }
            let shared = Arc::clone(&self.shared);
            let unguarded = blocking(move || end_unguarded(&shared, state)).await;
            match unguarded {
                Ok(true) => return None,
                // A guard has the lock, and will write its identity.
                Ok(false) => sleep(START_CHECK_EVERY).await,
                Err(e) => {
                    error!(instance = %self.instance, "{e}");
                    sleep(DISK_RETRY).await;
                }
            }
        }
    }

    /// Finds the guard of an instance whose state file can't be read. Returns `None` if there is none.
    async fn search_guard(&self) -> io::Result<Option<ProcessId>> {
        let (shared, instance) = (Arc::clone(&self.shared), self.instance);
        blocking(move || {
            if let Some(guard) = search(instance)?.guard {
                return Ok(Some(guard));
            }
            match Lock::take(&shared.dir, instance).map_err(io::Error::other)? {
                Some(_lock) => Ok(None),
                None => Err(io::Error::other("a guard holds the lock, but isn't found in /proc")),
            }
        })
        .await
    }

    /// Passes orders on and reports the start of the workload, until the guard has ended. If a run ends before the
    /// state file is read, its start isn't reported.
    async fn watch_guard(&mut self, guard: ProcessId) {
        let (began, mut next_check) = (Instant::now(), Some(START_CHECK_EVERY));
        let handle = loop {
            match guard.open() {
                Ok(Some(handle)) => break handle,
                Ok(None) => return reap(guard),
                // No descriptor is left. Orders wait for the next attempt.
                Err(e) => error!(instance = %self.instance, "cannot watch guard {}: {e}", guard.pid),
            }
            sleep(DISK_RETRY).await;
        };
        let mut guard_exit = std::pin::pin!(exit_of(&handle, GUARD_CHECK_EVERY));
        // The workload's own process, once it is started. The guard notices its end, unless another process must wait for
        // it first, such as a debugger.
        let mut workload = None;
        loop {
            tokio::select! {
                () = &mut guard_exit => return reap(guard),
                process = ended(workload.as_ref()), if workload.is_some() => {
                    workload = None;
                    self.report_zombie(process).await;
                }
                Ok(()) = self.orders.changed() => self.pass_orders_on(&handle),
                () = sleep(next_check.unwrap_or_default()), if next_check.is_some() => {
                    // Downloading an image, or restoring data, may take hours.
                    let slower = (began.elapsed() / 20).min(DISK_RETRY);
                    next_check = self.report_start().await.map(|pause| pause.max(slower));
                    if next_check.is_none() {
                        workload = self.open_workload().await;
                    }
                }
            }
        }
    }

    fn pass_orders_on(&mut self, guard: &ProcessHandle) {
        let orders = *self.orders.borrow_and_update();
        let log_error = |result: io::Result<()>| {
            if let Err(e) = result
                && e.raw_os_error() != Some(libc::ESRCH)
            {
                error!(instance = %self.instance, "cannot order the guard to stop: {e}");
            }
        };
        let millis = |timeout: Duration| i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
        if let Some(method) = orders.method {
            log_error(guard.queue_signal(sys::SET_STOP_METHOD, method.encode()));
        }
        if let Some(timeout) = orders.default_timeout {
            log_error(guard.queue_signal(sys::SET_STOP_TIMEOUT, millis(timeout)));
        }
        if orders.stop {
            log_error(guard.signal(Signal::TERM));
        }
        if let Some(timeout) = orders.stop_within {
            log_error(guard.queue_signal(sys::STOP_ORDER, millis(timeout)));
        }
    }

    /// Reports the start of the workload once it runs. Returns when to check again, or `None` once the start is
    /// reported.
    async fn report_start(&self) -> Option<Duration> {
        // The error was logged when the instance was adopted.
        let Ok(state) = self.read().await else { return Some(DISK_RETRY) };
        let Phase::Running { workload, started_at } = state.phase else { return Some(START_CHECK_EVERY) };
        let Some(confinement) = state.confinement.clone() else { return Some(START_CHECK_EVERY) };
        self.started.get_or_init(|| Arc::new(state));
        let (instance, pid) = (self.instance, workload.pid);
        self.send_event(GuardEvent::Started { instance, pid, started_at, confinement }).await;
        None
    }

    /// The workload's own process, with a handle unless it has ended already.
    async fn open_workload(&self) -> Option<(ProcessId, Option<ProcessHandle>)> {
        let Phase::Running { workload, .. } = self.read().await.ok()?.phase else { return None };
        let handle = workload.open().ok()?;
        Some((workload, handle))
    }

    /// Reports the end of a workload that its guard can't see.
    async fn report_zombie(&self, process: ProcessId) {
        if let Some(exit) = remains::exit_of_zombie(process) {
            warn!(instance = %self.instance, pid = process.pid, "it has ended, but another process must wait for it first");
            self.report_end(Outcome::Ran { exit, cause: Cause::Exited }, false).await;
        }
    }

    /// Runs after the guard has ended, until its process tree is proven empty.
    async fn prove_end(&self) {
        let began = Instant::now();
        let mut reported = false;
        loop {
            let (shared, instance) = (Arc::clone(&self.shared), self.instance);
            let (outcome, pause) = match blocking(move || prove_tree_empty(&shared, instance)).await {
                Ok(EndProof::Proven(outcome)) => return self.report_end(outcome, true).await,
                Ok(EndProof::NotYet(outcome)) => (outcome, PROOF_CHECK_EVERY),
                Ok(EndProof::Unprovable(outcome)) => {
                    warn!(
                        %instance,
                        "the guard was killed and the instance was unconfined: detached processes may still run"
                    );
                    return self.report_end(outcome, false).await;
                }
                Err(e) => {
                    error!(%instance, "cannot prove that the instance has ended: {e}");
                    (Outcome::StartFailed(e.to_string().into()), DISK_RETRY)
                }
            };
            if !reported && began.elapsed() >= UNPROVEN_AFTER {
                reported = true;
                self.report_end(outcome, false).await;
            }
            sleep(if reported { DISK_RETRY } else { pause }).await;
        }
    }
}

/// Returns some time after the process has ended. Until then its guard has usually waited for it.
async fn ended(process: Option<&(ProcessId, Option<ProcessHandle>)>) -> ProcessId {
    let Some((process, handle)) = process else { return std::future::pending().await };
    if let Some(handle) = handle {
        exit_of(handle, UNPROVEN_AFTER).await;
    }
    sleep(UNPROVEN_AFTER).await;
    *process
}

/// Reaps a guard that this agent started. An adopted guard is a child of another process.
fn reap(process: ProcessId) {
    if ProcessId::of(process.pid).is_ok_and(|now| now == process) {
        sys::reap(process.pid);
    }
}

/// Writes the state file and starts the guard. Returns `None` if the guard's identity must be read from the state file.
/// The error is a sentence, and nothing runs after it.
fn launch(shared: &Shared, spec: GuardSpec) -> Result<Option<ProcessId>, Text> {
    let instance = spec.instance;
    let variable = |name: &String| Some((name.clone(), std::env::var_os(name)?));
    let inherited: Vec<(String, OsString)> = spec.inherited_variables().filter_map(variable).collect();
    State::starting(spec).write(&shared.dir).map_err(|e| e.to_string())?;
    let spawned = spawn(shared, instance, inherited);
    spawned.map(|pid| ProcessId::of(pid).ok()).map_err(|e| {
        // Without a guard, the state file has no meaning.
        let removed =
            state::remove(&shared.dir, instance).err().map(|e| format!("; {e}")).unwrap_or_default();
        starts::CANNOT_START_GUARD.with(&[&shared.exe.display(), &e, &removed])
    })
}

fn spawn(shared: &Shared, instance: InstanceId, inherited: Vec<(String, OsString)>) -> io::Result<u32> {
    let stderr = holdfast_common::files::create(&state::stderr_path(&shared.dir, instance))?;
    let mut command = holdfast_guard::program::command(&shared.exe);
    command.arg("guard").arg(state::path(&shared.dir, instance));
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(stderr);
    command.env_clear().envs(inherited).current_dir("/");
    let nice = priority::usual();
    // SAFETY: system calls only, allowed between fork and exec.
    unsafe {
        command.pre_exec(move || {
            // A voter has a higher priority, which a workload must not inherit.
            libc::setpriority(libc::PRIO_PROCESS, 0, nice);
            // An order may come before the guard reads signals. While signals are blocked, it stays pending.
            let mut all: libc::sigset_t = std::mem::zeroed();
            libc::sigfillset(&raw mut all);
            libc::sigprocmask(libc::SIG_SETMASK, &raw const all, std::ptr::null_mut());
            // A new session, so that signals to the agent's terminal or process group don't reach the guard.
            if libc::setsid() < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
        });
    }
    Ok(command.spawn()?.id())
}

/// Takes the lock of an instance that has no guard, and records that it failed to start. While this agent has the lock,
/// no guard can start. Returns false if a guard has the lock.
fn end_unguarded(shared: &Shared, mut state: State) -> Result<bool, state::StateError> {
    let Some(_lock) = Lock::take(&shared.dir, state.spec.instance)? else { return Ok(false) };
    // Read again under the lock, because a guard may have started and ended in between.
    let now = State::read(&shared.dir, state.spec.instance)?;
    if now.guard.is_none() && now.phase == Phase::Starting {
        let outcome = Outcome::StartFailed(starts::AGENT_EXITED_EARLY.text());
        let ended_at = clock::host_wall();
        state.phase = Phase::ended(outcome, ended_at, Vec::new());
        state.write(&shared.dir)?;
    }
    Ok(true)
}
