//! Freezes a workload instead of killing it when its lease runs out, and thaws it if the same epoch is renewed.
//!
//! At every moment the workload is held, so that none of its threads can return to user code, or the kill timer is armed
//! for a deadline of its lease. So the order matters: the timer is moved only once the workload is held, and it is armed
//! before the workload is thawed. A guard that is stopped between any two of these steps is killed in time, or leaves the
//! workload held.
//!
//! The guard doesn't depend on the kernel's report that all threads are frozen, because on an overloaded host that may
//! take any time. `docs/internals/adr/0003-leases.md` has the argument.

use super::{Run, harden::RealTime, lease::Verdict, reaper::Outside};
use cluster_core::instance::Cause;
use holdfast_common::clock;
use std::{thread, time::Duration};

/// How long before the kill timer the guard takes real-time priority. A lease that is renewed on time never gets there.
const REAL_TIME_BEFORE: Duration = Duration::from_millis(800);
/// How long before the kill timer the guard begins to freeze. The order may have to wait for a lock in the kernel.
const FREEZE_BEFORE: Duration = Duration::from_millis(300);
/// How often the guard checks whether the workload is held. In between, its threads can enter the freezer.
const FREEZE_CHECK_EVERY: Duration = Duration::from_millis(10);
/// The least time that a new deadline must leave. With less, the workload would be frozen again at once.
const RESUME_ROOM: Duration = Duration::from_millis(600);
/// How long after the end of the pause the timer kills a guard that hasn't ended the workload by itself.
const KILL_TIMER_AFTER: Duration = Duration::from_secs(1);
/// How often the page is read during a pause. Clients wait for the workload then.
const RESUME_CHECK_EVERY: Duration = Duration::from_millis(20);

enum Freeze {
    Done,
    /// The lease was renewed meanwhile.
    Needless,
    /// The lease ended before the workload was held.
    Failed,
}

impl Run<'_> {
    /// Freezes the workload if its lease is about to end. Returns once it goes on, or must be killed.
    pub(super) fn pause_if_due(&mut self) {
        // A stop and a hook have time-outs, which don't stand still.
        let only_runs = self.ending.is_none()
            && self.stop.is_none()
            && self.tree.exit().is_none()
            && self.steps.are_idle();
        let wants_pause = self.spec.freeze_for_ms > 0 && only_runs;
        if !wants_pause
            || self.watch.is_over()
            || !self.watch.within_grace(REAL_TIME_BEFORE)
            || !self.tree.can_freeze()
        {
            self.real_time = None;
            return;
        }
        self.real_time.get_or_insert_with(RealTime::request);
        if !self.watch.within_grace(FREEZE_BEFORE) {
            return;
        }
        let goes_on = match self.freeze() {
            Freeze::Done => {
                // A request waits until after the pause, and must not end each wait in it.
                let requests = std::mem::replace(&mut self.signals.requests, -1);
                let is_renewed = self.await_renewal();
                self.signals.requests = requests;
                is_renewed
            }
            Freeze::Needless => true,
            Freeze::Failed => false,
        };
        // A frozen workload gets no SIGTERM, and no step runs after it.
        if !(goes_on && self.tree.outside.as_mut().is_none_or(Outside::thaw) && self.tree.set_frozen(false)) {
            self.ending = Some(Cause::Deadline);
        }
    }

    fn freeze(&mut self) -> Freeze {
        let is_ordered = self.tree.set_frozen(true);
        // Found out at most once: that is costly, and a workload that can't return to user code doesn't change it.
        let mut may_leave = None;
        loop {
            thread::sleep(FREEZE_CHECK_EVERY);
            let none_can_leave = is_ordered
                && (self.tree.is_frozen() || !*may_leave.get_or_insert_with(|| self.tree.may_leave_cgroup()));
            // In this order, because otherwise a process could leave between the two checks.
            let is_held = none_can_leave
                && !self.tree.has_member_outside_cgroup()
                && self.tree.outside.as_mut().is_none_or(Outside::hold);
            if self.watch.is_over() {
                return Freeze::Failed;
            } else if !self.watch.within_grace(FREEZE_BEFORE) {
                return Freeze::Needless;
            } else if is_held {
                return Freeze::Done;
            }
        }
    }

    /// Returns whether the lease holds again, with the kill timer armed.
    fn await_renewal(&mut self) -> bool {
        let until = clock::now().boot + Duration::from_millis(self.spec.freeze_for_ms);
        if self.watch.postpone(until + KILL_TIMER_AFTER).is_err() {
            return false;
        }
        self.tree.outside.iter().for_each(Outside::announce_pause);
        while clock::now().boot < until && self.signals.stop_asked().is_none() {
            if !self.tree.outside.as_ref().is_none_or(Outside::stays_held) {
                return false;
            }
            match self.watch.resume(RESUME_ROOM) {
                Verdict::Holds { .. } => return true,
                Verdict::Over => return false,
                Verdict::Never => {}
            }
            self.output.drain();
            self.signals.wait(&self.output, RESUME_CHECK_EVERY);
        }
        false
    }
}
