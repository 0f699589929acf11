//! An exhaustive model of a guard that freezes its workload at the deadline, and thaws it after a renewal
//! (`agent/guard/src/guard/pause.rs`). The guard may be stopped between any two of its steps, for any time.
//!
//! The property: whenever the workload isn't frozen or dead, the lease is valid. The kernel's timer fires before the
//! deadline that it was armed for.

use super::search::{Model, search};

/// Mistakes that can be put back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// The guard thaws the workload, and arms the timer afterwards.
    ThawBeforeTimer,
    /// The guard moves the timer as soon as it has ordered the freeze.
    TimerBeforeFrozen,
}

pub const MISTAKES: [(&str, Mistake); 2] =
    [("thaw-before-timer", Mistake::ThawBeforeTimer), ("timer-before-frozen", Mistake::TimerBeforeFrozen)];

/// How many deadlines the keeper writes at most.
const DEADLINES: u8 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Workload {
    Runs,
    /// The freeze is ordered, and some process still executes.
    Freezes,
    Frozen,
    Dead,
}

/// The guard's next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Guard {
    Watches,
    MovesTimer,
    Waits,
    Arms,
    Checks,
    Thaws,
}

/// Deadlines are numbered in their order.
#[derive(Clone, Copy, Debug)]
struct State {
    workload: Workload,
    guard: Guard,
    /// The newest deadline in the page, and the one that the guard read last.
    page: u8,
    read: u8,
    /// The deadline that the timer is armed for.
    timer: Option<u8>,
    /// The newest deadline that has passed.
    passed: u8,
}

struct PauseModel(Option<Mistake>);

impl PauseModel {
    fn guard_steps(&self, state: State, next: &mut Vec<(&'static str, State)>) {
        let is_early = |mistake| self.0 == Some(mistake);
        let is_valid = state.page > state.passed;
        let at = |guard| State { guard, ..state };
        match state.guard {
            Guard::Watches => {
                if is_valid {
                    next.push((
                        "the guard arms its timer for a new deadline",
                        State { timer: Some(state.page), ..state },
                    ));
                }
                next.push((
                    "the guard orders the freeze",
                    State { workload: Workload::Freezes, ..at(Guard::MovesTimer) },
                ));
            }
            Guard::MovesTimer
                if state.workload == Workload::Frozen || is_early(Mistake::TimerBeforeFrozen) =>
            {
                next.push((
                    "the guard moves its timer to the end of the pause",
                    State { timer: None, ..at(Guard::Waits) },
                ));
            }
            Guard::Waits if is_valid => {
                let then = if is_early(Mistake::ThawBeforeTimer) { Guard::Thaws } else { Guard::Arms };
                next.push(("the guard reads a new deadline", State { read: state.page, ..at(then) }));
            }
            Guard::Arms => {
                let then = if is_early(Mistake::ThawBeforeTimer) { Guard::Watches } else { Guard::Checks };
                next.push(("the guard arms its timer", State { timer: Some(state.read), ..at(then) }));
            }
            Guard::Checks if state.read > state.passed => {
                next.push(("the guard checks the clock", at(Guard::Thaws)))
            }
            Guard::Thaws => {
                let then = if is_early(Mistake::ThawBeforeTimer) { Guard::Arms } else { Guard::Watches };
                next.push(("the guard thaws the workload", State { workload: Workload::Runs, ..at(then) }));
            }
            Guard::MovesTimer | Guard::Waits | Guard::Checks => {}
        }
    }
}

impl Model for PauseModel {
    type State = State;
    type Step = &'static str;

    fn first_states(&self) -> Vec<State> {
        vec![State {
            workload: Workload::Runs,
            guard: Guard::Watches,
            page: 1,
            read: 1,
            timer: Some(1),
            passed: 0,
        }]
    }

    fn add_steps(&self, state: &State, next: &mut Vec<(&'static str, State)>) {
        let state = *state;
        self.guard_steps(state, next);
        if state.workload == Workload::Freezes {
            next.push(("the kernel has frozen all processes", State { workload: Workload::Frozen, ..state }));
        }
        if state.page < DEADLINES {
            next.push(("the keeper renews the lease", State { page: state.page + 1, ..state }));
        }
        if state.passed < state.page {
            let passed = state.passed + 1;
            let workload = if state.timer == Some(passed) { Workload::Dead } else { state.workload };
            next.push(("a deadline passes", State { passed, workload, ..state }));
        }
    }

    fn fingerprint(&self, state: &State) -> u64 {
        let State { workload, guard, page, read, timer, passed } = *state;
        u64::from_le_bytes([workload as u8, guard as u8, page, read, timer.unwrap_or(0), passed, 0, 0])
    }

    fn is_settled(&self, state: &State) -> bool {
        state.workload == Workload::Dead
    }

    fn find_fault(&self, state: &State) -> Option<String> {
        let executes = matches!(state.workload, Workload::Runs | Workload::Freezes);
        (executes && state.passed >= state.page).then(|| "the workload executes without a lease".to_owned())
    }
}

/// The number of states, and the shortest way to a fault: each step, and then what is wrong.
#[must_use]
pub fn check(mistake: Option<Mistake>) -> (usize, Option<Vec<String>>) {
    let found = search(&PauseModel(mistake), |_| ());
    let lines = |trace: super::search::Trace<PauseModel>| {
        trace.steps.iter().map(|(step, _)| (*step).to_owned()).chain([trace.fault]).collect()
    };
    (found.states, found.fault.map(lines))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workload_never_executes_without_a_lease() {
        let (states, fault) = check(None);
        assert_eq!(fault, None);
        assert!(states > 100, "only {states} states");
    }

    #[test]
    fn each_mistake_is_found() {
        for (name, mistake) in MISTAKES {
            assert!(check(Some(mistake)).1.is_some(), "{name}");
        }
    }
}
