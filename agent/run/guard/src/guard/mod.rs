//! The guard: a small process per instance. It is the parent of the workload, and kills the workload's process tree
//! when the lease ends, or freezes it for a while (`pause`). A workload without a lease runs until it is stopped.
//!
//! The supervisor starts it as `holdfast guard STATE-FILE`. A guard depends on nothing that can stall. It has one
//! thread, no async runtime and no network. While the workload runs, it has no file on a disk either, because a process
//! that waits for a disk can't be killed and would outlive its lease. Its recorder writes the files.
//!
//! A kernel timer enforces the deadline. It kills the guard even if the guard is stopped, and the process tree dies
//! with the guard. The guard outlives the agent. On SIGTERM, it first lets the workload end by itself (`stop`). It also runs the
//! steps around the workload, in the same process tree (`steps`), and can change to a new program (`handover`).
//!
//! The agent decides what runs and restarts it. The keeper renews the lease.

pub mod check;
mod child;
mod escape;
mod fork;
pub mod handover;
pub mod harden;
mod last_words;
mod lease;
mod members;
mod memory_kills;
pub(crate) mod namespace;
mod output;
mod pause;
mod plan;
pub(crate) mod private_files;
mod reaper;
mod recorder;
mod same_pid;
mod secrets;
mod steps;
mod stop;
mod tree;
mod volume;
mod watch;

use super::{
    page,
    role_lease::Requests,
    spec::GuardSpec,
    state::{Lock, Phase, State, StateError},
    sys::ProcessId,
};
use cluster_core::{
    ids::InstanceId,
    instance::{Cause, Exit, Outcome},
    text::{
        Text,
        catalogue::{starts, volumes},
    },
    time::Instant,
};
use memory_kills::MemoryKills;
use output::Output;
use plan::Plan;
use recorder::{RecordError, Recorder};
use std::{io::Write as _, os::fd::OwnedFd, path::Path, process::ExitCode, time::Duration};
use steps::Steps;
use tree::Tree;
use watch::{Signals, Watch};

pub use secrets::read_one as read_secret;

/// How often the deadline page is read.
const CHECK_EVERY: Duration = Duration::from_millis(50);
/// How often the guard checks whether a killed process tree is gone.
const END_CHECK_EVERY: Duration = Duration::from_millis(2);
/// How often the guard checks the processes that a workload left behind, while they may end by themselves.
const SURVIVORS_CHECK_EVERY: Duration = Duration::from_millis(20);
/// The least time that a lease must leave when a running workload asks for it.
const NEW_LEASE_ROOM: Duration = Duration::from_millis(300);
/// The most lines, and the longest line, in `Phase::Ended::last_lines`.
const LAST_LINES: usize = 10;
const LAST_LINE_BYTES: usize = 200;

