//! The state machine of one slot (one index of a workload) on its node, from its placement there until its process tree
//! is empty.
//!
//! The slot compares the desired placement with what its guard reports, and emits starts and stops. One rule ensures
//! at-most-once within the node: nothing is started while an earlier process tree of the slot isn't *proven* empty. A
//! restart keeps its generation and needs no decision of the cluster. Once a generation was reported as ended, it never
//! starts again. A newer placement that can't start for want of the proof is given up, so that another node gets it.
//!
//! Processes are the supervisor's, leases are the holder's and enforced by the guard, and `recovery` chooses the node.

mod restart;
#[cfg(test)]
mod tests;

pub use restart::{Advice, Answer, MAX_ATTEMPTS, Policy, Restart};

use crate::{
    ids::{Generation, InstanceId, LeaseEpoch},
    text::{
        Text, ToText,
        catalogue::{checks, instances},
    },
    time::{Instant, WallTime},
};
use core::fmt;
use serde::{Deserialize, Serialize};

/// That this slot should run here. One placement is newer than another if its generation is higher, or its version in
/// the same generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    pub generation: Generation,
    /// Zero if it needs no lease.
    pub epoch: LeaseEpoch,
    /// The version of the workload's definition; a new one under the same generation restarts the instance.
    pub version: u64,
    pub restart: Policy,
    /// Exit code 0 ends it for good, and isn't a failure.
    #[serde(default)]
    pub completes: bool,
}

/// How the workload's own process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Exit {
    Code(i32),
    Signal(i32),
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to_text())
    }
}

/// Why the process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// It exited by itself, or another process killed it. That is a failure, except for exit code 0 after a healthy run.
    Exited,
    /// It was told to stop.
    Stopped,
    /// The node's lease expired or was revoked.
    Deadline,
    /// Its guard was killed, and the process tree with it.
    GuardLost,
}

/// How an instance ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// It never ran. The text says why, and what to do.
    StartFailed(Text),
    Ran {
        exit: Exit,
        cause: Cause,
    },
    /// It wasn't healthy, and was ended for that. The text says why: a failed health check or hook, or too much memory.
    Unhealthy {
        exit: Exit,
        why: Text,
    },
}

impl ToText for Exit {
    fn to_text(&self) -> Text {
        match self {
            Self::Code(code) => checks::EXIT_CODE.with(&[code]),
            Self::Signal(signal) => checks::SIGNAL.with(&[signal]),
        }
    }
}

impl Outcome {
    /// Why the instance didn't start, or wasn't healthy.
    pub const fn reason_mut(&mut self) -> Option<&mut Text> {
        match self {
            Self::StartFailed(why) | Self::Unhealthy { why, .. } => Some(why),
            Self::Ran { .. } => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// What the ledger wants of this slot. Before the first such event a slot doesn't touch adopted instances.
    Desired(Option<Placement>),
    /// The epoch under which this slot may start now; `None` without a lease. See `Slot::needed_epoch`.
    Lease(Option<LeaseEpoch>),
    /// Whether this node knows no leader. No other node could take the instance then, so it isn't given up.
    Leaderless(bool),
    /// Whether the workload is in maintenance. An instance that exits then isn't restarted, unless its lease killed it.
    Maintenance(bool),
    /// The ledger says that this placement's instance has exited during maintenance. A new agent must not start it.
    Halted(Placement),
    /// A guard of an earlier agent process still holds this instance. Must be the slot's first event about any
    /// instance.
    Adopted {
        instance: InstanceId,
        placement: Placement,
    },
    GuardStarted {
        instance: InstanceId,
        pid: u32,
        started_at: WallTime,
    },
    /// May come twice for an instance: first unconfirmed, then confirmed once the process tree is proven empty.
    GuardEnded {
        instance: InstanceId,
        outcome: Outcome,
        confirmed: bool,
    },
    /// What the cause of the next end of the instance asks for. Comes before its `GuardEnded`.
    Advised(Advice),
    /// What the instance waited for is there again.
    Ready,
    /// A health check of this instance fails.
    Unhealthy {
        instance: InstanceId,
        why: Text,
    },
    Tick,
}

/// What must be reported to the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    Starting {
        instance: InstanceId,
        generation: Generation,
    },
    Running {
        instance: InstanceId,
        generation: Generation,
        pid: u32,
        started_at: WallTime,
    },
    /// It will be restarted here at `restart_at`, on this node's clock; with `None`, as soon as the lease allows.
    Exited {
        instance: InstanceId,
        generation: Generation,
        outcome: Outcome,
        restart_at: Option<Instant>,
    },
    /// It has exited during maintenance, and starts again afterwards, or with a new version.
    Halted {
        instance: InstanceId,
        placement: Placement,
        outcome: Outcome,
    },
    /// The attempts on this node are used up. The process tree is proven empty.
    GaveUp {
        instance: InstanceId,
        generation: Generation,
        outcome: Outcome,
    },
    /// It has ended by plan, and starts again at once.
    Finished {
        instance: InstanceId,
        generation: Generation,
    },
    /// The run is completed. The process tree is proven empty.
    Completed {
        instance: InstanceId,
        generation: Generation,
    },
    /// `confirmed`: the generation's process tree is empty, and the generation never starts again on this node.
    /// Otherwise something of it may still be alive.
    Ended {
        generation: Generation,
        confirmed: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    Start {
        instance: InstanceId,
        placement: Placement,
    },
    Stop {
        instance: InstanceId,
    },
    /// The instance's files may be deleted: its end is proven and was reported.
    Forget {
        instance: InstanceId,
    },
    Report(Report),
}

/// An instance that was started or adopted, and whose process tree isn't proven empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Live {
    instance: InstanceId,
    placement: Placement,
    stopping: bool,
    /// Whether it ended while something of it may still be alive.
    unproven: bool,
}

