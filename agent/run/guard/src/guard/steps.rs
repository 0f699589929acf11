//! Runs the steps around a workload: commands before its start, after it, before its stop, and after its end.
//!
//! Steps run in the process tree of the workload, so they end with the lease. The guard never waits for them: `advance`
//! starts the next step or checks the present one, and returns at once.

use super::{
    CHECK_EVERY, Run, SURVIVORS_CHECK_EVERY, StartFailed, last_words::Tail, output::Output, plan::Plan,
    tree::Tree, watch::Signals, watch::Watch,
};
use crate::spec::{self, Step};
use cluster_core::{
    instance::{Cause, Exit},
    text::{Text, ToText, catalogue::starts},
    time::Instant,
};
use std::{collections::VecDeque, os::fd::AsRawFd as _, os::fd::OwnedFd, time::Duration};

/// How much output of a failed step goes into the reason.
const QUOTED_LINES: usize = 3;
const QUOTED_BYTES: usize = 300;

/// The steps of a run that weren't carried out yet.
pub struct Steps {
    pub before_start: Sequence,
    after_start: Sequence,
    before_stop: Sequence,
    after_stop: Sequence,
    /// Set while `before_stop` runs: the time-out of the stop that follows.
    stop_timeout: Option<Duration>,
    /// Set once the workload's processes have ended and `after_stop` may run.
    tree_ended: bool,
    /// Why `after_start` failed.
    pub failed: Option<Text>,
}

impl Steps {
    pub fn new(steps: &spec::Steps, workload: &Plan) -> Self {
        let sequence = |steps: &[Step]| Sequence::new(steps, workload);
        Self {
            before_start: sequence(&steps.before_start),
            after_start: sequence(&steps.after_start),
            before_stop: sequence(&steps.before_stop),
            after_stop: sequence(&steps.after_stop),
            stop_timeout: None,
            tree_ended: false,
            failed: None,
        }
    }

    /// Whether no step runs beside the workload, or is due.
    pub fn are_idle(&self) -> bool {
        self.after_start.is_done() && self.stop_timeout.is_none()
    }

    /// Whether the end of the workload's process must wait, because the steps before the stop still run.
    pub fn delay_end(&self) -> bool {
        self.stop_timeout.is_some()
    }

    /// How long the guard may wait for events while the workload is being ended. `None` if this isn't up to the steps.
    pub fn max_wait(&self) -> Option<Duration> {
        let wait = if self.tree_ended { CHECK_EVERY } else { SURVIVORS_CHECK_EVERY };
        (!self.after_stop.is_done()).then_some(wait)
    }
}

/// Steps that run one after another.
pub struct Sequence {
    left: VecDeque<Planned>,
    running: Option<Running>,
}

struct Planned {
    name: String,
    /// A step of Holdfast, and not of the workload's file.
    is_own: bool,
    only_if_asked: bool,
    timeout: Duration,
    plan: Plan,
}

struct Running {
    step: Planned,
    kill_at: Instant,
    /// Says why the program didn't run, once the process has ended.
    failure: OwnedFd,
}

pub enum Progress {
    Running,
    Done,
    /// Why a step failed, as a sentence. If `advance` is called again, the next step runs.
    Failed(Text),
}

impl Sequence {
    fn new(steps: &[Step], workload: &Plan) -> Self {
        let planned = |step: &Step| Planned {
            name: step.name.clone(),
            is_own: step.privileged,
            only_if_asked: step.only_if_asked,
            timeout: Duration::from_millis(step.timeout_ms),
            plan: workload.of_step(step),
        };
        Self { left: steps.iter().map(planned).collect(), running: None }
    }

    pub fn is_done(&self) -> bool {
        self.left.is_empty() && self.running.is_none()
    }

    /// Continues with the steps. Never blocks.
    pub fn advance(&mut self, tree: &mut Tree, output: &mut Output) -> Progress {
        loop {
            if let Some(running) = self.running.take() {
                let is_late = holdfast_common::clock::now().boot >= running.kill_at;
                let exit = tree.step_exit();
                if exit.is_some() {
                    // What the step wrote last may still be in its pipe.
                    output.drain();
                }
                let (tail, is_complete) = output.step_output();
                match exit {
                    Some(exit) if is_complete || is_late => {
                        if let Some(why) = running.failure(exit) {
                            return Progress::Failed(running.step.sentence(&why, tail));
                        }
                    }
                    None if is_late => {
                        tree.signal_step(libc::SIGKILL);
                        let why = starts::STEP_TIMEOUT.with(&[&running.step.timeout]);
                        return Progress::Failed(running.step.sentence(&why, tail));
                    }
                    _ => {
                        self.running = Some(running);
                        return Progress::Running;
                    }
                }
            }
            let Some(step) = self.left.pop_front() else { return Progress::Done };
            match tree.start_step(&step.plan, output.begin_step()) {
                Ok(failure) => {
                    let kill_at = holdfast_common::clock::now().boot + step.timeout;
                    self.running = Some(Running { step, kill_at, failure });
                }
                Err(e) => return Progress::Failed(step.sentence(&e.to_text(), &Tail::default())),
            }
        }
    }