/// Runs the guard of the instance that `state_file` describes. Must be called before any thread exists.
pub fn main(state_file: &Path) -> ExitCode {
    private_files::begin();
    let result = if handover::is_in_progress() {
        handover::take_over(state_file)
    } else {
        run(state_file).map(|()| ExitCode::SUCCESS)
    };
    match result {
        Ok(code) => code,
        Err(e) => {
            let _ignored = writeln!(std::io::stderr(), "holdfast guard {}: {e}", state_file.display());
            ExitCode::FAILURE
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum GuardError {
    #[error(
        "the argument must be the path of a state file, DIRECTORY/INSTANCE.json: guards are started by the agent"
    )]
    Argument,
    #[error("another guard holds this instance")]
    Held,
    #[error("this instance was started before: each run needs a new id")]
    NotNew,
    #[error(transparent)]
    State(#[from] StateError),
    #[error("cannot read this process's identity under /proc: {0}; is /proc mounted?")]
    Identity(std::io::Error),
    #[error(
        "cannot start the process that writes its files: {0}; raise the limits of processes and open files"
    )]
    Recorder(std::io::Error),
    #[error(transparent)]
    Record(#[from] RecordError),
    #[error("cannot take over from the previous program: {0}")]
    Handover(#[from] handover::HandoverError),
}

fn run(state_file: &Path) -> Result<(), GuardError> {
    let dir = state_file.parent().filter(|dir| dir.is_dir()).ok_or(GuardError::Argument)?;
    let stem = state_file.file_stem().and_then(|stem| stem.to_str()).ok_or(GuardError::Argument)?;
    let instance: InstanceId = stem.parse().map_err(|_| GuardError::Argument)?;
    let lock = Lock::take(dir, instance)?.ok_or(GuardError::Held)?;
    let mut state = State::read(dir, instance)?;
    if state.phase != Phase::Starting || state.guard.is_some() {
        return Err(GuardError::NotNew);
    }
    state.guard = Some(ProcessId::of(std::process::id()).map_err(GuardError::Identity)?);
    state.hands_over = true;
    state.follows_length = true;
    state.write(dir)?;
    let (mut recorder, sink) = Recorder::start(dir, &state, lock).map_err(GuardError::Recorder)?;
    let (outcome, last_lines) = run_workload(dir, &mut state, &mut recorder, sink)
        .unwrap_or_else(|e| (Outcome::StartFailed(e.0), Vec::new()));
    record_end(dir, state, recorder, outcome, last_lines)
}

fn record_end(
    dir: &Path,
    mut state: State,
    mut recorder: Recorder,
    outcome: Outcome,
    last_lines: Vec<Text>,
) -> Result<(), GuardError> {
    state.phase = Phase::ended(outcome, holdfast_common::clock::wall(), last_lines);
    // This record confirms that the process tree is gone. Nothing is left that must end in time, so this may wait for
    // the disk.
    match recorder.order(&state).and_then(|()| recorder.await_answers(|| true)) {
        Err(RecordError::Gone) => state.write(dir)?,
        recorded => recorded?,
    }
    recorder.finish();
    Ok(())
}

/// Why the workload never ran, as a sentence. None of its processes is left.
struct StartFailed(Text);

impl<E: std::error::Error> From<E> for StartFailed {
    fn from(e: E) -> Self {
        Self(e.to_string().into())
    }
}

/// Starts the workload and waits for its end. When this returns, the process tree is empty, even after an error. Also
/// returns the last line of the workload's output.
fn run_workload(
    dir: &Path,
    state: &mut State,
    recorder: &mut Recorder,
    sink: OwnedFd,
) -> Result<(Outcome, Vec<Text>), StartFailed> {
    let spec = state.spec.clone();
    spec.check()?;
    let boot = holdfast_common::clock::boot_id().map_err(std::io::Error::other)?;
    if boot != spec.boot {
        return Err(StartFailed(starts::OTHER_BOOT.with(&[&boot, &spec.boot])));
    }
    let mut signals = Signals::block_all(&spec)?;
    let mut missing = harden::harden("guard");
    let plan = Plan::new(&spec)?;
    let mut steps = Steps::new(&spec.steps, &plan);
    let mut watch = Watch::new(&spec)?;
    await_lease(dir, &spec, &mut watch)?;
    let mut output = Output::new(sink)?;
    output.hide(&plan.secrets);
    recorder.await_answers(|| !watch.is_over())?;
    // Started before the tree is prepared, because later children are in the workload's PID namespace.
    let outside = reaper::Outside::prepare(dir, &spec, &mut watch)?;
    state.reaper = outside.as_ref().map(reaper::Outside::reaper);
    let mut tree = Tree::prepare(&spec, &mut missing)?;
    tree.outside = outside;
    let mounts = spec.volume.iter().chain(&spec.used_volumes);
    watch.volumes = mounts.map(volume::VolumeLink::connect).collect::<Result<_, _>>()?;
    state.init = tree.init().map(ProcessId::of).transpose()?;
    state.confinement = Some(tree.confinement(missing));
    let requests = spec.asks_for_lease.then(Requests::new).transpose()?;
    let written = recorder.order(state).and_then(|()| recorder.await_answers(|| !watch.is_over()));
    let before = &mut steps.before_start;
    let started = written
        .map_err(StartFailed::from)
        .and_then(|()| steps::run_before_start(before, &mut tree, &mut output, &mut watch, &mut signals))
        .and_then(|()| tree.start(&plan, requests.as_ref().map(Requests::workload_fd), &output, &mut watch));
    output.close_write_end();
    let workload = match started {
        Ok(pid) => pid,
        Err(e) => {
            tree.kill();
            // A process that waits for the volume can exit only once the volume is released.
            watch.release_volume();
            drop(tree);
            let lease_over = watch.is_over();
            watch.disarm();
            output.finish();
            // The end of the lease isn't a failure of the workload.
            let killed = Outcome::Ran { exit: Exit::Signal(libc::SIGKILL), cause: Cause::Deadline };
            return if lease_over { Ok((killed, Vec::new())) } else { Err(e) };
        }
    };
    let ordered = ProcessId::of(workload).ok().map(|workload| {
        state.phase = Phase::Running { workload, started_at: holdfast_common::clock::wall() };
        // The guard doesn't wait for the answer, because the disk may hang.
        recorder.order(state)
    });
    let mut run =
        Run::new(dir, state, recorder, Parts { plan, requests, watch, signals, output, tree, steps });
    run.check_recorder(ordered);
    Ok(run.wait_for_end())
}

/// Waits until the guard accepts a deadline. Then its kill timer is armed.
fn await_lease(dir: &Path, spec: &GuardSpec, watch: &mut Watch) -> Result<(), StartFailed> {
    match watch.await_deadline(dir)? {
        lease::Verdict::Holds { .. } => Ok(()),
        lease::Verdict::Over => Err(StartFailed(starts::LEASE_REVOKED.with(&[&spec.epoch]))),
        lease::Verdict::Never => {
            Err(StartFailed(starts::NO_LEASE.with(&[&spec.epoch, &page::path(dir, spec.epoch).display()])))
        }
    }
}

/// What the start of a workload has set up, or a handover has restored.
struct Parts {
    plan: Plan,
    requests: Option<Requests>,
    watch: Watch,
    signals: Signals,
    output: Output,
    tree: Tree,
    steps: Steps,
}

/// A workload that was started, until its process tree is empty.
struct Run<'a> {
    dir: &'a Path,
    requests: Option<Requests>,
    state: &'a State,
    spec: &'a GuardSpec,
    plan: Plan,
    watch: Watch,
    signals: Signals,
    recorder: &'a mut Recorder,
    output: Output,
    tree: Tree,
    steps: Steps,
    /// Set once the process tree was asked to end: the CLOCK_BOOTTIME at which SIGKILL is due.
    stop: Option<Instant>,
    /// The stop signal was sent because the lease is about to end.
    lease_term_sent: bool,
    /// The process groups in which all processes got the stop signal.
    asked_groups: Vec<u32>,
    memory_kills: MemoryKills,
    /// Why the workload's own process ended. Processes that it left behind may still be ending by themselves.
    ended: Option<Cause>,
    /// What to tell people if the workload has put itself into the background.
    background: Option<Text>,
    /// The time of a stop was over while processes were left.
    is_stop_overdue: bool,
    /// When to check next whether any process is left.
    next_check: Option<Instant>,
    /// Set while the process tree is being killed: the reason.
    ending: Option<Cause>,
    /// Set while a pause is near or in progress.
    real_time: Option<harden::RealTime>,
}

impl<'a> Run<'a> {
    fn new(dir: &'a Path, state: &'a State, recorder: &'a mut Recorder, parts: Parts) -> Self {
        let Parts { plan, requests, watch, mut signals, output, tree, steps } = parts;
        signals.requests = requests.as_ref().map_or(-1, Requests::own_fd);
        Self {
            dir,
            requests,
            state,
            spec: &state.spec,
            plan,
            watch,
            signals,
            recorder,
            output,
            tree,
            steps,
            stop: None,
            lease_term_sent: false,
            asked_groups: Vec::new(),
            memory_kills: MemoryKills::default(),
            ended: None,
            background: None,
            is_stop_overdue: false,
            next_check: None,
            ending: None,
            real_time: None,
        }
    }

    fn wait_for_end(mut self) -> (Outcome, Vec<Text>) {
        loop {
            self.signals.wait(&self.output, self.max_wait());
            self.pause_if_due();
            self.check_lease();
            if let Some(requests) = &mut self.requests {
                requests.serve(|epoch| {
                    let watched = self.watch.change(self.dir, self.spec, epoch, NEW_LEASE_ROOM);
                    self.recorder.note_lease(watched);
                    watched
                });
            }
            self.handle_signals();
            let recorded = self.recorder.answer();
            self.check_recorder(recorded);
            self.output.drain();
            self.memory_kills.update(&self.tree);
            let children_left = self.tree.reap();
            self.advance_steps();
            if self.tree.exit().is_some() && self.ending.is_none() && !self.steps.delay_end() {
                self.await_survivors(children_left);
            }
            self.hand_over_if_ordered();
            let Some(cause) = self.ending else { continue };
            if self.advance_after_stop(cause, children_left) {
                continue;
            }
            if !children_left && self.tree.is_empty() {
                // No process is left to kill. The guard must stay alive to record the end.
                self.watch.disarm();
                let exit = self.tree.exit().expect("every child was reaped, the workload among them");
                // A start script may have exited at once, while its service had to be killed.
                let was_killed =
                    self.is_stop_overdue && cause == Cause::Stopped && self.tree.outside.is_none();
                let outcome =
                    self.outcome(if was_killed { Exit::Signal(libc::SIGKILL) } else { exit }, cause);
                self.tree.clean_up();
                self.output.finish();
                let room = LAST_LINES - usize::from(self.background.is_some());
                let lines = self.output.workload_output().lines(room, LAST_LINE_BYTES);
                return (outcome, lines.into_iter().map(Text::from).chain(self.background.take()).collect());
            }
            self.tree.kill();
            // A process that waits for the volume can exit only once the volume is released.
            self.watch.release_volume();
        }
    }

    /// Adds what the guard knows about the reason. Must be called before the tree's cgroups are removed.
    fn outcome(&mut self, exit: Exit, cause: Cause) -> Outcome {
        // A shell exits with this code if the kernel kills its last command.
        const KILLED: i32 = 128 + libc::SIGKILL;
        let is_killed = matches!(exit, Exit::Signal(libc::SIGKILL) | Exit::Code(KILLED));
        let follows_kill = exit != Exit::Code(0) && self.memory_kills.is_recent(&self.tree);
        let why = match cause {
            Cause::Stopped => self.steps.failed.take(),
            Cause::Deadline if self.watch.has_lost_volume() => Some(volumes::LOST.text()),
            Cause::Exited if is_killed || follows_kill => self
                .tree
                .exceeded_memory()
                .map(|limit| starts::EXCEEDED_MEMORY.with(&[&crate::cgroup::limits::memory(limit)])),
            _ => None,
        };
        why.map_or(Outcome::Ran { exit, cause }, |why| Outcome::Unhealthy { exit, why })
    }

    /// How long the guard may wait for events.
    fn max_wait(&self) -> Duration {
        match (self.ending, self.stop) {
            (Some(_), _) => self.steps.max_wait().unwrap_or(END_CHECK_EVERY),
            (None, _) if self.ended.is_some() => SURVIVORS_CHECK_EVERY,
            (None, Some(kill_at)) => CHECK_EVERY.min(kill_at.since(holdfast_common::clock::now().boot)),
            (None, None) => CHECK_EVERY,
        }
    }

    /// Why the workload ended, if it wasn't killed.
    fn cause(&self) -> Cause {
        match (self.stop, self.lease_term_sent) {
            (Some(_), _) => Cause::Stopped,
            (None, true) => Cause::Deadline,
            (None, false) => Cause::Exited,
        }
    }

    fn check_lease(&mut self) {
        let grace = Duration::from_millis(self.spec.isolation_grace_ms);
        if self.watch.is_over()
            || self.tree.outside.is_some() && self.watch.within_grace(reaper::KILL_EARLIER)
        {
            self.ending.get_or_insert(self.ended.unwrap_or(Cause::Deadline));
        } else if self.watch.within_grace(grace) && !self.lease_term_sent {
            // The signal is sent only once: after a second one, many programs exit without saving.
            if self.stop.is_none() {
                self.send_stop_signal();
            }
            self.lease_term_sent = true;
        }
        if self.tree.outside.as_ref().is_some_and(reaper::Outside::has_lost_reaper) {
            self.ending.get_or_insert(Cause::GuardLost);
        }
    }

    /// Kills the workload if its start can't be recorded on disk. Otherwise it would run without the agent knowing.
    fn check_recorder(&mut self, recorded: Option<Result<(), RecordError>>) {
        if let Some(Err(e)) = recorded {
            self.ending.get_or_insert(Cause::GuardLost);
            // The recorder, which writes standard error to a file, may have ended.
            let _ignored = writeln!(std::io::stderr(), "holdfast guard: {e}");
        }
    }
}