/// One slot's state on this node.
#[derive(Clone, Debug, Default)]
pub struct Slot {
    /// `None` until the ledger's wish is known.
    desired: Option<Option<Placement>>,
    lease: Option<LeaseEpoch>,
    is_leaderless: bool,
    in_maintenance: bool,
    /// The placement that doesn't start until the maintenance ends.
    halted: Option<Placement>,
    live: Option<Live>,
    /// Why the live instance is unhealthy. It is being stopped, and its end counts as a failure.
    unhealthy: Option<Text>,
    /// The failures of the desired placement; `None` before the first one.
    restart: Option<Restart>,
    /// About the end that comes next.
    advice: Advice,
    /// Nothing starts before this time.
    not_before: Option<Instant>,
    given_up: bool,
    /// The generation whose end wasn't reported yet.
    unreported: Option<Generation>,
    /// The highest generation that was reported as ended.
    ended: Generation,
}

impl Slot {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// A slot on a node that reported generations up to `ended` as ended, in this agent process or an earlier one.
    #[must_use]
    pub fn after(ended: Generation) -> Self {
        Self { ended, ..Self::default() }
    }

    /// The only entry point. If this step starts an instance, its id is `fresh`.
    pub fn step(&mut self, now: Instant, event: Event, fresh: InstanceId, effects: &mut Vec<Effect>) {
        match event {
            Event::Desired(placement) => self.set_desired(placement),
            Event::Lease(epoch) => self.lease = epoch,
            Event::Leaderless(is_leaderless) => self.is_leaderless = is_leaderless,
            Event::Maintenance(is_on) => self.set_maintenance(is_on),
            Event::Halted(placement) => self.halted = self.in_maintenance.then_some(placement),
            Event::Adopted { instance, placement } => self.adopt(instance, placement),
            Event::GuardStarted { instance, pid, started_at } => {
                self.started(instance, pid, started_at, effects);
            }
            Event::GuardEnded { instance, outcome, confirmed } => {
                self.guard_ended(now, instance, outcome, confirmed, effects);
            }
            Event::Unhealthy { instance, why } => self.stop_unhealthy(instance, why, effects),
            Event::Advised(advice) => self.advice = advice,
            Event::Ready => self.not_before = self.not_before.map(|at| at.min(now)),
            Event::Tick => {}
        }
        self.reconcile(now, fresh, effects);
    }

    /// Whether an instance should run here but isn't started yet: it waits for the lease or for its back-off.
    #[must_use]
    pub fn waits(&self) -> bool {
        self.live.is_none()
            && !self.given_up
            && self.desired.flatten().is_some_and(|want| !self.is_halted(&want))
    }

    #[must_use]
    pub const fn is_in_maintenance(&self) -> bool {
        self.in_maintenance
    }

    fn is_halted(&self, want: &Placement) -> bool {
        self.halted.is_some_and(|halted| same_run(&halted, want))
    }

    fn set_maintenance(&mut self, is_on: bool) {
        if core::mem::replace(&mut self.in_maintenance, is_on) != is_on {
            // A restart that waits for its back-off is held, too.
            self.halted = self.desired.flatten().filter(|_| is_on && self.not_before.is_some());
        }
    }

    /// The epoch that the next start needs, if an instance should run here.
    #[must_use]
    pub fn needed_epoch(&self) -> Option<LeaseEpoch> {
        self.desired.flatten().map(|want| want.epoch)
    }