    /// Continues with steps whose failures don't matter to the workload. They are written to its output. Returns true
    /// once all steps have ended.
    fn advance_all(&mut self, tree: &mut Tree, output: &mut Output) -> bool {
        loop {
            match self.advance(tree, output) {
                Progress::Running => return false,
                Progress::Failed(why) => output.write_notice(&why),
                Progress::Done => return true,
            }
        }
    }

    /// Skips the steps that are left, and sends SIGTERM to the present one.
    fn cancel(&mut self, tree: &Tree) {
        self.left.clear();
        if self.running.take().is_some() {
            tree.signal_step(libc::SIGTERM);
        }
    }
}

impl Planned {
    fn sentence(&self, why: &Text, output: &Tail) -> Text {
        let quoted = output.quote(QUOTED_LINES, QUOTED_BYTES);
        let failed = if self.is_own { starts::STEP_FAILED } else { starts::HOOK_FAILED };
        failed.with(&[&self.name, why]).with_detail(&quoted.unwrap_or_default())
    }
}

impl Running {
    /// Why the step that ended this way has failed, if it has.
    fn failure(&self, exit: Exit) -> Option<Text> {
        // The process has ended, so this doesn't wait.
        if let Some(failure) = super::child::Failure::receive(self.failure.as_raw_fd()) {
            return Some(failure.reason(&self.step.plan).1);
        }
        (exit != Exit::Code(0)).then(|| exit.to_text())
    }
}

/// Runs the steps before the start. After an error, processes of them may be left in the tree.
pub fn run_before_start(
    steps: &mut Sequence,
    tree: &mut Tree,
    output: &mut Output,
    watch: &mut Watch,
    signals: &mut Signals,
) -> Result<(), StartFailed> {
    let mut stop: Option<Instant> = None;
    while !steps.is_done() {
        if watch.is_over() {
            return Err(StartFailed(starts::LEASE_EXPIRED_BEFORE_START.text()));
        }
        let now = holdfast_common::clock::now().boot;
        if let Some(timeout) = signals.stop_asked() {
            let kill_at = now + tree.limit_stop_of_others(timeout);
            if stop.is_none() && kill_at > now {
                tree.signal_step(libc::SIGTERM);
            }
            stop = Some(stop.map_or(kill_at, |before| before.min(kill_at)));
        }
        output.drain();
        tree.reap();
        if let Some(kill_at) = stop {
            if now >= kill_at || steps.running.is_none() || tree.step_exit().is_some() {
                return Err(StartFailed(starts::STOPPED_BEFORE_START.text()));
            }
        } else if let Progress::Failed(why) = steps.advance(tree, output) {
            return Err(StartFailed(why));
        }
        if !steps.is_done() {
            signals.wait(output, CHECK_EVERY);
        }
    }
    Ok(())
}

impl Run<'_> {
    /// Carries out an order to stop: first the steps before the stop, unless the order leaves no time.
    pub(super) fn order_stop(&mut self, timeout: Duration) {
        self.steps.after_start.cancel(&self.tree);
        let runs = self.stop.is_none() && !self.lease_term_sent && self.tree.exit().is_none();
        if let Some(before) = self.steps.stop_timeout.filter(|_| !timeout.is_zero()) {
            self.steps.stop_timeout = Some(before.min(timeout));
        } else if runs && !timeout.is_zero() && !self.steps.before_stop.is_done() {
            self.steps.stop_timeout = Some(timeout);
        } else {
            self.steps.stop_timeout = None;
            self.begin_stop(timeout);
        }
    }

    /// Continues with the steps while the workload runs.
    pub(super) fn advance_steps(&mut self) {
        if self.ending.is_some() {
            return;
        }
        if let Some(timeout) = self.steps.stop_timeout {
            if self.steps.before_stop.advance_all(&mut self.tree, &mut self.output) {
                self.steps.stop_timeout = None;
                self.begin_stop(timeout);
            }
        } else if self.stop.is_none() && !self.lease_term_sent && self.tree.exit().is_none() {
            let progress = self.steps.after_start.advance(&mut self.tree, &mut self.output);
            if let Progress::Failed(why) = progress {
                self.steps.failed = Some(why);
                self.begin_stop(self.signals.stop_timeout);
            }
        }
    }

    /// Called while the workload is being killed, or once it has ended. Runs the steps after its end, unless the lease
    /// ended. Returns false once nothing of this is left to do.
    pub(super) fn advance_after_stop(&mut self, cause: Cause, children_left: bool) -> bool {
        if self.steps.after_stop.is_done() || cause == Cause::Deadline || self.watch.is_over() {
            return false;
        }
        if !self.steps.tree_ended {
            let has_ended = self.tree.exit().is_some() && self.tree.is_empty();
            if !has_ended || self.tree.has_survivors(children_left) {
                self.tree.kill_members();
                return true;
            }
            self.steps.tree_ended = true;
            if cause != Cause::Stopped {
                self.steps.after_stop.left.retain(|step| !step.only_if_asked);
            }
        }
        !self.steps.after_stop.advance_all(&mut self.tree, &mut self.output)
    }
}