    /// The placement of the instance whose process tree isn't proven empty.
    #[must_use]
    pub fn live_placement(&self) -> Option<Placement> {
        self.live.map(|live| live.placement)
    }

    /// The instance whose process tree isn't proven empty.
    #[must_use]
    pub fn live_instance(&self) -> Option<InstanceId> {
        self.live.map(|live| live.instance)
    }

    /// As in the last `Event::Lease`.
    #[must_use]
    pub const fn lease(&self) -> Option<LeaseEpoch> {
        self.lease
    }

    /// Whether a guard still holds an instance here.
    #[must_use]
    pub fn is_guarded(&self) -> bool {
        self.live.is_some_and(|live| !live.unproven)
    }

    /// The generation of this instance, if it runs here and isn't being stopped.
    #[must_use]
    pub fn generation_of(&self, instance: InstanceId) -> Option<Generation> {
        let runs = |live: &Live| live.instance == instance && !live.stopping && !live.unproven;
        self.live.filter(runs).filter(|_| self.unhealthy.is_none()).map(|live| live.placement.generation)
    }

    /// When the next `Tick` is needed, if at all.
    #[must_use]
    pub fn wake_at(&self) -> Option<Instant> {
        self.not_before.filter(|_| self.waits())
    }

    /// Whether nothing runs here, nothing should, and everything was reported: the slot may be dropped.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.desired == Some(None) && self.live.is_none() && self.unreported.is_none()
    }

    fn set_desired(&mut self, placement: Option<Placement>) {
        let before = self.desired.flatten();
        if let (Some(old), Some(new)) = (before, placement)
            && (new.generation, new.version) < (old.generation, old.version)
        {
            return; // outdated
        }
        let same = |old: Placement| placement.is_some_and(|new| same_run(&old, &new));
        if !before.is_some_and(same) {
            self.restart = None;
            self.not_before = None;
            self.given_up = false;
        }
        // The rules for the end of an instance change without a restart. An adopted one learns them here.
        if let Some(new) = placement {
            self.live
                .iter_mut()
                .filter(|live| same_run(&live.placement, &new))
                .for_each(|live| live.placement = new);
            self.restart.iter_mut().for_each(|restart| restart.set_policy(new.restart));
        }
        self.desired = Some(placement);
    }

    fn adopt(&mut self, instance: InstanceId, placement: Placement) {
        assert!(self.live.is_none(), "a slot adopts one instance, before it starts any");
        self.live = Some(Live { instance, placement, stopping: false, unproven: false });
        self.unreported = Some(placement.generation);
    }

    fn started(&self, instance: InstanceId, pid: u32, started_at: WallTime, effects: &mut Vec<Effect>) {
        if let Some(live) = self.live.filter(|live| live.instance == instance && !live.unproven) {
            let generation = live.placement.generation;
            effects.push(Effect::Report(Report::Running { instance, generation, pid, started_at }));
        }
    }

    /// Whether the instance is being stopped for a failed check.
    #[must_use]
    pub const fn is_stopping_unhealthy(&self) -> bool {
        self.unhealthy.is_some()
    }

    fn stop_unhealthy(&mut self, instance: InstanceId, why: Text, effects: &mut Vec<Effect>) {
        let live = self.live.filter(|live| live.instance == instance && !live.unproven);
        if self.unhealthy.is_none()
            && !self.in_maintenance
            && live.is_some_and(|live| self.is_still_desired(&live))
        {
            self.unhealthy = Some(why);
            effects.push(Effect::Stop { instance });
        }
    }

    fn guard_ended(
        &mut self,
        now: Instant,
        instance: InstanceId,
        outcome: Outcome,
        confirmed: bool,
        effects: &mut Vec<Effect>,
    ) {
        let Some(live) = self.live.as_mut().filter(|live| live.instance == instance) else { return };
        let generation = live.placement.generation;
        if !confirmed {
            if live.unproven {
                return;
            }
            live.unproven = true;
            let live = *live;
            effects.push(Effect::Report(Report::Ended { generation, confirmed: false }));
            if self.is_still_desired(&live) {
                // It is down, and the cluster must know that. It can't start again before the proof.
                effects.push(Effect::Report(Report::Exited {
                    instance,
                    generation,
                    outcome,
                    restart_at: None,
                }));
            }
            return;
        }
        let live = *live;
        self.live = None;
        let outcome = match (outcome, self.unhealthy.take()) {
            (Outcome::Ran { exit, cause }, Some(why)) if cause != Cause::Deadline => {
                Outcome::Unhealthy { exit, why }
            }
            (outcome, _) => outcome,
        };
        if self.desired.is_none() || self.is_still_desired(&live) {
            self.answer_failure(now, &live, outcome, effects);
        }
        effects.push(Effect::Forget { instance });
    }

    /// Whether the instance that ended is still the one that should run.
    fn is_still_desired(&self, live: &Live) -> bool {
        !live.stopping && self.desired.flatten().is_some_and(|want| same_run(&want, &live.placement))
    }

    fn answer_failure(&mut self, now: Instant, live: &Live, outcome: Outcome, effects: &mut Vec<Effect>) {
        let (instance, generation) = (live.instance, live.placement.generation);
        let advice = core::mem::take(&mut self.advice);
        // Losing the lease isn't the workload's failure: it starts again as soon as there is a lease.
        let lease_lost = matches!(outcome, Outcome::Ran { cause: Cause::Deadline, .. });
        if self.in_maintenance && !lease_lost {
            self.halted = Some(live.placement);
            return effects.push(Effect::Report(Report::Halted {
                instance,
                placement: live.placement,
                outcome,
            }));
        }
        let has_succeeded = outcome == (Outcome::Ran { exit: Exit::Code(0), cause: Cause::Exited });
        if has_succeeded && live.placement.completes {
            (self.ended, self.unreported) = (self.ended.max(generation), None);
            return effects.push(Effect::Report(Report::Completed { instance, generation }));
        }
        if has_succeeded && advice == Advice::Healthy {
            self.restart = None;
            return effects.push(Effect::Report(Report::Finished { instance, generation }));
        }

        let restart = self.restart.get_or_insert_with(|| Restart::new(live.placement.restart));
        let answer = match (lease_lost, self.is_leaderless) {
            _ if advice == Advice::Final => Answer::GiveUp,
            (true, _) => Answer::StartAt(now),
            (false, true) => restart.failed_without_leader(now),
            (false, false) => restart.failed(now, advice),
        };
        let report = match answer {
            Answer::StartAt(at) => {
                self.not_before = Some(at);
                let restart_at = (!lease_lost).then_some(at);
                Report::Exited { instance, generation, outcome, restart_at }
            }
            Answer::GiveUp => {
                self.given_up = true;
                // A newer version of this generation may come before the cluster knows that it ended.
                self.ended = self.ended.max(generation);
                Report::GaveUp { instance, generation, outcome }
            }
        };
        effects.push(Effect::Report(report));
    }

    /// Brings the slot closer to what is desired, by at most one start or stop.
    fn reconcile(&mut self, now: Instant, fresh: InstanceId, effects: &mut Vec<Effect>) {
        let Some(desired) = self.desired else { return };
        if let Some(live) = &mut self.live {
            if live.unproven {
                let next = desired.filter(|want| want.generation > live.placement.generation.max(self.ended));
                if let Some(want) = next {
                    // The other instances of this node need its lease, so it mustn't seem to ignore a placement.
                    self.ended = want.generation;
                    let (instance, generation) = (fresh, want.generation);
                    let outcome = Outcome::StartFailed(instances::SLOT_HELD.text());
                    effects.push(Effect::Report(Report::GaveUp { instance, generation, outcome }));
                }
                return;
            }
            if !live.stopping && !desired.is_some_and(|want| same_run(&want, &live.placement)) {
                live.stopping = true;
                if self.unhealthy.is_none() {
                    effects.push(Effect::Stop { instance: live.instance });
                }
            }
            return;
        }
        if let Some(generation) = self.unreported
            && desired.is_none_or(|want| want.generation != generation)
        {
            self.unreported = None;
            self.ended = self.ended.max(generation);
            effects.push(Effect::Report(Report::Ended { generation, confirmed: true }));
        }
        if let Some(placement) = desired.filter(|want| self.may_start(now, want)) {
            self.live = Some(Live { instance: fresh, placement, stopping: false, unproven: false });
            self.unreported = Some(placement.generation);
            self.not_before = None;
            effects.push(Effect::Start { instance: fresh, placement });
            let generation = placement.generation;
            effects.push(Effect::Report(Report::Starting { instance: fresh, generation }));
        }
    }

    /// Whether the lease, the back-off and earlier generations allow a start now. Only for a slot without a process
    /// tree.
    fn may_start(&self, now: Instant, want: &Placement) -> bool {
        assert!(self.live.is_none(), "a start needs a slot without a process tree");
        self.lease == Some(want.epoch)
            && !self.given_up
            && !self.is_halted(want)
            && want.generation > self.ended
            && self.not_before.is_none_or(|at| now >= at)
    }
}

/// Whether one running instance serves both placements. A different restart policy alone restarts nothing.
fn same_run(a: &Placement, b: &Placement) -> bool {
    (a.generation, a.epoch, a.version) == (b.generation, b.epoch, b.version)
}
